//! Loads the uploaded plugins and alert commands that the console has mirrored into a node's directories.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

use aws_lc_rs::digest::{SHA256, digest};
use elpis_monitor::plugin::{
    MAX_FILE_BYTES, PluginDefinition, content_file_name, definition_file_name, validate_name,
};
use nix::sys::memfd::{MFdFlags, memfd_create};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long to wait for a program that may just have been uploaded. The console mirrors it within a second.
pub const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);
const ARRIVAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the definition of an uploaded program, or `None` if it does not arrive within `timeout`.
///
/// # Errors
/// If the name is invalid or the definition is unreadable.
pub fn read_definition(
    directory: &Path,
    name: &str,
    timeout: Duration,
) -> Result<Option<PluginDefinition>, String> {
    validate_name(name)?;
    let (path, started) = (directory.join(definition_file_name(name)), Instant::now());
    while !path.exists() && started.elapsed() < timeout {
        std::thread::sleep(ARRIVAL_POLL_INTERVAL);
    }
    match read_file(&path).and_then(|json| Ok(serde_json::from_slice(&json)?)) {
        Ok(definition) => Ok(Some(definition)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => {
            Err(format!("cannot read the definition of {name} on this node: {error}; upload it again"))
        }
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES as u64).read_to_end(&mut content)?;
    Ok(content)
}

/// Returns an anonymous file in memory with this content.
///
/// # Errors
/// If memory or file descriptors are exhausted.
pub fn memory_file(content: &[u8], flags: MFdFlags) -> io::Result<File> {
    let mut file = File::from(memfd_create("program", flags)?);
    file.write_all(content)?;
    file.rewind()?;
    Ok(file)
}

/// A program that is ready to run.
#[derive(Debug)]
pub enum Executable {
    /// A file on the node.
    Installed(PathBuf),
    /// The name of an uploaded program, and its copy in memory.
    Uploaded(String, File),
}

impl Executable {
    /// Copies an uploaded file into memory. So the verified bytes are those that run, and the file can be on a `noexec`
    /// mount.
    ///
    /// # Errors
    /// If the file is unreadable or has another hash.
    pub fn load(directory: &Path, name: &str, sha256: &str) -> Result<Executable, String> {
        let content = read_file(&directory.join(content_file_name(sha256))).map_err(|error| {
            format!("cannot read the file of {name} on this node: {error}; check that its console is running")
        })?;
        if hex::encode(digest(&SHA256, &content)) != sha256 {
            return Err(format!(
                "{name} was not run: its file on this node does not have the uploaded hash; upload it again"
            ));
        }
        // The program inherits the descriptor, because a script's interpreter opens it again.
        let copy = memory_file(&content, MFdFlags::empty())
            .map_err(|error| format!("cannot load {name}: {error}"))?;
        Ok(Executable::Uploaded(name.to_owned(), copy))
    }

    /// Returns the path or name by which users know the program.
    pub fn label(&self) -> &Path {
        match self {
            Executable::Installed(path) => path,
            Executable::Uploaded(name, _) => Path::new(name),
        }
    }

    /// Returns a command with a minimal environment. It can be started as long as `self` exists.
    pub fn command(&self) -> Command {
        let mut command = match self {
            Executable::Installed(path) => Command::new(path),
            Executable::Uploaded(_, copy) => Command::new(format!("/proc/self/fd/{}", copy.as_raw_fd())),
        };
        command
            .arg0(self.label())
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/bin:/bin")
            .env("LANG", "C.UTF-8")
            // No other user can write to this home directory.
            .env("HOME", "/")
            .current_dir("/");
        command
    }
}
