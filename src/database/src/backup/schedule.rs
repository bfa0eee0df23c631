//! The backup schedule: each run of the `backup` job archives binary logs, creates a backup if one is due, and
//! deletes expired ones.

use super::local_node::{back_up, cluster_key, open_identity, recipients};
use super::{ArchiveStatus, BackupEntry, Destination, Gtid};
use crate::Error;
use elpis_node_api::atomic_file::write_atomic;
use elpis_node_api::{BackupInfo, BackupState};
use std::fs;
use std::path::Path;

/// File in a node's data directory that records the destination of the node's last backup.
const LAST_DESTINATION_FILE: &str = "backup-folder";
/// Seconds by which a backup may start before it is due.
const EARLY_START_SECS: i64 = 300;
/// Seconds after which a backup is replaced if no binary logs could be archived after it. The delay exists
/// because the next backup may have the same problem.
const GAP_RETRY_SECS: i64 = 3600;

/// Number of recent backups whose binary log archive is extended up to the next backup. Several manual
/// backups can be created between two runs of the job.
const MAX_EXTENDED_BACKUPS: usize = 4;

/// Returns whether binary logs remain to be archived for a backup. `next` is the position at which the next
/// backup starts, or `None` if this is the newest.
fn needs_archiving(entry: &BackupEntry, next: Option<Option<Gtid>>) -> bool {
    let (Some(end), false) = (entry.chain.end(), entry.binlogs_lost) else { return false };
    next.is_none_or(|begin| begin.is_some_and(|begin| end.seq < begin.seq))
}

/// Archives the binary logs written since the last run next to the newest backup, and completes the archive
/// of each older backup up to its successor.
async fn archive_binlogs(data: &Path, entries: &mut [BackupEntry]) -> Result<(), Error> {
    let verified = entries.iter_mut().filter(|entry| entry.verified_at.is_some());
    let mut verified: Vec<&mut BackupEntry> = verified.take(MAX_EXTENDED_BACKUPS).collect();
    if verified.is_empty() {
        return Ok(());
    }
    let public_keys = recipients(data).await?;
    // Start with the oldest backup, because its binary logs are purged first.
    for at in (0..verified.len()).rev() {
        let next = at.checked_sub(1).map(|newer| verified[newer].last_gtid());
        let entry = &mut *verified[at];
        if needs_archiving(entry, next)
            && let ArchiveStatus::Gap(why) =
                super::archive_binlogs(data, entry, &public_keys, next.flatten()).await?
        {
            tracing::warn!(
                backup = entry.id,
                why,
                "changes made after this backup can no longer be archived"
            );
        }
    }
    Ok(())
}

/// Returns the sequence number of the last transaction up to which everything recoverable has been archived.
fn archived_position(entries: &[BackupEntry]) -> u64 {
    let (mut next, mut min_position) = (None, None);
    for entry in entries.iter().filter(|entry| entry.verified_at.is_some()).take(MAX_EXTENDED_BACKUPS) {
        let end = entry.chain.end().map(|end| end.seq);
        if next.is_none() || needs_archiving(entry, next) {
            min_position = min_position.into_iter().chain(end).min();
        }
        next = Some(entry.last_gtid());
    }
    min_position.unwrap_or(0)
}

