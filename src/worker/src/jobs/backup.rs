//! The `backup` job: starts backups when they are due, and raises an event when one is overdue. The node
//! daemon creates the backup, because the worker may read neither the database files nor the cluster key.

use super::events::event;
use crate::{Job, Needs, Outcome, Run, Schedule};
use elpis_monitor::{Event, Severity};
use elpis_node_api::{BackupSeen, BackupState};
use elpis_store::{Backups, Store, StoreError};
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::sleep;

const HOUR: i64 = 3600;
/// Interval between checks of whether the backup has finished.
const LOOK: Duration = Duration::from_secs(2);
/// Interval between repeated events about an overdue backup, in seconds.
const AGAIN: i64 = 24 * HOUR;
/// Maximum number of backups listed in the console; more than the retention policy keeps.
const SHOWN: usize = 50;

pub(super) struct Backup;

impl Job for Backup {
    fn name(&self) -> &'static str {
        "backup"
    }

    fn description(&self) -> &'static str {
        "Archives binary logs, creates a full database backup when one is due, and deletes expired \
         backups"
    }

    fn schedule(&self) -> Schedule {
        // Each run checks whether a full backup is due.
        Schedule { every_s: 600, again_s: 900, settle_s: 60 }
    }

    fn needs(&self) -> Needs {
        Needs { connections: 1, limit: Duration::from_secs(12 * 3600) }
    }

    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        Box::pin(see_to_it(run))
    }
}

/// The job's persisted state. It is stored as JSON, so fields may be added but never changed. Times are Unix
/// seconds; 0 means never.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Memory {
    /// When the job first saw that backups are configured.
    since: i64,
    /// Time of the latest verified backup.
    verified: i64,
    /// When an overdue backup was last reported.
    told: i64,
    /// Backups found at the destination by the last run, for display in the console.
    backups: Vec<BackupSeen>,
    /// Number of the last transaction archived at the destination. Each node's supervisor reads it and
    /// retains the later binary logs.
    saved: u64,
}

impl Memory {
    /// Returns the next state, and the event to raise, if any, for the observed backup state. Pure.
    fn next(&self, backups: &Backups, state: &BackupState, now: i64) -> (Memory, Option<(Severity, String)>) {
        let since = if self.since == 0 { now } else { self.since };
        let verified = state.verified.unwrap_or(self.verified);
        let late = now - verified.max(since) > backups.late_after_s();
        let seen = if state.verified.is_some() { &state.backups } else { &self.backups };
        let seen = seen.iter().take(SHOWN).cloned().collect();
        let saved = if state.verified.is_some() { state.saved } else { self.saved };
        let told = if late { self.told } else { 0 };
        let next = Memory { since, verified, told, backups: seen, saved };
        if late && now - self.told >= AGAIN {
            let age = match verified {
                0 => "there is no verified backup".to_owned(),
                _ => format!("the last verified backup is {} hours old", (now - verified) / HOUR),
            };
            let why = if state.failed.is_empty() { String::new() } else { format!(": {}", state.failed) };
            let text = format!("{age} (backups are scheduled every {} hours){why}", backups.hours);
            return (Memory { told: now, ..next }, Some((Severity::Critical, text)));
        }
        let again = self.told != 0 && !late;
        (next, again.then(|| (Severity::Normal, "a new verified backup is available".to_owned())))
    }
}

/// Returns when the job first saw that backups are configured, and the time of the latest verified backup.
pub(super) async fn progress(store: &Store) -> Result<(Option<i64>, Option<i64>), StoreError> {
    let memory: Memory = serde_json::from_str(&store.job_memory(Backup.name()).await?).unwrap_or_default();
    let known = |time: i64| (time > 0).then_some(time);
    Ok((known(memory.since), known(memory.verified)))
}

async fn see_to_it(run: Run) -> Outcome {
    let backups = run.store.backups().await?;
    let Some(held) = run.store.recall(&run.writer).await? else {
        return Ok("waiting for `elpis database migrate` to create the required tables".to_owned());
    };
    let memory: Memory = serde_json::from_str(&held).unwrap_or_default();
    if backups.folder.is_empty() {
        if memory != Memory::default() {
            run.store.record_events(&run.writer, &[], "").await?;
        }
        return Ok("backups are not configured; enable them with `elpis settings set --backup-destination \
             DESTINATION`"
            .to_owned());
    }
    // A manually requested run always creates a backup, regardless of the age of the last one.
    let every_s = if run.asked { 0 } else { i64::from(backups.hours) * HOUR };
    let state = loop {
        match run.link.back_up(run.now, &backups.folder, every_s).await {
            Ok(state) if state.running => sleep(LOOK).await,
            Ok(state) => break state,
            Err(error) => break BackupState { failed: error.to_string(), ..BackupState::default() },
        }
    };
    let now = run.now_ms().div_euclid(1000);
    let (next, news) = memory.next(&backups, &state, now);
    if next != memory {
        // An overdue event stays open until an operator validates it.
        let event = |(severity, text)| Event {
            validated: severity == Severity::Normal,
            ..event(severity, text, now)
        };
        let events: Vec<Event> = news.into_iter().map(event).collect();
        run.store.record_events(&run.writer, &events, &serde_json::to_string(&next)?).await?;
    }
    if state.failed.is_empty() { Ok(state.done) } else { Err(state.failed.into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_that_is_missing_is_said_once_a_day_and_its_return_once() {
        let state = |verified: Option<i64>, failed: &str| BackupState {
            verified,
            failed: failed.to_owned(),
            ..BackupState::default()
        };
        let (start, mut memory) = (1_000_000, Memory::default());
        // (hours since the start, time of the latest backup in hours, error, expected event text)
        for (at, newest, failed, said) in [
            (0, Some(None), "", ""),
            (24, Some(None), "full", ""),
            (
                32,
                Some(None),
                "full",
                "there is no verified backup (backups are scheduled every 24 hours): full",
            ),
            (33, Some(None), "full", ""),
            (
                57,
                Some(None),
                "full",
                "there is no verified backup (backups are scheduled every 24 hours): full",
            ),
            (58, Some(Some(58)), "", "a new verified backup is available"),
            (59, Some(Some(58)), "", ""),
            (88, None, "gone", ""),
            (
                90,
                None,
                "gone",
                "the last verified backup is 32 hours old (backups are scheduled every 24 hours): gone",
            ),
        ] {
            let verified = newest.map(|newest: Option<i64>| newest.map_or(0, |newest| start + newest * HOUR));
            let (next, news) = memory.next(&Backups::default(), &state(verified, failed), start + at * HOUR);
            assert_eq!(news.map(|news| news.1).unwrap_or_default(), said, "after {at} hours");
            memory = next;
        }
    }
}
