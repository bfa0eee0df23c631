//! Command lines of the standalone Tentacle server and the Tentacle client, which accept the options of Pandora FMS's
//! `tentacle_server` and `tentacle_client`.
//!
//! Invariant: this crate only turns options into settings and manages the process. The protocol is in
//! `elpis-tentacle`.

#![warn(missing_docs)]

mod client;
mod credentials;
mod getopt;
mod output;
mod server;
mod values;

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::process::ExitCode;

/// Long options that select the cluster's form of `elpis tentacle-server`.
const CLUSTER_OPTIONS: [&str; 14] = [
    "--certificates",
    "--data",
    "--dir",
    "--given-certificate",
    "--help",
    "--json",
    "--keys",
    "--listen",
    "--on",
    "--plain-from",
    "--read-only",
    "--socket",
    "--spool-listen",
    "--tls",
];

const USAGE: &str = "\
Usage: elpis-tentacle server -s DIR [OPTIONS]
       elpis-tentacle client [OPTIONS] FILE...

Add -h to either command to list its options.";

/// How the server or the client was called.
#[derive(Clone, Copy, Debug)]
struct Invocation<'a> {
    /// The command, for messages.
    name: &'static str,
    /// The complete command line.
    command_line: &'a [OsString],
    /// The arguments after the command.
    arguments: &'a [OsString],
    /// The exit code of `-h`.
    help_code: ExitCode,
}

impl<'a> Invocation<'a> {
    fn subcommand(name: &'static str, command_line: &'a [OsString]) -> Invocation<'a> {
        let arguments = command_line.get(2..).unwrap_or_default();
        Invocation { name, command_line, arguments, help_code: ExitCode::SUCCESS }
    }
}

/// Runs the standalone server or the client if the command line of `elpis`, including the program name, selects one.
pub fn run_if_selected(arguments: &[OsString]) -> Option<ExitCode> {
    run_under_original_name(arguments).or_else(|| {
        let [_, command, rest @ ..] = arguments else { return None };
        match command.to_str()? {
            "tentacle-server" if !rest.iter().any(|argument| is_cluster_option(argument)) => {
                Some(server::main(Invocation::subcommand("elpis tentacle-server", arguments)))
            }
            "tentacle-client" if rest.first().is_some_and(|first| !starts_subcommand_form(first)) => {
                Some(client::main(Invocation::subcommand("elpis tentacle-client", arguments)))
            }
            _ => None,
        }
    })
}

/// Runs the command line of `elpis-tentacle`, including the program name.
pub fn run(arguments: &[OsString]) -> ExitCode {
    run_under_original_name(arguments).unwrap_or_else(|| {
        match arguments.get(1).and_then(|command| command.to_str()) {
            Some("server") => server::main(Invocation::subcommand("elpis-tentacle server", arguments)),
            Some("client") => client::main(Invocation::subcommand("elpis-tentacle client", arguments)),
            Some("-h" | "--help" | "help") => {
                output::print(USAGE);
                ExitCode::SUCCESS
            }
            Some("--version") => {
                output::print(concat!("elpis-tentacle ", env!("CARGO_PKG_VERSION")));
                ExitCode::SUCCESS
            }
            _ => {
                USAGE.lines().for_each(output::print_error);
                ExitCode::FAILURE
            }
        }
    })
}

fn run_under_original_name(command_line: &[OsString]) -> Option<ExitCode> {
    let (program, arguments) = command_line.split_first()?;
    let invocation = |name| Invocation { name, command_line, arguments, help_code: ExitCode::FAILURE };
    match Path::new(program).file_name()?.to_str()? {
        "tentacle_server" => Some(server::main(invocation("tentacle_server"))),
        "tentacle_client" => Some(client::main(invocation("tentacle_client"))),
        _ => None,
    }
}

fn is_cluster_option(argument: &OsStr) -> bool {
    argument.to_string_lossy().split('=').next().is_some_and(|name| CLUSTER_OPTIONS.contains(&name))
}

/// Returns whether this first argument of `elpis tentacle-client` is a subcommand or a global option.
fn starts_subcommand_form(first: &OsStr) -> bool {
    let first = first.to_string_lossy();
    matches!(&*first, "send" | "fetch" | "help")
        || first.strip_prefix("--").is_some_and(|name| !name.is_empty())
}
