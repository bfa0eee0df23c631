//! The remote configuration in the state directory. A new one is verified, then its files are downloaded, then it
//! runs on trial. Until it has passed, the previous one and its files stay available.

pub(crate) mod collections;
pub(crate) mod trial;

use crate::config_file::ConfigFile;
use crate::enrollment::Enrolled;
use crate::{log, state_file};
use anyhow::{Context, Result, ensure};
use elpis_agent_config::{REMOTE_FILE, Severity};
use elpis_agent_protocol::messages::ConfigStatus;
use elpis_agent_protocol::remote_config::{self, MAX_TEXT_BYTES, RemoteConfig};
use elpis_agent_protocol::{PublicKey, sha256_hex};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

const STATE_FILE: &str = "remote-config.json";
const COLLECTIONS_DIR: &str = "collections";
const MAX_FAILURE_CHARS: usize = 500;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    /// The agent's key. A new enrollment starts without a remote configuration.
    key: Option<PublicKey>,
    running: Option<RemoteConfig>,
    /// A verified configuration that has not passed its trial.
    candidate: Option<RemoteConfig>,
    /// Whether all of the candidate's files are installed.
    is_candidate_complete: bool,
    /// The highest `issued_ms` that has been verified.
    newest_issued_ms: i64,
    received_sha256: Option<String>,
    failure: Option<String>,
}

impl State {
    fn complete_candidate(&self) -> Option<&RemoteConfig> {
        self.candidate.as_ref().filter(|_| self.is_candidate_complete)
    }

    /// Records a failure, and logs it unless it is unchanged.
    fn fail(&mut self, reason: &str) {
        let reason: String = reason.chars().take(MAX_FAILURE_CHARS).collect();
        if self.failure.as_ref() != Some(&reason) {
            log::error(format!("remote configuration: {reason}"));
            self.failure = Some(reason);
        }
    }
}

/// Checks a configuration whose signature is valid.
fn validate(config: &RemoteConfig, agent_name: &str, newest_issued_ms: i64) -> Result<()> {
    ensure!(
        config.agent.to_lowercase() == agent_name.to_lowercase(),
        "it is for the agent {}; enroll this agent again",
        config.agent
    );
    ensure!(
        config.issued_ms >= newest_issued_ms,
        "it is older than one that this agent has already received; save it again in the console"
    );
    ensure!(config.text.as_ref().map_or(0, String::len) <= MAX_TEXT_BYTES, "it is too large; shorten it");
    collections::validate(&config.files)
}

/// Deletes the saved configuration and its files. The agent downloads and verifies them again.
pub(crate) fn discard(state_dir: &Path) -> std::io::Result<()> {
    state_file::remove(&state_dir.join(STATE_FILE))?;
    state_file::unless_missing(std::fs::remove_dir_all(state_dir.join(COLLECTIONS_DIR)))
}

/// The state of the remote configuration, shared by the main loop and the control thread.
pub(crate) struct RemoteStore {
    state_dir: PathBuf,
    state: Mutex<State>,
}

