//! A log server for a guest: `openssl s_server` with a self-signed certificate.

use super::paths::saved_journal;
use super::sandbox::free_port;
use std::fs::{File, read_to_string};
use std::process::{Child, Command, Stdio};

/// The server's address as seen by the guest. The guest's network reaches only this one program on the host.
pub(crate) const ADDRESS: &str = "10.0.2.100:6514";

pub(crate) struct LogServer {
    server: Child,
    folder: tempfile::TempDir,
    /// Fingerprint of the server's certificate, in OpenSSL's format.
    pub(crate) sha256: String,
    port: u16,
    name: String,
}

impl LogServer {
    /// Starts a server for the journal called `name`. If the test fails, the journal is saved in
    /// `target/iso/journals`.
    pub(crate) fn start(name: &str) -> LogServer {
        let folder = tempfile::Builder::new().prefix("elpis-logs").tempdir().unwrap();
        let port = free_port();
        let openssl = |line: &str| {
            let mut command = Command::new("openssl");
            command.current_dir(folder.path()).args(line.split(' '));
            command
        };
        let request = openssl(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=log -keyout key -out cert",
        );
        let output = { request }.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let fingerprint = openssl("x509 -noout -fingerprint -sha256 -in cert").output().unwrap();
        let fingerprint = String::from_utf8(fingerprint.stdout).unwrap();
        let sha256 = fingerprint.trim().split_once('=').unwrap().1.to_owned();
        let server = openssl(&format!("s_server -quiet -accept 127.0.0.1:{port} -cert cert -key key"))
            // The server exits when its standard input is closed.
            .stdin(Stdio::piped())
            .stdout(File::create(folder.path().join("records")).unwrap())
            .stderr(File::create(folder.path().join("said")).unwrap())
            .spawn()
            .unwrap();
        let script = format!("exec 3<>/dev/tcp/127.0.0.1/{port}\ncat <&3 &\ncat >&3\nkill %1\n");
        std::fs::write(folder.path().join("way"), script).unwrap();
        LogServer { server, folder, sha256, port, name: name.to_owned() }
    }

    /// Returns the QEMU option that forwards the guest's connections to this server.
    pub(crate) fn qemu_forward_option(&self) -> String {
        format!(",guestfwd=tcp:{ADDRESS}-cmd:bash {}", self.folder.path().join("way").display())
    }

    /// Returns the boot configuration value that selects this server.
    pub(crate) fn config_value(&self) -> String {
        format!("{ADDRESS},{}", self.sha256)
    }

    /// Saves the received journal for inspection, and prints the kernel's errors and warnings.
    fn save_journal(&self) {
        let records = self.records();
        let file = saved_journal(&self.name);
        let saved = std::fs::write(&file, &records);
        println!("journal of {}: {} {saved:?}", self.name, file.display());
        // Kernel messages (facility 0) with priorities from emergency to warning.
        let kernel_errors =
            |record: &String| (0..=4).any(|priority| record.starts_with(&format!("<{priority}>1 ")));
        let kernel_errors: Vec<String> =
            split_frames(records.as_bytes()).into_iter().filter(kernel_errors).collect();
        kernel_errors.iter().rev().take(20).for_each(|record| println!("  {record}"));
    }

    /// Returns all received data, including the framing.
    pub(crate) fn records(&self) -> String {
        read_to_string(self.folder.path().join("records")).unwrap_or_default()
    }
}

/// Splits length-prefixed frames into records.
fn split_frames(mut bytes: &[u8]) -> Vec<String> {
    let mut records = Vec::new();
    while let Some(space) = bytes.iter().position(|byte| *byte == b' ') {
        let length = std::str::from_utf8(&bytes[..space]).ok().and_then(|text| text.parse::<usize>().ok());
        let Some(record) = length.and_then(|length| bytes.get(space + 1..space + 1 + length)) else { break };
        records.push(String::from_utf8_lossy(record).into_owned());
        bytes = &bytes[space + 1 + record.len()..];
    }
    records
}

impl Drop for LogServer {
    fn drop(&mut self) {
        let stderr = read_to_string(self.folder.path().join("said")).unwrap_or_default();
        println!("log server on port {}: {} bytes {stderr}", self.port, self.records().len());
        let _ = self.server.kill();
        let _ = self.server.wait();
        if std::thread::panicking() {
            self.save_journal();
        }
    }
}
