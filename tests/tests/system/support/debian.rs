//! The Debian packages from which the image was built, and helpers for running commands.
#![allow(dead_code)] // each test uses only some of the helpers

use std::path::PathBuf;
use std::process::Command;

/// Runs a command and returns whether it succeeded, and its output.
pub(crate) fn run(command: &mut Command) -> (bool, String) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.success(), text + &String::from_utf8_lossy(&output.stderr))
}

pub(crate) fn run_checked(command: &mut Command) -> String {
    let (success, text) = run(command);
    assert!(success, "{command:?}: {text}");
    text
}

/// Returns the Debian base archive, which contains all dependencies of our package. The first call downloads it.
pub(crate) fn base_archive() -> PathBuf {
    // The path is the standard output, which comes first.
    let output = run_checked(&mut Command::new(super::root().join("iso/cached-base")));
    output.lines().next().unwrap().into()
}
