//! Backup destinations: a local directory or remote storage.

use super::catalog::MANIFEST_FILE;
use super::remote::{RETRY_DELAYS, RemoteConfig, RemoteStorage};
use super::s3::Bucket;
use super::sftp::Sftp;
use super::{IDLE_TIMEOUT, SLOW_OPERATION_TIMEOUT, lock};
use crate::Error;
use crate::datadir::DatabaseDir;
use bytes::{Buf, Bytes};
use elpis_node_api::atomic_file::{self, write_atomic};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Name prefix of backup directories that are being written or deleted. Listings ignore them.
pub(super) const PARTIAL_PREFIX: &str = ".part-";
/// Maximum number of bytes read from a metadata file.
const MAX_METADATA_BYTES: u64 = 4 << 20;
/// Maximum size in bytes of a file that is uploaded in a single request.
const MAX_SINGLE_PUT_BYTES: u64 = 1 << 20;
/// Idle timeout for remote reads, long enough to cover the retries during an outage.
const REMOTE_IDLE_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum number of downloaded chunks waiting to be read.
const MAX_QUEUED_CHUNKS: usize = 64;
/// URL schemes of remote destinations.
const S3_SCHEME: &str = "s3://";
const SFTP_SCHEME: &str = "sftp://";

/// The names and sizes of a backup's files.
pub(super) type FileSizes = BTreeMap<String, u64>;

/// A location where backups are stored.
#[derive(Clone, Debug)]
pub enum Destination {
    /// A directory on this machine.
    Local(PathBuf),
    /// `s3://BUCKET/FOLDER` or `sftp://USER@HOST/FOLDER`.
    Remote(Arc<RemoteStorage>),
}

pub(super) fn is_backup_id(name: &str) -> bool {
    let digit = |(at, byte): (usize, u8)| if at == 8 { byte == b'-' } else { byte.is_ascii_digit() };
    name.len() == 15 && name.bytes().enumerate().all(digit)
}

fn file_sizes(folder: &Path) -> std::io::Result<FileSizes> {
    // A file may be deleted while the directory is being read.
    let size = |entry: fs::DirEntry| {
        Some((entry.file_name().to_string_lossy().into_owned(), entry.metadata().ok()?.len()))
    };
    fs::read_dir(folder)?.filter_map(|entry| entry.map(size).transpose()).collect()
}

impl Destination {
    /// Returns whether `address` is a remote destination, which requires credentials.
    #[must_use]
    pub fn is_remote(address: &Path) -> bool {
        let address = address.as_os_str().as_encoded_bytes();
        [S3_SCHEME, SFTP_SCHEME].iter().any(|scheme| address.starts_with(scheme.as_bytes()))
    }

    /// Returns whether the address is that of an SFTP server.
    pub(super) fn is_sftp(address: &Path) -> bool {
        address.as_os_str().as_encoded_bytes().starts_with(SFTP_SCHEME.as_bytes())
    }

    /// Parses a destination given by the operator.
    ///
    /// # Errors
    /// If the URL of a remote destination is invalid, or its credentials are missing or invalid.
    pub fn parse(address: &Path, access: &RemoteConfig) -> Result<Destination, Error> {
        let text = address.to_str().unwrap_or_default();
        let remote = match (text.strip_prefix(S3_SCHEME), text.strip_prefix(SFTP_SCHEME)) {
            (Some(bucket), _) => RemoteStorage::Bucket(Box::new(Bucket::new(bucket, access)?)),
            (_, Some(server)) => RemoteStorage::Sftp(Sftp::new(server, access)?),
            _ => return Ok(Destination::Local(address.to_owned())),
        };
        Ok(Destination::Remote(Arc::new(remote)))
    }

    /// Returns the path or URL for use in messages.
    #[must_use]
    pub fn display_name(&self) -> String {
        match self {
            Destination::Local(folder) => folder.display().to_string(),
            Destination::Remote(remote) => remote.display_name(),
        }
    }

    /// Returns the maximum time to wait for more data when reading.
    pub(super) fn idle_timeout(&self) -> Duration {
        match self {
            Destination::Local(_) => IDLE_TIMEOUT,
            Destination::Remote(_) => REMOTE_IDLE_TIMEOUT,
        }
    }

    /// Lists the files of each backup, by backup ID. `only` restricts the listing to one ID.
    pub(super) async fn list_files(&self, only: Option<&str>) -> Result<BTreeMap<String, FileSizes>, Error> {
        let folder = match self {
            Destination::Local(folder) => folder,
            Destination::Remote(remote) => {
                let mut found: BTreeMap<String, FileSizes> = BTreeMap::new();
                for (name, bytes) in remote.list(only.unwrap_or_default()).await? {
                    if let Some((id, name)) = name.split_once('/').filter(|(id, _)| is_backup_id(id)) {
                        found.entry(id.to_owned()).or_default().insert(name.to_owned(), bytes);
                    }
                }
                return Ok(found);
            }
        };
        let failed = |e| {
            Error::File(
                format!(
                    "cannot read directory {} (check that its disk or network drive is mounted)",
                    folder.display()
                ),
                e,
            )
        };
        let mut found = BTreeMap::new();
        for entry in fs::read_dir(folder).map_err(failed)? {
            let id = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
            if !is_backup_id(&id) || only.is_some_and(|only| only != id) {
                continue;
            }
            // A directory that cannot be opened is damaged or belongs to another user.
            let files = file_sizes(&folder.join(&id)).unwrap_or_default();
            found.insert(id, files);
        }
        Ok(found)
    }

