//! A real SMTP server: aiosmtpd, from Debian's `python3-aiosmtpd`.

use super::tls::Identity;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

pub(crate) struct SmtpServer {
    pub(crate) port: u16,
    process: Child,
    folder: TempDir,
}

impl SmtpServer {
    /// `smtp_server.py` describes the options.
    pub(crate) fn start(identity: Option<&Identity>, mut options: Value) -> SmtpServer {
        let folder = tempfile::tempdir().unwrap();
        let files = identity
            .iter()
            .flat_map(|identity| [("certificate", identity.certificate.as_str()), ("key", &identity.key)]);
        for (name, content) in files.chain([("log", "")]) {
            std::fs::write(folder.path().join(name), content).unwrap();
            options[name] = folder.path().join(name).to_str().into();
        }
        let mut command = Command::new("/usr/bin/python3");
        command.args(["-c", include_str!("smtp_server.py"), &options.to_string()]);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut port = String::new();
        BufReader::new(process.stdout.take().unwrap()).read_line(&mut port).unwrap();
        let port = port.trim().parse().expect("aiosmtpd did not start; `make setup` installs it");
        SmtpServer { port, process, folder }
    }

    pub(crate) fn url(&self) -> String {
        format!("smtp://localhost:{}", self.port)
    }

    fn records(&self, field: &str) -> Vec<Value> {
        let log = std::fs::read_to_string(self.folder.path().join("log")).unwrap();
        let records = log.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        records.filter(|record| record.get(field).is_some()).collect()
    }

    pub(crate) fn emails(&self) -> Vec<Value> {
        self.records("text")
    }

    pub(crate) fn logins(&self) -> Vec<Value> {
        self.records("login")
    }
}

impl Drop for SmtpServer {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}
