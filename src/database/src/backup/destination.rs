//! Backup destinations: a local directory or remote storage.

use super::catalog::MANIFEST;
use super::remote::{Access, Away, PAUSES};
use super::s3::Bucket;
use super::sftp::Ssh;
use super::{LONG, SILENCE, lock};
use crate::Error;
use crate::datadir::Folder;
use bytes::{Buf, Bytes};
use elpis_node_api::atomic_file::{self, write_whole};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// Name prefix of backup directories that are being written or deleted. Listings ignore them.
pub(super) const PART: &str = ".part-";
/// Maximum number of bytes read from a metadata file.
const LARGEST: u64 = 4 << 20;
/// Maximum size in bytes of a file that is uploaded in a single request.
const SMALL: u64 = 1 << 20;
/// Idle timeout for remote reads, long enough to cover the retries during an outage.
const PATIENCE: Duration = Duration::from_secs(300);
/// Maximum number of downloaded chunks waiting to be read.
const WAITING: usize = 64;
/// URL schemes of remote destinations.
const S3: &str = "s3://";
const SFTP: &str = "sftp://";

/// The names and sizes of a backup's files.
pub(super) type Files = BTreeMap<String, u64>;

/// A location where backups are stored.
#[derive(Clone, Debug)]
pub enum Place {
    /// A directory on this machine.
    Folder(PathBuf),
    /// `s3://BUCKET/FOLDER` or `sftp://USER@HOST/FOLDER`.
    Away(Arc<Away>),
}

pub(super) fn is_id(name: &str) -> bool {
    let digit = |(at, byte): (usize, u8)| if at == 8 { byte == b'-' } else { byte.is_ascii_digit() };
    name.len() == 15 && name.bytes().enumerate().all(digit)
}

impl Place {
    /// Returns whether `address` is a remote destination, which requires credentials.
    #[must_use]
    pub fn wants_key(address: &Path) -> bool {
        let address = address.as_os_str().as_encoded_bytes();
        [S3, SFTP].iter().any(|begin| address.starts_with(begin.as_bytes()))
    }

    /// Parses a destination given by the operator.
    ///
    /// # Errors
    /// If the URL of a remote destination is invalid, or its credentials are missing or invalid.
    pub fn of(address: &Path, access: &Access) -> Result<Place, Error> {
        let text = address.to_str().unwrap_or_default();
        let away = match (text.strip_prefix(S3), text.strip_prefix(SFTP)) {
            (Some(bucket), _) => Away::Bucket(Bucket::new(bucket, access)?),
            (_, Some(server)) => Away::Ssh(Ssh::new(server, access)?),
            _ => return Ok(Place::Folder(address.to_owned())),
        };
        Ok(Place::Away(Arc::new(away)))
    }

    /// Returns the path or URL for use in messages.
    #[must_use]
    pub fn shown(&self) -> String {
        match self {
            Place::Folder(folder) => folder.display().to_string(),
            Place::Away(away) => away.shown(),
        }
    }

    /// Returns the maximum time to wait for more data when reading.
    pub(super) fn silence(&self) -> Duration {
        match self {
            Place::Folder(_) => SILENCE,
            Place::Away(_) => PATIENCE,
        }
    }