    /// Lists the files of a directory other than a backup. A missing directory has none.
    pub(super) async fn list_folder(&self, name: &str) -> Result<FileSizes, Error> {
        match self {
            Destination::Local(folder) => match file_sizes(&folder.join(name)) {
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(FileSizes::new()),
                files => {
                    files.map_err(|e| Error::File(format!("cannot read {}", folder.join(name).display()), e))
                }
            },
            Destination::Remote(remote) => {
                let prefix = format!("{name}/");
                let relative =
                    |(path, bytes): (String, u64)| Some((path.strip_prefix(&prefix)?.to_owned(), bytes));
                let files: FileSizes = remote.list(&prefix).await?.into_iter().filter_map(relative).collect();
                // An empty name indicates an SFTP directory that cannot be opened.
                match files.contains_key("") && matches!(**remote, RemoteStorage::Sftp(_)) {
                    true => Err(Error::Other(format!(
                        "cannot read {name} in {}; check its permissions",
                        remote.display_name()
                    ))),
                    false => Ok(files.into_iter().filter(|(name, _)| !name.is_empty()).collect()),
                }
            }
        }
    }

    /// Creates a directory unless it exists. Remote storage creates it with its first file.
    pub(super) fn create_folder(&self, name: &str) -> Result<(), Error> {
        let Destination::Local(folder) = self else { return Ok(()) };
        let path = folder.join(name);
        match fs::DirBuilder::new().mode(0o700).create(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            created => created
                .and_then(|()| atomic_file::sync_parent_dir(&path))
                .map_err(|e| Error::File(format!("cannot create {}", path.display()), e)),
        }
    }

    /// Reads a small file of a backup.
    pub(super) async fn read(&self, id: &str, name: &str) -> Result<String, Error> {
        match self {
            Destination::Local(folder) => {
                let (path, mut text) = (folder.join(id).join(name), String::new());
                let read = File::open(&path)
                    .and_then(|file| file.take(MAX_METADATA_BYTES).read_to_string(&mut text));
                read.map_err(|e| Error::File(format!("cannot read {}", path.display()), e))?;
                Ok(text)
            }
            Destination::Remote(remote) => remote.get(&format!("{id}/{name}")).await,
        }
    }

    /// Writes a small file of a backup, or deletes it if `body` is `None`.
    pub(super) async fn write(&self, id: &str, name: &str, body: Option<String>) -> Result<(), Error> {
        match (self, body) {
            (Destination::Local(folder), body) => {
                let path = folder.join(id).join(name);
                let written = match body {
                    Some(body) => write_atomic(&path, body.as_bytes(), 0o600),
                    None => atomic_file::remove(&path),
                };
                written.map_err(|e| Error::File(format!("cannot write {}", path.display()), e))
            }
            (Destination::Remote(remote), Some(body)) => {
                remote.put(&format!("{id}/{name}"), body.into(), RETRY_DELAYS.len()).await
            }
            (Destination::Remote(remote), None) => remote.delete(&format!("{id}/{name}")).await,
        }
    }

    /// Deletes a backup. A partially deleted backup is never listed.
    pub(super) async fn remove(&self, id: &str) -> Result<(), Error> {
        match self {
            Destination::Local(folder) => {
                let (current, renamed) = (folder.join(id), folder.join(format!("{PARTIAL_PREFIX}{id}")));
                let done = fs::rename(&current, &renamed).and_then(|()| fs::remove_dir_all(&renamed));
                done.map_err(|e| Error::File(format!("cannot delete backup {}", current.display()), e))
            }
            Destination::Remote(remote) => {
                // Delete the manifest first, so that the remaining files no longer count as a backup.
                remote.delete(&format!("{id}/{MANIFEST_FILE}")).await?;
                for (name, _) in remote.list(&format!("{id}/")).await? {
                    remote.delete(&name).await?;
                }
                Ok(())
            }
        }
    }

