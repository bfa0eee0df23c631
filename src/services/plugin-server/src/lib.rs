//! The plugin server, which runs plugins for the network server and the console.
//!
//! Each connection gets a process of its own, which calls [`serve`]: it runs one plugin within the limits, and then kills
//! everything that the plugin started. systemd starts these processes in a sandbox, each under a new user. Without systemd,
//! [`listen`] starts them, and only the limits apply.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod descendants;
mod listener;
mod program;
mod supervisor;

pub use listener::listen;

use elpis_monitor::plugin::protocol::{MAX_MESSAGE_BYTES, PluginExit, RunRequest, RunResponse};
use elpis_monitor::plugin::{PluginSource, arguments, effective_timeout_s};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// Timeout for reading the request and for writing the response.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads one request, runs its plugin and sends the response. `directory` is the node's plugin directory. The calling
/// process must have no other children, because they would be killed.
///
/// # Errors
/// If the client sends no valid request, or the response cannot be sent.
pub fn serve(mut client: UnixStream, directory: &Path) -> io::Result<()> {
    client.set_read_timeout(Some(SOCKET_TIMEOUT))?;
    client.set_write_timeout(Some(SOCKET_TIMEOUT))?;
    let mut line = Vec::new();
    BufReader::new((&client).take(MAX_MESSAGE_BYTES)).read_until(b'\n', &mut line)?;
    // The parser's message could quote a secret.
    let request = serde_json::from_slice(&line).map_err(|_| io::Error::other("the request is invalid"))?;
    let mut line = serde_json::to_vec(&run(&request, directory, &client))?;
    line.push(b'\n');
    client.write_all(&line)
}

fn run(request: &RunRequest, directory: &Path, client: &UnixStream) -> RunResponse {
    let definition = program::read_definition(directory, &request.plugin)?;
    let arguments = arguments::build(&definition.parameters, &request.arguments, &request.macros)?;
    if matches!(definition.source, PluginSource::BuiltIn { .. }) {
        arguments::refuse_option_files(&arguments)?;
    }
    let program = program::open(directory, &definition)?;
    let mut command =
        program::command(&program, request).map_err(|error| format!("cannot prepare the plugin: {error}"))?;
    command.args(arguments);
    let time_limit = Duration::from_secs(effective_timeout_s(definition.timeout_s, request.timeout_s).into());
    let exit = supervisor::run(command, time_limit, client)?;
    Ok(PluginExit { format: definition.output, ..exit })
}
