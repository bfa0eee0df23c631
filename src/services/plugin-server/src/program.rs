//! Finds a plugin and prepares its environment.

use elpis_monitor::plugin::protocol::RunRequest;
use elpis_monitor::plugin::{BUILTIN_DIRECTORY, PluginDefinition, PluginSource, builtin_plugin};
use elpis_programs::{ARRIVAL_TIMEOUT, Executable, memory_file};
use nix::sys::memfd::MFdFlags;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Returns the definition of an uploaded plugin, or else of a built-in one.
pub(crate) fn read_definition(directory: &Path, name: &str) -> Result<PluginDefinition, String> {
    let builtin = builtin_plugin(name);
    let timeout = if builtin.is_some() { Duration::ZERO } else { ARRIVAL_TIMEOUT };
    elpis_programs::read_definition(directory, name, timeout)?.or(builtin).ok_or_else(|| {
        format!(
            "there is no plugin {name} on this node; upload it with `elpis plugin add`. If `elpis plugin list` \
             shows it, check that this node's console is running"
        )
    })
}

pub(crate) fn open(directory: &Path, definition: &PluginDefinition) -> Result<Executable, String> {
    match &definition.source {
        PluginSource::Uploaded { sha256 } => Executable::load(directory, &definition.name, sha256),
        PluginSource::BuiltIn { file } => {
            let path = Path::new(BUILTIN_DIRECTORY).join(file);
            if builtin_plugin(file).is_none() || !path.exists() {
                return Err(format!(
                    "{file} is not installed on this node; install monitoring-plugins-basic"
                ));
            }
            Ok(Executable::Installed(path))
        }
    }
}

/// Returns the command, without arguments.
pub(crate) fn command(program: &Executable, request: &RunRequest) -> io::Result<Command> {
    let mut command = program.command();
    command
        .arg0(&request.plugin)
        .env("ELPIS_PLUGIN_USER", &request.user)
        .env("ELPIS_PLUGIN_PASSWORD", &request.password)
        .stdin(memory_file(request.input.as_bytes(), MFdFlags::MFD_CLOEXEC)?);
    Ok(command)
}
