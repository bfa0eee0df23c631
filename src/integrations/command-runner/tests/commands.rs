//! Tests that run real programs over a real socket.
#![allow(clippy::unwrap_used)] // a failed setup step fails the test

use elpis_command_runner::{RunOutcome, RunPolicy, RunRequest, Runner, run, serve};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::net::UnixListener;

/// A commands directory, and a socket that starts one runner per connection, as systemd does.
struct TestNode {
    dir: TempDir,
    runner: Runner,
}

fn mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

impl TestNode {
    fn new(limit: Duration) -> TestNode {
        let dir = tempfile::tempdir().unwrap();
        let (folder, socket) = (dir.path().join("commands"), dir.path().join("socket"));
        fs::create_dir(&folder).unwrap();
        mode(&folder, 0o755);
        let listener = UnixListener::bind(&socket).unwrap();
        let policy = RunPolicy { folder, uploads: None, users: Vec::new(), time_limit: limit };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (stream, policy) = (stream.into_std().unwrap(), policy.clone());
                stream.set_nonblocking(false).unwrap();
                tokio::task::spawn_blocking(move || serve(stream, &policy));
            }
        });
        TestNode { dir, runner: Runner::Socket(socket) }
    }

    fn write_script(&self, name: &str, text: &str) -> std::path::PathBuf {
        let file = self.dir.path().join("commands").join(name);
        fs::write(&file, text).unwrap();
        mode(&file, 0o755);
        file
    }

    async fn run(&self, program: &str, arguments: &[&str]) -> RunOutcome {
        let request = RunRequest {
            program: program.to_owned(),
            arguments: arguments.iter().map(|one| (*one).to_owned()).collect(),
            input: "{\"version\":1}".to_owned(),
            key: "north-1".to_owned(),
            is_repeat: false,
        };
        run(&self.runner, &request).await
    }

    async fn rejection_reason(&self, program: &str) -> String {
        match self.run(program, &[]).await {
            RunOutcome::NotStarted(why) => why,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn program_gets_arguments_and_clean_environment() {
    let node = TestNode::new(Duration::from_secs(20));
    node.write_script("show", "#!/bin/sh\nprintf '[%s]' \"$@\"; cat; env | grep -v -e ^_ -e ^PWD -e ^SHLVL | sort | tr '\\n' ' '\nexit 3\n");
    let RunOutcome::Exited(3, result) = node.run("show", &["a b", "$(id); `id` 'x\"", ""]).await else {
        panic!("expected exit code 3")
    };
    let expected = "show: exit code 3; output: [a b][$(id); `id` 'x\"][]{\"version\":1}ELPIS_IDEMPOTENCY_KEY=north-1 \
        ELPIS_POSSIBLE_REPEAT=0 HOME=/ LANG=C.UTF-8 PATH=/usr/local/bin:/usr/bin:/bin";
    assert_eq!(result, expected);
}

/// Waits until the process whose PID is in this file has exited.
async fn wait_for_exit(pid: &Path) {
    let pid = fs::read_to_string(pid).unwrap();
    let stat = format!("/proc/{}/stat", pid.trim());
    // A zombie counts as exited: reaping it is up to its parent.
    let is_running = || fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z "));
    let begun = Instant::now();
    while is_running() {
        assert!(begun.elapsed() < Duration::from_secs(10), "process {pid} is still running");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn hanging_program_is_killed_with_its_children() {
    let node = TestNode::new(Duration::from_secs(1));
    let pid = node.dir.path().join("pid");
    let sleeper = format!("#!/bin/sh\nsleep 300 &\necho $! > {}\necho begun\n", pid.display());
    node.write_script("hangs", &format!("{sleeper}wait\n"));
    let begun = Instant::now();
    let result = node.run("hangs", &[]).await;
    assert_eq!(
        result,
        RunOutcome::Unknown("hangs: timed out after 1 s and was killed; output: begun".to_owned())
    );
    assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    wait_for_exit(&pid).await;
    // Processes that a program leaves behind are killed too.
    node.write_script("leaves", &sleeper);
    assert_eq!(
        node.run("leaves", &[]).await,
        RunOutcome::Exited(0, "leaves: exit code 0; output: begun".to_owned())
    );
    wait_for_exit(&pid).await;
}

#[tokio::test]
async fn long_output_is_truncated_to_last_lines() {
    let node = TestNode::new(Duration::from_secs(20));
    node.write_script("talks", "#!/bin/sh\nseq 1 300000\necho the disk is full >&2\nexit 1\n");
    let RunOutcome::Exited(1, result) = node.run("talks", &[]).await else { panic!("expected exit code 1") };
    assert!(result.ends_with("; 299999; 300000; the disk is full") && result.len() < 450, "{result}");
}

#[tokio::test]
async fn rejects_a_program_of_another_user() {
    assert!(nix::unistd::geteuid().is_root(), "this test changes a file's owner; run it as root");
    let node = TestNode::new(Duration::from_secs(20));
    let page = node.write_script("page", "#!/bin/sh\n");
    std::os::unix::fs::chown(&page, Some(12_345), None).unwrap();
    let why = node.rejection_reason("page").await;
    assert!(why.contains("is not owned by root, so it will not be run: chown root /"), "{why}");
}

#[tokio::test]
async fn runs_only_programs_writable_by_their_owner_alone() {
    let node = TestNode::new(Duration::from_secs(20));
    assert!(node.rejection_reason("page").await.ends_with("no commands are installed yet"));
    let page = node.write_script("page", "#!/bin/sh\n");
    node.write_script("text-me", "#!/bin/sh\n");
    let why = node.rejection_reason("pgae").await;
    assert!(
        why.contains("command pgae not found in ") && why.ends_with("; available: page, text-me"),
        "{why}"
    );
    for outside in ["../socket", "/bin/true", "..", ""] {
        assert!(node.rejection_reason(outside).await.contains("is not a valid program name"), "{outside}");
    }
    mode(&page, 0o775);
    assert!(node.rejection_reason("page").await.starts_with("other users can write to "));
    mode(&page, 0o644);
    assert!(node.rejection_reason("page").await.contains("is not executable: chmod 755 /"));
    node.write_script("page", "#!/bin/nothing\n");
    assert!(node.rejection_reason("page").await.contains("the interpreter in its first line does not exist"));
    node.write_script("page", "#!/bin/sh\n");
    assert_eq!(node.run("page", &[]).await, RunOutcome::Exited(0, "page: exit code 0".to_owned()));
    mode(&node.dir.path().join("commands"), 0o777);
    assert!(node.rejection_reason("page").await.starts_with("other users can write to "));
}
