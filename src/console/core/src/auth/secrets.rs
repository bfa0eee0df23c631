//! Secret files that are created once and are readable only by their owner: the initial password, the
//! `/metrics` token and the TLS key.

use aws_lc_rs::rand;
use std::io::{Error, ErrorKind, Read, Result, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Maximum number of bytes read from a secret file.
const MAX_FILE_BYTES: u64 = 4096;

/// Returns the trimmed content of a file, creating it from `content` if it is missing. The flag is `true` if
/// this call created it.
pub(crate) fn read_or_create(
    path: &Path,
    content: impl FnOnce() -> Result<String>,
) -> Result<(String, bool)> {
    match read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        other => return other.map(|text| (text, false)),
    }
    let text = content()?;
    // A hard link never replaces an existing file, so exactly one of several racing processes wins, and all
    // read its complete content.
    let temp_path = path.with_extension(format!("draft-{}", std::process::id()));
    let written = write(&temp_path, &text).and_then(|()| std::fs::hard_link(&temp_path, path));
    let _ = std::fs::remove_file(&temp_path);
    // Sync the directory: the secret is used and stored elsewhere after this, so the file must survive a
    // power failure.
    let written = written.and_then(|()| elpis_node_api::atomic_file::sync_parent_dir(path));
    match written {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok((read(path)?, false)),
        other => other.map(|()| (text, true)),
    }
}

fn read(path: &Path) -> Result<String> {
    let mut text = String::new();
    std::fs::File::open(path)?.take(MAX_FILE_BYTES).read_to_string(&mut text)?;
    let text = text.trim();
    if text.is_empty() {
        return Err(Error::new(
            ErrorKind::InvalidData,
            "the file is empty; delete it so that it is generated again",
        ));
    }
    Ok(text.to_owned())
}

/// Writes a file with mode 0600 and syncs it to disk.
pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    let mut file =
        std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.write_all(b"\n")?;
    file.sync_all()
}

/// Returns 16 random bytes as a hex string.
pub fn random_hex() -> Result<String> {
    let mut bytes = [0; 16];
    rand::fill(&mut bytes).map_err(|_| Error::other("the system's random number generator failed"))?;
    Ok(hex::encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn creates_secret_once_with_owner_only_access() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        let (first, created) = read_or_create(&path, random_hex).unwrap();
        assert!(created && first.len() == 32);
        assert_eq!(read_or_create(&path, random_hex).unwrap(), (first, false));
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::write(&path, "\n").unwrap();
        assert!(read_or_create(&path, random_hex).is_err());
    }
}
