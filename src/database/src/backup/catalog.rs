//! The backup catalog: lists, looks up and prunes the backups at a destination.

use super::chain::{Chain, Gtid};
use super::destination::{Files, Place, Source, is_id};
use super::replay::Until;
use crate::Error;
use futures_util::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

/// Version of the manifest format.
pub(super) const VERSION: u16 = 1;
pub(super) const DATA: &str = "data.age";
pub(super) const MANIFEST: &str = "manifest.json";
/// Marker file recording that the transactions after the archived segments are lost.
pub(super) const GAP: &str = "gap.json";
const VERIFIED: &str = "verified.json";
/// Number of backups whose metadata is loaded concurrently.
const AT_ONCE: usize = 8;

/// Description of a backup. It contains no row data, so it is stored unencrypted next to the data file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub version: u16,
    /// Time at which the backup started, in Unix seconds.
    pub at: i64,
    /// Name of the cluster. `uuid` identifies the cluster, and `node` names the node that was backed up.
    pub cluster: String,
    pub uuid: String,
    pub node: String,
    /// Elpis version. `schema` and `server` are the schema and MariaDB versions.
    pub program: String,
    pub schema: i64,
    pub server: String,
    /// Binary log file and offset, which prove that the data and the checksums are from the same snapshot.
    pub log: String,
    /// GTID of the last transaction in the backup, from which archived segments continue. Empty if an older
    /// version created the backup or there was no transaction.
    #[serde(default)]
    pub gtid: String,
    /// Time of the snapshot in Unix seconds, or 0 if an older version created the backup.
    #[serde(default)]
    pub moment: i64,
    /// Size before compression in bytes, which is the disk space needed for a restore.
    pub copied: u64,
    pub tables: BTreeMap<String, Table>,
}

/// Row count and checksum of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    pub rows: u64,
    pub sum: u64,
}

/// Record of a successful verification.
#[derive(Debug, Serialize, Deserialize)]
struct Verified {
    at: i64,
    /// Size of the data file when it was verified. A file that was truncated later no longer counts as
    /// verified.
    bytes: u64,
}

/// A backup at a destination.
#[derive(Clone, Debug)]
pub struct Entry {
    pub id: String,
    pub(super) place: Place,
    pub manifest: Manifest,
    /// Size of the encrypted data file in bytes.
    pub bytes: u64,
    /// Time of the last verification in Unix seconds, or `None` if the backup was never verified or
    /// verification failed.
    pub verified: Option<i64>,
    /// The binary log segments archived after the backup.
    pub chain: Chain,
    /// Whether the transactions after the archived segments are no longer in any binary log.
    pub lost: bool,
    /// Whether a verification by this process found the backup to be corrupt.
    pub bad: bool,
}

/// Returns the ID for a backup taken at `at`, which is the time in UTC, such as `20261223-234501`.
pub(super) fn id_of(at: i64) -> Result<String, Error> {
    let at = jiff::Timestamp::from_second(at).map_err(|e| Error::Other(format!("invalid timestamp: {e}")))?;
    Ok(at.strftime("%Y%m%d-%H%M%S").to_string())
}

/// Formats a Unix time in UTC for messages.
fn shown(at: i64) -> String {
    jiff::Timestamp::from_second(at).unwrap_or_default().strftime("%Y-%m-%d %H:%M:%S").to_string()
}

fn parsed<T: serde::de::DeserializeOwned>(what: &str, text: &str) -> Result<T, Error> {
    serde_json::from_str(text).map_err(|e| Error::File(format!("cannot parse {what}"), e.into()))
}

/// Lists the backups at a destination, newest first. Also returns a message for each damaged or incomplete
/// backup.
///
/// # Errors
/// If the destination cannot be read.
pub async fn list(from: &Place) -> Result<(Vec<Entry>, Vec<String>), Error> {
    let (mut entries, mut damaged) = (Vec::new(), Vec::new());
    // Each backup requires a few small downloads, so load several concurrently.
    let found = from.files(None).await?.into_iter().rev();
    let mut found = stream::iter(found.map(|(id, files)| async move {
        let entry = entry(from, &id, &files).await;
        (id, entry)
    }))
    .buffered(AT_ONCE);
    while let Some((id, entry)) = found.next().await {
        match entry {
            Ok(entry) => entries.push(entry),
            Err(error) => damaged.push(format!("{id} is incomplete or not a valid backup: {error}")),
        }
    }
    Ok((entries, damaged))
}

