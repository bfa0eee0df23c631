//! Binary log archiving between backups. Complete transactions are extracted from this node's binary logs and
//! stored as segments next to the backup that they continue. Segments are linked by GTID, so any node can
//! continue the archive.

use super::age::{Recipient, Seal};
use super::binlog::{Events, Kind, MAGIC};
use super::catalog::{Entry, GAP};
use super::chain::{Gtid, Piece};
use super::checksums::stand_still;
use super::create::follows;
use super::destination::Place;
use super::{LONG, PIECE, has_room, lock, within};
use crate::Error;
use crate::datadir::Folder;
use crate::sql::connect;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::fs::{self, File};
use std::io::{BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Maximum time to wait for a replica that is not currently replicating.
const FOLLOWS: Duration = Duration::from_secs(30);
const LOOK: Duration = Duration::from_millis(500);

/// The outcome of archiving binary logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Saved {
    /// The archive includes the last transaction committed on this node.
    All,
    /// This node does not have the last archived transaction yet. This can happen even on the primary, which
    /// commits a transaction only after a replica has acknowledged it, and so possibly later than the
    /// replica.
    Behind,
    /// The next transaction is no longer in any binary log. Contains the reason.
    Gap(String),
}

/// The result of searching the binary logs for the next segment.
enum Found {
    Piece(Piece),
    Nothing,
    Behind,
    Gap(String),
}

/// The point at which archiving stops.
#[derive(Clone)]
struct End {
    /// Binary log file that, together with `offset`, marks the position up to which all transactions are
    /// committed.
    log: String,
    at: u64,
    /// The last transaction to archive, if limited.
    last: Option<Gtid>,
}

/// Archives the transactions after a backup that are not archived yet, up to `last` if given. Records any gap
/// at the destination.
///
/// # Errors
/// If the node has no up-to-date copy of the database, or the destination cannot be written to. Segments that
/// were already archived are kept.
pub async fn save(
    node: &Path,
    entry: &mut Entry,
    recipients: &[Recipient],
    last: Option<Gtid>,
) -> Result<Saved, Error> {
    let begin = Instant::now();
    // After a failover, replication resumes within seconds.
    while let Err(error) = follows(node).await {
        if begin.elapsed() > FOLLOWS {
            return Err(error);
        }
        sleep(LOOK).await;
    }
    let folder = Folder::of(node);
    let own = folder.path("log-out");
    let _lock = lock(&own.with_extension("lock"), "this node is already archiving binary logs")?;
    let note = own.with_extension("note");
    if let Place::Away(away) = &entry.place {
        away.sweep(&note).await;
    }
    for half in std::mem::take(&mut entry.chain.halves) {
        entry.place.write(&entry.id, &half, None).await?;
    }
    let end = committed(&folder, last).await?;
    let saved = loop {
        let Some(after) = entry.chain.end() else {
            break Saved::Gap("the backup does not record its last transaction".to_owned());
        };
        has_room(&own)?;
        let (data, to, recipients, end) = (folder.data(), own.clone(), recipients.to_vec(), end.clone());
        let cut = tokio::task::spawn_blocking(move || cut(&data, after, &end, &to, &recipients));
        let cut =
            timeout(LONG, cut).await.map_err(|_| Error::Silent(LONG.as_millis(), "reading binary logs"))?;
        let cut = cut.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        match cut.map_err(|e| Error::File("cannot archive this node's binary logs".to_owned(), e))? {
            Found::Piece(piece) => {
                entry.place.add(&entry.id, &piece.name(), &own, &note).await?;
                entry.chain.pieces.push(piece);
            }
            Found::Nothing => break Saved::All,
            Found::Behind => break Saved::Behind,
            Found::Gap(why) => break Saved::Gap(why),
        }
    };
    let _ = fs::remove_file(&own);
    let _ = fs::remove_file(&note);
    if let Saved::Gap(why) = &saved {
        let body = serde_json::json!({ "after": entry.chain.end().map(|gtid| gtid.to_string()), "why": why });
        entry.place.write(&entry.id, GAP, Some(body.to_string())).await?;
        entry.lost = true;
    }
    // If the archive is now up to date, any gap has been filled from the binary logs.
    entry.chain.broken &= saved != Saved::All;
    Ok(saved)
}

/// Returns the position of the last commit. The primary's binary log also contains unacknowledged
/// transactions, which may still be truncated and must not be archived.
async fn committed(folder: &Folder, last: Option<Gtid>) -> Result<End, Error> {
    let mut rows = connect(folder.socket()).await?;
    let moment = within("MariaDB did not respond", stand_still(&mut rows)).await??;
    let odd = || Error::Other(format!("the server reported an invalid binary log position: {moment:?}"));
    let (log, at) = moment.split_once(':').ok_or_else(odd)?;
    Ok(End { log: log.to_owned(), at: at.parse().map_err(|_| odd())?, last })
}

