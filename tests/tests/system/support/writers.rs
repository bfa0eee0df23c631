//! Continuous database writers, and the checks on their rows: every acknowledged row exists, and all replicas
//! match the primary.

use anyhow::{Result, ensure};
use serde_json::Value;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::{AssertSqlSafe, ConnectOptions, Executor, Row};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time after which a writer stops waiting for a response. The outcome of that write is unknown.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// A row that was acknowledged.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AcknowledgedRow {
    pub(crate) row: u64,
    /// The node whose database proxy was used.
    #[allow(dead_code)] // used by the partition tests
    pub(crate) node: usize,
    pub(crate) sent_at: Instant,
    pub(crate) acked_at: Instant,
}

/// State shared by the writers.
#[derive(Default)]
struct SharedState {
    last_row: AtomicU64,
    pause: AtomicBool,
    acknowledged: Mutex<Vec<AcknowledgedRow>>,
}

/// Tasks that insert single rows. They are stopped on drop.
#[derive(Default)]
pub(crate) struct Writers {
    shared: Arc<SharedState>,
    tasks: JoinSet<()>,
}

#[allow(dead_code)] // each test uses only some of the methods
impl Writers {
    /// Creates the table. `options` must point to a database proxy.
    pub(crate) async fn prepare(options: &MySqlConnectOptions) -> Result<()> {
        let mut conn = options.connect().await?;
        let table = "CREATE TABLE IF NOT EXISTS elpis.fault_rows (id BIGINT UNSIGNED NOT NULL PRIMARY KEY) ENGINE=InnoDB";
        conn.execute(table).await?;
        Ok(())
    }

    /// Starts another writer that uses this node's database proxy.
    pub(crate) fn start(&mut self, node: usize, options: MySqlConnectOptions) {
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn(async move { write(node, &options, &shared).await });
    }

    pub(crate) fn stop(&mut self) {
        self.tasks.abort_all();
    }

    pub(crate) fn pause(&self, pause: bool) {
        self.shared.pause.store(pause, Ordering::SeqCst);
    }

    fn lock_rows(&self) -> MutexGuard<'_, Vec<AcknowledgedRow>> {
        self.shared.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns all acknowledged rows.
    pub(crate) fn acknowledged(&self) -> Vec<AcknowledgedRow> {
        self.lock_rows().clone()
    }

    pub(crate) fn count(&self) -> usize {
        self.lock_rows().len()
    }

    /// Allows these rows to be missing, because the test deliberately accepted their loss.
    pub(crate) fn allow_loss(&self, rows: &BTreeSet<u64>) {
        self.lock_rows().retain(|entry| !rows.contains(&entry.row));
    }

    /// Returns the time from `since` to the first acknowledgement of a write that started after it.
    pub(crate) fn time_to_first_write(&self, since: Instant) -> Option<Duration> {
        let rows_guard = self.lock_rows();
        let first = rows_guard
            .iter()
            .rev()
            .take(20_000)
            .filter(|entry| entry.sent_at >= since)
            .map(|entry| entry.acked_at)
            .min();
        first.map(|first| first.saturating_duration_since(since))
    }

    /// Returns the longest gap between acknowledgements after `since`.
    pub(crate) fn longest_pause(&self, since: Instant) -> Duration {
        let mut ack_times: Vec<Instant> = self
            .lock_rows()
            .iter()
            .map(|entry| entry.acked_at)
            .filter(|acked_at| *acked_at >= since)
            .collect();
        ack_times.sort();
        ack_times.windows(2).map(|two| two[1] - two[0]).max().unwrap_or_default()
    }

    /// Returns the sorted latencies of the writes started in this period, in milliseconds.
    pub(crate) fn latencies(&self, from: Instant, to: Instant) -> Vec<f64> {
        let rows_guard = self.lock_rows();
        let rows = rows_guard.iter().filter(|entry| entry.sent_at >= from && entry.sent_at <= to);
        let mut answers: Vec<f64> =
            rows.map(|entry| (entry.acked_at - entry.sent_at).as_secs_f64() * 1e3).collect();
        answers.sort_by(f64::total_cmp);
        answers
    }

    /// Pauses the writers, then checks that every acknowledged row is on the primary and that all tables are
    /// identical on all replicas. Connects directly to each server's socket, as the user that runs it.
    pub(crate) async fn verify(&self, primary: &Path, others: &[&Path]) -> Result<()> {
        self.pause(true);
        let result = self.verify_locked(primary, others).await;
        self.pause(false);
        result
    }

    async fn verify_locked(&self, primary: &Path, others: &[&Path]) -> Result<()> {
        let mut lock = connect_directly(primary).await?;
        // Block all writes except the supervisor's probe, because a primary that cannot write is replaced.
        let locks: Vec<String> =
            tables(&mut lock).await?.into_iter().map(|table| format!("{table} READ")).collect();
        lock.execute(AssertSqlSafe(format!("LOCK TABLES {}", locks.join(", ")))).await?;
        let result = self.compare(primary, others).await;
        lock.execute("UNLOCK TABLES").await?;
        result
    }

