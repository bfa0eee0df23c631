//! An SSH key pair, and the client commands that use it.

use crate::boot::guest::Guest;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

pub(crate) struct Key(tempfile::TempDir);

impl Key {
    pub(crate) fn new() -> Key {
        let folder = tempfile::tempdir().unwrap();
        let made = Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-C", "anna@desk", "-f"])
            .arg(folder.path().join("key"))
            .status();
        assert!(made.expect("make setup installs openssh-client").success());
        Key(folder)
    }

    /// Returns the public key.
    pub(crate) fn public(&self) -> String {
        std::fs::read_to_string(self.path("key.pub")).unwrap().trim().to_owned()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Runs a command on the guest. On failure, returns the client's error output.
    pub(crate) fn run(&self, guest: &Guest, command: &str) -> Result<String, String> {
        let done = self.client(guest, &[command], Stdio::null());
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
    }

    /// Types lines into an interactive shell and returns the terminal output.
    pub(crate) fn type_in(&self, guest: &Guest, lines: &str) -> String {
        let typed = self.path("typed");
        std::fs::write(&typed, lines).unwrap();
        let typed = std::fs::File::open(typed).unwrap();
        String::from_utf8_lossy(&self.client(guest, &["-tt"], typed.into()).stdout).into_owned()
    }

    /// Copies a file from the guest and returns its contents.
    pub(crate) fn copy(&self, guest: &Guest, file: &str) -> String {
        let here = self.path("copy");
        let from = format!("root@127.0.0.1:{file}");
        let done = self.program("scp", guest).arg(from).arg(&here).output().unwrap();
        assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
        std::fs::read_to_string(here).unwrap()
    }

    fn client(&self, guest: &Guest, more: &[&str], input: Stdio) -> Output {
        self.program("ssh", guest).arg("root@127.0.0.1").args(more).stdin(input).output().unwrap()
    }

    fn program(&self, name: &str, guest: &Guest) -> Command {
        let options = [
            "BatchMode=yes",
            "IdentitiesOnly=yes",
            "ConnectTimeout=20",
            "StrictHostKeyChecking=accept-new",
            &format!("UserKnownHostsFile={}", self.path("known").display()),
            &format!("Port={}", guest.ssh),
        ];
        let mut command = Command::new(name);
        command.args(["-F", "none"]).args(options.iter().flat_map(|option| ["-o", option]));
        command.arg("-i").arg(self.path("key"));
        command
    }

    /// Returns the guest's host key fingerprint, as the client shows it.
    pub(crate) fn fingerprint(&self) -> String {
        let said = Command::new("ssh-keygen").arg("-l").arg("-f").arg(self.path("known")).output().unwrap();
        let said = String::from_utf8(said.stdout).unwrap();
        said.split_whitespace().nth(1).unwrap_or_else(|| panic!("no fingerprint: {said}")).to_owned()
    }
}
