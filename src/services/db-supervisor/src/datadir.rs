//! MariaDB's directory layout and configuration file, and the initialization of an empty database.

use crate::installation::Installation;
use crate::{Config, Error, series};
use elpis_node_api::DatabaseKind;
use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// Directories searched in addition to `PATH`. Debian installs the server outside the `PATH` of ordinary
/// users.
const FALLBACK_BIN_DIRS: [&str; 4] = ["/usr/sbin", "/usr/bin", "/usr/local/sbin", "/usr/local/bin"];

/// The directories and files of one of a node's database servers.
#[derive(Clone, Debug)]
pub(crate) struct DatabaseDir {
    node_dir: PathBuf,
    kind: DatabaseKind,
}

impl DatabaseDir {
    /// Returns the layout for a database in the configured node data directory.
    pub(crate) fn new(config: &Config, kind: DatabaseKind) -> DatabaseDir {
        DatabaseDir::of(&config.data, kind)
    }

    /// Returns the layout for a database in the data directory `node`.
    pub(crate) fn of(node: &Path, kind: DatabaseKind) -> DatabaseDir {
        DatabaseDir { node_dir: node.to_owned(), kind }
    }

    /// Returns the layout for the main database in the data directory `node`.
    pub(crate) fn main(node: &Path) -> DatabaseDir {
        DatabaseDir::of(node, DatabaseKind::Main)
    }

    pub(crate) fn kind(&self) -> DatabaseKind {
        self.kind
    }

    /// Returns the node's data directory.
    pub(crate) fn node_dir(&self) -> &Path {
        &self.node_dir
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.node_dir.join(self.kind.directory()).join(name)
    }

