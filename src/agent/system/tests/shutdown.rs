//! Cancellation affects every command in the process, so this test has a binary of its own.
#![cfg(unix)]
#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::path::Path;
use std::time::Duration;

use elpis_agent_system::command::{self, CommandError, CommandSpec};

#[test]
fn kill_all_ends_running_commands_and_shut_down_refuses_new_ones() {
    let directory = tempfile::tempdir().unwrap();
    let run = |script: &str| {
        let mut spec = CommandSpec::new(script, Duration::from_secs(60));
        spec.env.push(("FILE".into(), directory.path().join("pid").display().to_string()));
        command::run(&spec)
    };
    std::thread::scope(|scope| {
        let hanging = scope.spawn(|| run("echo $$ > \"$FILE\"; sleep 100"));
        let pid = run("until [ -s \"$FILE\" ]; do sleep 0.05; done; cat \"$FILE\"").unwrap().stdout;
        command::kill_all();
        assert!(!Path::new("/proc").join(String::from_utf8(pid).unwrap().trim()).exists());
        assert!(matches!(hanging.join().unwrap(), Err(CommandError::Cancelled)));
    });
    assert_eq!(run("true").unwrap().status, 0);
    command::shut_down();
    assert!(matches!(run("true"), Err(CommandError::Cancelled)));
}
