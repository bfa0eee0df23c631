//! What the server is found to be.

use super::Supervisor;
use super::probing::Probe;
use super::verifying::Ended;
use crate::look::{Wanted, look};
use crate::{Error, copy};
use elpis_cluster::database::Local;
use elpis_node_api::durable;
use std::time::Duration;
use tokio::time::Instant;

/// A server whose commits cannot be acknowledged starts anew after so long; a failover comes first where another one can lead.
const HANGS: Duration = Duration::from_secs(4);
const STUCK: &str = "commits wait for an acknowledgement that cannot come: the replica received them before it could acknowledge";

impl Supervisor {
    /// Brings `local` up to date as far as the server answers.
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
            tracing::debug!(%error, "a new copy has not taken its position yet");
            self.seen = false;
            return;
        }
        // Only this supervisor gives the server a source, and writes that down first; what it wrote may be lost.
        let replica = new || self.follows || self.source.node().is_some();
        // One that is not open yet waits for the rows of its fence.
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
                // The gate was restarted and listens elsewhere: its source is none that can be reached.
                let elsewhere = self.gate.port().is_some_and(|port| port != aside.port);
                if local.source.is_some() && (self.source.port() != aside.port || elsewhere) {
                    local.source = None;
                }
                self.compared().await;
                local.same = self.verifying.outcome == Some(true);
                local.broken |= self.verifying.outcome == Some(false);
                // One that could not write has no other rows than the primary.
                local.broken |= aside.no_room && !self.disk.full_lately();
                local.room = self.disk.room();
                // Its threads stood still on purpose.
                if compares && !local.broken {
                    (local.io, local.sql, local.connected) = (true, true, true);
                }
                (self.local, self.known) = (local, Some(instance));
                self.starts.lives();
            }
            Err(error) => {
                tracing::debug!(%error, "MariaDB does not answer");
                // It stands as it was last seen; whether it acknowledges is not known.
                (self.local.up, self.local.writes, self.local.connected) = (true, false, false);
                (self.local.acks, self.local.answers, self.seen) = (true, false, false);
            }
        }
    }

    /// A new copy begins where it was taken.
    async fn take_position(&mut self) -> Result<(), Error> {
        let file = self.folder.data().join(copy::POSITION);
        let Ok(position) = std::fs::read_to_string(&file) else { return Ok(()) };
        let text = format!(
            "RESET MASTER; SET GLOBAL gtid_binlog_state='{position}'; SET GLOBAL gtid_slave_pos='{position}'"
        );
        self.sql.run_made("a copy's position", text).await?;
        // For good: taken once more after a power cut, it would forget what has been applied since.
        durable::remove(&file).map_err(|e| Error::File(format!("cannot remove {}", file.display()), e))
    }

    async fn compared(&mut self) {
        match self.verifying.ended().await {
            Some(Ended::Differs(tables)) => {
                let text = format!("this copy differs from the primary in {tables}; it is made anew");
                self.events.say("database", &text);
            }
            Some(Ended::Failed(error)) => {
                self.copy_trouble(format!(
                    "this copy could not be compared with the primary: {error}; trying again"
                ));
            }
            None => {}
        }
    }
}