    async fn compare(&self, primary: &Path, others: &[&Path]) -> Result<()> {
        let mut first = connect_directly(primary).await?;
        let rows: Vec<u64> =
            sqlx::query_scalar("SELECT id FROM elpis.fault_rows").fetch_all(&mut first).await?;
        let existing: BTreeSet<u64> = rows.into_iter().collect();
        let lost: Vec<AcknowledgedRow> =
            self.acknowledged().into_iter().filter(|entry| !existing.contains(&entry.row)).collect();
        ensure!(
            lost.is_empty(),
            "{} acknowledged rows were lost, the first is {:?}",
            lost.len(),
            lost.first()
        );
        let position: String = sqlx::query_scalar("SELECT @@gtid_binlog_pos").fetch_one(&mut first).await?;
        let sums = checksums(&mut first).await?;
        for other in others {
            let mut replica = connect_directly(other).await?;
            let reached: i32 = sqlx::query_scalar("SELECT MASTER_GTID_WAIT(?, 20)")
                .bind(&position)
                .fetch_one(&mut replica)
                .await?;
            ensure!(reached == 0, "{} did not reach {position}", other.display());
            let replica_sums = checksums(&mut replica).await?;
            ensure!(
                replica_sums == sums,
                "{} differs from {}: {:?}",
                other.display(),
                primary.display(),
                differing_tables(&sums, &replica_sums)
            );
        }
        Ok(())
    }
}

/// Connects directly to a server's socket.
pub(crate) async fn connect_directly(socket: &Path) -> Result<MySqlConnection> {
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid())?;
    let user = user.ok_or_else(|| anyhow::anyhow!("the current user has no name"))?.name;
    let options = MySqlConnectOptions::new().socket(socket).username(&user).disable_statement_logging();
    Ok(timeout(Duration::from_secs(5), options.connect()).await??)
}

fn differing_tables(a: &[(String, String)], b: &[(String, String)]) -> Vec<String> {
    a.iter().filter(|sum| !b.contains(sum)).map(|sum| sum.0.clone()).collect()
}

/// Returns all of the product's tables, without views.
async fn tables(server: &mut MySqlConnection) -> Result<Vec<String>> {
    let tables = "SELECT CONCAT(TABLE_SCHEMA, '.', TABLE_NAME) FROM information_schema.TABLES \
        WHERE TABLE_SCHEMA='elpis' AND TABLE_TYPE='BASE TABLE' ORDER BY 1";
    Ok(sqlx::query_scalar(tables).fetch_all(&mut *server).await?)
}

async fn checksums(server: &mut MySqlConnection) -> Result<Vec<(String, String)>> {
    let text = format!("CHECKSUM TABLE {}", tables(server).await?.join(", "));
    let rows = sqlx::raw_sql(AssertSqlSafe(text)).fetch_all(&mut *server).await?;
    let to_pair = |row: &sqlx::mysql::MySqlRow| {
        let sum: Option<String> = row.try_get_unchecked(1).ok().flatten();
        Ok::<_, anyhow::Error>((row.try_get_unchecked(0)?, sum.unwrap_or_default()))
    };
    rows.iter().map(to_pair).collect()
}

/// Returns whether the primary is writable and has two semi-synchronous replicas.
pub(crate) fn is_database_healthy(status: &Value) -> bool {
    let database = &status["database"];
    let is_working = |name: &Value| {
        let nodes = status["nodes"].as_array();
        nodes
            .and_then(|nodes| nodes.iter().find(|node| node["name"] == *name))
            .is_some_and(|node| node["database"]["works"] == true)
    };
    let set = database["ack_set"].as_array().cloned().unwrap_or_default();
    database["mode"] == "sync"
        && database["failing_over"] == false
        && set.len() == 2
        && is_working(&database["primary"])
        && set.iter().all(is_working)
}

/// Inserts rows one at a time, forever.
async fn write(node: usize, options: &MySqlConnectOptions, shared: &SharedState) {
    loop {
        if let Ok(Ok(mut conn)) = timeout(RESPONSE_TIMEOUT, options.connect()).await {
            loop {
                while shared.pause.load(Ordering::SeqCst) {
                    sleep(POLL_INTERVAL).await;
                }
                let row = shared.last_row.fetch_add(1, Ordering::SeqCst) + 1;
                let sent_at = Instant::now();
                let insert =
                    sqlx::query("INSERT INTO fault_rows (id) VALUES (?)").bind(row).execute(&mut conn);
                // Without a response the outcome of the write is unknown, and the connection is not reused.
                let Ok(Ok(_)) = timeout(RESPONSE_TIMEOUT, insert).await else { break };
                let acked_at = Instant::now();
                let entry = AcknowledgedRow { row, node, sent_at, acked_at };
                shared.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).push(entry);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
