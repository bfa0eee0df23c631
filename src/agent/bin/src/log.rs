//! Logging to standard error, and to the configuration's `logfile`.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
#[cfg(unix)]
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

static FILE: Mutex<Option<LogFile>> = Mutex::new(None);

/// A log file that is rotated by size, to `NAME.0`, `NAME.1` and so on.
#[derive(Debug)]
pub(crate) struct LogFile {
    pub(crate) path: PathBuf,
    /// 0 = never rotate.
    pub(crate) max_bytes: u64,
    pub(crate) rotations: u32,
    /// Whether the last write failed, so that a lasting failure is reported once.
    pub(crate) is_failing: bool,
}

impl LogFile {
    fn append(&self, line: &str) -> io::Result<()> {
        let mut options = OpenOptions::new();
        // The file may be in a directory that others can write to, so a symbolic link is not followed.
        #[cfg(unix)]
        options.mode(0o640).custom_flags(nix::fcntl::OFlag::O_NOFOLLOW.bits());
        let mut file = options.append(true).create(true).open(&self.path)?;
        file.write_all(line.as_bytes())?;
        if self.max_bytes == 0 || file.metadata()?.len() < self.max_bytes {
            return Ok(());
        }
        if self.rotations == 0 {
            // Windows cannot truncate a file that was opened for appending.
            return if cfg!(windows) { fs::write(&self.path, "") } else { file.set_len(0) };
        }
        let rotated = |index: u32| self.path.with_added_extension(index.to_string());
        for index in (1..self.rotations.min(100)).rev().filter(|index| rotated(index - 1).exists()) {
            fs::rename(rotated(index - 1), rotated(index))?;
        }
        fs::rename(&self.path, rotated(0))
    }
}

/// Sets the file that receives a copy of every line.
pub(crate) fn set_file(file: Option<LogFile>) {
    *FILE.lock().unwrap_or_else(PoisonError::into_inner) = file;
}

/// Replaces control characters, so that a command's output or a server's response cannot forge lines.
pub(crate) fn single_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn write(level: &str, message: &str) {
    let now = jiff::Timestamp::now();
    let mut text = format!("{now:.0} {level} {}\n", single_line(message));
    if let Some(file) = FILE.lock().unwrap_or_else(PoisonError::into_inner).as_mut() {
        let result = file.append(&text);
        let was_failing = std::mem::replace(&mut file.is_failing, result.is_err());
        if let (Err(error), false) = (result, was_failing) {
            let path = file.path.display();
            text += &format!(
                "{now:.0} WARN cannot write to {path}: {error}; fix its permissions or remove logfile\n"
            );
        }
    }
    // A closed standard error must not stop monitoring, and there is nowhere else to report it.
    let _ = io::stderr().write_all(text.as_bytes());
}

pub(crate) fn info(message: impl AsRef<str>) {
    write("INFO", message.as_ref());
}

pub(crate) fn warn(message: impl AsRef<str>) {
    write("WARN", message.as_ref());
}

pub(crate) fn error(message: impl AsRef<str>) {
    write("ERROR", message.as_ref());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotation_retains_the_newest_files() {
        let dir = tempfile::tempdir().unwrap();
        let file = LogFile { path: dir.path().join("a.log"), max_bytes: 4, rotations: 2, is_failing: false };
        for line in ["one\n", "two\n", "three\n", "4\n"] {
            file.append(line).unwrap();
        }
        let read = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap_or_default();
        assert_eq!(["a.log", "a.log.0", "a.log.1", "a.log.2"].map(read), ["4\n", "three\n", "two\n", ""]);
    }
}
