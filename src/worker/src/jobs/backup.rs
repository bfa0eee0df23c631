//! Sees to it that there is a backup that is not older than it should be, and says so when there is none. The node agent
//! makes it: the worker may not read the database's files, nor the key.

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
/// How often it asks whether the backup is made.
const LOOK: Duration = Duration::from_secs(2);
/// What is missing is said again after so long.
const AGAIN: i64 = 24 * HOUR;
/// Backups that the console lists: more than the rule keeps.
const SHOWN: usize = 50;

pub(super) struct Backup;

impl Job for Backup {
    fn name(&self) -> &'static str {
        "backup"
    }

    fn description(&self) -> &'static str {
        "Saves what was written, backs the whole database up when it is time, and removes old backups"
    }

    fn schedule(&self) -> Schedule {
        // It looks whether one is due.
        Schedule { every_s: 600, again_s: 900, settle_s: 60 }
    }

    fn needs(&self) -> Needs {
        Needs { connections: 1, limit: Duration::from_secs(12 * 3600) }
    }

    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        Box::pin(see_to_it(run))
    }
}

/// What the job remembers; stored as JSON: fields are added, never changed. Unix seconds, 0 = never.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Memory {
    /// Since when backups are wanted.
    since: i64,
    /// Of the newest one that was verified.
    verified: i64,
    /// When it was said last that there is none.
    told: i64,
    /// What lay there at the last look: the console shows it.
    backups: Vec<BackupSeen>,
    /// Number of the last transaction that is saved there. Each node's supervisor reads it and keeps the binary logs after it.
    saved: u64,
}

impl Memory {
    /// What follows from a look at the backups. PURE.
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
            let text = format!("{age}, and there should be one every {}{why}", backups.hours);
            return (Memory { told: now, ..next }, Some((Severity::Critical, text)));
        }
        let again = self.told != 0 && !late;
        (next, again.then(|| (Severity::Normal, "there is a new verified backup".to_owned())))
    }
}

/// When the job first saw that backups are configured, and the time of the latest verified one.
pub(super) async fn progress(store: &Store) -> Result<(Option<i64>, Option<i64>), StoreError> {
    let memory: Memory = serde_json::from_str(&store.job_memory(Backup.name()).await?).unwrap_or_default();
    let known = |time: i64| (time > 0).then_some(time);
    Ok((known(memory.since), known(memory.verified)))
}

async fn see_to_it(run: Run) -> Outcome {
    let backups = run.store.backups().await?;
    let Some(held) = run.store.recall(&run.writer).await? else {
        return Ok("waits: `elpis database migrate` makes the tables that it needs".to_owned());
    };
    let memory: Memory = serde_json::from_str(&held).unwrap_or_default();
    if backups.folder.is_empty() {
        if memory != Memory::default() {
            run.store.record_events(&run.writer, &[], "").await?;
        }
        return Ok(
            "no backups are wanted: `elpis settings set --backup-folder PLACE` changes that".to_owned()
        );
    }
    // Whoever asks for a run wants a backup, not a look at the last one.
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
        // Whoever is asked to look at it says when that is done.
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
        // (hours since the start, newest backup in hours, why it failed) -> what is said
        for (at, newest, failed, said) in [
            (0, Some(None), "", ""),
            (24, Some(None), "full", ""),
            (32, Some(None), "full", "there is no verified backup, and there should be one every 24: full"),
            (33, Some(None), "full", ""),
            (57, Some(None), "full", "there is no verified backup, and there should be one every 24: full"),
            (58, Some(Some(58)), "", "there is a new verified backup"),
            (59, Some(Some(58)), "", ""),
            (88, None, "gone", ""),
            (
                90,
                None,
                "gone",
                "the last verified backup is 32 hours old, and there should be one every 24: gone",
            ),
        ] {
            let verified = newest.map(|newest: Option<i64>| newest.map_or(0, |newest| start + newest * HOUR));
            let (next, news) = memory.next(&Backups::default(), &state(verified, failed), start + at * HOUR);
            assert_eq!(news.map(|news| news.1).unwrap_or_default(), said, "after {at} hours");
            memory = next;
        }
    }
}
