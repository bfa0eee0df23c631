//! Lets an agent or a poller update itself without privileges (docs/how-to/update-agents.md).
//!
//! An update is a program in the state directory. The installed program stays as it is, and starts every run: it verifies the
//! newest update and replaces itself with it. So the code that rolls back is never the code that has failed.
//!
//! ```text
//! running version: accept ─► download ─► finish ─► restart
//! installed program:                                 └─► launch ─► trial as a child process ─► the new or the previous version
//! ```
//!
//! Any later release may be started by this one. The environment variables, [`TRIAL_PASSED`] and the state file are therefore
//! released interfaces, and a program on trial must leave its files readable for the previous version.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod download;
mod launch;
mod state;

pub use download::Download;

use elpis_agent_protocol::PublicKey;
use elpis_agent_protocol::update::{ListedFile, Manifest, UpdateStatus};
use std::env;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

/// The exit status of a program on trial whose data the cluster has stored. No accident yields it, unlike 0.
pub const TRIAL_PASSED: u8 = 42;

/// The path of the installed program.
const INSTALLED_VARIABLE: &str = "ELPIS_INSTALLED_PROGRAM";
/// The version to report. It is set only for an update.
const VERSION_VARIABLE: &str = "ELPIS_UPDATE_VERSION";
/// `restart` or `trial`.
const STAGE_VARIABLE: &str = "ELPIS_UPDATE_STAGE";
const INSTALLED_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns the version that this process reports. On trial, that is still the previous one.
pub fn version() -> &'static str {
    static VERSION: LazyLock<String> =
        LazyLock::new(|| env::var(VERSION_VARIABLE).unwrap_or_else(|_| INSTALLED_VERSION.to_owned()));
    &VERSION
}

/// Returns whether this process must exit with [`TRIAL_PASSED`] as soon as the cluster has stored its data.
pub fn is_on_trial() -> bool {
    env::var_os(STAGE_VARIABLE).is_some_and(|stage| stage == "trial")
}

/// Returns whether this process continues the work of one that has stopped for an update.
pub fn is_restarted() -> bool {
    env::var_os(STAGE_VARIABLE).is_some()
}

/// The updates of one program. Its state is on disk, so that it is cheap to create and to clone.
#[derive(Clone, Debug)]
pub struct Updater {
    product: &'static str,
    directory: PathBuf,
    key_file: PathBuf,
    trial_time: Duration,
    log: fn(Level, &str),
}

/// The severity of a line for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Progress.
    Info,
    /// A failure.
    Error,
}

impl Updater {
    /// `product` is `elpis-agent` or `elpis-poller`, and `key_file` has the 32 bytes of the key that signs its releases.
    /// An update that this updater downloads has `trial_time` to report.
    pub fn new(
        product: &'static str,
        state_directory: &Path,
        key_file: PathBuf,
        trial_time: Duration,
        log: fn(Level, &str),
    ) -> Updater {
        Updater { product, directory: state_directory.join("updates"), key_file, trial_time, log }
    }

    /// Returns what to tell the cluster.
    pub fn status(&self) -> UpdateStatus {
        self.load().status
    }

    fn key(&self) -> Result<PublicKey, String> {
        let (mut bytes, path) = (Vec::new(), self.key_file.display());
        std::fs::File::open(&self.key_file)
            .and_then(|file| file.take(33).read_to_end(&mut bytes))
            .map_err(|error| format!("cannot read the key {path}: {error}; install a signed package"))?;
        bytes.try_into().map(PublicKey).map_err(|_| format!("{path} is no update key, which has 32 bytes"))
    }

    /// Verifies a manifest, and finds this machine's program in it.
    fn release(&self, manifest: &str) -> Result<Release, String> {
        let Manifest { version, files } = Manifest::verify(manifest, &self.key()?).map_err(|_| {
            format!(
                "the release is not signed with the key in {}; install its package by hand",
                self.key_file.display()
            )
        })?;
        let architecture = match env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let name = format!("{}-{architecture}.bin", self.product);
        let file = files.into_iter().find(|file| file.name == name);
        let file =
            file.ok_or_else(|| format!("the cluster's packages lack {name}; install the update by hand"))?;
        Ok(Release { path: self.directory.join(&version).join(self.product), version, file })
    }
}

/// A version whose manifest is verified.
#[derive(Clone, Debug)]
struct Release {
    version: String,
    file: ListedFile,
    /// Where its program is kept.
    path: PathBuf,
}

impl Release {
    /// Fails unless the program on disk is the signed one.
    fn verify_program(&self) -> Result<(), String> {
        let hash = || -> std::io::Result<String> {
            let mut file = std::fs::File::open(&self.path)?;
            let (mut digest, mut buffer) =
                (aws_lc_rs::digest::Context::new(&aws_lc_rs::digest::SHA256), vec![0; 64 << 10]);
            while let length @ 1.. = file.read(&mut buffer)? {
                digest.update(&buffer[..length]);
            }
            Ok(hex::encode(digest.finish()))
        };
        match hash() {
            Ok(sha256) if sha256 == self.file.sha256 => Ok(()),
            Ok(_) => Err("its program differs from the signed one".to_owned()),
            Err(error) => Err(format!("its program cannot be read: {error}")),
        }
    }
}
