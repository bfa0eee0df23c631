//! The WebDriver server for Chromium.

use crate::process::{Process, poll};
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use tempfile::TempDir;

/// Kills its process group, which includes the browsers, when chromedriver exits or standard input is closed. The
/// kernel closes it even if the test is killed.
const SCRIPT: &str = "{ chromedriver --port=$0 2>&1; kill -KILL -$$; } & read -r _; kill -KILL -$$";

/// A chromedriver whose browsers never outlive it or the test's process.
#[derive(Debug)]
pub struct Chromedriver {
    shell: Process,
    port: u16,
    directory: TempDir,
}

impl Chromedriver {
    /// Starts the server.
    pub fn start() -> Chromedriver {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        let mut command = Command::new("sh");
        // Left to itself, chromedriver picks a free IPv6 port, and exits if that is taken for IPv4.
        command
            .args(["-c", SCRIPT, &crate::free_port().to_string()])
            .env("TMPDIR", directory.path())
            .process_group(0);
        command.stdin(Stdio::piped()).stdout(File::create(&log).unwrap()).stderr(Stdio::null());
        let mut server = Chromedriver { shell: Process::spawn(&mut command), port: 0, directory };
        let output = || fs::read_to_string(&log).unwrap();
        let port = poll(|| match server.shell.has_exited() {
            true => Some(None),
            false => parse_port(&output()).map(Some),
        });
        server.port = port.flatten().unwrap_or_else(|| {
            panic!("chromedriver did not start; run `make setup` to install it. Its output: {}", output())
        });
        server
    }

    /// Returns the TCP port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns a temporary directory for a browser's profile.
    pub fn profile(&self) -> PathBuf {
        self.directory.path().join("profile")
    }
}

impl Drop for Chromedriver {
    fn drop(&mut self) {
        // Waiting closes standard input.
        if let Err(error) = self.shell.0.wait() {
            eprintln!("cannot wait for chromedriver to end: {error}");
        }
    }
}

fn parse_port(output: &str) -> Option<u16> {
    output.split_once("successfully on port ")?.1.split_once('.')?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpStream;

    #[test]
    fn ends_when_the_tests_files_are_closed() {
        let mut server = Chromedriver::start();
        let address = ("127.0.0.1", server.port());
        TcpStream::connect(address).unwrap();
        drop(server.shell.0.stdin.take());
        assert!(poll(|| TcpStream::connect(address).err()).is_some(), "chromedriver is still listening");
    }
}
