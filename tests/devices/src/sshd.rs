//! The OpenSSH server.

use crate::process::{Process, free_port, poll, unpacked_tool};
use nix::unistd::{Gid, Uid};
use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// The user and group ID of the server and its shells if the tests run as root.
const NOBODY: u32 = 65534;
const START_ATTEMPTS: usize = 5;
const PAM_CONFIG: &str =
    "auth required pam_unix.so nodelay\naccount required pam_permit.so\nsession required pam_permit.so\n";
/// Runs in new mount and PID namespaces, in the server's directory. Its arguments are a prefix for the server's
/// command line. The shell remains process 1, so that all connections end when it is killed.
const START_SCRIPT: &str = r#"set -e
mount --bind passwd /etc/passwd
mount --bind group /etc/group
mount --bind pam.d /etc/pam.d
mount -t devpts -o newinstance,ptmxmode=666 devpts /dev/pts
mount --bind /dev/pts/ptmx /dev/ptmx
LD_LIBRARY_PATH=$PWD "$@" "$PWD/sshd" -D -e -f "$PWD/sshd_config"
exit
"#;

/// An unprivileged OpenSSH server with one account, which accepts a password, keyboard-interactive authentication or
/// a key, and starts `/bin/sh`. The account exists only in the server's mount namespace.
#[derive(Debug)]
pub struct Sshd {
    process: Option<Process>,
    port: u16,
    host_key_types: Vec<String>,
    directory: TempDir,
}

impl Sshd {
    /// The account's name.
    pub const USER: &str = "operator";
    /// The account's password.
    pub const PASSWORD: &str = "correct hörse battery";
    /// The shell's prompt.
    pub const PROMPT: &str = "device> ";

    /// Starts a server with an Ed25519 host key.
    pub fn start() -> Sshd {
        Sshd::start_with(&["ed25519"], "")
    }

    /// Starts a server with host keys of the given `ssh-keygen` types. The lines of `config` override the default
    /// `sshd_config`.
    pub fn start_with(host_key_types: &[&str], config: &str) -> Sshd {
        let directory = tempfile::Builder::new().prefix("elpis-sshd").tempdir().unwrap();
        let host_key_types = host_key_types.iter().map(|&key_type| key_type.to_owned()).collect();
        let mut sshd = Sshd { process: None, port: 0, host_key_types, directory };
        sshd.write_files(config);
        sshd.generate_host_keys();
        // Another test process may take the port before the server binds it.
        for _ in 0..START_ATTEMPTS {
            sshd.port = free_port();
            if sshd.launch() {
                return sshd;
            }
        }
        panic!("sshd failed to start: {}", sshd.log());
    }

