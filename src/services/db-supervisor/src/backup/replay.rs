//! Point-in-time recovery. Each archived segment is written as a relay log, and the scratch server applies it
//! to the restored backup as a replica would.

use super::binlog::{EventKind, EventReader, MAGIC};
use super::catalog::BackupEntry;
use super::chain::{Gtid, Segment};
use super::destination::FileSource;
use super::verify::{RestoreError, ScratchServer};
use super::{CHUNK_SIZE, ensure_free_space, with_timeout};
use crate::Error;
use crate::sql::{SHOW_REPLICA_STATUS, column_text as column};
use elpis_age::{Decryptor, SecretKey};
use flate2::read::GzDecoder;
use sqlx::mysql::{MySqlConnection, MySqlRow};
use sqlx::{AssertSqlSafe, Executor};
use std::fs::File;
use std::io::{BufReader, BufWriter, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

/// Maximum time to wait for the next transaction to be applied. A single transaction may rebuild a large
/// table.
const APPLY_TIMEOUT: Duration = Duration::from_secs(4 * 3600);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for downloading and decrypting a segment.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3600);

/// The point in time to which a backup is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryTarget {
    /// The backup's own snapshot, without replaying any segments.
    Snapshot,
    /// The last archived transaction.
    Latest,
    /// The start of this second, in Unix time.
    Time(i64),
}

impl RecoveryTarget {
    fn cutoff(self) -> i64 {
        match self {
            RecoveryTarget::Time(at) => at,
            RecoveryTarget::Snapshot => i64::MIN,
            RecoveryTarget::Latest => i64::MAX,
        }
    }
}

/// The result of extracting a segment up to the recovery target.
struct ExtractedSegment {
    last: Option<Gtid>,
    /// Whether the next transaction is past the recovery target.
    target_reached: bool,
}

impl ScratchServer {
    /// Replays the archived segments up to `target`. Returns the last transaction applied, or `None` if there
    /// was none to apply.
    pub(super) async fn replay(
        &self,
        entry: &BackupEntry,
        secrets: &[SecretKey],
        target: RecoveryTarget,
    ) -> Result<Option<Gtid>, RestoreError> {
        let mut last = None;
        if target == RecoveryTarget::Snapshot {
            return Ok(last);
        }
        let mut conn = self.connect().await?;
        for (number, segment) in entry.chain.segments.iter().enumerate() {
            let log = format!("relay-log{number}.000001");
            let path = self.relay_dir().join(&log);
            let extracted = self.extract_segment(entry, secrets, (segment, path.clone()), target).await?;
            if let Some(gtid) = extracted.last {
                let index = self.relay_dir().join(format!("relay-log{number}.index"));
                let listed = std::fs::write(&index, format!("{}\n", path.display()));
                listed.map_err(|e| Error::File(format!("cannot write {}", index.display()), e))?;
                apply_relay_log(&mut conn, number, &log, gtid).await?;
                last = Some(gtid);
            }
            let _ = std::fs::remove_file(&path);
            if extracted.target_reached {
                break;
            }
        }
        Ok(last)
    }

    async fn extract_segment(
        &self,
        entry: &BackupEntry,
        secrets: &[SecretKey],
        (segment, to): (&Segment, PathBuf),
        target: RecoveryTarget,
    ) -> Result<ExtractedSegment, RestoreError> {
        ensure_free_space(&to)?;
        let name = segment.file_name();
        let source = entry.destination.source(&entry.id, &name, segment.bytes);
        let (secrets, segment, (done, done_rx)) = (secrets.to_vec(), segment.clone(), oneshot::channel());
        // Use a dedicated thread, because the runtime would wait forever for one of its own threads that
        // hangs on a network drive.
        std::thread::spawn(move || {
            let _ = done.send(write_relay_log(source, &secrets, &segment, &to, target.cutoff()));
        });
        let timed_out = |_| Error::Timeout(FETCH_TIMEOUT.as_millis(), "fetching a binary log segment");
        let extracted = timeout(FETCH_TIMEOUT, done_rx).await.map_err(timed_out)?;
        let extracted =
            extracted.unwrap_or_else(|_| Err(std::io::Error::other("the reader thread exited unexpectedly")));
        extracted.map_err(|error| entry.classify_read_error(&name, error))
    }
}