/// Returns the backup with the given ID.
///
/// # Errors
/// If the backup does not exist or is damaged.
pub async fn named(from: &Place, id: &str) -> Result<Entry, Error> {
    let files = if is_id(id) { from.files(Some(id)).await?.remove(id) } else { None };
    let files = files.ok_or_else(|| {
        let from = from.shown();
        Error::Other(format!(
            "backup {id} not found in {from}; run `elpis backup list --from {from}` to see the \
             available backups"
        ))
    })?;
    entry(from, id, &files).await
}

async fn entry(from: &Place, id: &str, files: &Files) -> Result<Entry, Error> {
    let missing = |name| Error::Other(format!("{name} is missing"));
    files.get(MANIFEST).ok_or_else(|| missing(MANIFEST))?;
    let bytes = *files.get(DATA).ok_or_else(|| missing(DATA))?;
    let manifest: Manifest = parsed(MANIFEST, &from.read(id, MANIFEST).await?)?;
    if manifest.version != VERSION {
        let text = format!(
            "backup {id} has format version {}, but this version of Elpis supports only {VERSION}",
            manifest.version
        );
        return Err(Error::Other(text));
    }
    let verified = match files.get(VERIFIED) {
        Some(_) => parsed::<Verified>(VERIFIED, &from.read(id, VERIFIED).await?).ok(),
        None => None,
    };
    let verified = verified.filter(|verified| verified.bytes == bytes).map(|verified| verified.at);
    let chain = Chain::of(Gtid::read(&manifest.gtid), files);
    let lost = files.contains_key(GAP);
    Ok(Entry { id: id.to_owned(), place: from.clone(), manifest, bytes, verified, chain, lost, bad: false })
}

/// Deletes the cluster's backups that the retention policy no longer covers, and returns how many were
/// deleted. Of the unverified backups only the newest is kept, and only until a newer backup is verified.
/// `node` is the node's data directory, used for temporary files.
///
/// # Errors
/// If the destination cannot be read or modified.
pub async fn tidy(from: &Place, uuid: &str, node: &Path) -> Result<usize, Error> {
    let own = list(from).await?.0.into_iter().filter(|entry| entry.manifest.uuid == uuid);
    let (mut verified, others): (Vec<Entry>, Vec<Entry>) = own.partition(|entry| entry.verified.is_some());
    let kept = super::retention::kept(&verified.iter().map(|entry| entry.manifest.at).collect::<Vec<_>>());
    let newest = kept.last().copied().unwrap_or(0);
    let mut gone = 0;
    // The list is sorted newest first.
    for (at, entry) in others.iter().enumerate() {
        if at > 0 || entry.manifest.at < newest {
            let older = verified.iter_mut().find(|older| older.manifest.at < entry.manifest.at);
            hand_over(entry, older, node).await?;
            entry.remove().await?;
            gone += 1;
        }
    }
    let mut older: Option<Entry> = None;
    for entry in verified.into_iter().rev() {
        let old = !kept.contains(&entry.manifest.at);
        // If one of two backups from the same day is deleted, the transactions between them must remain
        // restorable.
        let needed = old && super::retention::is_recent(entry.until(), newest) && !entry.chain.is_empty();
        if old && (!needed || hand_over(&entry, older.as_mut(), node).await?) {
            entry.remove().await?;
            gone += 1;
        } else {
            older = Some(entry);
        }
    }
    Ok(gone)
}

/// Deletes a corrupt backup after moving its segments to the previous verified backup.
///
/// # Errors
/// If the destination cannot be read or modified.
pub async fn discard(entry: &Entry, node: &Path) -> Result<(), Error> {
    let manifest = &entry.manifest;
    let mut before = list(&entry.place).await?.0.into_iter().filter(|one| {
        one.verified.is_some() && one.manifest.uuid == manifest.uuid && one.manifest.at < manifest.at
    });
    hand_over(entry, before.next().as_mut(), node).await?;
    entry.remove().await
}

/// Moves the segments of a backup to the previous backup. Returns false, and moves nothing, if the chains are
/// not contiguous.
async fn hand_over(entry: &Entry, older: Option<&mut Entry>, node: &Path) -> Result<bool, Error> {
    let Some(older) = older else { return Ok(false) };
    let joined = older.chain.and(&entry.chain);
    if joined.end() != entry.chain.end() {
        return Ok(false);
    }
    // Move the last segment first. After an interruption the remaining segments still form a chain and are
    // moved next time.
    for piece in joined.pieces.iter().rev().filter(|piece| !older.chain.pieces.contains(piece)) {
        entry.place.hand_over(&piece.name(), piece.bytes, (&entry.id, &older.id), node).await?;
    }
    older.chain = joined;
    Ok(true)
}

