//! Receives an update while the current version keeps working.

use crate::launch::{describe, run_until};
use crate::state::State;
use crate::{Level, Release, Updater};
use elpis_agent_protocol::update::{PACKAGES_PREFIX, UpdateOffer, UpdateStatus, is_newer};
use std::fs::{self, File};
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

/// A request fails after this many failed downloads or interrupted trials.
const MAX_ATTEMPTS: u32 = 3;
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// An accepted update, whose program the caller fetches.
#[derive(Clone, Debug)]
pub struct Download {
    manifest: String,
    release: Release,
}

impl Download {
    /// Returns the program's path on a console.
    pub fn url_path(&self) -> String {
        format!("{PACKAGES_PREFIX}{}", self.release.file.name)
    }

    /// Returns the program's size in bytes, which the caller must not exceed.
    pub fn size(&self) -> u64 {
        self.release.file.size
    }

    /// Creates the empty file for the program.
    ///
    /// # Errors
    /// If the state directory cannot be written.
    pub fn create_file(&self) -> io::Result<File> {
        self.release.path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o700);
        options.write(true).create(true).truncate(true).open(&self.release.path)
    }

    /// Checks what has been written to that file.
    ///
    /// # Errors
    /// If it is not the signed program. During a rolling update, another node may have that.
    pub fn verify(&self) -> Result<(), String> {
        File::open(&self.release.path).and_then(|file| file.sync_all()).map_err(|error| error.to_string())?;
        self.release.verify_program()
    }

    /// Finds a program that cannot run on this machine, before the current one stops for it.
    fn test_start(&self) -> Result<(), String> {
        self.release.verify_program()?;
        let mut command = Command::new(&self.release.path);
        let status = run_until(command.arg("--version").stdout(Stdio::null()), START_TIMEOUT)?;
        if status.success() { Ok(()) } else { Err(describe(status)) }
    }
}

impl Updater {
    /// Returns the download that an offer calls for. There is none if its request has failed, now or earlier.
    pub fn accept(&self, offer: UpdateOffer) -> Option<Download> {
        let mut state = self.load();
        let is_known = state.status.request == offer.request;
        if crate::is_on_trial() || state.candidate.is_some() || (is_known && state.status.failure.is_some()) {
            return None;
        }
        if !is_known {
            (state.status, state.failed_attempts) =
                (UpdateStatus { request: offer.request, failure: None }, 0);
        }
        let download = match self.release(&offer.manifest) {
            _ if state.failed_attempts >= MAX_ATTEMPTS => {
                Err("its trial was interrupted repeatedly; see the host's log".to_owned())
            }
            // A compromised cluster could otherwise bring back a version with a known vulnerability.
            Ok(release) if !is_newer(&release.version, crate::version()) => {
                Err(format!("version {} is not newer than {}", release.version, crate::version()))
            }
            release => release.map(|release| Download { manifest: offer.manifest, release }),
        };
        match &download {
            Ok(download) => {
                (self.log)(Level::Info, &format!("downloading version {}", download.release.version));
            }
            Err(why) => self.fail(&mut state, &format!("refused the update: {why}")),
        }
        self.save(&state);
        download.ok()
    }

    /// Records the result of a download. Returns whether the caller should [restart](Updater::restart) for the trial.
    pub fn finish(&self, download: Download, result: Result<(), String>) -> bool {
        let (mut state, version) = (self.load(), &download.release.version);
        match result.map(|()| download.test_start()) {
            Ok(Ok(())) => {
                (state.candidate, state.trial_s) = (Some(download.manifest), self.trial_time.as_secs());
            }
            Ok(Err(why)) => self.fail(&mut state, &format!("version {version} does not start: {why}")),
            Err(why) => {
                let reason = format!("cannot download version {version}: {why}");
                state.failed_attempts += 1;
                if state.failed_attempts < MAX_ATTEMPTS {
                    (self.log)(Level::Error, &reason);
                } else {
                    self.fail(&mut state, &reason);
                }
            }
        }
        // This comes first, because an incomplete download may have filled the disk.
        self.prune(&state);
        if !self.save(&state) && state.candidate.is_some() {
            self.abandon("its state cannot be saved; check the free disk space");
            return false;
        }
        state.candidate.is_some()
    }

    /// Discards the update that is ready, and reports why.
    pub fn abandon(&self, why: &str) {
        let mut state = State { candidate: None, ..self.load() };
        self.fail(&mut state, &format!("refused the update: {why}"));
        self.prune(&state);
        self.save(&state);
    }
}