/// Decrypts a segment into a relay log, including only the transactions before the Unix time `before`.
fn write_relay_log(
    source: FileSource,
    secrets: &[SecretKey],
    segment: &Segment,
    to: &Path,
    before: i64,
) -> std::io::Result<ExtractedSegment> {
    let from = BufReader::with_capacity(CHUNK_SIZE, source.open()?);
    let mut events = EventReader::new(GzDecoder::new(Decryptor::new(from, secrets)?))?;
    let file = File::options().create(true).truncate(true).write(true).mode(0o600).open(to)?;
    let mut file = BufWriter::with_capacity(CHUNK_SIZE, file);
    file.write_all(MAGIC)?;
    let (mut extracted, mut seen) = (ExtractedSegment { last: None, target_reached: false }, segment.after);
    while let Some(event) = events.next()? {
        if let EventKind::Begin(gtid) = event.kind {
            if event.timestamp >= before {
                extracted.target_reached = true;
                break;
            }
            if gtid.seq <= seen.seq {
                return Err(std::io::Error::new(
                    ErrorKind::InvalidData,
                    "the segment's transactions are out of order",
                ));
            }
            (extracted.last, seen) = (Some(gtid), gtid);
        }
        events.copy_event(&mut file)?;
    }
    if !extracted.target_reached && seen != segment.last {
        let text = format!("the segment ends at {seen}, but its name indicates {}", segment.last);
        return Err(std::io::Error::new(ErrorKind::InvalidData, text));
    }
    file.flush()?;
    Ok(extracted)
}

async fn query(conn: &mut MySqlConnection, text: String) -> Result<Vec<MySqlRow>, Error> {
    let query = with_timeout(
        "the restored server did not respond",
        sqlx::raw_sql(AssertSqlSafe(text)).fetch_all(conn),
    );
    query.await?.map_err(|error| Error::Sql("checking the progress of the binary log replay", error))
}

/// Makes the server apply a relay log, and waits until it has applied the transaction `last`.
async fn apply_relay_log(
    conn: &mut MySqlConnection,
    number: usize,
    log: &str,
    last: Gtid,
) -> Result<(), RestoreError> {
    // The source is a placeholder and the I/O thread is never started, so only the existing relay log is
    // applied.
    let start_sql = format!(
        "CHANGE MASTER 'log{number}' TO MASTER_HOST='none', MASTER_USE_GTID=no, RELAY_LOG_FILE='{log}', RELAY_LOG_POS=4; \
         START SLAVE 'log{number}' SQL_THREAD"
    );
    let started = with_timeout(
        "the restored server did not respond",
        conn.execute(sqlx::raw_sql(AssertSqlSafe(start_sql))),
    );
    started.await?.map_err(|error| Error::Sql("starting the binary log replay", error))?;
    let (mut reached, mut since) = (String::new(), Instant::now());
    loop {
        let position = query(conn, "SELECT @@gtid_slave_pos AS position".to_owned()).await?;
        let position = position.first().map(|row| column(row, "position")).unwrap_or_default();
        if Gtid::parse(&position) == Some(last) {
            break;
        }
        let replica = query(conn, SHOW_REPLICA_STATUS.to_owned()).await?;
        let replica = replica.iter().find(|row| column(row, "Connection_name") == format!("log{number}"));
        let field = |name| replica.map(|row| column(row, name)).unwrap_or_default();
        if field("Slave_SQL_Running") != "Yes" {
            let text = format!(
                "cannot apply the transactions after {position} to the restored database: {}",
                field("Last_SQL_Error")
            );
            return Err(RestoreError::Backup(Error::Other(text)));
        }
        if position != reached {
            (reached, since) = (position, Instant::now());
        }
        if since.elapsed() > APPLY_TIMEOUT {
            return Err(Error::Timeout(APPLY_TIMEOUT.as_millis(), "replaying binary logs").into());
        }
        sleep(POLL_INTERVAL).await;
    }
    let stop_sql = format!("STOP SLAVE 'log{number}'; RESET SLAVE 'log{number}' ALL");
    let stopped = with_timeout(
        "the restored server did not respond",
        conn.execute(sqlx::raw_sql(AssertSqlSafe(stop_sql))),
    );
    stopped
        .await?
        .map(|_| ())
        .map_err(|error| Error::Sql("cleaning up after the binary log replay", error).into())
}
