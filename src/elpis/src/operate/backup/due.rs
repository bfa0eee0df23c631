//! The cluster's own backups: what the job `backup` has a node agent do, in a process of its own.

use super::{Plain, back_up, mib, readers, secrets, shelf};
use crate::cli;
use crate::operate::time;
use anyhow::{Context, Result, ensure};
use elpis_cluster::agent::backup::Maker;
use elpis_cluster::identity::Identity;
use elpis_database::backup::{self, Entry, Gtid, Place as Shelf, Saved};
use elpis_node_api::durable::write_whole;
use elpis_node_api::{BackupOrder, BackupSeen, BackupState};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

/// In a node's data folder: where it has made backups.
const KNOWN: &str = "backup-folder";
/// So many seconds before its time a backup is made.
const EARLY: i64 = 300;
/// A backup that nothing could follow is replaced after so long: the next one may fare no better.
const AGAIN: i64 = 3600;

/// Has the node agent make backups: each by a process of its own, which stands back behind the servers.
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

/// A process that is told to end when nobody waits for it any more: it removes what it has begun.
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
    let why = said.trim().lines().last().unwrap_or("it ended without a word");
    ensure!(done.status.success(), "{}", why.trim_start_matches("elpis: "));
    Ok(serde_json::from_slice(&done.stdout)?)
}

/// Backups that are continued, each up to the next one; by hand several can be made between two looks.
const CONTINUED: usize = 4;

/// Whether something is still to be saved after a backup. `next`: where the next one begins; `None` = it is the newest.
fn is_open(entry: &Entry, next: Option<Option<Gtid>>) -> bool {
    let (Some(end), false) = (entry.chain.end(), entry.lost) else { return false };
    next.is_none_or(|begin| begin.is_some_and(|begin| end.seq < begin.seq))
}

/// Saves what was written since the last look beside the newest backup; those before it are completed up to the next one.
async fn keep_up(data: &Path, entries: &mut [Entry]) -> Result<()> {
    let verified = entries.iter_mut().filter(|entry| entry.verified.is_some());
    let mut verified: Vec<&mut Entry> = verified.take(CONTINUED).collect();
    if verified.is_empty() {
        return Ok(());
    }
    let (readers, _) = readers(data).await?;
    // The oldest first: its logs go first.
    for at in (0..verified.len()).rev() {
        let next = at.checked_sub(1).map(|newer| verified[newer].begin());
        let entry = &mut *verified[at];
        if is_open(entry, next)
            && let Saved::Gap(why) = backup::save(data, entry, &readers, next.flatten()).await.plain()?
        {
            tracing::warn!(backup = entry.id, why, "what was written after it is lost");
        }
    }
    Ok(())
}

/// The last transaction up to which all is saved that still can be.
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

/// What the job `backup` wants: what was written is saved, there is a backup that is not too old, and no more of them than the
/// rule keeps.
pub(super) async fn due(data: &Path, to: &Path, every_s: i64, look: bool) -> Result<BackupState> {
    let uuid = Identity::open(data)?.place.context("this node belongs to no cluster")?.cluster;
    let shelf = shelf(to, &cli::Opens::default(), Some(data)).await?;
    if look {
        // First: a person waits, and this says soonest that a server does not answer.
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
    // A drive that is not mounted leaves an empty folder, on the disk of the database itself.
    let known = data.join(KNOWN);
    let may_be_unmounted = matches!(shelf, Shelf::Folder(_));
    ensure!(
        !may_be_unmounted
            || !entries.is_empty()
            || fs::read(&known).ok().as_deref() != Some(to.as_os_str().as_encoded_bytes()),
        "{} is empty, and this node has made backups there: mount its drive. If they are gone for good, begin anew with: \
         elpis backup now --to {}",
        to.display(),
        to.display()
    );
    let (last, now) = (newest(&entries), jiff::Timestamp::now().as_second());
    let mut state = BackupState { verified: Some(last), backups: seen(&entries), ..BackupState::default() };
    if look {
        let count = entries.len();
        let backups = if count == 1 {
            "1 backup of this cluster lies".to_owned()
        } else {
            format!("{count} backups of this cluster lie")
        };
        state.done = format!("{} can be used: {backups} there", shelf.shown());
        return Ok(state);
    }
    // First: a backup takes its time.
    let kept = keep_up(data, &mut entries).await;
    let follow = |state: &mut BackupState, entries: &[Entry]| {
        state.verified = Some(newest(entries));
        state.backups = seen(entries);
        state.saved = saved(entries);
    };
    follow(&mut state, &entries);
    // The job looks every ten minutes: one a little early is better than one that is later each day.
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
                    "the last backup is of {}, and what was written until {} is saved",
                    time::show(last),
                    time::show(until)
                );
            }
            Err(error) => {
                state.failed = format!("what was written since the last backup is not saved: {error:#}");
            }
        }
        return Ok(state);
    }
    // One that this machine could not verify, for want of room perhaps, is tried again until the next one is due.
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
            "backup {}, {}, verified; {removed} old ones removed",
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
        state.failed = format!("{}; what was written since is not saved: {error:#}", state.done);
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
