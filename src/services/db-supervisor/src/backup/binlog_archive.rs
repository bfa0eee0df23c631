//! Binary log archiving between backups. Complete transactions are extracted from this node's binary logs and
//! stored as segments next to the backup that they continue. Segments are linked by GTID, so any node can
//! continue the archive.

use super::binlog::{EventKind, EventReader, MAGIC};
use super::catalog::{BackupEntry, GAP_FILE};
use super::chain::{Gtid, Segment};
use super::checksums::begin_snapshot;
use super::create::check_is_replica;
use super::destination::Destination;
use super::{CHUNK_SIZE, SLOW_OPERATION_TIMEOUT, ensure_free_space, lock, with_timeout};
use crate::Error;
use crate::datadir::DatabaseDir;
use crate::sql::connect;
use elpis_age::{Encryptor, Recipient};
use flate2::Compression;
use flate2::write::GzEncoder;
use std::fs::{self, File};
use std::io::{BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Maximum time to wait for a replica that is not currently replicating.
const REPLICATION_WAIT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The outcome of archiving binary logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveStatus {
    /// The archive includes the last transaction committed on this node.
    Current,
    /// This node does not have the last archived transaction yet. This can happen even on the primary, which
    /// commits a transaction only after a replica has acknowledged it, and so possibly later than the
    /// replica.
    Behind,
    /// The next transaction is no longer in any binary log. Contains the reason.
    Gap(String),
}

/// The result of searching the binary logs for the next segment.
enum ScanResult {
    Segment(Segment),
    Nothing,
    Behind,
    Gap(String),
}

/// The point at which archiving stops.
#[derive(Clone)]
struct StopPosition {
    /// Binary log file that, together with `offset`, marks the position up to which all transactions are
    /// committed.
    log: String,
    offset: u64,
    /// The last transaction to archive, if limited.
    last: Option<Gtid>,
}

/// Archives the transactions after a backup that are not archived yet, up to `last` if given. Records any gap
/// at the destination.
///
/// # Errors
/// If the node has no up-to-date copy of the database, or the destination cannot be written to. Segments that
/// were already archived are kept.
pub async fn archive_binlogs(
    node: &Path,
    entry: &mut BackupEntry,
    recipients: &[Recipient],
    last: Option<Gtid>,
) -> Result<ArchiveStatus, Error> {
    let begin = Instant::now();
    // After a failover, replication resumes within seconds.
    while let Err(error) = check_is_replica(node).await {
        if begin.elapsed() > REPLICATION_WAIT {
            return Err(error);
        }
        sleep(POLL_INTERVAL).await;
    }
    let folder = DatabaseDir::main(node);
    let staging = folder.path("log-out");
    let _lock = lock(&staging.with_extension("lock"), "this node is already archiving binary logs")?;
    let marker = staging.with_extension("note");
    if let Destination::Remote(remote) = &entry.destination {
        remote.clean_up_upload(&marker).await;
    }
    for partial_file in std::mem::take(&mut entry.chain.partial_files) {
        entry.destination.write(&entry.id, &partial_file, None).await?;
    }
    let end = committed_position(&folder, last).await?;
    let status = loop {
        let Some(after) = entry.chain.end() else {
            break ArchiveStatus::Gap("the backup does not record its last transaction".to_owned());
        };
        ensure_free_space(&staging)?;
        let (data, to, recipients, end) =
            (folder.data_dir(), staging.clone(), recipients.to_vec(), end.clone());
        let scan = tokio::task::spawn_blocking(move || extract_next(&data, after, &end, &to, &recipients));
        let scan = timeout(SLOW_OPERATION_TIMEOUT, scan)
            .await
            .map_err(|_| Error::Timeout(SLOW_OPERATION_TIMEOUT.as_millis(), "reading binary logs"))?;
        let scan = scan.unwrap_or_else(|error| Err(std::io::Error::other(error)));
        match scan.map_err(|e| Error::File("cannot archive this node's binary logs".to_owned(), e))? {
            ScanResult::Segment(segment) => {
                entry.destination.add_file(&entry.id, &segment.file_name(), &staging, &marker).await?;
                entry.chain.segments.push(segment);
            }
            ScanResult::Nothing => break ArchiveStatus::Current,
            ScanResult::Behind => break ArchiveStatus::Behind,
            ScanResult::Gap(why) => break ArchiveStatus::Gap(why),
        }
    };
    let _ = fs::remove_file(&staging);
    let _ = fs::remove_file(&marker);
    if let ArchiveStatus::Gap(why) = &status {
        let body = serde_json::json!({ "after": entry.chain.end().map(|gtid| gtid.to_string()), "why": why });
        entry.destination.write(&entry.id, GAP_FILE, Some(body.to_string())).await?;
        entry.binlogs_lost = true;
    }
    // If the archive is now up to date, any gap has been filled from the binary logs.
    entry.chain.has_gap &= status != ArchiveStatus::Current;
    Ok(status)
}

/// Returns the position of the last commit. The primary's binary log also contains unacknowledged
/// transactions, which may still be truncated and must not be archived.
async fn committed_position(folder: &DatabaseDir, last: Option<Gtid>) -> Result<StopPosition, Error> {
    let mut conn = connect(folder.socket()).await?;
    let position = with_timeout("MariaDB did not respond", begin_snapshot(&mut conn)).await??;
    let invalid =
        || Error::Other(format!("the server reported an invalid binary log position: {position:?}"));
    let (log, at) = position.split_once(':').ok_or_else(invalid)?;
    Ok(StopPosition { log: log.to_owned(), offset: at.parse().map_err(|_| invalid())?, last })
}

/// Extracts the transactions following `after` from the first binary log that has any, and writes them to
/// `to` as a self-contained, compressed and encrypted log.
fn extract_next(
    data: &Path,
    after: Gtid,
    end: &StopPosition,
    to: &Path,
    recipients: &[Recipient],
) -> std::io::Result<ScanResult> {
    let index = fs::read_to_string(data.join("binlog.index"))?;
    let mut logs: Vec<&str> = index.lines().map(|line| line.trim_start_matches("./")).collect();
    match logs.iter().position(|log| *log == end.log) {
        Some(at) => logs.truncate(at + 1),
        None => return Err(std::io::Error::other(format!("{} is not listed in binlog.index", end.log))),
    }
    let open = |log: &str| -> std::io::Result<EventReader<_>> {
        let max_bytes = if log == end.log { end.offset } else { u64::MAX };
        EventReader::new(BufReader::with_capacity(CHUNK_SIZE, File::open(data.join(log))?).take(max_bytes))
    };
    // Find the newest log that starts at or before `after`.
    let mut begin = None;
    for (index, log) in logs.iter().enumerate().rev() {
        let before = previous_gtid(&mut open(log)?)?;
        if before.is_none_or(|before| before.seq <= after.seq) {
            begin = Some((index, before));
            break;
        }
    }
    let Some((index, before)) = begin else {
        return Ok(ScanResult::Gap(format!("the binary logs after {after} have been purged")));
    };
    let mut seen = before.unwrap_or_default();
    for log in &logs[index..] {
        match extract_segment(open(log)?, after, &mut seen, end, to, recipients)? {
            ScanResult::Nothing => {}
            found => return Ok(found),
        }
    }
    Ok(if seen.seq < after.seq {
        ScanResult::Behind
    } else {
        detect_gap(seen, after).unwrap_or(ScanResult::Nothing)
    })
}

/// Returns the last transaction before the start of a log.
fn previous_gtid(events: &mut EventReader<impl Read>) -> std::io::Result<Option<Gtid>> {
    while let Some(event) = events.next()? {
        match event.kind {
            EventKind::PreviousGtid(previous_gtid) => return Ok(previous_gtid),
            EventKind::Format => {}
            _ => break,
        }
    }
    Err(std::io::Error::new(ErrorKind::InvalidData, "a binary log has no GTID list"))
}

/// Returns a gap unless `seen`, which precedes the next transaction on this server, is the last archived
/// transaction `after`.
fn detect_gap(seen: Gtid, after: Gtid) -> Option<ScanResult> {
    match seen == after {
        true => None,
        false if seen.seq == after.seq => Some(ScanResult::Gap(format!(
            "the archive ends at {after}, but the database has {seen} at that position"
        ))),
        false => Some(ScanResult::Gap(format!(
            "the archive ends at {after}, but that transaction is not in the binary logs"
        ))),
    }
}

/// Extracts a segment from one log. `seen` tracks the last transaction read.
fn extract_segment(
    mut events: EventReader<impl Read>,
    after: Gtid,
    seen: &mut Gtid,
    end: &StopPosition,
    to: &Path,
    recipients: &[Recipient],
) -> std::io::Result<ScanResult> {
    let (mut format, mut written, mut at) = (MAGIC.to_vec(), None, 0);
    while let Some(event) = events.next()? {
        match event.kind {
            EventKind::Format if written.is_none() => events.copy_event(&mut format)?,
            EventKind::Begin(gtid) if gtid.seq > after.seq => {
                if written.is_none()
                    && let Some(gap) = detect_gap(*seen, after)
                {
                    return Ok(gap);
                }
                if end.last.is_some_and(|last| gtid.seq > last.seq) {
                    break;
                }
                let encoder = match &mut written {
                    Some(encoder) => encoder,
                    None => {
                        let mut encoder =
                            GzEncoder::new(create_encrypted(to, recipients)?, Compression::fast());
                        encoder.write_all(&format)?;
                        written.insert(encoder)
                    }
                };
                events.copy_event(encoder)?;
                (*seen, at) = (gtid, at.max(event.timestamp));
            }
            EventKind::Begin(gtid) => *seen = gtid,
            EventKind::Payload => {
                if let Some(encoder) = &mut written {
                    events.copy_event(encoder)?;
                }
            }
            _ => {}
        }
    }
    let Some(encoder) = written else { return Ok(ScanResult::Nothing) };
    let mut file = encoder.finish()?.finish()?;
    file.flush()?;
    file.get_ref().sync_all()?;
    let bytes = file.get_ref().metadata()?.len();
    Ok(ScanResult::Segment(Segment { after, last: *seen, timestamp: at, bytes }))
}

fn create_encrypted(to: &Path, recipients: &[Recipient]) -> std::io::Result<Encryptor<BufWriter<File>>> {
    let file = File::options().create(true).truncate(true).write(true).mode(0o600).open(to)?;
    Encryptor::new(BufWriter::with_capacity(CHUNK_SIZE, file), recipients)
}

#[cfg(test)]
mod tests {
    use super::super::binlog::tests::{log_start, transaction};
    use super::*;
    use elpis_age::{Decryptor, SecretKey};
    use flate2::read::GzDecoder;

    /// Transactions as (server ID, sequence number).
    type Ids<'a> = &'a [(u32, u64)];

    struct FakeServer {
        folder: tempfile::TempDir,
        secret: SecretKey,
        logs: Vec<(String, u64)>,
    }

    impl FakeServer {
        /// Creates one log per entry, given as (preceding transactions, contained transactions).
        fn with_logs(logs: &[(Ids<'_>, Ids<'_>)]) -> FakeServer {
            let folder = elpis_test_devices::disk_tempdir();
            let mut files = Vec::new();
            for (index, (before, transactions)) in logs.iter().enumerate() {
                let mut log = log_start(before);
                for (server, seq) in *transactions {
                    log.extend(transaction(u32::try_from(*seq).unwrap() * 10, *server, *seq, "rows"));
                }
                let name = format!("binlog.{:06}", index + 1);
                fs::write(folder.path().join(&name), &log).unwrap();
                files.push((name, log.len() as u64));
            }
            let index: String = files.iter().map(|(name, _)| format!("./{name}\n")).collect();
            fs::write(folder.path().join("binlog.index"), index).unwrap();
            FakeServer { folder, secret: SecretKey::random().unwrap(), logs: files }
        }

        fn extract_next(
            &self,
            after: (u32, u64),
            last: Option<u64>,
            uncommitted_bytes: u64,
        ) -> (ScanResult, Vec<u64>) {
            let (log, at) = self.logs.last().unwrap().clone();
            let last = last.map(|seq| Gtid { seq, server: 0 });
            let end = StopPosition { log, offset: at - uncommitted_bytes, last };
            let (to, after) = (self.folder.path().join("out"), Gtid { seq: after.1, server: after.0 });
            let found =
                extract_next(self.folder.path(), after, &end, &to, &[self.secret.recipient().unwrap()]);
            let found = found.unwrap();
            let ScanResult::Segment(segment) = &found else { return (found, Vec::new()) };
            assert_eq!((segment.after, segment.bytes), (after, fs::metadata(&to).unwrap().len()));
            let file = BufReader::new(File::open(&to).unwrap());
            let open = Decryptor::new(file, std::slice::from_ref(&self.secret)).unwrap();
            let (mut events, mut seen) = (EventReader::new(GzDecoder::new(open)).unwrap(), Vec::new());
            while let Some(event) = events.next().unwrap() {
                if let EventKind::Begin(gtid) = event.kind {
                    seen.push(gtid.seq);
                }
            }
            (found, seen)
        }
    }

    #[test]
    fn next_segment_starts_at_first_unarchived_transaction() {
        let server = FakeServer::with_logs(&[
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
            let (found, seen) = server.extract_next(after, last, 0);
            assert_eq!(seen, expected, "{after:?}");
            assert_eq!(matches!(found, ScanResult::Nothing), expected.is_empty(), "{after:?}");
        }
        // An unacknowledged commit is already in the file, but must not be archived.
        let one = transaction(60, 2, 6, "rows").len() as u64;
        assert!(matches!(server.extract_next((2, 5), None, one), (ScanResult::Nothing, _)));
    }

    #[test]
    fn detects_gaps_and_diverged_history() {
        let server =
            FakeServer::with_logs(&[(&[(1, 10)], &[(1, 11), (3, 12)]), (&[(1, 11), (3, 12)], &[(3, 13)])]);
        for (after, why) in [
            ((1, 9), "have been purged"),
            ((2, 10), "has 0-1-10 at that position"),
            ((1, 12), "has 0-3-12 at that position"),
            ((1, 13), "has 0-3-13 at that position"),
        ] {
            match server.extract_next(after, None, 0).0 {
                ScanResult::Gap(text) => assert!(text.contains(why), "{after:?}: {text}"),
                _ => panic!("expected a gap after {after:?}"),
            }
        }
        assert!(matches!(server.extract_next((3, 14), None, 0).0, ScanResult::Behind));
        assert_eq!(server.extract_next((1, 10), None, 0).1, [11, 12]);
    }
}
