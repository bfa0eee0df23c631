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

/// Returns the newest Debian base archive, which contains all dependencies of our package. `make iso-test`
/// downloads it.
pub(crate) fn base_archive() -> Option<PathBuf> {
    let folder = super::root().join("target/iso");
    let bases = std::fs::read_dir(folder).ok()?.map(|file| file.unwrap().path()).filter(|path| {
        let name = path.file_name().unwrap().to_string_lossy();
        name.starts_with("base-") && name.ends_with(".tar")
    });
    bases.max_by_key(|path| path.metadata().unwrap().modified().unwrap())
}
