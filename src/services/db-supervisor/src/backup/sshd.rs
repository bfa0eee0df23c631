//! An OpenSSH server for tests, with its own configuration, keys and directory.
#![allow(dead_code)] // each test binary uses a different subset

use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A running OpenSSH server, killed on drop.
pub(crate) struct Sshd {
    process: Child,
    address: SocketAddr,
    folder: tempfile::TempDir,
    user: String,
}

impl Drop for Sshd {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns the directory in which `scripts/setup` installs the server.
fn tools_dir() -> PathBuf {
    let here = std::env::current_dir().unwrap();
    let mut found = here.ancestors().map(|up| up.join("target/tools/sshd"));
    found.find(|path| path.exists()).expect("target/tools/sshd is missing; run `make setup` to install it")
}

fn run_command(command: &str, arguments: &[&str]) -> String {
    let done = Command::new(command).args(arguments).output().unwrap();
    assert!(done.status.success(), "{command} {arguments:?}: {done:?}");
    String::from_utf8(done.stdout).unwrap().trim().to_owned()
}

fn generate_key(at: &Path) -> (String, String) {
    run_command("ssh-keygen", &["-q", "-t", "ed25519", "-N", "", "-f", at.to_str().unwrap()]);
    let read = |path: &Path| std::fs::read_to_string(path).unwrap();
    (read(at), read(&at.with_extension("pub")))
}

impl Sshd {
    /// Generates a key pair and returns the private and the public key.
    pub(crate) fn new_key() -> (String, String) {
        generate_key(&tempfile::tempdir().unwrap().path().join("key"))
    }

    /// Starts a server.
    pub(crate) fn start(address: SocketAddr) -> Sshd {
        let folder = tempfile::Builder::new().prefix("elpis-sshd").tempdir().unwrap();
        let path = folder.path().display();
        generate_key(&folder.path().join("host"));
        generate_key(&folder.path().join("user"));
        let text = format!(
            "ListenAddress {address}\nHostKey {path}/host\nPidFile none\nAuthorizedKeysFile {path}/user.pub\n\
             StrictModes no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nUsePAM yes\n\
             Subsystem sftp internal-sftp\n"
        );
        std::fs::write(folder.path().join("conf"), text).unwrap();
        // Copy the binaries, because the server's user may not have access to their original directory.
        for file in
            ["usr/sbin/sshd", "usr/lib/x86_64-linux-gnu/libwrap.so.0"].map(|file| tools_dir().join(file))
        {
            std::fs::copy(&file, folder.path().join(file.file_name().unwrap())).unwrap();
        }
        // When run as root, sshd requires a privilege separation user on this machine.
        let user = match run_command("id", &["-un"]).as_str() {
            "root" => "nobody".to_owned(),
            user => user.to_owned(),
        };
        let mut sshd = Sshd { process: Command::new("true").spawn().unwrap(), address, folder, user };
        sshd.fix_ownership();
        sshd.restart();
        sshd
    }

    fn fix_ownership(&self) {
        run_command("chown", &["-R", &self.user, self.folder.path().to_str().unwrap()]);
    }

    pub(crate) fn restart(&mut self) {
        let folder = self.folder.path();
        let mut command = Command::new("setpriv");
        if self.user == "nobody" {
            command.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups"]);
        }
        command.arg(folder.join("sshd")).args(["-D", "-e", "-f"]).arg(folder.join("conf"));
        command.env("LD_LIBRARY_PATH", folder);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.process = command.spawn().unwrap();
        let begin = Instant::now();
        while TcpStream::connect(self.address).is_err() {
            let exit_status = self.process.try_wait().unwrap();
            assert!(
                exit_status.is_none() && begin.elapsed() < START_TIMEOUT,
                "sshd failed to start: {exit_status:?}"
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Kills the server and its connections, each of which is a separate process.
    pub(crate) fn stop(&mut self) {
        let mut pids = vec![self.process.id()];
        let mut at = 0;
        while at < pids.len() {
            let children = format!("/proc/{0}/task/{0}/children", pids[at]);
            let children = std::fs::read_to_string(children).unwrap_or_default();
            pids.extend(children.split_whitespace().filter_map(|pid| pid.parse::<u32>().ok()));
            at += 1;
        }
        let _ = self.process.kill();
        for pid in &pids[1..] {
            let pid = nix::unistd::Pid::from_raw(i32::try_from(*pid).unwrap());
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL);
        }
        let _ = self.process.wait();
    }

    /// Returns the path of the private key that is authorized to log in.
    pub(crate) fn key_file(&self) -> PathBuf {
        self.folder.path().join("user")
    }

    /// Returns the server's public host key.
    pub(crate) fn host_key(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("host.pub")).unwrap()
    }

    pub(crate) fn address(&self, name: &str) -> String {
        format!("sftp://{}@{}{}/{name}", self.user, self.address, self.folder.path().display())
    }

    pub(crate) fn create_dir(&self, name: &str) {
        std::fs::create_dir(self.folder.path().join(name)).unwrap();
        self.fix_ownership();
    }

    /// Returns the size of a file, or 0 if it does not exist.
    pub(crate) fn size(&self, name: &str) -> u64 {
        std::fs::metadata(self.folder.path().join(name)).map_or(0, |file| file.len())
    }
}