impl Entry {
    /// Deletes the backup. A partially deleted backup is never listed.
    ///
    /// # Errors
    /// If the backup cannot be deleted.
    pub async fn remove(&self) -> Result<(), Error> {
        self.place.remove(&self.id).await
    }

    pub(super) fn data(&self) -> Source {
        self.place.file(&self.id, DATA, self.bytes)
    }

    /// Returns the backup's last transaction. If it is `None`, no segments can follow the backup.
    #[must_use]
    pub fn begin(&self) -> Option<Gtid> {
        self.chain.begin
    }

    /// Returns the time of the snapshot in Unix seconds.
    fn moment(&self) -> i64 {
        self.manifest.moment.max(self.manifest.at)
    }

    /// Returns whether transactions after the end of the segment chain are missing.
    #[must_use]
    pub fn gap(&self) -> bool {
        self.lost || self.chain.broken
    }

    /// Returns the latest time to which the backup can be restored, in Unix seconds.
    #[must_use]
    pub fn until(&self) -> i64 {
        self.chain.until().unwrap_or(0).max(self.moment())
    }

    /// Returns the time that a restore to `target` reaches, in Unix seconds.
    ///
    /// # Errors
    /// If the target is before the backup or after the last archived transaction.
    pub fn reached(&self, until: Until) -> Result<i64, Error> {
        let (from, to) = (self.moment(), self.until());
        match until {
            Until::Made => Ok(from),
            Until::Latest => Ok(to),
            Until::Second(at) if at > from && at <= to => Ok(at),
            Until::Second(at) => {
                let other = match at <= from {
                    true => "try an older backup",
                    false if self.gap() => {
                        "later transactions are missing from the archive; try a newer backup"
                    }
                    false => {
                        "use `--until latest` to restore all archived transactions, or try a newer backup"
                    }
                };
                let [at, from, to] = [at, from, to].map(shown);
                Err(Error::Other(format!(
                    "backup {} can only be restored to a time after {from} and up to {to} (UTC), not \
                     to {at}: {other}",
                    self.id
                )))
            }
        }
    }

