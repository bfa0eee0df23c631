//! Agrees on the protocol version and the security type, including the subtypes of VeNCrypt.

use super::connection::{Connection, with_reason};
use super::greeting::Version;
use super::security::{self, Preferences, Security, VENCRYPT};
use elpis_remote_protocol::{Failure, FailureKind};

const VENCRYPT_VERSION: [u8; 2] = [0, 2];

#[derive(Debug)]
pub(super) enum Negotiated {
    Selected(Security),
    /// VeNCrypt has no usable subtype, but a new connection can select one of the server's other types.
    RetryWithoutVencrypt,
}

/// Responds to the server's greeting and selects a security type.
pub(super) async fn negotiate(
    connection: &mut Connection,
    version: Version,
    preferences: Preferences,
) -> Result<Negotiated, Failure> {
    connection.write(version.greeting()).await?;
    let mut offered = read_types(connection, version).await?;
    // In version 3.3, the server decides.
    let can_choose = version != Version::V3_3;
    let basic = security::select(&offered, preferences);
    if offered.contains(&VENCRYPT) && !preferences.skips_vencrypt {
        if can_choose {
            connection.write(&[VENCRYPT as u8]).await?;
        }
        let subtypes = read_subtypes(connection).await?;
        if let Some(security) = security::select(&subtypes, preferences) {
            connection.write(&security.code.to_be_bytes()).await?;
            return Ok(Negotiated::Selected(security));
        } else if basic.is_some() {
            return Ok(Negotiated::RetryWithoutVencrypt);
        }
        offered.extend(subtypes);
    } else if let Some(security) = basic {
        if can_choose {
            connection.write(&[security.code as u8]).await?;
        }
        return Ok(Negotiated::Selected(security));
    }
    Err(match preferences.requires_tls {
        true => connection.failure(
            FailureKind::HostKeyChanged,
            "no longer offers TLS with a certificate, although its key is pinned",
        ),
        false if preferences.has_user && security::select(&offered, Preferences::default()).is_some() => connection.failure(
            FailureKind::Authentication,
            "offers no TLS with a certificate, which a login with a user name requires; to use the VNC password, \
             remove the user name from the target",
        ),
        false => connection.failure(FailureKind::Unsupported, security::describe_unsupported(&offered)),
    })
}

async fn read_types(connection: &mut Connection, version: Version) -> Result<Vec<u32>, Failure> {
    let types: Vec<u32> = if version == Version::V3_3 {
        Some(connection.read_u32().await?).filter(|code| *code != 0).into_iter().collect()
    } else {
        let [count] = connection.read().await?;
        let mut types = vec![0; count.into()];
        connection.read_into(&mut types).await?;
        types.into_iter().map(u32::from).collect()
    };
    if types.is_empty() {
        let what = with_reason("refused the viewer", &connection.read_reason().await);
        return Err(connection.failure(FailureKind::Authentication, what));
    }
    Ok(types)
}

/// Returns the subtypes of VeNCrypt, of which there are none if the server does not speak version 0.2.
async fn read_subtypes(connection: &mut Connection) -> Result<Vec<u32>, Failure> {
    if connection.read::<2>().await? < VENCRYPT_VERSION {
        return Ok(Vec::new());
    }
    connection.write(&VENCRYPT_VERSION).await?;
    if connection.read().await? != [0] {
        return Ok(Vec::new());
    }
    let [count] = connection.read().await?;
    let mut bytes = vec![0; 4 * usize::from(count)];
    connection.read_into(&mut bytes).await?;
    Ok(bytes.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect())
}