/// Extracts the transactions following `after` from the first binary log that has any, and writes them to
/// `to` as a self-contained, compressed and encrypted log.
fn cut(data: &Path, after: Gtid, end: &End, to: &Path, recipients: &[Recipient]) -> std::io::Result<Found> {
    let index = fs::read_to_string(data.join("binlog.index"))?;
    let mut logs: Vec<&str> = index.lines().map(|line| line.trim_start_matches("./")).collect();
    match logs.iter().position(|log| *log == end.log) {
        Some(at) => logs.truncate(at + 1),
        None => return Err(std::io::Error::other(format!("{} is not listed in binlog.index", end.log))),
    }
    let open = |log: &str| -> std::io::Result<Events<_>> {
        let most = if log == end.log { end.at } else { u64::MAX };
        Events::new(BufReader::with_capacity(PIECE, File::open(data.join(log))?).take(most))
    };
    // Find the newest log that starts at or before `after`.
    let mut begin = None;
    for (index, log) in logs.iter().enumerate().rev() {
        let before = before(&mut open(log)?)?;
        if before.is_none_or(|before| before.seq <= after.seq) {
            begin = Some((index, before));
            break;
        }
    }
    let Some((index, before)) = begin else {
        return Ok(Found::Gap(format!("the binary logs after {after} have been purged")));
    };
    let mut seen = before.unwrap_or_default();
    for log in &logs[index..] {
        match piece(open(log)?, after, &mut seen, end, to, recipients)? {
            Found::Nothing => {}
            found => return Ok(found),
        }
    }
    Ok(if seen.seq < after.seq { Found::Behind } else { joins(seen, after).unwrap_or(Found::Nothing) })
}

/// Returns the last transaction before the start of a log.
fn before(events: &mut Events<impl Read>) -> std::io::Result<Option<Gtid>> {
    while let Some(event) = events.next()? {
        match event.kind {
            Kind::Before(before) => return Ok(before),
            Kind::Format => {}
            _ => break,
        }
    }
    Err(std::io::Error::new(ErrorKind::InvalidData, "a binary log has no GTID list"))
}

/// Returns a gap unless `seen`, which precedes the next transaction on this server, is the last archived
/// transaction `after`.
fn joins(seen: Gtid, after: Gtid) -> Option<Found> {
    match seen == after {
        true => None,
        false if seen.seq == after.seq => Some(Found::Gap(format!(
            "the archive ends at {after}, but the database has {seen} at that position"
        ))),
        false => Some(Found::Gap(format!(
            "the archive ends at {after}, but that transaction is not in the binary logs"
        ))),
    }
}

/// Extracts a segment from one log. `seen` tracks the last transaction read.
fn piece(
    mut events: Events<impl Read>,
    after: Gtid,
    seen: &mut Gtid,
    end: &End,
    to: &Path,
    recipients: &[Recipient],
) -> std::io::Result<Found> {
    let (mut format, mut written, mut at) = (MAGIC.to_vec(), None, 0);
    while let Some(event) = events.next()? {
        match event.kind {
            Kind::Format if written.is_none() => events.copy(&mut format)?,
            Kind::Begin(gtid) if gtid.seq > after.seq => {
                if written.is_none()
                    && let Some(gap) = joins(*seen, after)
                {
                    return Ok(gap);
                }
                if end.last.is_some_and(|last| gtid.seq > last.seq) {
                    break;
                }
                let packed = match &mut written {
                    Some(packed) => packed,
                    None => {
                        let mut packed = GzEncoder::new(create(to, recipients)?, Compression::fast());
                        packed.write_all(&format)?;
                        written.insert(packed)
                    }
                };
                events.copy(packed)?;
                (*seen, at) = (gtid, at.max(event.at));
            }
            Kind::Begin(gtid) => *seen = gtid,
            Kind::Part => {
                if let Some(packed) = &mut written {
                    events.copy(packed)?;
                }
            }
            _ => {}
        }
    }
    let Some(packed) = written else { return Ok(Found::Nothing) };
    let mut file = packed.finish()?.finish()?;
    file.flush()?;
    file.get_ref().sync_all()?;
    let bytes = file.get_ref().metadata()?.len();
    Ok(Found::Piece(Piece { after, last: *seen, at, bytes }))
}

fn create(to: &Path, recipients: &[Recipient]) -> std::io::Result<Seal<BufWriter<File>>> {
    let file = File::options().create(true).truncate(true).write(true).mode(0o600).open(to)?;
    Seal::new(BufWriter::with_capacity(PIECE, file), recipients)
}

