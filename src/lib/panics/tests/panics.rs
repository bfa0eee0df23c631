//! Each test runs its scenario in a second process that has the hook, and checks how that process ends.
#![allow(clippy::unwrap_used, reason = "test helpers")]

use elpis_panics::{Panicked, inherit, inherit_blocking, install_hook, isolate};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};
use tokio::task::{spawn, spawn_blocking, yield_now};

const CHILD_VARIABLE: &str = "ELPIS_TEST_PANIC_CHILD";
const SIGABRT: i32 = 6;

fn bug() {
    panic!("a planted bug");
}

async fn async_bug() {
    yield_now().await;
    bug();
}

fn run_in_child(scenario: impl Future<Output = ()>) -> ExitStatus {
    if std::env::var_os(CHILD_VARIABLE).is_some() {
        install_hook();
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(scenario);
        std::process::exit(0);
    }
    let output = Command::new("sh")
        .args(["-c", r#"ulimit -c 0; exec "$@""#, "sh"])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", "--nocapture", std::thread::current().name().unwrap()])
        .env(CHILD_VARIABLE, "1")
        .output()
        .unwrap();
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(log.contains("a planted bug"), "{log}");
    assert_eq!(log.matches("panicked at").count(), log.matches("a planted bug").count(), "{log}");
    output.status
}

#[test]
fn an_isolated_panic_is_an_error() {
    let status = run_in_child(async {
        assert_eq!(isolate(async { 7 }).await, Ok(7));
        let nested = isolate(async {
            assert_eq!(isolate(async_bug()).await, Err(Panicked));
            bug();
        });
        assert_eq!(nested.await, Err(Panicked));
    });
    assert!(status.success(), "{status}");
}

#[test]
fn tasks_and_blocking_work_inherit_isolation() {
    let status = run_in_child(async {
        let job = isolate(async {
            assert!(spawn(inherit(async_bug())).await.unwrap_err().is_panic());
            assert!(spawn_blocking(inherit_blocking(bug)).await.unwrap_err().is_panic());
        });
        assert_eq!(job.await, Ok(()));
    });
    assert!(status.success(), "{status}");
}

#[test]
fn a_panic_aborts_although_isolated_work_shares_its_thread() {
    let status = run_in_child(async {
        let _waiting = spawn(isolate(std::future::pending::<()>()));
        assert_eq!(isolate(async_bug()).await, Err(Panicked));
        spawn(async_bug()).await.unwrap_err();
    });
    assert_eq!(status.signal(), Some(SIGABRT));
}

#[test]
fn a_task_of_a_caller_that_is_not_isolated_aborts() {
    let status = run_in_child(async {
        spawn(inherit(async_bug())).await.unwrap_err();
    });
    assert_eq!(status.signal(), Some(SIGABRT));
}

#[test]
fn blocking_work_of_a_caller_that_is_not_isolated_aborts() {
    let status = run_in_child(async {
        spawn_blocking(inherit_blocking(bug)).await.unwrap_err();
    });
    assert_eq!(status.signal(), Some(SIGABRT));
}