    /// Returns MariaDB's data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.path("data")
    }

    /// Returns the server's socket, which only its database supervisor and the proxy use.
    pub(crate) fn socket(&self) -> PathBuf {
        socket(&self.node_dir, self.kind)
    }

    pub(crate) fn pid_file(&self) -> PathBuf {
        self.node_dir.join(format!("run/{}.pid", self.kind.server_name()))
    }

    /// Returns the socket on which the proxy delivers the primary's files.
    pub(crate) fn seed_in_socket(&self) -> PathBuf {
        crate::seed::in_socket(&self.node_dir, self.kind)
    }

    pub(crate) fn log_file(&self) -> PathBuf {
        self.node_dir.join(format!("log/{}.log", self.kind.server_name()))
    }

    /// Returns whether a complete copy of the database exists.
    pub(crate) fn has_copy(&self) -> bool {
        self.data_dir().join("mysql").is_dir()
    }

    pub(crate) fn create_dirs(&self) -> Result<(), Error> {
        let dirs = [self.path(""), self.path("tmp"), self.node_dir.join("run"), self.node_dir.join("log")];
        for folder in dirs.into_iter().chain([proxy_dir(&self.node_dir, self.kind)]) {
            create_private_dir(&folder)
                .map_err(|e| Error::File(format!("cannot create {}", folder.display()), e))?;
        }
        Ok(())
    }

    /// Deletes a stopped server's relay logs and replication settings. MariaDB does not sync them, and refuses to
    /// replicate once a power failure has damaged one. Replication resumes from the GTID position and needs none of them.
    pub(crate) fn remove_replication_files(&self) -> Result<(), Error> {
        let data = self.data_dir();
        let failed = |e| Error::File(format!("cannot delete the relay logs in {}", data.display()), e);
        for entry in fs::read_dir(&data).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name();
            if name == "master.info"
                || name == "relay-log.info"
                || name.to_string_lossy().starts_with("relay.")
            {
                fs::remove_file(data.join(name)).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Writes `my.cnf` if it has changed, and returns its path.
    pub(crate) fn write_config(&self, config: &Config) -> Result<PathBuf, Error> {
        self.create_dirs()?;
        let path = self.path("my.cnf");
        let disk = crate::disk::measure(&self.path("")).map_or(0, |disk| disk.1);
        let text = self.render_config(config.memory_mib, disk);
        if fs::read_to_string(&path).is_ok_and(|existing| existing == text) {
            return Ok(path);
        }
        // Replace the file atomically so that a full disk cannot truncate it. Without its configuration, the
        // server would open the wrong files.
        let new = self.path("my.cnf.new");
        let written = fs::write(&new, text).and_then(|()| fs::rename(&new, &path));
        written.map_err(|e| Error::File(format!("cannot write {}", path.display()), e))?;
        Ok(path)
    }

    /// Returns the contents of `my.cnf`. Commits survive a power failure, the server always starts as a
    /// read-only replica, and the proxy is its only network access. The database supervisor purges binary
    /// logs by position. The server's own expiry is off, because a wrong clock would trigger it.
    ///
    /// A binary log is limited to 1/40 of the disk, because only whole logs can be purged. The system
    /// tablespace grows by 8 MiB instead of 64 MiB, because every seed transfers all of it. `disk` is the
    /// disk size in bytes, or 0 if unknown.
    ///
    /// The redo log is as large as the buffer pool if the disk allows, because every page that keeps changing is written
    /// once per cycle of that log.
    ///
    /// The binary log cache holds a data server's batch, which would otherwise pass through a temporary file.
    /// The limit on prepared statements lets every connection fill the store's cache of 200. The default buffers for
    /// MyISAM, which no table uses, and for the redo log would take another 40 MiB.
    fn render_config(&self, memory_mib: u32, disk: u64) -> String {
        let (data, tmp) = (self.data_dir(), self.path("tmp"));
        let pool_mib = u64::from(memory_mib);
        let redo_mib = ((disk / 40) >> 20).clamp(pool_mib / 4, pool_mib).clamp(48, 1024);
        let log_mib = if disk == 0 { 256 } else { ((disk / 40) >> 20).clamp(16, 256) };
        // Apply transactions on many threads, because each commit waits for the disk.
        let threads = std::thread::available_parallelism().map_or(8, |count| (count.get() * 4).clamp(8, 32));
        format!(
            "[mariadbd]\n\
             datadir={}\ntmpdir={}\nsocket={}\npid-file={}\n\
             skip-networking\nskip-name-resolve\nskip-slave-start\nread-only=ON\nevent-scheduler=OFF\n\
             log-bin=binlog\nlog-slave-updates=ON\nrelay-log=relay\n\
             binlog-format=ROW\nbinlog-row-image=MINIMAL\nbinlog-annotate-row-events=OFF\nbinlog-cache-size=1M\n\
             log-bin-trust-function-creators=ON\nbinlog-expire-logs-seconds=0\nmax-binlog-size={log_mib}M\nsync-binlog=1\n\
             master-verify-checksum=ON\ngtid-domain-id=0\ngtid-strict-mode=ON\n\
             rpl-semi-sync-slave-enabled=ON\nrpl-semi-sync-master-enabled=OFF\n\
             rpl-semi-sync-master-wait-point=AFTER_SYNC\nrpl-semi-sync-master-timeout=18446744073709551615\n\
             rpl-semi-sync-master-wait-no-slave=ON\nrpl-semi-sync-slave-kill-conn-timeout=1\n\
             slave-net-timeout=2\nslave-parallel-threads={threads}\nslave-parallel-mode=optimistic\n\
             innodb-flush-log-at-trx-commit=1\ninnodb-buffer-pool-size={memory_mib}M\n\
             innodb-log-file-size={redo_mib}M\ninnodb-buffer-pool-dump-at-shutdown=0\n\
             innodb-buffer-pool-load-at-startup=0\ninnodb-autoextend-increment=8\ntransaction-isolation=READ-COMMITTED\n\
             max-allowed-packet=64M\nmax-connections=400\nmax-prepared-stmt-count=100000\n\
             innodb-log-buffer-size=8M\nkey-buffer-size=1M\nquery-cache-size=0\nperformance-schema=OFF\n",
            data.display(),
            tmp.display(),
            self.socket().display(),
            self.pid_file().display(),
        )
    }

    /// Initializes an empty database as the first copy in a replication group.
    pub(crate) async fn install(&self) -> Result<(), Error> {
        self.create_dirs()?;
        let new = self.path("new");
        let _ = fs::remove_dir_all(&new);
        let user = user_name()?;
        let mariadb = match self.kind {
            DatabaseKind::Main => Installation::newest().await?,
            // A version to which the main database can be rolled back must be able to open this one too.
            DatabaseKind::History => DatabaseDir::main(&self.node_dir).installation().await?,
        };
        let mut command = mariadb.command("mariadb-install-db")?;
        command
            .arg("--no-defaults")
            .arg(format!("--datadir={}", new.display()))
            .arg(format!("--tmpdir={}", self.path("tmp").display()))
            .arg("--auth-root-authentication-method=socket")
            .arg(format!("--auth-root-socket-user={user}"))
            .arg("--skip-test-db")
            .args(mariadb.server_args());
        run_to_completion("mariadb-install-db", &mut command).await?;
        series::write(&new, series::SERIES_FILE, mariadb.series)?;
        self.replace(&new)
    }

    /// Returns the MariaDB that opens this copy, or the oldest one if there is no copy.
    pub(crate) async fn installation(&self) -> Result<Installation, Error> {
        Installation::for_series(series::of_copy(&self.data_dir())?).await
    }

    /// Replaces the data directory with `new`.
    pub(crate) fn replace(&self, new: &Path) -> Result<(), Error> {
        let (data, old) = (self.data_dir(), self.path("old"));
        let failed = |e| Error::File(format!("cannot move {} to {}", new.display(), data.display()), e);
        let _ = fs::remove_dir_all(&old);
        // The programs that wrote the new copy did not sync every file. If the rename survives a power
        // failure, the contents must too.
        fs::File::open(new).and_then(|folder| Ok(nix::unistd::syncfs(folder)?)).map_err(failed)?;
        if data.exists() {
            fs::rename(&data, &old).map_err(failed)?;
        }
        fs::rename(new, &data).map_err(failed)?;
        elpis_node_api::atomic_file::sync_parent_dir(&data).map_err(failed)?;
        let _ = fs::remove_dir_all(&old);
        Ok(())
    }

    /// Opens the server's log file for appending.
    pub(crate) fn open_log(&self) -> Result<fs::File, Error> {
        let path = self.log_file();
        let log = fs::OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
        log.map_err(|e| Error::File(format!("cannot open {}", path.display()), e))
    }
}

/// Returns the directory that holds only the sockets shared by the server, its supervisor and the proxy. If
/// the proxy runs as a different user, this is the only part of the database directory that it can access.
pub(crate) fn proxy_dir(node: &Path, kind: DatabaseKind) -> PathBuf {
    node.join(kind.directory()).join("gate")
}

/// Returns the server's socket in a node's data directory.
pub(crate) fn socket(node: &Path, kind: DatabaseKind) -> PathBuf {
    proxy_dir(node, kind).join("s")
}

/// Creates a directory that only its owner can access. An existing directory is left unchanged.
pub(crate) fn create_private_dir(folder: &Path) -> std::io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)
}

