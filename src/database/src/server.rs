//! The MariaDB server process. It runs in its own process group so that it outlives the node daemon, which
//! adopts it again after a restart.

use crate::datadir::{Folder, as_user, program};
use crate::{Config, Error};
use elpis_cluster::daemon::process::Process;
use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::Duration;
use tokio::time::timeout;

/// Maximum time for a killed process to exit, unless it is blocked on disk I/O.
const GONE: Duration = Duration::from_secs(10);

/// Handle to the server process, if one is running.
#[derive(Debug)]
pub(crate) struct Server {
    folder: Folder,
    process: Option<Process>,
    /// Set if this process spawned the server rather than adopting it.
    child: Option<tokio::process::Child>,
}

impl Server {
    /// Creates the handle, adopting a server that a previous node daemon left running.
    pub(crate) fn find(folder: Folder) -> Server {
        let process = adopt(&folder);
        if let Some(process) = &process {
            tracing::info!(pid = process.pid(), "MariaDB is already running");
        }
        Server { folder, process, child: None }
    }

    /// Returns the start time of the process, which uniquely identifies it, or `None` if it is not running.
    pub(crate) fn instance(&self) -> Option<u64> {
        self.process.as_ref().filter(|process| process.runs()).map(Process::started)
    }

    /// Starts the server. With `as_primary`, crash recovery keeps unacknowledged transactions.
    pub(crate) fn start(&mut self, config: &Config, master: bool, server_id: u32) -> Result<(), Error> {
        if let Some(found) = adopt(&self.folder) {
            self.process = Some(found);
            return Ok(());
        }
        let settings = self.folder.write_settings(config)?;
        let log = self.folder.open_log()?;
        let failed = |e| Error::File("cannot start mariadbd".to_owned(), e);
        let mut command = std::process::Command::new(program("mariadbd")?);
        command
            .arg(format!("--defaults-file={}", settings.display()))
            .arg(format!("--init-rpl-role={}", if master { "MASTER" } else { "SLAVE" }))
            .arg(format!("--server-id={server_id}"))
            .args(as_user())
            // Stop MariaDB from notifying systemd, which only accepts notifications from the node daemon.
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(failed)?)
            .stderr(log)
            .process_group(0);
        let child = tokio::process::Command::from(command).spawn().map_err(failed)?;
        let pid = child.id().unwrap_or(0);
        let path = self.folder.pid_file();
        (self.process, self.child) = (Process::find(pid), Some(child));
        // MariaDB also writes this file, but slightly later.
        fs::write(&path, pid.to_string())
            .map_err(|e| Error::File(format!("cannot write {}", path.display()), e))
    }

    /// Kills the server with SIGKILL. A clean shutdown would commit unacknowledged transactions.
    pub(crate) async fn kill(&mut self) -> Result<(), Error> {
        if let Some(process) = &self.process {
            process.kill();
            let gone = timeout(GONE, self.ended()).await;
            return gone.map_err(|_| Error::Silent(GONE.as_millis(), "waiting for it to exit after SIGKILL"));
        }
        Ok(())
    }

    /// Waits for the server process to exit. Never resolves if none is running.
    pub(crate) async fn ended(&mut self) {
        let Some(process) = &self.process else { return std::future::pending().await };
        if let Some(child) = &mut self.child {
            match child.wait().await {
                Ok(status) => tracing::info!(%status, "MariaDB exited"),
                Err(error) => tracing::warn!(%error, "MariaDB exited with an unknown status"),
            }
        }
        process.ended().await;
        (self.child, self.process) = (None, None);
    }
}

/// Returns the process named in the PID file, if it is the server for this directory.
fn adopt(folder: &Folder) -> Option<Process> {
    let pid = fs::read_to_string(folder.pid_file()).ok()?.trim().parse().ok()?;
    let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let ours = folder.path("my.cnf").display().to_string();
    String::from_utf8_lossy(&command).contains(&ours).then(|| Process::find(pid)).flatten()
}
