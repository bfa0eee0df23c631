//! The state file, and the decisions that need only its content.

use crate::{Level, Updater};
use elpis_agent_protocol::update::{MAX_FAILURE_CHARS, Manifest, UpdateStatus};
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

const STATE_FILE: &str = "state.json";
/// An update is rolled back after this many crashes, each within [`CRASH_INTERVAL_S`] of its start.
pub(crate) const MAX_CRASHES: u32 = 3;
const CRASH_INTERVAL_S: u64 = 600;
/// Room in the state file for a failure's reason.
const SPARE_BYTES: usize = 2 << 10;

/// The state while it cannot be saved, so that the cluster learns of a failure on a full disk too.
static UNSAVED: Mutex<Option<State>> = Mutex::new(None);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    /// The manifests of the last two updates that have passed their trial, oldest first.
    pub(crate) adopted: Vec<String>,
    /// The manifest of an update that is ready for its trial.
    pub(crate) candidate: Option<String>,
    pub(crate) status: UpdateStatus,
    /// The seconds that the candidate has to report.
    pub(crate) trial_s: u64,
    /// The number of failed downloads and interrupted trials of the current request.
    pub(crate) failed_attempts: u32,
    /// The number of recent starts of the newest update that were followed by no orderly exit.
    pub(crate) unfinished_starts: u32,
    /// The time of the last one, in Unix seconds.
    pub(crate) last_start: u64,
    /// The ID of its boot. A power failure is no crash.
    pub(crate) last_boot: String,
}

impl State {
    pub(crate) fn adopt(&mut self, manifest: String) {
        self.adopted.drain(..self.adopted.len().saturating_sub(1));
        self.adopted.push(manifest);
        self.unfinished_starts = 0;
    }

    /// Counts a start of the newest update, unless that has crashed too often. Returns whether it may start.
    pub(crate) fn count_start(&mut self, now: u64, boot: &str) -> bool {
        if now.abs_diff(self.last_start) > CRASH_INTERVAL_S || boot != self.last_boot {
            boot.clone_into(&mut self.last_boot);
            self.unfinished_starts = 0;
        }
        (self.unfinished_starts, self.last_start) = (self.unfinished_starts.saturating_add(1), now);
        self.unfinished_starts <= MAX_CRASHES
    }
}

/// Writes JSON and then blanks, up to `length` bytes.
fn write_padded(mut file: File, content: &[u8], length: usize) -> io::Result<()> {
    let blanks = length.checked_sub(content.len()).ok_or(ErrorKind::StorageFull)?;
    file.write_all(&[content, &vec![b' '; blanks]].concat())?;
    file.sync_all()
}

/// Replaces the state file atomically.
fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let partial = path.with_added_extension("partial");
    write_padded(File::create(&partial)?, content, content.len() + SPARE_BYTES)?;
    fs::rename(partial, path)?;
    path.parent().filter(|_| cfg!(unix)).map_or(Ok(()), |directory| File::open(directory)?.sync_all())
}

/// Rewrites the state file in place, which most file systems allow even when they are full.
fn overwrite(path: &Path, content: &[u8]) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    let length = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
    write_padded(file, content, length)
}

impl Updater {
    /// Reads the state. Without a readable one, the installed version runs, and the cluster offers the update again.
    pub(crate) fn load(&self) -> State {
        if let Some(state) = UNSAVED.lock().unwrap_or_else(PoisonError::into_inner).clone() {
            return state;
        }
        let read = fs::read(self.directory.join(STATE_FILE));
        read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)).unwrap_or_else(|error: io::Error| {
            match error.kind() {
                ErrorKind::NotFound => State::default(),
                _ => {
                    let failure =
                        format!("cannot read {STATE_FILE} in {}: {error}", self.directory.display());
                    State { status: UpdateStatus { request: 0, failure: Some(failure) }, ..State::default() }
                }
            }
        })
    }

    /// Returns whether the state was saved.
    pub(crate) fn save(&self, state: &State) -> bool {
        let path = self.directory.join(STATE_FILE);
        let write = || -> io::Result<()> {
            let content = serde_json::to_vec(state)?;
            fs::create_dir_all(&self.directory)?;
            replace(&path, &content).or_else(|error| overwrite(&path, &content).or(Err(error)))
        };
        let log = |error: &io::Error| {
            (self.log)(
                Level::Error,
                &format!("cannot write {}: {error}; check the free disk space", path.display()),
            );
        };
        let is_saved = write().inspect_err(log).is_ok();
        *UNSAVED.lock().unwrap_or_else(PoisonError::into_inner) = (!is_saved).then(|| state.clone());
        is_saved
    }

    pub(crate) fn fail(&self, state: &mut State, reason: &str) {
        (self.log)(Level::Error, reason);
        state.status.failure = Some(reason.chars().take(MAX_FAILURE_CHARS).collect());
    }

    /// Deletes the programs that the state does not refer to.
    pub(crate) fn prune(&self, state: &State) {
        let manifests =
            state.adopted.iter().chain(&state.candidate).filter_map(|text| Manifest::parse(text).ok());
        let kept = Vec::from_iter(manifests.map(|manifest| self.directory.join(manifest.version)));
        let paths = fs::read_dir(&self.directory).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in paths.filter(|path| path.is_dir() && !kept.contains(path)) {
            if let Err(error) = fs::remove_dir_all(&path) {
                (self.log)(Level::Error, &format!("cannot delete {}: {error}", path.display()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_crashes_in_quick_succession_end_an_update() {
        let mut state = State::default();
        assert!((1..=10).all(|day| state.count_start(day * 86_400, "a")));
        assert_eq!(
            [10, 20, 30].map(|seconds| state.count_start(864_000 + seconds, "a")),
            [true, true, false]
        );
        assert!(state.count_start(864_040, "b"));
    }

    #[test]
    fn keeps_one_previous_update() {
        let mut state = State::default();
        ["a", "b", "c"].into_iter().for_each(|manifest| state.adopt(manifest.to_owned()));
        assert_eq!(state.adopted, ["b", "c"]);
    }
}
