//! A root shell on the second serial port of a machine that is not an appliance.

use crate::boot::guest::Guest;
use std::cell::RefCell;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

/// Timeout for a command. Installing a package takes a minute under emulation.
const COMMAND: Duration = Duration::from_secs(180);

pub(crate) struct Shell {
    port: RefCell<UnixStream>,
}

impl Shell {
    /// Connects to the shell of a guest that has booted.
    pub(crate) fn of(guest: &Guest) -> Shell {
        let port = UnixStream::connect(guest.folder().join("shell")).unwrap();
        port.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
        Shell { port: RefCell::new(port) }
    }

    /// Runs a command, which must succeed, and returns its output.
    pub(crate) fn run(&self, command: &str) -> String {
        let (good, text) = self.try_run(command);
        assert!(good, "{command}: {text}");
        text
    }

    /// Runs a command and returns whether it succeeded, and its output.
    pub(crate) fn try_run(&self, command: &str) -> (bool, String) {
        let mut port = self.port.borrow_mut();
        // The shell assembles the markers, because input may be echoed before the terminal's echo is
        // disabled.
        let order = format!("printf 'be''gin\\n'; ( {command} ) 2>&1 </dev/null; printf 'en''d=%s\\n' $?\n");
        port.write_all(order.as_bytes()).unwrap();
        let begin = Instant::now();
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
            let said = text.rsplit_once("begin\n").map_or("", |(_, after)| after);
            if let Some((said, code)) = said.rsplit_once("end=")
                && let Some((code, _)) = code.split_once('\n')
            {
                return (code == "0", said.to_owned());
            }
            assert!(begin.elapsed() < COMMAND, "{command}: timed out; output: {text}");
        }
    }
}
