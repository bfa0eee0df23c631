//! Runs programs.

use std::process::Command;

/// Runs a command and returns whether it succeeded, and its standard output followed by its error output.
pub(crate) fn try_run(command: &mut Command) -> (bool, String) {
    let output =
        command.output().unwrap_or_else(|error| panic!("cannot start {command:?}: {error}; run make setup"));
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Runs a command that must succeed, and returns its output.
pub(crate) fn run(command: &mut Command) -> String {
    let (success, output) = try_run(command);
    assert!(success, "{command:?}: {output}");
    output
}
