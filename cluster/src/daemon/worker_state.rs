//! Stores the worker's local state, encrypted with the cluster key.
//!
//! The worker needs notification channels, including their secrets, when there is no quorum and no database. It can read
//! neither the cluster key nor the data folder, so the node daemon stores the text for it without interpreting it.

use super::Daemon;
use super::member::Member;
use super::sock::HttpError;
use crate::key::ClusterKey;
use elpis_node_api::atomic_file::write_atomic;
use hyper::StatusCode;
use parking_lot::Mutex;
use std::io::{Error, ErrorKind, Result as IoResult};
use std::path::Path;

const FILE: &str = "worker.state";

/// Serializes writes, which share one temporary file.
static WRITING: Mutex<()> = Mutex::new(());

/// Returns the stored text, or an empty string if there is none.
pub(super) async fn load(daemon: &Daemon, member: &Member) -> Result<String, HttpError> {
    with_file(daemon, member, read).await
}

/// Replaces the stored text durably.
pub(super) async fn save(daemon: &Daemon, member: &Member, text: String) -> Result<(), HttpError> {
    with_file(daemon, member, move |path, key| write(path, key, &text)).await
}

async fn with_file<T: Send + 'static>(
    daemon: &Daemon,
    member: &Member,
    work: impl FnOnce(&Path, &ClusterKey) -> IoResult<T> + Send + 'static,
) -> Result<T, HttpError> {
    let failed =
        |why: String| HttpError(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot use {FILE}: {why}"));
    let key = member.key.clone().ok_or_else(|| failed("this node has no cluster key".to_owned()))?;
    let path = daemon.config.raft.data_dir.join(FILE);
    let done = tokio::task::spawn_blocking(move || work(&path, &key)).await;
    done.map_err(|error| failed(error.to_string()))?.map_err(|error| failed(error.to_string()))
}

fn read(path: &Path, key: &ClusterKey) -> IoResult<String> {
    match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        encrypted => key
            .decrypt(FILE, &encrypted?)
            .ok_or_else(|| Error::new(ErrorKind::InvalidData, "it is corrupt or belongs to another cluster")),
    }
}

fn write(path: &Path, key: &ClusterKey, text: &str) -> IoResult<()> {
    let encrypted = key.encrypt(FILE, text).ok_or_else(|| Error::other("encryption failed"))?;
    let _writing = WRITING.lock();
    write_atomic(path, encrypted.as_bytes(), 0o600)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn the_file_is_private_and_only_the_cluster_key_decrypts_it() {
        let folder = elpis_test_devices::disk_tempdir();
        let (path, key) = (folder.path().join(FILE), ClusterKey::random().unwrap());
        assert_eq!(read(&path, &key).unwrap(), "");
        write(&path, &key, "https://hooks.example.org/secret").unwrap();
        assert_eq!(read(&path, &key).unwrap(), "https://hooks.example.org/secret");
        assert!(!std::fs::read_to_string(&path).unwrap().contains("secret"));
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(read(&path, &ClusterKey::random().unwrap()).unwrap_err().kind(), ErrorKind::InvalidData);
    }
}
