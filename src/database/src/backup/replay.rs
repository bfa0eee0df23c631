//! Point-in-time recovery. Each archived segment is written as a relay log, and the scratch server applies it
//! to the restored backup as a replica would.

use super::age::{Open, Secret};
use super::binlog::{Events, Kind, MAGIC};
use super::catalog::Entry;
use super::chain::{Gtid, Piece};
use super::destination::Source;
use super::verify::{Bad, Scratch};
use super::{PIECE, has_room, within};
use crate::Error;
use crate::sql::{REPLICA, text as column};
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
const APPLIES: Duration = Duration::from_secs(4 * 3600);
const LOOK: Duration = Duration::from_millis(50);
/// Timeout for downloading and decrypting a segment.
const FETCHES: Duration = Duration::from_secs(3600);

/// The point in time to which a backup is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The backup's own snapshot, without replaying any segments.
    Made,
    /// The last archived transaction.
    Latest,
    /// The start of this second, in Unix time.
    Second(i64),
}

impl Until {
    fn before(self) -> i64 {
        match self {
            Until::Second(at) => at,
            Until::Made => i64::MIN,
            Until::Latest => i64::MAX,
        }
    }
}

/// The result of extracting a segment up to the recovery target.
struct Laid {
    last: Option<Gtid>,
    /// Whether the next transaction is past the recovery target.
    over: bool,
}

impl Scratch {
    /// Replays the archived segments up to `target`. Returns the last transaction applied, or `None` if there
    /// was none to apply.
    pub(super) async fn replay(
        &self,
        entry: &Entry,
        secrets: &[Secret],
        until: Until,
    ) -> Result<Option<Gtid>, Bad> {
        let mut last = None;
        if until == Until::Made {
            return Ok(last);
        }
        let mut rows = self.rows().await?;
        for (number, piece) in entry.chain.pieces.iter().enumerate() {
            let log = format!("relay-log{number}.000001");
            let path = self.relay().join(&log);
            let laid = self.lay(entry, secrets, (piece, path.clone()), until).await?;
            if let Some(gtid) = laid.last {
                let index = self.relay().join(format!("relay-log{number}.index"));
                let listed = std::fs::write(&index, format!("{}\n", path.display()));
                listed.map_err(|e| Error::File(format!("cannot write {}", index.display()), e))?;
                apply(&mut rows, number, &log, gtid).await?;
                last = Some(gtid);
            }
            let _ = std::fs::remove_file(&path);
            if laid.over {
                break;
            }
        }
        Ok(last)
    }

    async fn lay(
        &self,
        entry: &Entry,
        secrets: &[Secret],
        (piece, to): (&Piece, PathBuf),
        until: Until,
    ) -> Result<Laid, Bad> {
        has_room(&to)?;
        let name = piece.name();
        let source = entry.place.file(&entry.id, &name, piece.bytes);
        let (secrets, piece, (done, over)) = (secrets.to_vec(), piece.clone(), oneshot::channel());
        // Use a dedicated thread, because the runtime would wait forever for one of its own threads that
        // hangs on a network drive.
        std::thread::spawn(move || {
            let _ = done.send(open(source, &secrets, &piece, &to, until.before()));
        });
        let late = |_| Error::Silent(FETCHES.as_millis(), "fetching a binary log segment");
        let laid = timeout(FETCHES, over).await.map_err(late)?;
        let laid =
            laid.unwrap_or_else(|_| Err(std::io::Error::other("the reader thread exited unexpectedly")));
        laid.map_err(|error| entry.broken(&name, error))
    }
}

/// Decrypts a segment into a relay log, including only the transactions before the Unix time `before`.
fn open(source: Source, secrets: &[Secret], piece: &Piece, to: &Path, before: i64) -> std::io::Result<Laid> {
    let from = BufReader::with_capacity(PIECE, source.open()?);
    let mut events = Events::new(GzDecoder::new(Open::new(from, secrets)?))?;
    let file = File::options().create(true).truncate(true).write(true).mode(0o600).open(to)?;
    let mut file = BufWriter::with_capacity(PIECE, file);
    file.write_all(MAGIC)?;
    let (mut laid, mut seen) = (Laid { last: None, over: false }, piece.after);
    while let Some(event) = events.next()? {
        if let Kind::Begin(gtid) = event.kind {
            if event.at >= before {
                laid.over = true;
                break;
            }
            if gtid.seq <= seen.seq {
                return Err(std::io::Error::new(
                    ErrorKind::InvalidData,
                    "the segment's transactions are out of order",
                ));
            }
            (laid.last, seen) = (Some(gtid), gtid);
        }
        events.copy(&mut file)?;
    }
    if !laid.over && seen != piece.last {
        let text = format!("the segment ends at {seen}, but its name indicates {}", piece.last);
        return Err(std::io::Error::new(ErrorKind::InvalidData, text));
    }
    file.flush()?;
    Ok(laid)
}

async fn asked(rows: &mut MySqlConnection, text: String) -> Result<Vec<MySqlRow>, Error> {
    let asked =
        within("the restored server did not respond", sqlx::raw_sql(AssertSqlSafe(text)).fetch_all(rows));
    asked.await?.map_err(|error| Error::Sql("checking the progress of the binary log replay", error))
}

/// Makes the server apply a relay log, and waits until it has applied the transaction `last`.
async fn apply(rows: &mut MySqlConnection, number: usize, log: &str, last: Gtid) -> Result<(), Bad> {
    // The source is a placeholder and the I/O thread is never started, so only the existing relay log is
    // applied.
    let begin = format!(
        "CHANGE MASTER 'log{number}' TO MASTER_HOST='none', MASTER_USE_GTID=no, RELAY_LOG_FILE='{log}', RELAY_LOG_POS=4; \
         START SLAVE 'log{number}' SQL_THREAD"
    );
    let begun =
        within("the restored server did not respond", rows.execute(sqlx::raw_sql(AssertSqlSafe(begin))));
    begun.await?.map_err(|error| Error::Sql("starting the binary log replay", error))?;
    let (mut reached, mut since) = (String::new(), Instant::now());
    loop {
        let position = asked(rows, "SELECT @@gtid_slave_pos AS position".to_owned()).await?;
        let position = position.first().map(|row| column(row, "position")).unwrap_or_default();
        if Gtid::read(&position) == Some(last) {
            break;
        }
        let replica = asked(rows, REPLICA.to_owned()).await?;
        let replica = replica.iter().find(|row| column(row, "Connection_name") == format!("log{number}"));
        let shown = |name| replica.map(|row| column(row, name)).unwrap_or_default();
        if shown("Slave_SQL_Running") != "Yes" {
            let text = format!(
                "cannot apply the transactions after {position} to the restored database: {}",
                shown("Last_SQL_Error")
            );
            return Err(Bad::Backup(Error::Other(text)));
        }
        if position != reached {
            (reached, since) = (position, Instant::now());
        }
        if since.elapsed() > APPLIES {
            return Err(Error::Silent(APPLIES.as_millis(), "replaying binary logs").into());
        }
        sleep(LOOK).await;
    }
    let end = format!("STOP SLAVE 'log{number}'; RESET SLAVE 'log{number}' ALL");
    let ended =
        within("the restored server did not respond", rows.execute(sqlx::raw_sql(AssertSqlSafe(end))));
    ended
        .await?
        .map(|_| ())
        .map_err(|error| Error::Sql("cleaning up after the binary log replay", error).into())
}
