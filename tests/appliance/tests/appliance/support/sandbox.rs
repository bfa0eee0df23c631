//! Isolates a test from the host: no traffic leaves it, and no process, mount, cgroup or file outlives it.

use super::paths::script;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, PoisonError};

/// Runs `body` in the sandbox, by starting the current test again there.
pub(crate) fn in_sandbox(body: impl FnOnce()) {
    /// Keeps tests from starving each other under `cargo test`, which runs them as threads.
    static EXCLUSIVE: Mutex<()> = Mutex::new(());
    if is_inside() {
        return body();
    }
    let _lock = EXCLUSIVE.lock().unwrap_or_else(PoisonError::into_inner);
    let test = std::thread::current().name().unwrap().to_owned();
    let arguments = ["--exact", &test, "--include-ignored", "--nocapture"];
    let mut child = sandbox().arg(std::env::current_exe().unwrap()).args(arguments).spawn().unwrap();
    let mut has_passed = false;
    for line in BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap) {
        has_passed |= line.starts_with("test result: ok. 1 passed");
        println!("{line}");
    }
    let status = child.wait().unwrap();
    assert!(status.success() && has_passed, "the test did not pass in its sandbox ({status})");
}

pub(super) fn is_inside() -> bool {
    std::env::var_os("ELPIS_SANDBOX_CGROUPS").is_some()
}

/// The script has its own process group, so that it survives the test runner's signals and can clean up.
fn sandbox() -> Command {
    let mut command = script("sandbox");
    command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

/// Returns an unused loopback port. The sandbox has all ports to itself.
pub(super) fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(20_000);
    assert!(is_inside(), "the test must call in_sandbox");
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Creates a directory that lasts as long as the sandbox.
pub(crate) fn new_folder() -> PathBuf {
    assert!(is_inside(), "the test must call in_sandbox");
    tempfile::tempdir().unwrap().keep()
}

#[test]
fn nothing_outlives_a_killed_test() {
    let occupy = r#"trap '' TERM; mount -t tmpfs tmpfs "$(mktemp -d)"
        for cgroup in $ELPIS_SANDBOX_CGROUPS; do mkdir $cgroup/inner; echo $$ >$cgroup/inner/cgroup.procs; done
        setsid sleep infinity & echo $TMPDIR $ELPIS_SANDBOX_CGROUPS; wait"#;
    let mut child = sandbox().args(["sh", "-ec", occupy]).spawn().unwrap();
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let existing = || line.split_whitespace().filter(|path| Path::new(path).exists()).count();
    assert!(existing() >= 2, "the sandbox did not start: {line}");
    // This is all that the script notices of its caller's death.
    drop(child.stdin.take());
    assert!(!child.wait().unwrap().success());
    // A cgroup can be removed only after its processes have ended.
    assert_eq!(existing(), 0, "{line}");
}