#[cfg(test)]
mod tests {
    use super::super::age::{Open, Secret};
    use super::super::binlog::tests::{begin, transaction};
    use super::*;
    use flate2::read::GzDecoder;

    /// Transactions as (server ID, sequence number).
    type Ids<'a> = &'a [(u32, u64)];

    struct Server {
        folder: tempfile::TempDir,
        secret: Secret,
        logs: Vec<(String, u64)>,
    }

    impl Server {
        /// Creates one log per entry, given as (preceding transactions, contained transactions).
        fn with(logs: &[(Ids<'_>, Ids<'_>)]) -> Server {
            let folder = tempfile::tempdir().unwrap();
            let mut held = Vec::new();
            for (index, (before, transactions)) in logs.iter().enumerate() {
                let mut log = begin(before);
                for (server, seq) in *transactions {
                    log.extend(transaction(u32::try_from(*seq).unwrap() * 10, *server, *seq, "rows"));
                }
                let name = format!("binlog.{:06}", index + 1);
                fs::write(folder.path().join(&name), &log).unwrap();
                held.push((name, log.len() as u64));
            }
            let index: String = held.iter().map(|(name, _)| format!("./{name}\n")).collect();
            fs::write(folder.path().join("binlog.index"), index).unwrap();
            Server { folder, secret: Secret::random().unwrap(), logs: held }
        }

        fn cut(&self, after: (u32, u64), last: Option<u64>, less: u64) -> (Found, Vec<u64>) {
            let (log, at) = self.logs.last().unwrap().clone();
            let last = last.map(|seq| Gtid { seq, server: 0 });
            let end = End { log, at: at - less, last };
            let (to, after) = (self.folder.path().join("out"), Gtid { seq: after.1, server: after.0 });
            let found = cut(self.folder.path(), after, &end, &to, &[self.secret.recipient().unwrap()]);
            let found = found.unwrap();
            let Found::Piece(piece) = &found else { return (found, Vec::new()) };
            assert_eq!((piece.after, piece.bytes), (after, fs::metadata(&to).unwrap().len()));
            let file = BufReader::new(File::open(&to).unwrap());
            let open = Open::new(file, std::slice::from_ref(&self.secret)).unwrap();
            let (mut events, mut seen) = (Events::new(GzDecoder::new(open)).unwrap(), Vec::new());
            while let Some(event) = events.next().unwrap() {
                if let Kind::Begin(gtid) = event.kind {
                    seen.push(gtid.seq);
                }
            }
            (found, seen)
        }
    }

    #[test]
    fn the_first_missing_transaction_begins_the_next_piece() {
        let server = Server::with(&[
            (&[], &[(1, 1), (1, 2)]),
            (&[(1, 2)], &[(1, 3), (2, 4), (2, 5)]),
            (&[(1, 3), (2, 5)], &[]),
            (&[(1, 3), (2, 5)], &[(2, 6)]),
        ]);
        // (last archived, last to archive) -> sequence numbers in the segment
        for (after, last, expected) in [
            ((0, 0), None, &[1, 2][..]),
            ((1, 1), None, &[2]),
            ((1, 2), None, &[3, 4, 5]),
            ((1, 3), Some(4), &[4]),
            ((2, 4), Some(4), &[]),
            ((2, 5), None, &[6]),
            ((2, 6), None, &[]),
        ] {
            let (found, seen) = server.cut(after, last, 0);
            assert_eq!(seen, expected, "{after:?}");
            assert_eq!(matches!(found, Found::Nothing), expected.is_empty(), "{after:?}");
        }
        // An unacknowledged commit is already in the file, but must not be archived.
        let one = transaction(60, 2, 6, "rows").len() as u64;
        assert!(matches!(server.cut((2, 5), None, one), (Found::Nothing, _)));
    }

    #[test]
    fn a_gap_is_found_and_so_is_another_history() {
        let server = Server::with(&[(&[(1, 10)], &[(1, 11), (3, 12)]), (&[(1, 11), (3, 12)], &[(3, 13)])]);
        for (after, why) in [
            ((1, 9), "have been purged"),
            ((2, 10), "has 0-1-10 at that position"),
            ((1, 12), "has 0-3-12 at that position"),
            ((1, 13), "has 0-3-13 at that position"),
        ] {
            match server.cut(after, None, 0).0 {
                Found::Gap(text) => assert!(text.contains(why), "{after:?}: {text}"),
                _ => panic!("expected a gap after {after:?}"),
            }
        }
        assert!(matches!(server.cut((3, 14), None, 0).0, Found::Behind));
        assert_eq!(server.cut((1, 10), None, 0).1, [11, 12]);
    }
}