/// Runs the `backup` job once: archives binary logs, creates a backup if the last one is too old, and deletes
/// those that the retention policy no longer keeps. With `test_only`, it only tests the destination and lists
/// its backups. `location` is the destination as the operator wrote it.
///
/// # Errors
/// If the destination cannot be listed. A failure of the backup itself is reported in the returned state.
pub async fn run_scheduled(
    data: &Path,
    destination: &Destination,
    location: &Path,
    every_s: i64,
    test_only: bool,
) -> Result<BackupState, Error> {
    let enrollment = open_identity(data)?.enrollment;
    let uuid = enrollment.ok_or_else(|| Error::Other("this node is not in a cluster".into()))?.cluster;
    if test_only {
        // Test first: a user is waiting, and this is the fastest way to detect an unreachable server.
        super::check_writable(destination).await?;
    }
    let list_own_backups = async || -> Result<Vec<BackupEntry>, Error> {
        let mut entries = super::list(destination).await?.0;
        entries.retain(|entry| entry.manifest.uuid == uuid);
        Ok(entries)
    };
    let newest = |entries: &[BackupEntry]| {
        entries.iter().find(|entry| entry.verified_at.is_some()).map_or(0, |entry| entry.manifest.at)
    };
    let mut entries = list_own_backups().await?;
    // An unmounted drive leaves an empty directory, which is on the same disk as the database.
    let marker_file = data.join(LAST_DESTINATION_FILE);
    let may_be_unmounted = matches!(destination, Destination::Local(_));
    if may_be_unmounted
        && entries.is_empty()
        && fs::read(&marker_file).is_ok_and(|last| last == location.as_os_str().as_encoded_bytes())
    {
        let location = location.display();
        return Err(Error::Other(format!(
            "{location} is empty although this node has stored backups there; mount its drive. If the \
             backups are permanently lost, start again with: elpis backup now --to {location}"
        )));
    }
    let (last, now) = (newest(&entries), jiff::Timestamp::now().as_second());
    let mut state =
        BackupState { verified: Some(last), backups: summarize(&entries), ..BackupState::default() };
    if test_only {
        let count = entries.len();
        let backups = if count == 1 {
            "1 backup of this cluster".to_owned()
        } else {
            format!("{count} backups of this cluster")
        };
        state.done = format!("{} can be used: it contains {backups}", destination.display_name());
        return Ok(state);
    }
    // Archive the binary logs first, because a backup takes a long time.
    let archived = archive_binlogs(data, &mut entries).await;
    let update_state = |state: &mut BackupState, entries: &[BackupEntry]| {
        state.verified = Some(newest(entries));
        state.backups = summarize(entries);
        state.saved = archived_position(entries);
    };
    update_state(&mut state, &entries);
    // The job runs every ten minutes. Starting slightly early keeps the backup from drifting later each day.
    let gap = entries.iter().find(|entry| entry.verified_at.is_some()).filter(|entry| entry.binlogs_lost);
    let due_s = match gap {
        None => every_s,
        Some(entry) if entry.chain.is_empty() => every_s.min(GAP_RETRY_SECS),
        Some(_) => 0,
    };
    if now - last < due_s - EARLY_START_SECS {
        let until = entries.iter().map(BackupEntry::restorable_until).max().unwrap_or(0);
        match archived {
            Ok(()) => {
                state.done = format!(
                    "last backup at {}; changes archived up to {}",
                    format_utc(last),
                    format_utc(until)
                );
            }
            Err(error) => {
                state.failed = format!("cannot archive the changes since the last backup: {error}");
            }
        }
        return Ok(state);
    }
    // If this machine could not verify the newest backup (for example, for lack of disk space), retry until
    // the next backup is due.
    let unverified = entries.into_iter().next().filter(|entry| entry.verified_at.is_none());
    let unverified = unverified.filter(|entry| now - entry.manifest.at < every_s - EARLY_START_SECS);
    let result = async {
        super::prune(destination, &uuid, data).await?;
        let mut entry = match unverified {
            Some(entry) => entry,
            None => back_up(data, destination).await?,
        };
        let verified = super::verify(&mut entry, &[cluster_key(data)?], data).await;
        if entry.corrupt {
            super::discard(&entry, data).await?;
        }
        if let Some(warning) = verified? {
            tracing::warn!("{warning}");
        }
        write_atomic(&marker_file, location.as_os_str().as_encoded_bytes(), 0o600)
            .map_err(|error| Error::File(marker_file.display().to_string(), error))?;
        let removed = super::prune(destination, &uuid, data).await?;
        Ok::<_, Error>(format!(
            "backup {}, {:.1} MiB, verified; {removed} old backups deleted",
            entry.id,
            entry.bytes as f64 / f64::from(1 << 20)
        ))
    };
    match result.await {
        Ok(message) => state.done = message,
        Err(error) => state.failed = format!("{error}"),
    }
    let Ok(mut entries) = list_own_backups().await else {
        return Ok(BackupState { verified: None, backups: Vec::new(), ..state });
    };
    if state.failed.is_empty()
        && let Err(error) = archive_binlogs(data, &mut entries).await
    {
        state.failed = format!("{}; cannot archive the changes since then: {error}", state.done);
    }
    update_state(&mut state, &entries);
    Ok(state)
}

fn summarize(entries: &[BackupEntry]) -> Vec<BackupInfo> {
    let to_summary = |entry: &BackupEntry| BackupInfo {
        id: entry.id.clone(),
        at: entry.manifest.at,
        bytes: entry.bytes,
        verified: entry.verified_at,
        node: entry.manifest.node.clone(),
        until: entry.restorable_until(),
        gap: entry.has_gap(),
    };
    entries.iter().map(to_summary).collect()
}

fn format_utc(seconds: i64) -> String {
    match jiff::Timestamp::from_second(seconds) {
        Ok(time) if seconds > 0 => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        _ => "never".to_owned(),
    }
}
