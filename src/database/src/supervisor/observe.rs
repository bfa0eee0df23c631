//! Observes the state of the database server.

use super::Supervisor;
use super::verification::Ended;
use super::write_probe::Probe;
use crate::status::{Wanted, look};
use crate::{Error, seed};
use elpis_cluster::database::Local;
use elpis_node_api::atomic_file;
use std::time::Duration;
use tokio::time::Instant;

/// Time after which a server with commits that cannot be acknowledged is restarted. If another node can
/// become the primary, a failover happens first.
const HANGS: Duration = Duration::from_secs(4);
const STUCK: &str = "commits are waiting for an acknowledgement that will never arrive: the replica received them before \
 it could acknowledge";

impl Supervisor {
    /// Polls the server and updates `local` with whatever it reports.
    pub(super) async fn look(&mut self) {
        let Some(instance) = self.server.instance() else {
            let instance = self.local.instance;
            let broken = !self.folder.has_copy() || self.starts.hopeless() || self.copying.is_some();
            self.local = Local { instance, broken, room: self.disk.room(), ..Local::default() };
            self.known = None;
            self.sql.forget();
            return;
        };
        if self.known.is_some_and(|known| known != instance) || self.local.instance != instance {
            let room = self.disk.room();
            (self.known, self.local) = (None, Local { up: true, instance, room, ..Local::default() });
            self.sql.forget();
            self.rows.clear();
            (self.probe, self.stuck) = (Probe::default(), None);
        }
        (self.seen, self.local.room) = (true, self.disk.room());
        let new = self.known != Some(instance);
        if new && let Err(error) = self.take_position().await {
            tracing::debug!(%error, "failed to set the GTID position of the new copy");
            self.seen = false;
            return;
        }
        // Only this supervisor configures a source, and it saves the source first. The saved value may have
        // been lost, however.
        let replica = new || self.follows || self.source.node().is_some();
        // A primary that is not open yet is waiting for its fence write to be acknowledged.
        let opens = self.local.semi_master && self.memory.leading.is_none();
        let wanted = Wanted { replica, waits: opens || !self.probe.good(false) };
        self.verifying.on((instance, self.memory.follows));
        let compares = self.verifying.runs();
        match look(&mut self.sql, instance, self.source.node(), wanted).await {
            Ok((mut local, aside)) => {
                self.follows = aside.follows;
                if aside.stuck && self.stuck.is_none() {
                    self.stuck = Some(Instant::now());
                    self.events.say("database", STUCK);
                }
                local.hangs = self.stuck.is_some_and(|since| since.elapsed() >= HANGS);
                local.writes = self.probe.good(aside.waits && self.stuck.is_none());
                // If the proxy has restarted on a different port, the configured source is unreachable.
                let elsewhere = self.gate.port().is_some_and(|port| port != aside.port);
                if local.source.is_some() && (self.source.port() != aside.port || elsewhere) {
                    local.source = None;
                }
                self.compared().await;
                local.same = self.verifying.outcome == Some(true);
                local.broken |= self.verifying.outcome == Some(false);
                // A write error caused by a full disk does not mean that the replica has diverged.
                local.broken |= aside.no_room && !self.disk.full_lately();
                local.room = self.disk.room();
                // The comparison stopped the replication threads on purpose.
                if compares && !local.broken {
                    (local.io, local.sql, local.connected) = (true, true, true);
                }
                (self.local, self.known) = (local, Some(instance));
                self.starts.lives();
            }
            Err(error) => {
                tracing::debug!(%error, "MariaDB did not respond");
                // Keep the last observed state. It is unknown whether the server acknowledges, so assume that
                // it may.
                (self.local.up, self.local.writes, self.local.connected) = (true, false, false);
                (self.local.acks, self.local.answers, self.seen) = (true, false, false);
            }
        }
    }

    /// Sets the GTID position of a newly seeded or restored copy.
    async fn take_position(&mut self) -> Result<(), Error> {
        let file = self.folder.data().join(seed::POSITION);
        let Ok(position) = std::fs::read_to_string(&file) else { return Ok(()) };
        let text = format!(
            "RESET MASTER; SET GLOBAL gtid_binlog_state='{position}'; SET GLOBAL gtid_slave_pos='{position}'"
        );
        self.sql.run_made("setting the GTID position of the new copy", text).await?;
        // Remove the file durably. Setting the position again after a power failure would lose track of
        // everything applied since.
        atomic_file::remove(&file).map_err(|e| Error::File(format!("cannot remove {}", file.display()), e))
    }

    async fn compared(&mut self) {
        match self.verifying.ended().await {
            Some(Ended::Differs(tables)) => {
                let text = format!("this replica differs from the primary in {tables} and will be rebuilt");
                self.events.say("database", &text);
            }
            Some(Ended::Failed(error)) => {
                self.copy_trouble(format!(
                    "failed to compare this replica with the primary: {error}; retrying"
                ));
            }
            None => {}
        }
    }
}
