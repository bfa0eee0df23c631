//! The viewer's side of the UltraVNC repeater protocol. After the repeater's greeting, the viewer sends a block that
//! names a server, and plain RFB follows. A repeater reports errors only by closing the connection or staying silent.

use super::connection::{Connection, printable};
use super::greeting;
use crate::dial::dial;
use elpis_remote_protocol::policy::Policy;
use elpis_remote_protocol::{Destination, Failure, FailureKind, Repeater};
use std::net::IpAddr;

pub(super) const GREETING: &str = "RFB 000.000";
const REQUEST_BYTES: usize = 250;
/// A repeater takes a lower port for a display number, and adds 5900.
const MIN_PORT: u16 = 200;

/// Connects to a repeater and checks its greeting.
pub(super) async fn connect(repeater: &Repeater, policy: &Policy) -> Result<Connection, Failure> {
    let (stream, address) = dial(&repeater.host, repeater.port, policy).await?;
    let mut connection = Connection::new(stream, address);
    let what = match printable(&greeting::read(&mut connection).await?) {
        text if text == GREETING => return Ok(connection),
        text if text.starts_with("RFB ") => "is a VNC server, not a repeater".to_owned(),
        text => format!("is not a VNC repeater: its greeting begins with {text:?}"),
    };
    Err(connection.failure(FailureKind::WrongProtocol, what))
}

/// Asks a repeater for a server, and returns the connection with the server's greeting.
pub(super) async fn open(
    repeater: &Repeater,
    destination: &Destination,
    policy: &Policy,
) -> Result<(Connection, Vec<u8>), Failure> {
    let server = match repeater.id {
        Some(id) => format!("ID:{id}"),
        None => format_destination(&destination.host, destination.port, policy)?,
    };
    let mut connection = connect(repeater, policy).await?;
    let address = connection.address;
    let mut request = server.clone().into_bytes();
    request.resize(REQUEST_BYTES, 0);
    connection.write(&request).await?;
    let bytes = greeting::read(&mut connection).await.map_err(|failure| {
        let what = match (repeater.id, failure.kind) {
            (Some(id), FailureKind::ConnectionLost) => format!("refused the ID {id}, or has lost its server"),
            (Some(id), _) => format!("has no server waiting under the ID {id}"),
            (None, FailureKind::ConnectionLost) => {
                format!("could not connect to {server}, or does not allow it")
            }
            (None, _) => format!("received no VNC greeting from {server}"),
        };
        Failure::new(FailureKind::Repeater, format!("the repeater {address} {what}"))
    })?;
    connection.peer = format!("{server} behind the repeater {address}");
    Ok((connection, bytes))
}

/// Checks the destination for mode I, and returns it as `host:port`. Only the repeater can resolve a name, so the policy
/// applies to literal addresses and to well-known names.
fn format_destination(host: &str, port: u16, policy: &Policy) -> Result<String, Failure> {
    let refuse = |reason: String| Err(Failure::new(FailureKind::Forbidden, reason));
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    let last_label = name.rsplit('.').next().unwrap_or_default();
    let literal = host.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    policy.check_unresolved(host, port)?;
    if port < MIN_PORT {
        return refuse(format!(
            "a repeater would take the port {port} for a display, and connect to {}",
            port + 5900
        ));
    }
    let server = match literal {
        Some(IpAddr::V4(ip)) => return Ok(format!("{ip}:{port}")),
        Some(IpAddr::V6(ip)) => {
            return refuse(format!("the repeater protocol cannot carry the IPv6 address {ip}"));
        }
        None => format!("{host}:{port}"),
    };
    // Resolvers read `127.1` and `0x7f000001` as addresses, which would bypass the policy. `ID` would select mode II.
    let is_number = last_label.starts_with("0x") || last_label.bytes().all(|byte| byte.is_ascii_digit());
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    if is_number || !is_name || name == "id" || server.len() >= REQUEST_BYTES {
        let host: String = host.chars().take(REQUEST_BYTES).collect();
        return refuse(format!("{host:?} is not a host name or IPv4 address that a repeater can connect to"));
    }
    Ok(server)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_policy_applies_to_the_destination_in_mode_one() {
        let cluster_addresses = vec!["192.0.2.1".parse().unwrap()];
        let policy =
            Policy { allows_local: false, cluster_addresses, cluster_ports: vec![3306], relay: None };
        for host in [
            "127.0.0.1",
            "::ffff:127.0.0.1",
            "169.254.1.1",
            "LocalHost.",
            "a.localhost",
            "ip6-localhost",
            "192.0.2.1",
        ] {
            assert_eq!(
                format_destination(host, 3306, &policy).unwrap_err().kind,
                FailureKind::Forbidden,
                "{host}"
            );
        }
        assert_eq!(format_destination("192.0.2.1", 5900, &policy).unwrap(), "192.0.2.1:5900");
        assert_eq!(format_destination("::ffff:192.0.2.1", 200, &policy).unwrap(), "192.0.2.1:200");
        assert_eq!(format_destination("PC_7.example", 5901, &policy).unwrap(), "PC_7.example:5901");
    }

    #[test]
    fn ambiguous_destinations_are_refused() {
        let refuse = |host, port| format_destination(host, port, &Policy::default()).unwrap_err();
        let long = "a".repeat(245);
        for host in [
            "",
            "ID",
            "127.1",
            "2130706433",
            "0x7f000001",
            "127.0.0.1.",
            "pc:22",
            "pc\0",
            "2001:db8::1",
            &long,
        ] {
            assert_eq!(refuse(host, 5900).kind, FailureKind::Forbidden, "{host}");
        }
        assert!(refuse("pc", 1).message.ends_with("connect to 5901"));
    }
}
