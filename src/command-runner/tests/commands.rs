//! Tests that run real programs over a real socket.
#![allow(clippy::unwrap_used)] // a failed setup step fails the test

use elpis_command_runner::{Order, Ran, Rules, Runner, run, serve};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use tokio::net::UnixListener;

/// A commands directory, and a socket that starts one runner per connection, as systemd does.
struct Node {
    dir: TempDir,
    runner: Runner,
}

fn mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

impl Node {
    fn new(limit: Duration) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let (folder, socket) = (dir.path().join("commands"), dir.path().join("socket"));
        fs::create_dir(&folder).unwrap();
        mode(&folder, 0o755);
        let listener = UnixListener::bind(&socket).unwrap();
        let rules = Rules { folder, users: Vec::new(), limit };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (stream, rules) = (stream.into_std().unwrap(), rules.clone());
                stream.set_nonblocking(false).unwrap();
                tokio::task::spawn_blocking(move || serve(stream, &rules));
            }
        });
        Node { dir, runner: Runner::Socket(socket) }
    }

    fn script(&self, name: &str, text: &str) -> std::path::PathBuf {
        let file = self.dir.path().join("commands").join(name);
        fs::write(&file, text).unwrap();
        mode(&file, 0o755);
        file
    }

    async fn run(&self, program: &str, arguments: &[&str]) -> Ran {
        let order = Order {
            program: program.to_owned(),
            arguments: arguments.iter().map(|one| (*one).to_owned()).collect(),
            input: "{\"version\":1}".to_owned(),
            key: "north-1".to_owned(),
            is_repeat: false,
        };
        run(&self.runner, &order).await
    }

    async fn refused(&self, program: &str) -> String {
        match self.run(program, &[]).await {
            Ran::Not(why) => why,
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_program_gets_its_arguments_and_nothing_of_ours() {
    let node = Node::new(Duration::from_secs(20));
    node.script("show", "#!/bin/sh\nprintf '[%s]' \"$@\"; cat; env | grep -v -e ^_ -e ^PWD -e ^SHLVL | sort | tr '\\n' ' '\nexit 3\n");
    let Ran::Exit(3, said) = node.run("show", &["a b", "$(id); `id` 'x\"", ""]).await else {
        panic!("expected exit code 3")
    };
    let whole = "show: exit code 3; output: [a b][$(id); `id` 'x\"][]{\"version\":1}ELPIS_IDEMPOTENCY_KEY=north-1 \
     ELPIS_POSSIBLE_REPEAT=0 HOME=/ LANG=C.UTF-8 PATH=/usr/local/bin:/usr/bin:/bin";
    assert_eq!(said, whole);
}

/// Waits until the process whose PID is in this file has exited.
async fn ends(pid: &Path) {
    let pid = fs::read_to_string(pid).unwrap();
    let stat = format!("/proc/{}/stat", pid.trim());
    // A zombie counts as exited: reaping it is up to its parent.
    let runs = || fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z "));
    let begun = Instant::now();
    while runs() {
        assert!(begun.elapsed() < Duration::from_secs(10), "process {pid} is still running");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_program_that_hangs_is_killed_with_what_it_started() {
    let node = Node::new(Duration::from_secs(1));
    let pid = node.dir.path().join("pid");
    let sleeper = format!("#!/bin/sh\nsleep 300 &\necho $! > {}\necho begun\n", pid.display());
    node.script("hangs", &format!("{sleeper}wait\n"));
    let begun = Instant::now();
    let said = node.run("hangs", &[]).await;
    assert_eq!(said, Ran::Unsure("hangs: timed out after 1 s and was killed; output: begun".to_owned()));
    assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    ends(&pid).await;
    // Processes that a program leaves behind are killed too.
    node.script("leaves", &sleeper);
    assert_eq!(node.run("leaves", &[]).await, Ran::Exit(0, "leaves: exit code 0; output: begun".to_owned()));
    ends(&pid).await;
}

#[tokio::test]
async fn output_without_end_is_cut_to_its_last_lines() {
    let node = Node::new(Duration::from_secs(20));
    node.script("talks", "#!/bin/sh\nseq 1 300000\necho the disk is full >&2\nexit 1\n");
    let Ran::Exit(1, said) = node.run("talks", &[]).await else { panic!("expected exit code 1") };
    assert!(said.ends_with("; 299999; 300000; the disk is full") && said.len() < 450, "{said}");
}

#[tokio::test]
async fn only_what_its_owner_alone_writes_is_run() {
    let node = Node::new(Duration::from_secs(20));
    assert!(node.refused("page").await.ends_with("no commands are installed yet"));
    let page = node.script("page", "#!/bin/sh\n");
    node.script("text-me", "#!/bin/sh\n");
    let why = node.refused("pgae").await;
    assert!(
        why.contains("command pgae not found in ") && why.ends_with("; available: page, text-me"),
        "{why}"
    );
    for outside in ["../socket", "/bin/true", "..", ""] {
        assert!(node.refused(outside).await.contains("is not a valid program name"), "{outside}");
    }
    // Only root can change the owner of a file.
    if nix::unistd::geteuid().is_root() {
        std::os::unix::fs::chown(&page, Some(12_345), None).unwrap();
        assert!(
            node.refused("page").await.contains("is not owned by root, so it will not be run: chown root /")
        );
        std::os::unix::fs::chown(&page, Some(0), None).unwrap();
    }
    mode(&page, 0o775);
    assert!(node.refused("page").await.starts_with("other users can write to "));
    mode(&page, 0o644);
    assert!(node.refused("page").await.contains("is not executable: chmod 755 /"));
    node.script("page", "#!/bin/nothing\n");
    assert!(node.refused("page").await.contains("the interpreter in its first line does not exist"));
    node.script("page", "#!/bin/sh\n");
    assert_eq!(node.run("page", &[]).await, Ran::Exit(0, "page: exit code 0".to_owned()));
    mode(&node.dir.path().join("commands"), 0o777);
    assert!(node.refused("page").await.starts_with("other users can write to "));
}
