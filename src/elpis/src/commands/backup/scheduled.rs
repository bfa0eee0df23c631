//! Scheduled backups, which the node daemon runs in a child process at the request of the `backup` job.

use super::{Plain, back_up, mib, readers, secrets, shelf};
use crate::cli;
use crate::commands::time;
use anyhow::{Context, Result, ensure};
use elpis_cluster::daemon::backup::Maker;
use elpis_cluster::identity::Identity;
use elpis_database::backup::{self, Entry, Gtid, Place as Shelf, Saved};
use elpis_node_api::atomic_file::write_whole;
use elpis_node_api::{BackupOrder, BackupSeen, BackupState};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// File in a node's data directory that records the destination of the node's last backup.
const KNOWN: &str = "backup-folder";
/// Seconds by which a backup may start before it is due.
const EARLY: i64 = 300;
/// Seconds after which a backup is replaced if no binary logs could be archived after it. The delay exists
/// because the next backup may have the same problem.
const AGAIN: i64 = 3600;

/// Returns the callback with which the node daemon runs backups. Each runs in its own process, at a lower
/// priority than the services.
pub(crate) fn maker(data: PathBuf) -> Maker {
    let left = data.clone();
    std::thread::spawn(move || backup::clear(&left));
    Maker::new(move |order| {
        let data = data.clone();
        async move {
            let made = due_elsewhere(&data, &order).await;
            made.unwrap_or_else(|error| BackupState {
                failed: format!("{error:#}"),
                ..BackupState::default()
            })
        }
    })
}

/// Sends SIGTERM to the child process on drop, so that a cancelled backup removes its partial output.
struct Told(Option<u32>);

impl Drop for Told {
    fn drop(&mut self) {
        if let Some(pid) = self.0.and_then(|pid| i32::try_from(pid).ok()) {
            let _ =
                nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid), nix::sys::signal::Signal::SIGTERM);
        }
    }
}

async fn due_elsewhere(data: &Path, order: &BackupOrder) -> Result<BackupState> {
    let mut command = tokio::process::Command::new(elpis_database::program("nice").plain()?);
    command.args(["-n", "10"]).arg(std::env::current_exe()?).args(["backup", "due", "--data"]).arg(data);
    command.args(["--to", &order.folder, "--every", &order.every_s.to_string()]);
    command.args(order.look.then_some("--look"));
    command.env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = command.spawn()?;
    let mut told = Told(child.id());
    let done = child.wait_with_output().await;
    told.0 = None;
    let done = done?;
    let said = String::from_utf8_lossy(&done.stderr);
    let why = said.trim().lines().last().unwrap_or("the backup process exited without an error message");
    ensure!(done.status.success(), "{}", why.trim_start_matches("elpis: "));
    Ok(serde_json::from_slice(&done.stdout)?)
}

/// Number of recent backups whose binary log archive is extended up to the next backup. Several manual
/// backups can be created between two runs of the job.
const CONTINUED: usize = 4;

/// Returns whether binary logs remain to be archived for a backup. `next` is the position at which the next
/// backup starts, or `None` if this is the newest.
fn is_open(entry: &Entry, next: Option<Option<Gtid>>) -> bool {
    let (Some(end), false) = (entry.chain.end(), entry.lost) else { return false };
    next.is_none_or(|begin| begin.is_some_and(|begin| end.seq < begin.seq))
}