    /// Adds a large file to a backup. An incomplete file is recognizable by its name. `marker` records the
    /// upload for [`RemoteStorage::clean_up_upload`].
    pub(super) async fn add_file(
        &self,
        id: &str,
        name: &str,
        file: &Path,
        marker: &Path,
    ) -> Result<(), Error> {
        let folder = match self {
            Destination::Local(folder) => folder.join(id),
            Destination::Remote(remote) => {
                let path = format!("{id}/{name}");
                // Most segments are small enough for a single request.
                let small = fs::metadata(file).is_ok_and(|file| file.len() <= MAX_SINGLE_PUT_BYTES);
                return match small.then(|| fs::read(file)) {
                    Some(Ok(body)) => remote.put(&path, body, RETRY_DELAYS.len()).await,
                    _ => remote.upload(&path, file, marker).await,
                };
            }
        };
        let (from, path, part) = (file.to_owned(), folder.join(name), folder.join(format!("{name}.part")));
        let (display_name, (done, done_rx)) = (path.display().to_string(), oneshot::channel());
        // Use a dedicated thread, because the runtime would wait forever for one of its own threads that
        // hangs on a network drive.
        std::thread::spawn(move || {
            let copied = fs::copy(&from, &part).and_then(|_| File::open(&part)?.sync_all());
            let _ = done.send(
                copied
                    .and_then(|()| fs::rename(&part, &path))
                    .and_then(|()| atomic_file::sync_parent_dir(&path)),
            );
        });
        let ended = timeout(SLOW_OPERATION_TIMEOUT, done_rx).await;
        let ended = ended.map_err(|_| Error::Other(format!("timed out flushing {display_name} to disk")))?;
        let ended =
            ended.unwrap_or_else(|_| Err(std::io::Error::other("the writer thread exited unexpectedly")));
        ended.map_err(|e| Error::File(format!("cannot write {display_name} (check the free disk space)"), e))
    }

    /// Moves a file from one backup to another. A remote file is copied via a temporary file in the data
    /// directory `node`, and the original is left to be deleted with its backup.
    pub(super) async fn move_file(
        &self,
        name: &str,
        bytes: u64,
        (from, to): (&str, &str),
        node: &Path,
    ) -> Result<(), Error> {
        let remote = match self {
            Destination::Local(folder) => {
                let to = folder.join(to).join(name);
                let moved = fs::rename(folder.join(from).join(name), &to);
                return moved
                    .and_then(|()| atomic_file::sync_parent_dir(&to))
                    .map_err(|e| Error::File(format!("cannot move {name} to {}", to.display()), e));
            }
            Destination::Remote(remote) => remote,
        };
        let staging = DatabaseDir::main(node).path("log-out");
        let _lock = lock(&staging.with_extension("lock"), "this node is already archiving binary logs")?;
        let failed = |e| Error::File(format!("cannot use {}", staging.display()), e);
        let mut file = File::create(&staging).map_err(failed)?;
        let ((send, mut chunks), source) = (mpsc::channel(MAX_QUEUED_CHUNKS), format!("{from}/{name}"));
        let write = async {
            while let Some(chunk) = chunks.recv().await {
                let chunk: Bytes = chunk?;
                file.write_all(&chunk)?;
            }
            Ok(())
        };
        tokio::join!(remote.download(&source, bytes, send), write).1.map_err(failed)?;
        let moved = self.add_file(to, name, &staging, &staging.with_extension("note")).await;
        let _ = fs::remove_file(&staging);
        moved
    }

    /// Returns a source for reading an encrypted file of a backup.
    pub(super) fn source(&self, id: &str, name: &str, bytes: u64) -> FileSource {
        match self {
            Destination::Local(folder) => FileSource::Local(folder.join(id).join(name)),
            Destination::Remote(remote) => {
                let (to, from) = mpsc::channel(MAX_QUEUED_CHUNKS);
                let (remote, name) = (remote.clone(), format!("{id}/{name}"));
                tokio::spawn(async move { remote.download(&name, bytes, to).await });
                FileSource::Remote(Pieces { from, chunk: Bytes::new(), remaining: bytes })
            }
        }
    }
}

/// A file to be read on a thread that may block.
pub(super) enum FileSource {
    Local(PathBuf),
    Remote(Pieces),
}

impl FileSource {
    pub(super) fn open(self) -> std::io::Result<Box<dyn Read>> {
        Ok(match self {
            FileSource::Local(path) => Box::new(File::open(path)?),
            FileSource::Remote(chunks) => Box::new(chunks),
        })
    }
}

/// Blocking reader for the chunks that an async task downloads from remote storage.
pub(super) struct Pieces {
    from: mpsc::Receiver<std::io::Result<Bytes>>,
    chunk: Bytes,
    remaining: u64,
}

impl Read for Pieces {
    fn read(&mut self, to: &mut [u8]) -> std::io::Result<usize> {
        while self.chunk.is_empty() && self.remaining > 0 {
            let closed = || {
                std::io::Error::new(
                    ErrorKind::NetworkDown,
                    "the connection to the backup destination was closed",
                )
            };
            self.chunk = self.from.blocking_recv().ok_or_else(closed)??;
        }
        let count = self.chunk.len().min(to.len());
        self.chunk.copy_to_slice(&mut to[..count]);
        self.remaining = self.remaining.saturating_sub(count as u64);
        Ok(count)
    }
}
