//! The poller's key, and its enrollment.

use crate::dial::{DialError, Dialer};
use crate::directory::{CHECKS, Directory, IDENTITY};
use crate::status::StatusFile;
use crate::{Config, PollerError};
use elpis_agent_protocol::SigningKey;
use elpis_source_api::poller::{ClusterAccess, EnrollRequest, Enrollment, Token};
use serde::{Deserialize, Serialize};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

const RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_TOKEN_FILE_BYTES: u64 = 4_096;

/// The content of the identity file.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The private key as PKCS #8, in hex.
    key: String,
    /// `None` until the cluster has confirmed it. The key is saved first, so that a retry does not enroll a second one.
    enrollment: Option<Enrollment>,
    pub(crate) cluster: ClusterAccess,
    /// Whom the buffers are for, between two enrollments.
    former: Option<FormerEnrollment>,
}

#[derive(Clone, Serialize, Deserialize)]
struct FormerEnrollment {
    site: String,
    /// The pins of the cluster's certificates.
    pins: Vec<String>,
}

fn crypto_error(error: impl std::fmt::Display) -> PollerError {
    PollerError::Crypto(error.to_string())
}

impl Identity {
    fn generate() -> Result<Identity, PollerError> {
        let key = SigningKey::generate().and_then(|key| key.to_pkcs8()).map_err(crypto_error)?;
        Ok(Identity {
            key: hex::encode(key),
            enrollment: None,
            cluster: ClusterAccess::default(),
            former: None,
        })
    }

    pub(crate) fn dialer(&self, config: &Config) -> Result<Dialer, PollerError> {
        let key =
            SigningKey::from_pkcs8(&hex::decode(&self.key).map_err(crypto_error)?).map_err(crypto_error)?;
        Ok(Dialer::new(key, config.servers.clone()))
    }
}

fn read_token(path: PathBuf) -> Result<Token, PollerError> {
    let source: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(&path).map_err(PollerError::file(&path))?),
    };
    let mut bytes = Vec::new();
    source.take(MAX_TOKEN_FILE_BYTES).read_to_end(&mut bytes).map_err(PollerError::file(&path))?;
    Token::parse(&String::from_utf8_lossy(&bytes)).ok_or(PollerError::InvalidToken(path))
}

/// Deletes the key and the checks, which contain the site's credentials. The buffers wait for another enrollment in the same site,
/// because the cluster may only have been restored from a backup that lacks this poller.
pub(crate) fn end_enrollment(directory: &Directory) -> Result<(), PollerError> {
    directory.remove(CHECKS)?;
    let former = directory.read_json(IDENTITY)?.and_then(|Identity { enrollment, cluster, .. }| {
        Some(FormerEnrollment { site: enrollment?.site, pins: cluster.pins })
    });
    directory.write_json(IDENTITY, &Identity { former, ..Identity::generate()? })
}

/// Returns the identity in the directory. If it has none, enrolls, and retries while the cluster cannot be reached.
pub(crate) async fn load_or_enroll(
    config: &Config,
    directory: &Directory,
    status: &StatusFile,
) -> Result<Identity, PollerError> {
    let stored: Option<Identity> = directory.read_json(IDENTITY)?;
    let mut identity = stored.map_or_else(Identity::generate, Ok)?;
    if let Some(Enrollment { site, name }) = &identity.enrollment {
        tracing::info!(site, name, "starting the poller");
        return Ok(identity);
    }
    let token = read_token(config.token_file.clone().ok_or(PollerError::NotEnrolled)?)?;
    identity.cluster.pins = vec![token.pin];
    directory.write_json(IDENTITY, &identity)?;
    let request = EnrollRequest { secret: token.secret, name: config.name.clone() };
    let (mut dialer, mut last_error) = (identity.dialer(config)?, String::new());
    let enrollment = loop {
        match dialer.enroll(&identity.cluster, &request).await {
            Ok(enrollment) => break enrollment,
            Err(DialError::Refused(why)) => return Err(PollerError::Refused(why)),
            Err(DialError::Failed(why)) => {
                if why != last_error {
                    tracing::warn!(why, "cannot enroll; retrying");
                    status.write(Err(&why));
                }
                last_error = why;
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    };
    tracing::info!(site = enrollment.site, name = enrollment.name, "enrolled");
    if let Some(FormerEnrollment { site, pins }) = identity.former.take()
        && (site != enrollment.site || !identity.cluster.pins.iter().any(|pin| pins.contains(pin)))
    {
        tracing::warn!(site, "discarding what was buffered for another site or cluster");
        directory.remove_buffers()?;
    }
    identity.enrollment = Some(enrollment);
    directory.write_json(IDENTITY, &identity)?;
    Ok(identity)
}
