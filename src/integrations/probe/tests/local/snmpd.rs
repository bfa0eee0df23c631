//! Runs Net-SNMP's agent on a loopback port. The console's tests also use this file.
#![allow(dead_code)] // each test binary uses a part

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const TOOLS: &str = "../../../target/tools/snmpd";

pub(crate) struct Snmpd {
    child: Child,
    pub(crate) port: u16,
    _state: TempDir,
}

impl Snmpd {
    /// Starts an agent with a new engine ID, unless `config` sets one.
    pub(crate) fn start(config: &str) -> Snmpd {
        Snmpd::start_at(elpis_test_devices::free_port(), config).unwrap()
    }

    /// Stops the agent, and starts another on its port.
    pub(crate) fn replace(self, config: &str) -> Snmpd {
        let port = self.port;
        drop(self);
        Snmpd::start_at(port, config).unwrap()
    }

    fn start_at(port: u16, config: &str) -> Result<Snmpd, String> {
        let state = TempDir::new().unwrap();
        let file = state.path().join("test.conf");
        std::fs::write(&file, format!("dontLogTCPWrappersConnects yes\n{config}\n")).unwrap();
        let child = Command::new(format!("{TOOLS}/usr/sbin/snmpd"))
            .env("LD_LIBRARY_PATH", format!("{TOOLS}/usr/lib/{}-linux-gnu", std::env::consts::ARCH))
            .env("SNMP_PERSISTENT_DIR", state.path())
            .env("MIBS", "")
            .args(["-f", "-r", "-Le", "-I", "-smux", "-C", "-c"])
            .arg(&file)
            .arg(format!("udp:127.0.0.1:{port}"))
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start snmpd: {error}; run scripts/setup"));
        let (mut agent, mut log) = (Snmpd { child, port, _state: state }, String::new());
        let mut lines = BufReader::new(agent.child.stderr.take().unwrap()).lines().map_while(Result::ok);
        while let Some(line) = lines.next() {
            if line.starts_with("NET-SNMP version") {
                // A full pipe would block the agent.
                std::thread::spawn(move || lines.count());
                return Ok(agent);
            }
            log += &line;
        }
        Err(log)
    }
}

impl Drop for Snmpd {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
