//! Persists the replication positions of the other members and schedules binary log purges.

use crate::datadir::Folder;
use crate::seed::Given;
use crate::{Error, binlogs};
use elpis_cluster::database::{Applied, Logs, Note, Notes};
use std::fs;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// Interval between purges.
const PACE: Duration = Duration::from_secs(10);
/// Time that a seeded node gets to prepare its copy and start replicating, regardless of how long it was
/// offline. Logs are not purged during this time.
const COPIED: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(super) struct Purging {
    folder: Folder,
    file: PathBuf,
    notes: Notes,
    given: watch::Receiver<Given>,
    last: Instant,
    /// The state of the binary logs at the last check.
    pub(super) logs: Logs,
    task: Option<JoinHandle<Result<binlogs::Purged, Error>>>,
}

impl Purging {
    pub(super) fn new(folder: &Folder, given: watch::Receiver<Given>) -> Purging {
        let file = folder.path("members");
        let notes = read(&fs::read_to_string(&file).unwrap_or_default());
        Purging {
            folder: folder.clone(),
            file,
            notes,
            given,
            last: Instant::now(),
            logs: Logs::default(),
            task: None,
        }
    }

    /// Records the positions reported by the master and, if the server is responsive, purges the logs that no
    /// member needs. If disk space is low, it also purges logs needed by members that are far behind.
    pub(super) async fn step(&mut self, applied: Option<&Applied>, answers: bool, short: bool) {
        if let Some(task) = self.task.take_if(|task| task.is_finished()) {
            match task.await {
                Ok(Ok(purged)) => {
                    self.logs = purged.before;
                    if let Some(said) = purged.said {
                        tracing::info!(short, "{said}");
                    }
                }
                Ok(Err(error)) => tracing::warn!(%error, "failed to purge binary logs; retrying"),
                Err(error) => tracing::warn!(%error, "the binary log purge task was aborted"),
            }
        }
        let Some(applied) = applied.filter(|_| self.last.elapsed() >= PACE && self.task.is_none()) else {
            return;
        };
        self.notes.hear(applied, self.last.elapsed().as_secs());
        self.last = Instant::now();
        if let Err(error) = fs::write(&self.file, write(&self.notes)) {
            // A restarted node daemon would then use outdated positions, which only makes purging more
            // conservative.
            tracing::warn!(%error, file = %self.file.display(), "failed to save the members' replication positions");
        }
        let given = *self.given.borrow();
        let lately = given.under_way || given.last.is_some_and(|last| last.elapsed() < COPIED);
        let waited_for = lately && self.notes.0.values().any(|note| note.away_s > 0);
        if answers && (short || !waited_for) {
            let (socket, data) = (self.folder.socket(), self.folder.data());
            self.task = Some(tokio::spawn(binlogs::purge(socket, data, self.notes.clone(), short)));
        }
    }
}

/// First line of the file, which identifies the format version.
const VERSION: &str = "members 1\n";

/// Serializes one line per member: node ID, position or `-`, and seconds offline.
fn write(notes: &Notes) -> String {
    let seq = |note: &Note| note.seq.map_or_else(|| "-".to_owned(), |seq| seq.to_string());
    let lines = notes.0.iter().map(|(node, note)| format!("{node} {} {}\n", seq(note), note.away_s));
    std::iter::once(VERSION.to_owned()).chain(lines).collect()
}

fn read(text: &str) -> Notes {
    let note = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        let node = words.next()?.parse().ok()?;
        let seq = words.next()?;
        let seq = if seq == "-" { None } else { Some(seq.parse().ok()?) };
        Some((node, Note { seq, away_s: words.next()?.parse().ok()? }))
    };
    // A file with another version is ignored. Nothing is then purged until every member has reported its
    // position.
    Notes(text.strip_prefix(VERSION).unwrap_or_default().lines().filter_map(note).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_come_back_and_half_a_line_does_no_harm() {
        let some = Note { seq: Some(7), away_s: 30 };
        let notes = Notes([(2, some), (3, Note { seq: None, away_s: 5 })].into());
        assert_eq!(read(&write(&notes)), notes);
        assert_eq!(read("members 1\n2 7 30\n3 x 1\n4\n5 9"), Notes([(2, some)].into()));
        assert_eq!(read("members 2\n2 7 30\n"), Notes::default());
    }
}
