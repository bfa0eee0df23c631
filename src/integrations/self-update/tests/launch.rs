//! Starts of a host whose update is a shell script. The test's own program plays the installed one.
#![allow(clippy::unwrap_used)] // tests report failures by panicking
#![cfg(unix)]

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_agent_protocol::sha256_hex;
use elpis_agent_protocol::update::UpdateOffer;
use elpis_self_update::Updater;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

const DIRECTORY_VARIABLE: &str = "ELPIS_TEST_HOST";
const PASS_TRIAL: &str = r#"[ "$ELPIS_UPDATE_STAGE" != trial ] || exit 42"#;

fn updater(directory: &Path) -> Updater {
    Updater::new("test", directory, directory.join("key"), Duration::from_secs(60), |_, _| {})
}

struct Host {
    directory: tempfile::TempDir,
    program: String,
    manifest: String,
}

impl Host {
    /// Creates a host that is offered this script. In a process that [`Host::start`] has started, runs the installed program instead.
    fn new(script: &str) -> Host {
        if let Some(directory) = env::var_os(DIRECTORY_VARIABLE) {
            let updater = updater(directory.as_ref());
            updater.launch();
            println!("\ninstalled: {}", updater.status().failure.unwrap_or_default());
            std::process::exit(0);
        }
        let (directory, key) = (tempfile::tempdir().unwrap(), Ed25519KeyPair::generate().unwrap());
        fs::write(directory.path().join("key"), key.public_key()).unwrap();
        let program = format!("#!/bin/sh\n[ \"$1\" != --version ] || exit 0\necho\n{script}\n");
        let file =
            |name| format!("file {} {} test-{name}.bin\n", sha256_hex(program.as_bytes()), program.len());
        let list = format!("elpis-packages 1\nversion 90.0.0\n{}{}", file("amd64"), file("arm64"));
        let manifest = format!("{list}signature {}\n", STANDARD.encode(key.sign(list.as_bytes())));
        Host { directory, program, manifest }
    }

    /// Returns whether the update is ready for its trial.
    fn download(&self) -> bool {
        let updater = updater(self.directory.path());
        updater.accept(UpdateOffer { request: 1, manifest: self.manifest.clone() }).is_some_and(|download| {
            download.create_file().unwrap().write_all(self.program.as_bytes()).unwrap();
            updater.finish(download, Ok(()))
        })
    }

    /// Starts the installed program, and returns the last line of the output.
    fn start(&self) -> String {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", std::thread::current().name().unwrap(), "--nocapture"]);
        let output = command.env(DIRECTORY_VARIABLE, self.directory.path()).output().unwrap();
        String::from_utf8(output.stdout).unwrap().lines().last().unwrap().to_owned()
    }

    /// Lets no new state file be written.
    fn fill_disk(&self) {
        let partial = self.directory.path().join("updates/state.json.partial");
        std::os::unix::fs::symlink("/dev/full", partial).unwrap();
    }
}

#[test]
fn an_update_that_keeps_failing_is_rolled_back_even_on_a_full_disk() {
    let host = Host::new(&format!("{PASS_TRIAL}; echo update; exit 1"));
    assert!(host.download());
    assert_eq!(host.start(), "update");
    host.fill_disk();
    assert_eq!([host.start(), host.start()], ["update", "update"]);
    for _ in 0..2 {
        let output = host.start();
        assert!(
            output.starts_with("installed: rolled back version 90.0.0: it has crashed 3 times"),
            "{output}"
        );
    }
    assert!(!host.download(), "a failed request is not repeated");
}

#[test]
fn a_trial_that_merely_exits_has_not_passed() {
    let host = Host::new("exit 0");
    assert!(host.download());
    let output = host.start();
    assert!(output.starts_with("installed: rolled back version 90.0.0, which did not report"), "{output}");
}

#[test]
fn an_interrupted_trial_is_repeated_only_twice() {
    let host = Host::new("echo interrupted; kill -KILL $PPID");
    for _ in 0..3 {
        assert!(host.download());
        assert_eq!([host.start(), host.start()], ["interrupted", "installed: "]);
    }
    assert!(!host.download());
    assert!(host.start().contains("its trial was interrupted repeatedly"));
}

#[test]
fn a_program_that_was_changed_on_disk_does_not_run() {
    let host = Host::new(&format!("{PASS_TRIAL}; echo update"));
    assert!(host.download());
    assert_eq!(host.start(), "update");
    fs::write(host.directory.path().join("updates/90.0.0/test"), "#!/bin/sh\necho changed\n").unwrap();
    assert!(host.start().ends_with("its program differs from the signed one"));
}
