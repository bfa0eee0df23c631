//! A MinIO server, used as S3-compatible storage in tests.
#![allow(dead_code)] // each test binary uses a different subset

use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Access key of the server. `PASSWORD` is the secret key, and `BUCKET` is created at startup.
pub(crate) const USER: &str = "elpis-test";
pub(crate) const PASSWORD: &str = "s3cret-s3cret";
pub(crate) const BUCKET: &str = "site";
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A running MinIO server, killed on drop.
pub(crate) struct Minio {
    process: Child,
    address: SocketAddr,
    folder: PathBuf,
}

impl Drop for Minio {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns the binary installed by `scripts/setup`, falling back to `PATH`.
fn find_binary() -> PathBuf {
    let here = std::env::current_dir().unwrap();
    let mut found = here.ancestors().map(|up| up.join("target/tools/minio/bin/minio"));
    found.find(|path| path.exists()).unwrap_or_else(|| PathBuf::from("minio"))
}

impl Minio {
    /// Starts a server.
    pub(crate) fn start(address: SocketAddr, folder: &Path) -> Minio {
        std::fs::create_dir_all(folder.join(BUCKET)).unwrap();
        let mut minio = Minio { process: spawn(address, folder), address, folder: folder.to_owned() };
        minio.wait_until_ready();
        minio
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(crate) fn stop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }

    pub(crate) fn restart(&mut self) {
        self.process = spawn(self.address, &self.folder);
        self.wait_until_ready();
    }

    fn wait_until_ready(&mut self) {
        let begin = Instant::now();
        while TcpStream::connect(self.address).is_err() {
            let exit_status = self.process.try_wait().unwrap();
            assert!(
                exit_status.is_none() && begin.elapsed() < START_TIMEOUT,
                "minio failed to start: {exit_status:?}"
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

fn spawn(address: SocketAddr, folder: &Path) -> Child {
    let mut command = Command::new(find_binary());
    command.arg("server").arg(folder).arg("--address").arg(address.to_string()).arg("--quiet");
    command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD), ("MINIO_BROWSER", "off")]);
    // Disable update checks and telemetry.
    command.envs([("MINIO_UPDATE", "off"), ("MINIO_CALLHOME_ENABLE", "off")]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().expect("cannot start minio; run `make setup` to install it")
}