    /// Returns the TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the account's name.
    pub fn user(&self) -> &'static str {
        Sshd::USER
    }

    /// Returns an authorized private key in OpenSSH format, without a passphrase.
    pub fn private_key(&self) -> String {
        fs::read_to_string(self.path("user_key")).unwrap()
    }

    /// Authorizes another public key, given as a line of `authorized_keys`.
    pub fn authorize(&self, public_key: &str) {
        let mut file = File::options().append(true).open(self.path("authorized_keys")).unwrap();
        writeln!(file, "{}", public_key.trim()).unwrap();
    }

    /// Generates and authorizes a key with the given `ssh-keygen` options, and returns the private key.
    pub fn generate_user_key(&self, options: &[&str], passphrase: &str) -> String {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        generate_key(&path, options, passphrase);
        self.authorize(&fs::read_to_string(path.with_extension("pub")).unwrap());
        fs::read_to_string(path).unwrap()
    }

    /// Returns the fingerprint of the first host key, such as `SHA256:…`.
    pub fn host_key_fingerprint(&self) -> String {
        self.host_key_fingerprint_of(&self.host_key_types[0])
    }

    /// Returns the fingerprint of the host key with the given `ssh-keygen` type.
    pub fn host_key_fingerprint_of(&self, key_type: &str) -> String {
        let line = run(Command::new("ssh-keygen").arg("-lf").arg(self.path(&format!("host_{key_type}.pub"))));
        line.split_whitespace().nth(1).unwrap().to_owned()
    }

    /// Returns the directory in which shells start.
    pub fn home(&self) -> PathBuf {
        self.path("home")
    }

    /// Returns what the server has logged since it last started, including every authentication attempt.
    pub fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.path("log")).unwrap()).into_owned()
    }

    /// Waits until the log contains `text`, and returns the log.
    pub fn wait_for_log(&self, text: &str) -> String {
        let log = poll(|| Some(self.log()).filter(|log| log.contains(text)));
        log.unwrap_or_else(|| panic!("sshd did not log {text:?}: {}", self.log()))
    }

    /// Kills the server and all its connections.
    pub fn stop(&mut self) {
        if self.kill() {
            poll(|| TcpStream::connect(("127.0.0.1", self.port)).err()).expect("sshd is still listening");
        }
    }

    /// Restarts the server on the same port with new host keys.
    pub fn restart_with_new_host_key(&mut self) {
        self.stop();
        self.generate_host_keys();
        assert!(self.launch(), "sshd failed to restart: {}", self.log());
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write_files(&self, config: &str) {
        let (user, prompt, root) = (Sshd::USER, Sshd::PROMPT, self.directory.path().display());
        let (uid, gid) = server_ids();
        let hash = run(Command::new("openssl").args(["passwd", "-6", Sshd::PASSWORD]));
        let write = |name: &str, text: &str| fs::write(self.path(name), text).unwrap();
        fs::create_dir(self.home()).unwrap();
        fs::create_dir(self.path("pam.d")).unwrap();
        write("pam.d/sshd", PAM_CONFIG);
        write("passwd", &format!("{user}:{hash}:{uid}:{gid}::{root}/home:{root}/shell\n"));
        write("group", &format!("{user}:x:{gid}:\n"));
        write(
            "shell",
            &format!("#!/bin/sh\nLANG=C.UTF-8 PS1='{prompt}' exec env --default-signal /bin/sh \"$@\"\n"),
        );
        run(Command::new("chmod").arg("+x").arg(self.path("shell")));
        let host_keys: String =
            self.host_key_types.iter().map(|key_type| format!("HostKey {root}/host_{key_type}\n")).collect();
        write(
            "sshd_config",
            &format!(
                "{config}\n{host_keys}PidFile none\nAuthorizedKeysFile {root}/authorized_keys\nStrictModes no\n\
                 UsePAM yes\nPasswordAuthentication yes\nKbdInteractiveAuthentication yes\nDisableForwarding yes\n\
                 PrintMotd no\nPrintLastLog no\nMaxStartups 200\nLogLevel VERBOSE\n"
            ),
        );
        generate_key(&self.path("user_key"), &["-t", "ed25519"], "");
        fs::copy(self.path("user_key.pub"), self.path("authorized_keys")).unwrap();
        // The server's user may have no access to the original directory.
        let library = format!("sshd/usr/lib/{}-linux-gnu/libwrap.so.0", std::env::consts::ARCH);
        let programs = [unpacked_tool("sshd/usr/sbin/sshd"), unpacked_tool(&library)];
        run(Command::new("cp").args(programs).arg(self.directory.path()));
    }

    fn generate_host_keys(&self) {
        for key_type in &self.host_key_types {
            let path = self.path(&format!("host_{key_type}"));
            if path.exists() {
                fs::remove_file(&path).unwrap();
            }
            generate_key(&path, &["-t", key_type], "");
        }
        let (uid, gid) = server_ids();
        run(Command::new("chown").args(["-R", &format!("{uid}:{gid}")]).arg(self.directory.path()));
    }

    /// Starts the server, and returns whether it is listening.
    fn launch(&mut self) -> bool {
        let script = START_SCRIPT.replace(" -D ", &format!(" -D -o ListenAddress=127.0.0.1:{} ", self.port));
        let mut command = Command::new("unshare");
        command.args(["--mount", "--pid", "--kill-child"]);
        if Uid::effective().is_root() {
            let ids = [format!("--reuid={NOBODY}"), format!("--regid={NOBODY}")];
            command.args(["sh", "-c", &script, "sh", "setpriv", "--clear-groups"]).args(ids);
        } else {
            command.args(["--map-current-user", "--keep-caps", "sh", "-c", &script]);
        }
        let log = File::create(self.path("log")).unwrap();
        command.current_dir(self.directory.path()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        let mut process = Process::spawn(&mut command);
        let is_listening = poll(|| match process.has_exited() {
            true => Some(false),
            false => self.log().contains("Server listening").then_some(true),
        });
        self.process = Some(process);
        is_listening.unwrap_or_else(|| panic!("sshd is not listening: {}", self.log()))
    }

    /// Returns whether there was a process to kill.
    fn kill(&mut self) -> bool {
        let Some(mut process) = self.process.take() else { return false };
        // `unshare` ignores SIGTERM.
        process.0.kill().unwrap();
        process.0.wait().unwrap();
        true
    }
}

impl Drop for Sshd {
    fn drop(&mut self) {
        self.kill();
    }
}

fn server_ids() -> (u32, u32) {
    match Uid::effective() {
        uid if uid.is_root() => (NOBODY, NOBODY),
        uid => (uid.as_raw(), Gid::effective().as_raw()),
    }
}

fn generate_key(path: &Path, options: &[&str], passphrase: &str) {
    run(Command::new("ssh-keygen").args(options).args(["-q", "-N", passphrase, "-f"]).arg(path));
}

/// Runs a command and returns its trimmed output.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("cannot run {command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