impl RemoteStore {
    /// Reads the saved state. If it is unreadable, the agent starts with its own file and downloads the configuration again.
    pub(crate) fn load(state_dir: &Path, enrolled: &Enrolled) -> Result<RemoteStore> {
        let key = Some(enrolled.key.public_key());
        let saved = state_file::read::<State>(&state_dir.join(STATE_FILE)).unwrap_or_else(|error| {
            log::error(format!("{error:#}"));
            None
        });
        let state = saved.filter(|state| state.key == key).unwrap_or(State { key, ..State::default() });
        Ok(RemoteStore { state_dir: std::path::absolute(state_dir)?, state: Mutex::new(state) })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Saves the state. On a full disk, it stays valid until the agent stops. Returns whether it was saved.
    fn save(&self, state: &State) -> bool {
        state_file::write(&self.state_dir.join(STATE_FILE), state)
            .inspect_err(|error| log::error(format!("{error:#}")))
            .is_ok()
    }

    fn files_of(&self, config: &RemoteConfig) -> PathBuf {
        self.state_dir.join(COLLECTIONS_DIR).join(config.issued_ms.to_string())
    }

    pub(crate) fn status(&self, is_allowed: bool) -> ConfigStatus {
        let state = self.lock();
        let running = state.running.as_ref().filter(|config| is_allowed && config.text.is_some());
        ConfigStatus {
            is_disabled_locally: !is_allowed,
            running_version: running.map(|config| config.version),
            received_sha256: state.received_sha256.clone(),
            failure: state.failure.clone().filter(|_| is_allowed),
            ..ConfigStatus::default()
        }
    }

    /// Verifies a configuration that a server offers, and makes it the candidate. An offer during a trial is ignored;
    /// the server repeats it.
    pub(crate) fn receive(&self, encrypted: &[u8], enrolled: &Enrolled) {
        let (mut state, sha256) = (self.lock(), Some(sha256_hex(encrypted)));
        if state.received_sha256 == sha256 || state.complete_candidate().is_some() {
            return;
        }
        let (registration, text) = (enrolled.registration(), String::from_utf8_lossy(encrypted));
        let decrypt = |key| remote_config::decrypt(&text, &enrolled.decryption_key, key);
        // The cluster may have switched to its next key since the last check-in.
        let verified = decrypt(&registration.authority_key)
            .or_else(|error| {
                registration
                    .trusted_keys
                    .iter()
                    .find_map(|keys| decrypt(&keys.authority_key).ok())
                    .ok_or(error)
            })
            .context("refused a configuration that failed verification")
            .and_then(|config| {
                validate(&config, &registration.name, state.newest_issued_ms)
                    .with_context(|| format!("refused version {}", config.version))
                    .map(|()| config)
            });
        (state.received_sha256, state.failure) = (sha256, None);
        match verified {
            Ok(config) => {
                state.newest_issued_ms = config.issued_ms;
                let is_running = state.running.as_ref() == Some(&config);
                (state.candidate, state.is_candidate_complete) = ((!is_running).then_some(config), false);
            }
            Err(error) => state.fail(&format!("{error:#}")),
        }
        self.save(&state);
    }

    /// Installs the candidate's missing files with `download`. Returns whether the candidate has become ready for its
    /// trial. After a failure, the next call continues.
    pub(crate) fn install_files(&self, download: &mut collections::Download<'_>) -> bool {
        let state = self.lock();
        let Some(candidate) = state.candidate.clone().filter(|_| !state.is_candidate_complete) else {
            return false;
        };
        let (dir, running_dir) =
            (self.files_of(&candidate), state.running.as_ref().map(|config| self.files_of(config)));
        drop(state);
        collections::prune(&self.state_dir.join(COLLECTIONS_DIR), &[Some(&dir), running_dir.as_deref()]);
        let result = collections::install(&candidate.files, &dir, running_dir.as_deref(), download);
        let mut state = self.lock();
        match &result {
            Ok(()) => (state.is_candidate_complete, state.failure) = (true, None),
            Err(error) => {
                state.fail(&format!("version {} is waiting for its files: {error:#}", candidate.version));
            }
        }
        self.save(&state);
        result.is_ok()
    }

    fn apply(&self, file: &ConfigFile, config: Option<&RemoteConfig>) -> ConfigFile {
        file.with_remote(
            config.filter(|_| file.allows_remote()).map(|config| (config, self.files_of(config))),
        )
    }

    /// Returns the file with the configuration that has passed its trial.
    pub(crate) fn apply_running(&self, file: &ConfigFile) -> ConfigFile {
        self.apply(file, self.lock().running.as_ref())
    }

    /// Returns the file with the newest usable configuration, and whether that one needs a trial.
    pub(crate) fn apply_newest(&self, file: &ConfigFile) -> (ConfigFile, bool) {
        let candidate = self.lock().complete_candidate().filter(|_| file.allows_remote()).cloned();
        if let Some(candidate) = candidate {
            let merged = self.apply(file, Some(&candidate));
            let error = merged.config.diagnostics.iter().find(|diagnostic| {
                diagnostic.severity == Severity::Error && diagnostic.file.as_deref() == Some(REMOTE_FILE)
            });
            match error {
                None => return (merged, true),
                Some(error) => self.end_trial(Err(format!("line {}: {}", error.line, error.message))),
            }
        }
        (self.apply_running(file), false)
    }

    pub(crate) fn begin_trial(&self) {
        trial::mark(&self.state_dir);
    }

    /// Adopts the candidate, or discards it for the given reason.
    pub(crate) fn end_trial(&self, result: Result<(), String>) {
        let mut state = self.lock();
        let is_complete = std::mem::take(&mut state.is_candidate_complete);
        if let Some(candidate) = state.candidate.take_if(|_| is_complete) {
            match result {
                Ok(()) => {
                    log::info(match candidate.text {
                        Some(_) => format!("remote configuration: applied version {}", candidate.version),
                        None => "remote configuration: switched off in the console".to_owned(),
                    });
                    state.running = Some(candidate);
                }
                Err(reason) => state.fail(&format!("rolled back version {}: {reason}", candidate.version)),
            }
            // The previous files are still needed if a restart would return to them.
            if self.save(&state) {
                let running_dir = state.running.as_ref().map(|config| self.files_of(config));
                collections::prune(&self.state_dir.join(COLLECTIONS_DIR), &[running_dir.as_deref()]);
            }
        }
        trial::unmark(&self.state_dir);
    }

    /// Discards a candidate during whose trial the previous process ended unexpectedly.
    pub(crate) fn recover_from_crash(&self) {
        if trial::is_marked(&self.state_dir) {
            let reason =
                "the agent ended unexpectedly during its first run; check its commands and save it again";
            self.end_trial(Err(reason.to_owned()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refuses_other_agents_and_older_configurations() {
        let config = RemoteConfig { agent: "Web-1".into(), issued_ms: 5, ..RemoteConfig::default() };
        assert!(validate(&config, "web-1", 5).is_ok());
        assert!(validate(&config, "web-2", 5).is_err());
        assert!(validate(&config, "web-1", 6).is_err());
    }
}
