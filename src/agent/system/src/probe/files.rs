//! Probes of files and directories. They follow symbolic links.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::SystemTime;

use super::ProbeError;

const MAX_ENTRIES: usize = 5_000_000;

/// `module_filesize`: the size in bytes.
pub fn file_size(path: &Path) -> Result<u64, ProbeError> {
    let metadata = fs::metadata(path).map_err(|error| ProbeError::io("inspect", path, &error))?;
    if metadata.is_dir() {
        return Err(ProbeError::Failed(format!(
            "{} is a directory; name a file, or use module_filecount",
            path.display()
        )));
    }
    Ok(metadata.len())
}

/// `module_fileage`: seconds since the last modification, or 0 if that is later than `now`.
pub fn file_age(path: &Path, now: SystemTime) -> Result<u64, ProbeError> {
    let modified = fs::metadata(path)
        .and_then(|metadata| metadata.modified())
        .map_err(|error| ProbeError::io("inspect", path, &error))?;
    Ok(now.duration_since(modified).map_or(0, |age| age.as_secs()))
}

/// `module_fileexists`.
pub fn file_exists(path: &Path) -> Result<bool, ProbeError> {
    match fs::metadata(path) {
        Ok(_) => Ok(true),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(false),
        Err(error) => Err(ProbeError::io("inspect", path, &error)),
    }
}

/// `module_filecount`: the entries directly in a directory, not counting subdirectories.
pub fn file_count(directory: &Path) -> Result<u64, ProbeError> {
    let failed = |error| ProbeError::io("list", directory, &error);
    let mut count = 0;
    for (index, entry) in fs::read_dir(directory).map_err(failed)?.enumerate() {
        if index == MAX_ENTRIES {
            return Err(ProbeError::Failed(format!(
                "{} has more than {MAX_ENTRIES} entries, too many to count",
                directory.display()
            )));
        }
        match entry.and_then(|entry| entry.file_type()) {
            Ok(file_type) => count += u64::from(!file_type.is_dir()),
            // Deleted during the count.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn measures_files_and_reports_missing_ones() {
        let directory = tempfile::tempdir().unwrap();
        let (file, missing) = (directory.path().join("a"), directory.path().join("b"));
        fs::write(&file, "12345").unwrap();
        fs::create_dir(directory.path().join("sub")).unwrap();
        let modified = fs::metadata(&file).unwrap().modified().unwrap();
        assert_eq!(file_size(&file), Ok(5));
        assert_eq!(file_age(&file, modified + Duration::from_secs(90)), Ok(90));
        assert_eq!((file_exists(&file), file_exists(&missing)), (Ok(true), Ok(false)));
        assert_eq!(file_count(directory.path()), Ok(1));
        assert!(file_size(&missing).is_err() && file_size(directory.path()).is_err());
        assert!(file_age(&missing, modified).is_err() && file_count(&missing).is_err());
    }
}
