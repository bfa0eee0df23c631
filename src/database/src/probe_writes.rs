//! Writes whose only purpose is to be acknowledged. Each can block for as long as no replica acknowledges, so
//! each uses its own connection and row. Only a small number run concurrently.

use crate::Error;
use crate::sql::{connect, fence};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Maximum number of concurrent writes.
const SLOTS: u16 = 12;
/// Time after which a pending write is followed by another. Transactions that a replica received before it
/// started acknowledging are only acknowledged together with the next one.
const AGAIN: Duration = Duration::from_millis(300);

/// The purpose of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Checks that the server can write.
    Probe,
    /// Writes the fence and confirms that a replica has received it.
    Fence { epoch: u64 },
    /// Confirms that the replicas that are allowed to acknowledge do so.
    Heartbeat,
    /// Triggers the acknowledgement of earlier writes.
    Nudge,
}

/// The result of a write that was acknowledged or failed.
#[derive(Debug)]
pub(crate) struct Written {
    pub(crate) purpose: Purpose,
    /// The supervisor's write round when the write was started.
    pub(crate) turn: u64,
    pub(crate) done: Result<(), Error>,
}

/// The writes in progress.
#[derive(Debug)]
pub(crate) struct Rows {
    socket: PathBuf,
    tasks: JoinSet<()>,
    waiting: BTreeMap<u16, (Purpose, u64)>,
    done: mpsc::Sender<(u16, Written)>,
    last: Option<Instant>,
    /// Idle connections, reused for later writes.
    idle: Arc<Mutex<Vec<MySqlConnection>>>,
}

impl Rows {
    /// Creates the writer. Results are sent to `done` and must be passed to [`ProbeWriter::complete`].
    pub(crate) fn new(socket: PathBuf, done: mpsc::Sender<(u16, Written)>) -> Rows {
        Rows {
            socket,
            tasks: JoinSet::new(),
            waiting: BTreeMap::new(),
            done,
            last: None,
            idle: Arc::default(),
        }
    }

    /// Abandons all writes, because the server instance or the acknowledgement mode has changed.
    pub(crate) fn clear(&mut self) {
        self.tasks = JoinSet::new();
        self.waiting.clear();
        (self.last, self.idle) = (None, Arc::default());
    }

    /// Frees the slot of a finished write and returns its result, or `None` if the write had been abandoned.
    pub(crate) fn ended(&mut self, slot: u16, written: Written) -> Option<Written> {
        while self.tasks.try_join_next().is_some() {}
        let known = self.waiting.get(&slot) == Some(&(written.purpose, written.turn));
        if known {
            self.waiting.remove(&slot);
        }
        known.then_some(written)
    }

    /// Starts a write. For a fence, `fence_rows` are written in the same transaction. While a write is
    /// pending, repeated calls periodically start a nudge instead.
    pub(crate) fn write(&mut self, purpose: Purpose, turn: u64, rows: &[(String, u64)]) -> Result<(), Error> {
        let waits = self.waiting.values().any(|waiting| *waiting == (purpose, turn));
        let recent = self.last.is_some_and(|last| last.elapsed() < AGAIN);
        if waits && (recent || purpose == Purpose::Probe) {
            return Ok(());
        }
        let purpose = if waits { Purpose::Nudge } else { purpose };
        let Some(slot) = (0..SLOTS).find(|slot| !self.waiting.contains_key(slot)) else { return Ok(()) };
        let mut text = "START TRANSACTION; ".to_owned();
        if matches!(purpose, Purpose::Fence { .. }) && !rows.is_empty() {
            text.push_str(&format!("{}; ", fence(rows)?));
        }
        text.push_str(&format!(
            "INSERT INTO elpis_group.heartbeat (slot, n) VALUES ({slot}, 1) ON DUPLICATE KEY UPDATE n=n+1; COMMIT"
        ));
        if purpose != Purpose::Probe {
            self.last = Some(Instant::now());
        }
        self.waiting.insert(slot, (purpose, turn));
        let (socket, done, idle) = (self.socket.clone(), self.done.clone(), Arc::clone(&self.idle));
        self.tasks.spawn(async move {
            let work = async {
                let held = idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
                let mut conn = match held {
                    Some(conn) => conn,
                    None => connect(socket).await?,
                };
                let asked = conn.execute(sqlx::raw_sql(AssertSqlSafe(text))).await;
                asked.map_err(|error| Error::Sql("writing a probe row", error))?;
                idle.lock().unwrap_or_else(PoisonError::into_inner).push(conn);
                Ok(())
            };
            let written = Written { purpose, turn, done: work.await };
            // The receiver is only dropped at shutdown.
            let _ = done.send((slot, written)).await;
        });
        Ok(())
    }
}
