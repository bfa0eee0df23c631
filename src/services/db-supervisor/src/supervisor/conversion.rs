//! Starts the server with the MariaDB series of its copy, and first converts the copy if it is marked for that or its
//! series is no longer installed. An interrupted conversion resumes at the next start.

use super::{RestartBackoff, Supervisor};
use crate::datadir::{DatabaseDir, run_to_completion, sync_file_system, user_name};
use crate::installation::Installation;
use crate::series::{self, SERIES_FILE, TARGET_FILE};
use crate::server::{ServerProcess, StartOptions};
use crate::sql::AdminConnection;
use crate::{Config, Error};
use elpis_cluster::database::Series;
use elpis_node_api::atomic_file;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

/// Time limit of one attempt, which includes a crash recovery.
const TIMEOUT: Duration = Duration::from_secs(2 * 3600);
const CONNECT_INTERVAL: Duration = Duration::from_millis(100);

/// What the supervisor knows about the series of its copy.
#[derive(Default)]
pub(super) struct SeriesState {
    copy: Option<Series>,
    newest: Option<Series>,
    is_marked: bool,
    task: Option<AbortOnDropHandle<Result<String, Error>>>,
}

impl SeriesState {
    pub(super) async fn load(folder: &DatabaseDir) -> SeriesState {
        let newest = Installation::newest().await.map(|newest| newest.series);
        let newest =
            newest.inspect_err(|error| tracing::warn!(%error, "cannot determine the installed MariaDB")).ok();
        let mut state = SeriesState { newest, ..SeriesState::default() };
        state.read_files(folder);
        // The server of an interrupted conversion must not be adopted.
        while state.is_marked
            && let Err(error) = ServerProcess::find(folder.clone()).kill().await
        {
            tracing::warn!(%error, "cannot stop the server of an interrupted conversion; retrying");
        }
        state
    }

    fn read_files(&mut self, folder: &DatabaseDir) {
        let data = folder.data_dir();
        self.copy = if folder.has_copy() { series::of_copy(&data).ok() } else { None };
        self.is_marked = data.join(TARGET_FILE).exists();
    }

    pub(super) fn is_converting(&self) -> bool {
        self.task.is_some()
    }
}

impl Supervisor {
    /// Adds the series to the observed status, and reports the end of a conversion.
    pub(super) async fn observe_series(&mut self) {
        if let Some(task) = self.series.task.take_if(|task| task.is_finished()) {
            match task.await.unwrap_or_else(|error| Err(Error::Other(error.to_string()))) {
                Ok(summary) => {
                    (self.restart_backoff, self.local.broken) = (RestartBackoff::default(), false);
                    self.events.emit("database", &summary);
                }
                Err(error) => self.report_seed_error(format!(
                    "failed to convert the {} to a newer MariaDB: {error}; retrying",
                    self.folder.kind().display_name()
                )),
            }
        }
        if !self.local.up {
            self.series.read_files(&self.folder);
        }
        (self.local.series, self.local.newest_series) = (self.series.copy, self.series.newest);
        self.local.converting = self.series.is_marked;
    }

    pub(super) async fn mark_for_conversion(&mut self, target: Series) -> Result<(), Error> {
        self.server.kill().await?;
        series::write(&self.folder.data_dir(), TARGET_FILE, target)
    }

    pub(super) async fn start_server(&mut self, as_primary: bool, server_id: u32) -> Result<(), Error> {
        let data = self.folder.data_dir();
        let (from, target) = (series::of_copy(&data)?, series::read(&data, TARGET_FILE)?);
        let mariadb = Installation::for_series(target.unwrap_or(from)).await?;
        self.series.newest = self.series.newest.max(Some(mariadb.series));
        let options = StartOptions { as_primary, server_id, socket: self.folder.socket() };
        if target.is_none() && mariadb.series == from {
            return self.server.start(&self.config, &mariadb, &options);
        }
        series::write(&data, TARGET_FILE, mariadb.series)?;
        let conversion = Conversion {
            server: ServerProcess::find(self.folder.clone()),
            config: self.config.clone(),
            folder: self.folder.clone(),
            // The proxy does not know this socket.
            options: StartOptions { socket: self.folder.path("tmp/s"), ..options },
        };
        self.series.task = Some(AbortOnDropHandle::new(tokio::spawn(conversion.run(from, mariadb))));
        Ok(())
    }
}

struct Conversion {
    server: ServerProcess,
    config: Config,
    folder: DatabaseDir,
    options: StartOptions,
}

impl Conversion {
    async fn run(mut self, from: Series, new: Installation) -> Result<String, Error> {
        let (begin, what) = (Instant::now(), self.folder.kind().display_name());
        tracing::info!(%from, to = %new.series, "converting the {what}");
        self.server.kill().await?;
        let result = timeout(TIMEOUT, self.convert(from, &new)).await;
        self.server.kill().await?;
        result.map_err(|_| Error::Timeout(TIMEOUT.as_millis(), "converting its files"))??;
        Ok(format!(
            "converted this node's {what} to MariaDB {} in {:.1} s",
            new.series,
            begin.elapsed().as_secs_f32()
        ))
    }

    async fn convert(&mut self, from: Series, new: &Installation) -> Result<(), Error> {
        let (data, old) = (self.folder.data_dir(), Installation::for_series(from).await?);
        // Crash recovery is left to the series that wrote the logs, if it is still installed.
        if old.series < new.series {
            self.start(&old).await?;
            self.stop().await?;
        }
        series::write(&data, SERIES_FILE, new.series)?;
        self.start(new).await?;
        let mut upgrade = new.command("mariadb-upgrade")?;
        upgrade
            .args(["--no-defaults", "--force", "--skip-write-binlog", "--skip-ssl"])
            .arg(format!("--socket={}", self.options.socket.display()))
            .arg(format!("--user={}", user_name()?));
        run_to_completion("mariadb-upgrade", &mut upgrade).await?;
        self.stop().await?;
        let failed = |e| Error::File(format!("cannot write to {}", data.display()), e);
        // MariaDB does not sync every definition that it has rewritten.
        sync_file_system(&data).await.map_err(failed)?;
        atomic_file::remove(&data.join(TARGET_FILE)).map_err(failed)
    }

    async fn start(&mut self, mariadb: &Installation) -> Result<(), Error> {
        self.server.start(&self.config, mariadb, &self.options)?;
        let mut sql = AdminConnection::new(self.options.socket.clone());
        while sql.execute("starting", "DO 1").await.is_err() {
            if self.server.instance().is_none() {
                let log = self.folder.log_file();
                return Err(Error::Other(format!(
                    "MariaDB {} did not start; see {}",
                    mariadb.series,
                    log.display()
                )));
            }
            sleep(CONNECT_INTERVAL).await;
        }
        sql.close().await;
        Ok(())
    }

    /// A clean shutdown is safe here, because the server has had no clients since its recovery.
    async fn stop(&mut self) -> Result<(), Error> {
        AdminConnection::new(self.options.socket.clone()).execute("shutting down", "SHUTDOWN").await?;
        self.server.wait_for_exit().await;
        Ok(())
    }
}
