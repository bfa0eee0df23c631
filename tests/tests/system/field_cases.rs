//! Runs the field cases of `tests/field`.

use crate::support::dev::program;
use crate::support::root;
use std::process::Command;

/// This case needs a private hosts file, and therefore root.
const DUAL_STACK: &str = "24-dual-stack-host";

pub(crate) fn run(arguments: &[&str]) {
    let status =
        Command::new(root().join("tests/field/run")).arg(program()).args(arguments).status().unwrap();
    assert!(status.success(), "field cases failed; see the output above");
}

#[test]
fn unprivileged_cases_pass() {
    run(&["--skip", DUAL_STACK]);
}

#[test]
fn dual_stack_case_passes() {
    run(&[DUAL_STACK]);
}
