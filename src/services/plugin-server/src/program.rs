//! Finds a plugin, verifies its file, and prepares its environment.

use aws_lc_rs::digest::{SHA256, digest};
use elpis_monitor::plugin::protocol::RunRequest;
use elpis_monitor::plugin::{
    BUILTIN_DIRECTORY, MAX_FILE_BYTES, PluginDefinition, PluginSource, builtin_plugin, content_file_name,
    definition_file_name, validate_name,
};
use nix::sys::memfd::{MFdFlags, memfd_create};
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// How long to wait for a plugin that may just have been uploaded. The console mirrors it within a second.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(3);
const ARRIVAL_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the definition of an uploaded plugin, or else of a built-in one.
pub(crate) fn read_definition(directory: &Path, name: &str) -> Result<PluginDefinition, String> {
    validate_name(name)?;
    let unreadable = |error: &dyn std::fmt::Display| {
        format!(
            "cannot read the definition of the plugin {name} on this node: {error}; upload the plugin again"
        )
    };
    let (path, started) = (directory.join(definition_file_name(name)), Instant::now());
    while builtin_plugin(name).is_none() && !path.exists() && started.elapsed() < ARRIVAL_TIMEOUT {
        std::thread::sleep(ARRIVAL_POLL_INTERVAL);
    }
    match read_file(&path) {
        Ok(json) => serde_json::from_slice(&json).map_err(|error| unreadable(&error)),
        Err(error) if error.kind() == ErrorKind::NotFound => builtin_plugin(name).ok_or_else(|| {
            format!(
                "there is no plugin {name} on this node; upload it with `elpis plugin add`. If `elpis plugin list` \
                 shows it, check that this node's console is running"
            )
        }),
        Err(error) => Err(unreadable(&error)),
    }
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES as u64).read_to_end(&mut content)?;
    Ok(content)
}

/// Returns an anonymous file in memory with this content.
fn memory_file(content: &[u8], flags: MFdFlags) -> io::Result<File> {
    let mut file = File::from(memfd_create("plugin", flags)?);
    file.write_all(content)?;
    file.rewind()?;
    Ok(file)
}

/// A program that is ready to run.
pub(crate) struct Program {
    path: PathBuf,
    /// The copy of an uploaded file that `path` refers to.
    _copy: Option<File>,
}

impl Program {
    /// Opens a plugin's program. An uploaded file runs from a copy in memory: these are the bytes that were verified, and
    /// the file itself needs no permission to execute.
    pub(crate) fn open(directory: &Path, definition: &PluginDefinition) -> Result<Program, String> {
        let name = &definition.name;
        let sha256 = match &definition.source {
            PluginSource::Uploaded { sha256 } => sha256,
            PluginSource::BuiltIn { file } => {
                let path = Path::new(BUILTIN_DIRECTORY).join(file);
                if builtin_plugin(file).is_none() || !path.exists() {
                    return Err(format!(
                        "{file} is not installed on this node; install monitoring-plugins-basic"
                    ));
                }
                return Ok(Program { path, _copy: None });
            }
        };
        let content = read_file(&directory.join(content_file_name(sha256))).map_err(|error| {
            format!("cannot read the file of the plugin {name} on this node: {error}; check that its console is running")
        })?;
        let actual = hex::encode(digest(&SHA256, &content));
        if actual != *sha256 {
            return Err(format!(
                "the plugin {name} was not run: its file on this node does not have the uploaded hash; upload it again"
            ));
        }
        // The plugin inherits the descriptor, because a script's interpreter opens it again.
        let copy = memory_file(&content, MFdFlags::empty())
            .map_err(|error| format!("cannot load the plugin {name}: {error}"))?;
        Ok(Program { path: format!("/proc/self/fd/{}", copy.as_raw_fd()).into(), _copy: Some(copy) })
    }

    /// Returns the command, without arguments. It can be started as long as `self` exists.
    pub(crate) fn command(&self, request: &RunRequest) -> io::Result<Command> {
        let mut command = Command::new(&self.path);
        command
            .arg0(&request.plugin)
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/bin:/bin")
            .env("LANG", "C.UTF-8")
            // No other user can write to this home directory.
            .env("HOME", "/")
            .env("ELPIS_PLUGIN_USER", &request.user)
            .env("ELPIS_PLUGIN_PASSWORD", &request.password)
            .current_dir("/")
            .stdin(memory_file(request.input.as_bytes(), MFdFlags::MFD_CLOEXEC)?);
        Ok(command)
    }
}
