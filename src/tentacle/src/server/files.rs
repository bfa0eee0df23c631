//! Storage for files other than reports (configurations, checksums, collections), in directories selected by
//! file name.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Maximum size of a served file, in bytes.
const MAX_READ_BYTES: u64 = 64 << 20;

/// Error in setting up a file filter.
#[derive(Debug, thiserror::Error)]
pub enum FilterError {
    /// The regular expression is invalid.
    #[error("filter {0} is not a valid regular expression; use the format regex:folder")]
    InvalidPattern(String, #[source] Box<regex::Error>),
    /// The directory could not be created.
    #[error("cannot create the file directory {0}; check the owner of its parent directory")]
    CreateDir(PathBuf, #[source] io::Error),
    /// The directory name is not a plain name, and could point outside the files directory.
    #[error("filter directory {0} must be a plain name")]
    InvalidDirName(String),
}

/// Rules that assign files to directories. The first pattern that matches part of the file name applies.
#[derive(Clone, Debug, Default)]
pub struct Filters(Vec<(regex::Regex, String)>);

impl Filters {
    /// Parses `regex:folder;…`. Parts without a colon are ignored, as in Pandora FMS.
    pub fn parse(text: &str) -> Result<Filters, FilterError> {
        let rules = text.split(';').filter_map(|part| part.split_once(':')).map(|(pattern, folder)| {
            let folder = folder.strip_suffix('/').unwrap_or(folder);
            if folder.is_empty() || folder.starts_with('.') || folder.contains('/') {
                return Err(FilterError::InvalidDirName(folder.to_owned()));
            }
            let regex = regex::Regex::new(pattern)
                .map_err(|e| FilterError::InvalidPattern(pattern.into(), Box::new(e)))?;
            Ok((regex, folder.to_owned()))
        });
        Ok(Filters(rules.collect::<Result<_, _>>()?))
    }

    pub(super) fn create_dirs(&self, root: &Path) -> Result<(), FilterError> {
        let folders = self.0.iter().map(|rule| root.join(&rule.1)).chain([root.to_owned()]);
        for folder in folders {
            fs::create_dir_all(&folder).map_err(|e| FilterError::CreateDir(folder, e))?;
        }
        Ok(())
    }

    /// Returns the path for a file. `name` must already be validated.
    pub(super) fn path(&self, root: &Path, name: &str) -> PathBuf {
        match self.0.iter().find(|rule| rule.0.is_match(name)) {
            Some((_, folder)) => root.join(folder).join(name),
            None => root.join(name),
        }
    }
}

/// Writes a file atomically and durably.
pub(super) fn write(path: &Path, content: &[u8], overwrite: bool) -> io::Result<()> {
    static TEMP_COUNTER: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
    let folder = path.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let number = TEMP_COUNTER.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    let temp = folder.join(format!(".elpis-{}-{number}.tmp", std::process::id()));
    let mut file = File::options().write(true).create_new(true).mode(0o640).open(&temp)?;
    let written = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| match overwrite {
        true => fs::rename(&temp, path),
        // Linking fails if the target exists, so only one of two concurrent senders succeeds.
        false => fs::hard_link(&temp, path),
    });
    if written.is_err() || !overwrite {
        let _ = fs::remove_file(&temp);
    }
    written?;
    File::open(folder)?.sync_all()
}

/// Reads a regular file without following symbolic links.
pub(super) fn read(path: &Path) -> io::Result<Vec<u8>> {
    let flags = nix::fcntl::OFlag::O_NOFOLLOW | nix::fcntl::OFlag::O_NONBLOCK;
    let file = File::options().read(true).custom_flags(flags.bits()).open(path)?;
    let meta = file.metadata()?;
    if !meta.is_file() || meta.len() > MAX_READ_BYTES {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let mut content = Vec::new();
    file.take(MAX_READ_BYTES).read_to_end(&mut content)?;
    Ok(content)
}