    /// Records the time of a successful verification. `None` means that verification failed and removes any
    /// earlier record.
    pub(super) async fn mark(&mut self, at: Option<i64>) -> Result<(), Error> {
        let body = at.map(|at| serde_json::json!(Verified { at, bytes: self.bytes }).to_string());
        self.place.write(&self.id, VERIFIED, body).await?;
        self.verified = at;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn manifest(version: u16) -> Vec<u8> {
        let text = |text: &str| text.to_owned();
        serde_json::to_vec(&Manifest {
            version,
            at: 1_798_069_501,
            cluster: text("site"),
            uuid: text("u"),
            node: text("n1"),
            program: text("0.1.0"),
            schema: 7,
            server: text("10.11.19-MariaDB"),
            log: text("binlog.000001:325"),
            gtid: text("0-1-7"),
            moment: 1_798_069_502,
            copied: 9,
            tables: [(text("tagent"), Table { rows: 2, sum: 7 })].into(),
        })
        .unwrap()
    }

    #[tokio::test]
    async fn only_whole_backups_are_listed_and_a_mark_is_of_what_was_verified() {
        let folder = tempfile::tempdir().unwrap();
        let place = Place::Folder(folder.path().to_owned());
        let id = id_of(1_798_069_501).unwrap();
        assert!(is_id(&id), "{id}");
        let put = |name: &str, manifest: Option<Vec<u8>>| {
            let entry = folder.path().join(name);
            fs::create_dir(&entry).unwrap();
            fs::write(entry.join(DATA), "sealed").unwrap();
            if let Some(manifest) = manifest {
                fs::write(entry.join(MANIFEST), manifest).unwrap();
            }
        };
        put(&id, Some(manifest(VERSION)));
        put("20250101-000000", Some(manifest(VERSION)));
        put(".part-20250102-000000", Some(manifest(VERSION)));
        put("20250103-000000", None);
        put("20250104-000000", Some(manifest(VERSION + 1)));
        put("photos", None);
        let (entries, damaged) = list(&place).await.unwrap();
        assert_eq!(entries.iter().map(|entry| &*entry.id).collect::<Vec<_>>(), [&*id, "20250101-000000"]);
        assert_eq!(damaged.len(), 2, "{damaged:?}");
        let mut entry = named(&place, &id).await.unwrap();
        assert_eq!((entry.bytes, entry.verified), (6, None));
        entry.mark(Some(5)).await.unwrap();
        assert_eq!(named(&place, &id).await.unwrap().verified, Some(5));
        fs::write(folder.path().join(&id).join(DATA), "seal").unwrap();
        assert_eq!(
            named(&place, &id).await.unwrap().verified,
            None,
            "the data file has changed since verification"
        );
        entry.mark(None).await.unwrap();
        // An unverified backup is pruned only if it is older than a verified one.
        named(&place, &id).await.unwrap().mark(Some(6)).await.unwrap();
        let node = folder.path();
        let removed =
            (tidy(&place, "another cluster", node).await.unwrap(), tidy(&place, "u", node).await.unwrap());
        assert_eq!(removed, (0, 0));
        let mut older = named(&place, "20250101-000000").await.unwrap().manifest;
        older.at -= 60;
        let path = folder.path().join("20250101-000000").join(MANIFEST);
        fs::write(path, serde_json::to_vec(&older).unwrap()).unwrap();
        assert_eq!(tidy(&place, "u", node).await.unwrap(), 1);
        assert_eq!(list(&place).await.unwrap().0.len(), 1);
        assert!(named(&place, "../x").await.is_err());
        assert!(list(&Place::Folder(folder.path().join("gone"))).await.is_err());
    }
    #[tokio::test]
    async fn a_backup_of_an_older_program_is_one_and_nothing_follows_it() {
        let folder = tempfile::tempdir().unwrap();
        let id = "20261223-234501";
        let mut held: serde_json::Value = serde_json::from_slice(&manifest(VERSION)).unwrap();
        for newer in ["gtid", "moment"] {
            held.as_object_mut().unwrap().remove(newer).unwrap();
        }
        fs::create_dir(folder.path().join(id)).unwrap();
        fs::write(folder.path().join(id).join(DATA), "sealed").unwrap();
        fs::write(folder.path().join(id).join(MANIFEST), held.to_string()).unwrap();
        let entry = named(&Place::Folder(folder.path().to_owned()), id).await.unwrap();
        let at = entry.manifest.at;
        assert_eq!((entry.begin(), entry.until(), entry.gap()), (None, at, false));
        assert_eq!((entry.reached(Until::Made).unwrap(), entry.reached(Until::Latest).unwrap()), (at, at));
        assert!(entry.reached(Until::Second(at + 1)).is_err());
    }

    /// When one of two backups from the same day is pruned, every point in time between them can still be
    /// restored from the earlier backup.
    #[tokio::test]
    async fn what_was_saved_after_a_backup_outlives_it_for_days() {
        let folder = tempfile::tempdir().unwrap();
        let place = Place::Folder(folder.path().to_owned());
        let day = 86_400;
        // Creates a backup from its time, last sequence number and segments, given as (preceding, last)
        // sequence numbers.
        let put = |at: i64, begin: u64, pieces: &[(u64, u64)]| {
            let mut held: Manifest = serde_json::from_slice(&manifest(VERSION)).unwrap();
            (held.at, held.moment, held.gtid) = (at, at, format!("0-1-{begin}"));
            let entry = folder.path().join(id_of(at).unwrap());
            fs::create_dir(&entry).unwrap();
            fs::write(entry.join(DATA), "sealed").unwrap();
            fs::write(entry.join(VERIFIED), r#"{"at":1,"bytes":6}"#).unwrap();
            fs::write(entry.join(MANIFEST), serde_json::to_vec(&held).unwrap()).unwrap();
            for (after, last) in pieces {
                fs::write(entry.join(format!("log_0-1-{after}_0-1-{last}_{at}_5.age")), "piece").unwrap();
            }
        };
        let noon = 1_798_070_400 / day * day + day / 2;
        put(noon, 10, &[(10, 20)]);
        put(noon + 60, 20, &[(20, 30), (30, 40)]);
        put(noon + 120, 40, &[]);
        let ends = async || {
            let all = list(&place).await.unwrap().0;
            all.iter().map(|entry| entry.chain.end().unwrap().seq).collect::<Vec<_>>()
        };
        // The first backup is kept, because it has no predecessor that could take over its segments.
        assert_eq!(tidy(&place, "u", folder.path()).await.unwrap(), 1);
        assert_eq!(ends().await, [40, 40]);
        assert!(!list(&place).await.unwrap().0[1].gap());
        // Eight days later, only the retention policy applies.
        put(noon + 8 * day, 90, &[]);
        put(noon + 9 * day, 95, &[]);
        assert_eq!(tidy(&place, "u", folder.path()).await.unwrap(), 1);
        assert_eq!(ends().await, [95, 90, 40]);
    }
}
