//! Private MariaDB server with durable settings and a 1 GiB buffer pool. It is stopped and its files are
//! removed on drop.

use elpis_store::testdb::DURABLE_SETTINGS;
use elpis_store::{Endpoint, Secret};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Options in addition to [`DURABLE_SETTINGS`], including those that keep the buffer pool empty after a
/// restart.
const SETTINGS: &[&str] = &[
    "--innodb-buffer-pool-dump-at-shutdown=0",
    "--innodb-buffer-pool-load-at-startup=0",
    "--max-binlog-size=128M",
    "--transaction-isolation=READ-COMMITTED",
    "--user=root",
];

pub(crate) struct Server {
    dir: PathBuf,
    child: Child,
}

impl Server {
    /// Starts a server in a new directory under `base_dir`.
    pub(crate) fn start(base_dir: &str) -> Server {
        let dir = tempfile::Builder::new().prefix("elpis-schema-bench").tempdir_in(base_dir).unwrap().keep();
        let installed = Command::new("mariadb-install-db")
            .args(["--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db"])
            .args(["--user=root".to_owned(), format!("--datadir={}/data", dir.display())])
            .stdout(Stdio::null())
            .status()
            .unwrap();
        assert!(installed.success(), "mariadb-install-db failed");
        let child = spawn(&dir);
        Server { dir, child }
    }

    /// Shuts the server down cleanly and starts it again with an empty buffer pool.
    pub(crate) fn restart(&mut self) {
        self.stop();
        self.child = spawn(&self.dir);
    }

    fn stop(&mut self) {
        Command::new("kill").arg(self.child.id().to_string()).status().unwrap();
        self.child.wait().unwrap();
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint {
            epoch: 1,
            url: format!("mysql://localhost/bench?socket={}/s", self.dir.display()),
            user: "root".to_owned(),
            password: Secret::new(""),
        }
    }

    /// Returns the CPU time that the server has used, in microseconds.
    pub(crate) fn cpu_us(&self) -> f64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id())).unwrap();
        let fields: Vec<&str> = stat.rsplit_once(')').unwrap().1.split_whitespace().collect();
        // utime and stime, in hundredths of a second.
        (fields[11].parse::<f64>().unwrap() + fields[12].parse::<f64>().unwrap()) * 10_000.0
    }

    /// Returns the on-disk size of a table, including all partitions, in MiB.
    pub(crate) fn table_mib(&self, table: &str) -> u64 {
        let files = std::fs::read_dir(self.dir.join("data/bench")).unwrap().filter_map(Result::ok);
        let table_files = files.filter(|file| {
            let name = file.file_name().to_string_lossy().into_owned();
            name.strip_prefix(table).is_some_and(|rest| rest == ".ibd" || rest.starts_with("#P#"))
        });
        table_files.map(|file| file.metadata().unwrap().len()).sum::<u64>() >> 20
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn spawn(dir: &std::path::Path) -> Child {
    let log = std::fs::File::create(dir.join("log")).unwrap();
    let child = Command::new("mariadbd")
        .arg("--no-defaults")
        .arg(format!("--datadir={}/data", dir.display()))
        .arg(format!("--socket={}/s", dir.display()))
        .arg(format!("--pid-file={}/pid", dir.display()))
        .args(DURABLE_SETTINGS)
        .args(SETTINGS)
        .stderr(log)
        .spawn()
        .unwrap();
    let start = Instant::now();
    while std::os::unix::net::UnixStream::connect(dir.join("s")).is_err() {
        assert!(
            start.elapsed() < Duration::from_secs(60),
            "mariadbd did not start; see the log in {}",
            dir.display()
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    child
}
