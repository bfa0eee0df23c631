//! A root shell on the second serial port of a machine that is not an appliance.

use crate::boot::guest::Guest;
use std::cell::RefCell;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// Timeout for a command. Installing a package takes a minute under emulation.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(180);

pub(crate) struct Shell {
    port: RefCell<UnixStream>,
}

impl Shell {
    /// Connects to the shell of a guest that has booted.
    pub(crate) fn connect(guest: &Guest) -> Shell {
        let port = UnixStream::connect(guest.folder().join("shell")).unwrap();
        port.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        Shell { port: RefCell::new(port) }
    }

    /// Runs a command, which must succeed, and returns its output.
    pub(crate) fn run(&self, command: &str) -> String {
        let (success, text) = self.try_run(command);
        assert!(success, "{command}: {text}");
        text
    }

    /// Runs a command and returns whether it succeeded, and its output.
    pub(crate) fn try_run(&self, command: &str) -> (bool, String) {
        let mut port = self.port.borrow_mut();
        // The shell assembles the markers, because input may be echoed before the terminal's echo is
        // disabled.
        let line = format!("printf 'be''gin\\n'; ( {command} ) 2>&1 </dev/null; printf 'en''d=%s\\n' $?\n");
        port.write_all(line.as_bytes()).unwrap();
        let started = Instant::now();
        let mut bytes = Vec::new();
        let mut part = [0; 4096];
        loop {
            match port.read(&mut part) {
                Ok(0) => panic!("{command}: the machine is off"),
                Ok(n) => bytes.extend_from_slice(&part[..n]),
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(error) => panic!("{command}: {error}"),
            }
            let text = String::from_utf8_lossy(&bytes);
            let output = text.rsplit_once("begin\n").map_or("", |(_, after)| after);
            if let Some((output, code)) = output.rsplit_once("end=")
                && let Some((code, _)) = code.split_once('\n')
            {
                return (code == "0", output.to_owned());
            }
            assert!(started.elapsed() < COMMAND_TIMEOUT, "{command}: timed out; output: {text}");
        }
    }
}