    /// Lists the files of each backup, by backup ID. `only` restricts the listing to one ID.
    pub(super) async fn files(&self, only: Option<&str>) -> Result<BTreeMap<String, Files>, Error> {
        let folder = match self {
            Place::Folder(folder) => folder,
            Place::Away(away) => {
                let mut found: BTreeMap<String, Files> = BTreeMap::new();
                for (name, bytes) in away.list(only.unwrap_or_default()).await? {
                    if let Some((id, name)) = name.split_once('/').filter(|(id, _)| is_id(id)) {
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
            if !is_id(&id) || only.is_some_and(|only| only != id) {
                continue;
            }
            let size = |entry: fs::DirEntry| {
                Some((entry.file_name().to_string_lossy().into_owned(), entry.metadata().ok()?.len()))
            };
            // A directory that cannot be opened is damaged or belongs to another user.
            let files = fs::read_dir(folder.join(&id)).into_iter().flatten().flatten().filter_map(size);
            let files = files.collect();
            found.insert(id, files);
        }
        Ok(found)
    }

    /// Reads a small file of a backup.
    pub(super) async fn read(&self, id: &str, name: &str) -> Result<String, Error> {
        match self {
            Place::Folder(folder) => {
                let (path, mut text) = (folder.join(id).join(name), String::new());
                let read = File::open(&path).and_then(|file| file.take(LARGEST).read_to_string(&mut text));
                read.map_err(|e| Error::File(format!("cannot read {}", path.display()), e))?;
                Ok(text)
            }
            Place::Away(away) => away.get(&format!("{id}/{name}")).await,
        }
    }

    /// Writes a small file of a backup, or deletes it if `body` is `None`.
    pub(super) async fn write(&self, id: &str, name: &str, body: Option<String>) -> Result<(), Error> {
        match (self, body) {
            (Place::Folder(folder), body) => {
                let path = folder.join(id).join(name);
                let written = match body {
                    Some(body) => write_whole(&path, body.as_bytes(), 0o600),
                    None => atomic_file::remove(&path),
                };
                written.map_err(|e| Error::File(format!("cannot write {}", path.display()), e))
            }
            (Place::Away(away), Some(body)) => {
                away.put(&format!("{id}/{name}"), body.into(), PAUSES.len()).await
            }
            (Place::Away(away), None) => away.delete(&format!("{id}/{name}")).await,
        }
    }

    /// Deletes a backup. A partially deleted backup is never listed.
    pub(super) async fn remove(&self, id: &str) -> Result<(), Error> {
        match self {
            Place::Folder(folder) => {
                let (held, gone) = (folder.join(id), folder.join(format!("{PART}{id}")));
                let done = fs::rename(&held, &gone).and_then(|()| fs::remove_dir_all(&gone));
                done.map_err(|e| Error::File(format!("cannot delete backup {}", held.display()), e))
            }
            Place::Away(away) => {
                // Delete the manifest first, so that the remaining files no longer count as a backup.
                away.delete(&format!("{id}/{MANIFEST}")).await?;
                for (name, _) in away.list(&format!("{id}/")).await? {
                    away.delete(&name).await?;
                }
                Ok(())
            }
        }
    }

    /// Adds a large file to a backup. An incomplete file is recognizable by its name. `marker` records the
    /// upload for [`RemoteStorage::clean_up_upload`].
    pub(super) async fn add(&self, id: &str, name: &str, file: &Path, note: &Path) -> Result<(), Error> {
        let folder = match self {
            Place::Folder(folder) => folder.join(id),
            Place::Away(away) => {
                let path = format!("{id}/{name}");
                // Most segments are small enough for a single request.
                let small = fs::metadata(file).is_ok_and(|file| file.len() <= SMALL);
                return match small.then(|| fs::read(file)) {
                    Some(Ok(body)) => away.put(&path, body, PAUSES.len()).await,
                    _ => away.put_file(&path, file, note).await,
                };
            }
        };
        let (from, path, part) = (file.to_owned(), folder.join(name), folder.join(format!("{name}.part")));
        let (shown, (done, over)) = (path.display().to_string(), oneshot::channel());
        // Use a dedicated thread, because the runtime would wait forever for one of its own threads that
        // hangs on a network drive.
        std::thread::spawn(move || {
            let copied = fs::copy(&from, &part).and_then(|_| File::open(&part)?.sync_all());
            let _ = done.send(
                copied
                    .and_then(|()| fs::rename(&part, &path))
                    .and_then(|()| atomic_file::sync_folder_of(&path)),
            );
        });
        let ended = timeout(LONG, over).await;
        let ended = ended.map_err(|_| Error::Other(format!("timed out flushing {shown} to disk")))?;
        let ended =
            ended.unwrap_or_else(|_| Err(std::io::Error::other("the writer thread exited unexpectedly")));
        ended.map_err(|e| Error::File(format!("cannot write {shown} (check the free disk space)"), e))
    }

    /// Moves a file from one backup to another. A remote file is copied via a temporary file in the data
    /// directory `node`, and the original is left to be deleted with its backup.
    pub(super) async fn hand_over(
        &self,
        name: &str,
        bytes: u64,
        (from, to): (&str, &str),
        node: &Path,
    ) -> Result<(), Error> {
        let away = match self {
            Place::Folder(folder) => {
                let to = folder.join(to).join(name);
                let moved = fs::rename(folder.join(from).join(name), &to);
                return moved
                    .and_then(|()| atomic_file::sync_folder_of(&to))
                    .map_err(|e| Error::File(format!("cannot move {name} to {}", to.display()), e));
            }
            Place::Away(away) => away,
        };
        let own = Folder::of(node).path("log-out");
        let _lock = lock(&own.with_extension("lock"), "this node is already archiving binary logs")?;
        let failed = |e| Error::File(format!("cannot use {}", own.display()), e);
        let mut file = File::create(&own).map_err(failed)?;
        let ((send, mut pieces), source) = (mpsc::channel(WAITING), format!("{from}/{name}"));
        let write = async {
            while let Some(piece) = pieces.recv().await {
                let piece: Bytes = piece?;
                file.write_all(&piece)?;
            }
            Ok(())
        };
        tokio::join!(away.read(&source, bytes, send), write).1.map_err(failed)?;
        let moved = self.add(to, name, &own, &own.with_extension("note")).await;
        let _ = fs::remove_file(&own);
        moved
    }

    /// Returns a source for reading an encrypted file of a backup.
    pub(super) fn file(&self, id: &str, name: &str, bytes: u64) -> Source {
        match self {
            Place::Folder(folder) => Source::File(folder.join(id).join(name)),
            Place::Away(away) => {
                let (to, from) = mpsc::channel(WAITING);
                let (away, name) = (away.clone(), format!("{id}/{name}"));
                tokio::spawn(async move { away.read(&name, bytes, to).await });
                Source::Pieces(Pieces { from, piece: Bytes::new(), left: bytes })
            }
        }
    }
}

/// A file to be read on a thread that may block.
pub(super) enum Source {
    File(PathBuf),
    Pieces(Pieces),
}

impl Source {
    pub(super) fn open(self) -> std::io::Result<Box<dyn Read>> {
        Ok(match self {
            Source::File(path) => Box::new(File::open(path)?),
            Source::Pieces(pieces) => Box::new(pieces),
        })
    }
}

/// Blocking reader for the chunks that an async task downloads from remote storage.
pub(super) struct Pieces {
    from: mpsc::Receiver<std::io::Result<Bytes>>,
    piece: Bytes,
    left: u64,
}

impl Read for Pieces {
    fn read(&mut self, to: &mut [u8]) -> std::io::Result<usize> {
        while self.piece.is_empty() && self.left > 0 {
            let broken = || {
                std::io::Error::new(
                    ErrorKind::NetworkDown,
                    "the connection to the backup destination was closed",
                )
            };
            self.piece = self.from.blocking_recv().ok_or_else(broken)??;
        }
        let count = self.piece.len().min(to.len());
        self.piece.copy_to_slice(&mut to[..count]);
        self.left = self.left.saturating_sub(count as u64);
        Ok(count)
    }
}
