//! Writes whose only purpose is to be acknowledged. Each can block for as long as no replica acknowledges, so
//! each uses its own connection and row. Only a small number run concurrently.

use crate::Error;
use crate::sql::{connect, upsert_fence};
use parking_lot::Mutex;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Maximum number of concurrent writes.
const MAX_PENDING_WRITES: u16 = 12;
/// Time after which a pending write is followed by another. Transactions that a replica received before it
/// started acknowledging are only acknowledged together with the next one.
const NUDGE_INTERVAL: Duration = Duration::from_millis(300);

/// The purpose of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WritePurpose {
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
pub(crate) struct WriteResult {
    pub(crate) purpose: WritePurpose,
    /// The database supervisor's write round when the write was started.
    pub(crate) round: u64,
    pub(crate) outcome: Result<(), Error>,
}

/// The writes in progress.
#[derive(Debug)]
pub(crate) struct ProbeWriter {
    socket: PathBuf,
    tasks: JoinSet<()>,
    pending: BTreeMap<u16, (WritePurpose, u64)>,
    done: mpsc::Sender<(u16, WriteResult)>,
    last_write: Option<Instant>,
    /// Idle connections, reused for later writes.
    idle: Arc<Mutex<Vec<MySqlConnection>>>,
}

impl ProbeWriter {
    /// Creates the writer. Results are sent to `done` and must be passed to [`ProbeWriter::complete`].
    pub(crate) fn new(socket: PathBuf, done: mpsc::Sender<(u16, WriteResult)>) -> ProbeWriter {
        ProbeWriter {
            socket,
            tasks: JoinSet::new(),
            pending: BTreeMap::new(),
            done,
            last_write: None,
            idle: Arc::default(),
        }
    }

    /// Abandons all writes, because the server instance or the acknowledgement mode has changed.
    pub(crate) fn clear(&mut self) {
        self.tasks = JoinSet::new();
        self.pending.clear();
        (self.last_write, self.idle) = (None, Arc::default());
    }

    /// Frees the slot of a finished write and returns its result, or `None` if the write had been abandoned.
    pub(crate) fn complete(&mut self, slot: u16, result: WriteResult) -> Option<WriteResult> {
        while self.tasks.try_join_next().is_some() {}
        let known = self.pending.get(&slot) == Some(&(result.purpose, result.round));
        if known {
            self.pending.remove(&slot);
        }
        known.then_some(result)
    }

    /// Starts a write. For a fence, `fence_rows` are written in the same transaction. While a write is
    /// pending, repeated calls periodically start a nudge instead.
    pub(crate) fn write(
        &mut self,
        purpose: WritePurpose,
        round: u64,
        fence_rows: &[(String, u64)],
    ) -> Result<(), Error> {
        let is_pending = self.pending.values().any(|pending| *pending == (purpose, round));
        let recent = self.last_write.is_some_and(|last| last.elapsed() < NUDGE_INTERVAL);
        if is_pending && (recent || purpose == WritePurpose::Probe) {
            return Ok(());
        }
        let purpose = if is_pending { WritePurpose::Nudge } else { purpose };
        let Some(slot) = (0..MAX_PENDING_WRITES).find(|slot| !self.pending.contains_key(slot)) else {
            return Ok(());
        };
        let mut text = format!(
            "INSERT INTO elpis_group.heartbeat (slot, n) VALUES ({slot}, 1) ON DUPLICATE KEY UPDATE n=n+1"
        );
        if matches!(purpose, WritePurpose::Fence { .. }) && !fence_rows.is_empty() {
            text = format!("START TRANSACTION; {}; {text}; COMMIT", upsert_fence(fence_rows)?);
        }
        if purpose != WritePurpose::Probe {
            self.last_write = Some(Instant::now());
        }
        self.pending.insert(slot, (purpose, round));
        let (socket, done, idle) = (self.socket.clone(), self.done.clone(), Arc::clone(&self.idle));
        self.tasks.spawn(async move {
            let work = async {
                let pooled = idle.lock().pop();
                let mut conn = match pooled {
                    Some(conn) => conn,
                    None => connect(socket).await?,
                };
                let executed = conn.execute(sqlx::raw_sql(AssertSqlSafe(text))).await;
                executed.map_err(|error| Error::Sql("writing a probe row", error))?;
                idle.lock().push(conn);
                Ok(())
            };
            let result = WriteResult { purpose, round, outcome: work.await };
            // The receiver is only dropped at shutdown.
            let _ = done.send((slot, result)).await;
        });
        Ok(())
    }
}