/// Archives the binary logs written since the last run next to the newest backup, and completes the archive
/// of each older backup up to its successor.
async fn keep_up(data: &Path, entries: &mut [Entry]) -> Result<()> {
    let verified = entries.iter_mut().filter(|entry| entry.verified.is_some());
    let mut verified: Vec<&mut Entry> = verified.take(CONTINUED).collect();
    if verified.is_empty() {
        return Ok(());
    }
    let (readers, _) = readers(data).await?;
    // Start with the oldest backup, because its binary logs are purged first.
    for at in (0..verified.len()).rev() {
        let next = at.checked_sub(1).map(|newer| verified[newer].begin());
        let entry = &mut *verified[at];
        if is_open(entry, next)
            && let Saved::Gap(why) = backup::save(data, entry, &readers, next.flatten()).await.plain()?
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
fn saved(entries: &[Entry]) -> u64 {
    let (mut next, mut least) = (None, None);
    for entry in entries.iter().filter(|entry| entry.verified.is_some()).take(CONTINUED) {
        let end = entry.chain.end().map(|end| end.seq);
        if next.is_none() || is_open(entry, next) {
            least = least.into_iter().chain(end).min();
        }
        next = Some(entry.begin());
    }
    least.unwrap_or(0)
}

/// Runs the `backup` job once: archives binary logs, creates a backup if the last one is too old, and deletes
/// those that the retention policy no longer keeps. With `test_only`, it only tests the destination and lists
/// its backups.
pub(super) async fn due(data: &Path, to: &Path, every_s: i64, look: bool) -> Result<BackupState> {
    let uuid = Identity::open(data)?.place.context("this node is not in a cluster")?.cluster;
    let shelf = shelf(to, &cli::Opens::default(), Some(data)).await?;
    if look {
        // Test first: a user is waiting, and this is the fastest way to detect an unreachable server.
        backup::try_out(&shelf).await.plain()?;
    }
    let own = async || -> Result<Vec<Entry>> {
        let mut entries = backup::list(&shelf).await.plain()?.0;
        entries.retain(|entry| entry.manifest.uuid == uuid);
        Ok(entries)
    };
    let newest = |entries: &[Entry]| {
        entries.iter().find(|entry| entry.verified.is_some()).map_or(0, |entry| entry.manifest.at)
    };
    let mut entries = own().await?;
    // An unmounted drive leaves an empty directory, which is on the same disk as the database.
    let known = data.join(KNOWN);
    let may_be_unmounted = matches!(shelf, Shelf::Folder(_));
    ensure!(
        !may_be_unmounted
            || !entries.is_empty()
            || fs::read(&known).ok().as_deref() != Some(to.as_os_str().as_encoded_bytes()),
        "{} is empty although this node has stored backups there; mount its drive. If the backups are \
         permanently lost, start again with: elpis backup now --to {}",
        to.display(),
        to.display()
    );
    let (last, now) = (newest(&entries), jiff::Timestamp::now().as_second());
    let mut state = BackupState { verified: Some(last), backups: seen(&entries), ..BackupState::default() };
    if look {
        let count = entries.len();
        let backups = if count == 1 {
            "1 backup of this cluster".to_owned()
        } else {
            format!("{count} backups of this cluster")
        };
        state.done = format!("{} can be used: it contains {backups}", shelf.shown());
        return Ok(state);
    }
    // Archive the binary logs first, because a backup takes a long time.
    let kept = keep_up(data, &mut entries).await;
    let follow = |state: &mut BackupState, entries: &[Entry]| {
        state.verified = Some(newest(entries));
        state.backups = seen(entries);
        state.saved = saved(entries);
    };
    follow(&mut state, &entries);
    // The job runs every ten minutes. Starting slightly early keeps the backup from drifting later each day.
    let gap = entries.iter().find(|entry| entry.verified.is_some()).filter(|entry| entry.lost);
    let due_s = match gap {
        None => every_s,
        Some(entry) if entry.chain.is_empty() => every_s.min(AGAIN),
        Some(_) => 0,
    };
    if now - last < due_s - EARLY {
        let until = entries.iter().map(Entry::until).max().unwrap_or(0);
        match kept {
            Ok(()) => {
                state.done = format!(
                    "last backup at {}; changes archived up to {}",
                    time::show(last),
                    time::show(until)
                );
            }
            Err(error) => {
                state.failed = format!("cannot archive the changes since the last backup: {error:#}");
            }
        }
        return Ok(state);
    }
    // If this machine could not verify the newest backup (for example, for lack of disk space), retry until
    // the next backup is due.
    let waits = entries.into_iter().next().filter(|entry| entry.verified.is_none());
    let waits = waits.filter(|entry| now - entry.manifest.at < every_s - EARLY);
    let made = async {
        backup::tidy(&shelf, &uuid, data).await.plain()?;
        let mut entry = match waits {
            Some(entry) => entry,
            None => back_up(data, &shelf, false).await?,
        };
        let verified = backup::verify(&mut entry, &secrets(data, None)?, data).await.plain();
        if entry.bad {
            backup::discard(&entry, data).await.plain()?;
        }
        verified?;
        write_whole(&known, to.as_os_str().as_encoded_bytes(), 0o600)?;
        let removed = backup::tidy(&shelf, &uuid, data).await.plain()?;
        Ok::<_, anyhow::Error>(format!(
            "backup {}, {}, verified; {removed} old backups deleted",
            entry.id,
            mib(entry.bytes)
        ))
    };
    match made.await {
        Ok(done) => state.done = done,
        Err(error) => state.failed = format!("{error:#}"),
    }
    let Ok(mut entries) = own().await else {
        return Ok(BackupState { verified: None, backups: Vec::new(), ..state });
    };
    if state.failed.is_empty()
        && let Err(error) = keep_up(data, &mut entries).await
    {
        state.failed = format!("{}; cannot archive the changes since then: {error:#}", state.done);
    }
    follow(&mut state, &entries);
    Ok(state)
}

fn seen(entries: &[Entry]) -> Vec<BackupSeen> {
    let one = |entry: &Entry| BackupSeen {
        id: entry.id.clone(),
        at: entry.manifest.at,
        bytes: entry.bytes,
        verified: entry.verified,
        node: entry.manifest.node.clone(),
        until: entry.until(),
        gap: entry.gap(),
    };
    entries.iter().map(one).collect()
}
