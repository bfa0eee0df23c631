//! An emulated TPM 2.0 that keeps its keys across reboots.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub(crate) struct Tpm(tempfile::TempDir);

impl Tpm {
    /// Creates an empty TPM.
    pub(crate) fn new() -> Tpm {
        Tpm(tempfile::Builder::new().prefix("elpis-tpm").tempdir().unwrap())
    }

    /// Starts the TPM on this socket, for one boot of a machine.
    pub(crate) fn start(&self, socket: &Path) -> Child {
        let mut command = Command::new("swtpm");
        command.args(["socket", "--tpm2", "--terminate", "--tpmstate"]);
        command.arg(format!("dir={}", self.0.path().display()));
        command.arg("--ctrl").arg(format!("type=unixio,path={}", socket.display()));
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let child = child.expect("swtpm is installed by make setup");
        let begin = Instant::now();
        while !socket.exists() {
            assert!(begin.elapsed() < Duration::from_secs(10), "swtpm is not listening");
            std::thread::sleep(Duration::from_millis(10));
        }
        child
    }
}
