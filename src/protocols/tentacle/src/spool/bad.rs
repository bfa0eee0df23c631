//! The `bad` directory: files that could not be processed, each with its reason. Its size is bounded, and the
//! oldest files are deleted first.

use super::disk::{remove, sync_file_system};
use super::{Entry, Spool, SpoolError};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const REASON_SUFFIX: &str = ".reason";
/// Leaves room for the suffixes within the 255 bytes of a file name.
const MAX_NAME_BYTES: usize = 200;
/// Maximum number of files that are synced individually. Larger batches share one sync of the file system.
const MAX_SEPARATE_SYNCS: usize = 8;

/// Files that [`Spool::copy_to_bad`] could not preserve.
#[derive(Debug, Default)]
pub struct BadLosses {
    /// Number of older files that were deleted to stay within the limits.
    pub deleted: usize,
    /// Number of files that could not be written.
    pub unsaved: usize,
    /// The last error.
    pub error: Option<SpoolError>,
}

impl Spool {
    /// Durably copies entries to `bad`, each with its reason as JSON. The entries stay in the spool.
    /// Idempotent.
    pub fn copy_to_bad(&self, entries: &[(&Entry, &str)]) -> BadLosses {
        let (mut losses, sync_each) = (BadLosses::default(), entries.len() <= MAX_SEPARATE_SYNCS);
        for (entry, reason) in entries {
            let content = match self.read(entry) {
                Ok(stored) => Ok((stored.header.name, stored.content)),
                // The raw bytes may help to diagnose the corruption.
                Err(SpoolError::Corrupt { .. }) => {
                    entry.bytes().map(|bytes| (format!("{}.entry", entry.id), bytes))
                }
                Err(error) => Err(error),
            };
            match content.and_then(|(name, content)| self.write_bad(&name, &content, reason, sync_each)) {
                // Another data server has already processed the entry.
                Err(error) if error.is_not_found() => {}
                Err(error) => (losses.unsaved, losses.error) = (losses.unsaved + 1, Some(error)),
                Ok(()) => {}
            }
        }
        let synced = if sync_each { Ok(()) } else { sync_file_system(&self.root) };
        match synced.and_then(|()| self.prune_bad()) {
            Ok(deleted) => losses.deleted = deleted,
            Err(error) => losses.error = Some(error),
        }
        losses
    }

    /// Stores bytes that are not a valid entry in `bad`.
    pub(super) fn quarantine(&self, name: &str, content: &[u8], reason_json: &str) -> Result<(), SpoolError> {
        self.write_bad(name, content, reason_json, true)?;
        self.prune_bad().map(drop)
    }

    /// Writes a file and its reason to `bad`. Never replaces a file that has different content, because
    /// agents reuse names.
    fn write_bad(
        &self,
        name: &str,
        content: &[u8],
        reason_json: &str,
        synced: bool,
    ) -> Result<(), SpoolError> {
        let folder = self.root.join("bad");
        let is_taken = || fs::read(folder.join(name)).is_ok_and(|existing| existing != content);
        let name = match name.len() > MAX_NAME_BYTES || name.ends_with(REASON_SUFFIX) || is_taken() {
            true => format!(
                "{}.{:08x}",
                &name[..name.floor_char_boundary(MAX_NAME_BYTES)],
                crc32fast::hash(content)
            ),
            false => name.to_owned(),
        };
        let path = folder.join(name);
        self.write_file(&reason_path(&path), reason_json.as_bytes(), synced)?;
        self.write_file(&path, content, synced)
    }

    /// Deletes the oldest files beyond the limits, and returns how many.
    fn prune_bad(&self) -> Result<usize, SpoolError> {
        let folder = self.root.join("bad");
        let mut files: Vec<(SystemTime, u64, PathBuf)> = fs::read_dir(&folder)
            .map_err(|e| SpoolError::io("list", &folder, e))?
            .flatten()
            .filter(|file| !file.file_name().to_string_lossy().ends_with(REASON_SUFFIX))
            .filter_map(|file| {
                let meta = file.metadata().ok()?;
                Some((meta.modified().ok()?, meta.len(), file.path()))
            })
            .collect();
        files.sort();
        let (mut bytes, mut deleted) = (files.iter().map(|file| file.1).sum::<u64>(), 0);
        for (_, size, path) in &files {
            if files.len() - deleted <= self.limits.max_bad_files && bytes <= self.limits.max_bad_bytes {
                break;
            }
            remove(path)?;
            remove(&reason_path(path))?;
            (bytes, deleted) = (bytes - size, deleted + 1);
        }
        if deleted > 0 {
            tracing::warn!(deleted, "the spool's bad/ directory is full; its oldest files were deleted");
        }
        Ok(deleted)
    }
}

fn reason_path(file: &Path) -> PathBuf {
    let mut path = file.as_os_str().to_owned();
    path.push(REASON_SUFFIX);
    path.into()
}
