//! The Telnet server of GNU Inetutils.

use crate::listener::Listener;
use crate::process::{Process, unpacked_tool};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// A Telnet server that starts `/bin/sh` in a temporary directory for each connection, without a login.
#[derive(Debug)]
pub struct Telnetd {
    listener: Listener,
    _directory: TempDir,
}

impl Telnetd {
    /// The first line of every session.
    pub const GREETING: &str = "Test device ready";
    /// The shell's prompt.
    pub const PROMPT: &str = "device> ";

    /// Starts the server.
    pub fn start() -> Telnetd {
        let program = unpacked_tool("telnetd/usr/sbin/telnetd");
        let directory = tempfile::tempdir().unwrap();
        let login = directory.path().join("login");
        // A script's background job ignores SIGINT. If the shell inherited that, Ctrl+C would do nothing.
        let script = format!(
            "cd '{}'\necho '{}'\nPATH=/usr/bin:/bin LANG=C.UTF-8 PS1='{}' exec env --default-signal /bin/sh\n",
            directory.path().display(),
            Telnetd::GREETING,
            Telnetd::PROMPT
        );
        std::fs::write(&login, script).unwrap();
        let mut sessions: Vec<Process> = Vec::new();
        // Like inetd, this passes each connection to a new process.
        let listener = Listener::start(move |stream| {
            sessions.retain_mut(|session| !session.has_exited());
            let mut command = Command::new(&program);
            command.args(["--no-hostinfo", "--exec-login", &format!("/bin/sh {}", login.display())]);
            command.stdin(OwnedFd::from(stream.try_clone().unwrap())).stdout(OwnedFd::from(stream));
            sessions.push(Process::spawn(command.stderr(Stdio::null())));
        });
        Telnetd { listener, _directory: directory }
    }

    /// Returns the TCP port.
    pub fn port(&self) -> u16 {
        self.listener.port
    }
}
