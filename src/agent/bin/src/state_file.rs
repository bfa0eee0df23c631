//! Private JSON files in the state directory, which are replaced atomically.

use anyhow::{Context, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::path::Path;

const MAX_BYTES: u64 = 8 << 20;

/// Reads a file. Returns `None` if it does not exist.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let shown = path.display();
    match File::open(path) {
        Ok(file) => serde_json::from_reader(BufReader::new(file.take(MAX_BYTES)))
            .map(Some)
            .with_context(|| format!("{shown} is damaged; delete it")),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        Err(error) => {
            Err(error).with_context(|| format!("cannot read {shown}; run this as the agent's user"))
        }
    }
}

/// Writes a file that only the directory's owner can read.
pub(crate) fn write(path: &Path, value: &impl Serialize) -> Result<()> {
    let replace = || -> io::Result<()> {
        let partial = path.with_added_extension("partial");
        let mut file = create(&partial, 0o600)?;
        file.write_all(&serde_json::to_vec(value)?)?;
        file.sync_all()?;
        fs::rename(partial, path)?;
        crate::files::sync_dir(path.parent().unwrap_or(Path::new(".")))
    };
    replace()
        .with_context(|| format!("cannot write {}; check its permissions and the free space", path.display()))
}

/// Deletes a file if it exists.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    unless_missing(fs::remove_file(path))
}

/// Treats a missing file as success.
pub(crate) fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    result.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Creates an empty file in place of any existing one, without following a link. Root creates it for the owner of the
/// directory.
#[cfg(unix)]
pub(crate) fn create(path: &Path, mode: u32) -> io::Result<File> {
    use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
    remove(path)?;
    let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    if let Some(dir) = path.parent().filter(|_| nix::unistd::geteuid().is_root()) {
        let owner = fs::metadata(dir)?;
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(file)
}

/// Creates an empty file in place of any existing one. It inherits the permissions of its directory.
#[cfg(windows)]
pub(crate) fn create(path: &Path, _mode: u32) -> io::Result<File> {
    remove(path)?;
    OpenOptions::new().write(true).create_new(true).open(path)
}
