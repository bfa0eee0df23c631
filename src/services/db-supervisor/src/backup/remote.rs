//! Remote backup storage: a common interface to named files on S3 and SFTP servers.

use super::s3::Bucket;
use super::sftp::Sftp;
use crate::Error;
use bytes::Bytes;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Timeout for a request and its response.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Time without data after which a response is aborted.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Delays between retries. The first ones are short because a user may be waiting.
pub(super) const RETRY_DELAYS: [Duration; 6] = [
    Duration::from_secs(1),
    Duration::from_secs(3),
    Duration::from_secs(10),
    Duration::from_secs(20),
    Duration::from_secs(30),
    Duration::from_secs(30),
];
/// Number of retries for requests that a user may be waiting for.
pub(super) const INTERACTIVE_RETRIES: usize = 2;

/// Settings and credentials for remote backup destinations.
#[derive(Clone, Default)]
pub struct RemoteConfig {
    /// URL of the S3-compatible service. If empty, the Amazon S3 endpoint of the region is used.
    pub endpoint: String,
    /// S3 region. If empty, `us-east-1` is used, which is what services without regions expect.
    pub region: String,
    /// Where S3 URLs name the bucket: `path`, `virtual` (in the host name), or `auto`, which is also what empty means.
    pub addressing: String,
    /// S3 access key ID.
    pub access_key: String,
    /// S3 secret access key.
    pub secret_key: String,
    /// Private key for the SFTP server, in the format written by `ssh-keygen`.
    pub sftp_key: String,
    /// Host key of the SFTP server, in the format printed by `ssh-keyscan`.
    pub sftp_host_key: String,
    /// Certificate authorities and proxy for connections to the S3 service.
    pub outbound: elpis_tls::outbound::OutboundSettings,
}

impl std::fmt::Debug for RemoteConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RemoteConfig").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

/// A failed request to remote storage.
pub(super) struct RemoteError {
    pub(super) message: String,
    /// Whether a retry may succeed.
    pub(super) retryable: bool,
}

pub(super) fn permanent(message: String) -> RemoteError {
    RemoteError { message, retryable: false }
}

pub(super) fn transient(message: String) -> RemoteError {
    RemoteError { message, retryable: true }
}

/// Runs `work` until it succeeds, fails permanently or has been retried `retries` times. `destination` is
/// used for logging.
pub(super) async fn with_retries<T>(
    destination: &str,
    retries: usize,
    mut work: impl AsyncFnMut() -> Result<T, RemoteError>,
) -> Result<T, RemoteError> {
    let mut retries = RETRY_DELAYS[..retries].iter();
    loop {
        let error = match work().await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        match retries.next().filter(|_| error.retryable) {
            Some(delay) => {
                tracing::info!(destination, why = %error.message, "retrying request");
                sleep(*delay).await;
            }
            None => return Err(error),
        }
    }
}

/// A remote server and the backup directory on it.
#[derive(Debug)]
pub enum RemoteStorage {
    /// `s3://BUCKET/FOLDER`.
    Bucket(Box<Bucket>),
    /// `sftp://USER@HOST/FOLDER`.
    Sftp(Sftp),
}

macro_rules! each {
    ($away:ident, $one:ident => $answer:expr) => {
        match $away {
            RemoteStorage::Bucket($one) => $answer,
            RemoteStorage::Sftp($one) => $answer,
        }
    };
}

impl RemoteStorage {
    /// Returns the URL for use in messages. It contains no credentials.
    pub(super) fn display_name(&self) -> String {
        each!(self, one => one.display_name())
    }

    /// Lists the names (`ID/FILE`) and sizes of the files whose names start with `prefix`.
    pub(super) async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, Error> {
        each!(self, one => one.list(prefix).await)
    }

    /// Reads a small file.
    pub(super) async fn get(&self, name: &str) -> Result<String, Error> {
        each!(self, one => one.get(name).await)
    }

    /// Writes a small file. `retries` is the number of [`RETRY_DELAYS`] to use.
    pub(super) async fn put(&self, name: &str, body: Vec<u8>, retries: usize) -> Result<(), Error> {
        each!(self, one => one.put(name, body, retries).await)
    }

    /// Deletes a file. A missing file is not an error.
    pub(super) async fn delete(&self, name: &str) -> Result<(), Error> {
        each!(self, one => one.delete(name).await)
    }

    /// Uploads a large file. The upload is recorded in the local file `marker` for
    /// [`RemoteStorage::clean_up_upload`].
    pub(super) async fn upload(&self, name: &str, file: &Path, marker: &Path) -> Result<(), Error> {
        each!(self, one => one.upload(name, file, marker).await)
    }

    /// Cleans up after an upload that was interrupted by a crash or restart, removing data that listings
    /// would not show. Returns the ID of the affected backup, or an empty string if there was no such upload.
    pub(super) async fn clean_up_upload(&self, marker: &Path) -> String {
        match self {
            RemoteStorage::Bucket(bucket) => bucket.clean_up_upload(marker).await,
            RemoteStorage::Sftp(_) => Sftp::interrupted_backup_id(marker),
        }
    }

    /// Streams a large file to `to`, resuming after connection failures.
    pub(super) async fn download(&self, name: &str, size: u64, to: mpsc::Sender<std::io::Result<Bytes>>) {
        each!(self, one => one.download(name, size, to).await);
    }
}
