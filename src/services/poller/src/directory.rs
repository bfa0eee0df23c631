//! The data directory. Only its owner can read it, because it holds the poller's key and its checks' credentials.

use crate::PollerError;
use elpis_node_api::atomic_file::{if_exists, write_atomic};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The key, the enrollment and the cluster's addresses.
pub(crate) const IDENTITY: &str = "identity.json";
/// The clock and the losses.
pub(crate) const STATE: &str = "state.json";
/// The assigned checks.
pub(crate) const CHECKS: &str = "checks";
/// The directory of the uncommitted results.
pub(crate) const BUFFER: &str = "buffer";
/// The directory of the uncommitted traps.
pub(crate) const TRAPS: &str = "traps";

/// A data directory that this process has locked.
#[derive(Debug)]
pub(crate) struct Directory {
    path: PathBuf,
    _lock: File,
}

pub(crate) fn create_private(path: &Path) -> std::io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

impl Directory {
    pub(crate) fn open(path: &Path) -> Result<Directory, PollerError> {
        let lock = create_private(path).and_then(|()| File::open(path)).map_err(PollerError::file(path))?;
        match lock.try_lock() {
            Ok(()) => Ok(Directory { path: path.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(PollerError::Locked(path.to_owned())),
            Err(TryLockError::Error(error)) => Err(PollerError::file(path)(error)),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, PollerError> {
        let path = self.path(name);
        if_exists(fs::read(&path)).map_err(PollerError::file(&path))
    }

    pub(crate) fn write(&self, name: &str, content: &[u8]) -> Result<(), PollerError> {
        let path = self.path(name);
        write_atomic(&path, content, 0o600).map_err(PollerError::file(&path))
    }

    pub(crate) fn read_json<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, PollerError> {
        let parsed = self.read(name)?.map(|bytes| serde_json::from_slice(&bytes));
        parsed.transpose().map_err(PollerError::file(&self.path(name)))
    }

    pub(crate) fn write_json(&self, name: &str, value: &impl Serialize) -> Result<(), PollerError> {
        self.write(name, &serde_json::to_vec(value).map_err(PollerError::file(&self.path(name)))?)
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), PollerError> {
        let path = self.path(name);
        if_exists(fs::remove_file(&path)).map(drop).map_err(PollerError::file(&path))
    }

    /// Deletes all that has not been delivered.
    pub(crate) fn remove_buffers(&self) -> Result<(), PollerError> {
        for buffer in [BUFFER, TRAPS].map(|name| self.path(name)) {
            if_exists(fs::remove_dir_all(&buffer)).map_err(PollerError::file(&buffer))?;
        }
        self.remove(STATE)
    }
}