/// Makes everything on the file system of `dir` durable.
pub(crate) async fn sync_file_system(dir: &Path) -> std::io::Result<()> {
    let dir = fs::File::open(dir)?;
    Ok(tokio::task::spawn_blocking(move || nix::unistd::syncfs(dir)).await??)
}

/// Runs a command to completion. On failure, the error includes the last lines of its output.
pub(crate) async fn run_to_completion(
    what: &str,
    command: &mut tokio::process::Command,
) -> Result<(), Error> {
    let done = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let done = done.map_err(|e| Error::File(format!("cannot start {what}"), e))?;
    if done.status.success() {
        return Ok(());
    }
    let text = [done.stdout, done.stderr].concat();
    let text = String::from_utf8_lossy(&text);
    let tail: Vec<&str> = text.trim().lines().rev().take(6).collect();
    Err(Error::Other(format!(
        "{what} failed ({}): {}",
        done.status,
        tail.into_iter().rev().collect::<Vec<_>>().join(" | ")
    )))
}

/// Finds an executable, such as one from the MariaDB packages, in `PATH` or the standard system directories.
///
/// # Errors
/// If the executable is not installed.
pub fn find_program(name: &str) -> Result<PathBuf, Error> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&path).chain(FALLBACK_BIN_DIRS.iter().map(PathBuf::from));
    let found = dirs.map(|dir| dir.join(name)).find(|candidate| candidate.is_file());
    found.ok_or_else(|| {
        Error::Other(format!(
            "{name} is not installed; run `make setup` to install it (Debian: mariadb-server-core, \
             mariadb-client-core, mariadb-backup)"
        ))
    })
}

/// Returns a command for an installed program. It cannot notify systemd, which only listens to the node daemon.
pub(crate) fn command(program: &Path) -> tokio::process::Command {
    let mut command = tokio::process::Command::new(program);
    command.env_remove("NOTIFY_SOCKET");
    command
}

/// Returns the arguments that MariaDB's programs require in order to run as root, if the current user is
/// root.
pub(crate) fn run_as_root_args() -> Vec<OsString> {
    if nix::unistd::geteuid().is_root() { vec!["--user=root".into()] } else { Vec::new() }
}

/// Returns the name of the current operating system user, as which the database supervisor authenticates over
/// the socket.
///
/// # Errors
/// If the user ID has no name.
pub fn user_name() -> Result<String, Error> {
    let uid = nix::unistd::geteuid();
    match nix::unistd::User::from_uid(uid) {
        Ok(Some(user)) => Ok(user.name),
        _ => Err(Error::Other(format!(
            "user ID {uid} has no name, which MariaDB requires; add the user to /etc/passwd"
        ))),
    }
}
