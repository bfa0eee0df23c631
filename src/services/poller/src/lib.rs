//! The poller, which runs the checks of a remote site (docs/how-to/sites.md).
//!
//! It has no database, no part in Raft and no port for the cluster. It gets its checks over one outgoing connection, and keeps them
//! and their results on disk, so that it works on without the cluster, also after a restart.
//!
//! ```text
//! link ── checks ──► assignments ──► runner ── results ──► buffer ──► delivery ──► link
//!                             Tentacle server ── reports ──┘                        ▲
//!                                   trap port ── datagrams ──► their own buffer ────┘
//! ```
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod assignments;
mod buffer;
mod clock;
mod delivery;
mod dial;
mod directory;
mod engine;
mod identity;
mod link;
mod reports;
mod requests;
mod status;
mod traps;
mod update;

use directory::Directory;
use elpis_self_update::{TRIAL_PASSED, Updater};
use status::StatusFile;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use tokio_util::sync::CancellationToken;

/// Startup configuration of a poller.
#[derive(Clone, Debug)]
pub struct Config {
    /// Consoles of the cluster, as `HOST:PORT`. The poller learns those of the other nodes.
    pub servers: Vec<String>,
    /// The file with the enrollment token; `-` = standard input. It is read only until the poller has enrolled.
    pub token_file: Option<PathBuf>,
    /// The name to propose when enrolling.
    pub name: String,
    /// The data directory.
    pub data: PathBuf,
    /// Maximum size of the buffered results, in bytes.
    pub buffer_bytes: u64,
    /// The socket of a plugin server; `None` = the poller runs no plugins.
    pub plugin_socket: Option<PathBuf>,
    /// The UDP address on which it receives traps, if any.
    pub trap_listen: Option<SocketAddr>,
    /// The TCP address on which it receives the reports of agents, if any.
    pub tentacle_listen: Option<SocketAddr>,
    /// The file with the password that those agents must send, if any.
    pub tentacle_password_file: Option<PathBuf>,
    /// The networks from which it accepts reports; empty = any.
    pub tentacle_networks: Vec<(IpAddr, u8)>,
    /// The file to which it writes whether it is connected, if any.
    pub status_file: Option<PathBuf>,
    /// Whether the cluster's remote sessions may pass through it.
    pub allows_remote_sessions: bool,
    /// The file with the key that must have signed an update; `None` = the poller does not update itself.
    pub update_key: Option<PathBuf>,
}

/// The reason why a poller has stopped without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    /// It was asked to.
    Stopped,
    /// An update is ready for its trial.
    Update,
    /// It is an update, and has passed its trial.
    TrialPassed,
}

/// The reason why a poller cannot run.
#[derive(Debug, thiserror::Error)]
pub enum PollerError {
    /// A file or directory cannot be read or written.
    #[error("cannot use {}: {why}; check its permissions and the free disk space", path.display())]
    File {
        /// Its path.
        path: PathBuf,
        /// What happened.
        why: String,
    },
    /// A port cannot be used.
    #[error("cannot listen on {0}: {1}; stop the program that uses this port, or choose another")]
    Listen(SocketAddr, std::io::Error),
    /// Another process has locked the data directory.
    #[error("another poller is using {}; give each its own directory with --data", .0.display())]
    Locked(PathBuf),
    /// There is neither an identity nor a token.
    #[error(
        "this poller is not enrolled; create a token with `elpis site token SITE`, and pass it with --enroll-token-file"
    )]
    NotEnrolled,
    /// The token file has other content.
    #[error("{} does not contain a site's token, which starts with elpis_site_; copy all of it", .0.display())]
    InvalidToken(PathBuf),
    /// The cluster has refused the token or the key.
    #[error("the cluster has refused this poller: {0}")]
    Refused(String),
    /// The installed program cannot be started.
    #[error("cannot restart for an update: {0}")]
    Restart(std::io::Error),
    /// A key cannot be created or used.
    #[error("cannot set up the poller's keys: {0}")]
    Crypto(String),
}

impl PollerError {
    fn file<E: std::fmt::Display>(path: &Path) -> impl Fn(E) -> PollerError {
        move |why| PollerError::File { path: path.to_owned(), why: why.to_string() }
    }
}

/// Replaces this process with the newest update that works, if there is one. Call it before [`run`].
pub fn launch_update(config: &Config) {
    if elpis_self_update::is_on_trial()
        && let Err(error) =
            rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::TERM))
    {
        tracing::warn!(%error, "this trial of an update will not stop with its parent process");
    }
    // If another poller has the directory, `run` reports that.
    if let Some(updater) = update::updater(config).filter(|_| Directory::open(&config.data).is_ok()) {
        updater.launch();
    }
}

/// Runs a poller until `stop` is cancelled. Returns the exit status of the process.
///
/// # Errors
/// If it cannot enroll, has been revoked, or cannot write its files. Its site's other pollers then take over.
// Not an `async fn`, whose code would be generated in the calling crate, which is optimised less.
#[inline(never)]
pub fn run(
    config: Config,
    stop: CancellationToken,
) -> Pin<Box<dyn Future<Output = Result<u8, PollerError>> + Send>> {
    Box::pin(async move {
        let status = StatusFile(config.status_file.clone());
        status.write(Err("it has just started"));
        let result = Box::pin(enroll_and_run(&config, &status, &stop)).await;
        status.write(Err(&result.as_ref().map_or_else(ToString::to_string, |_| "it has stopped".to_owned())));
        let updater = update::updater(&config);
        // An earlier version would have the same trouble with its surroundings.
        if matches!(
            result,
            Ok(_) | Err(PollerError::Refused(_) | PollerError::Listen(..) | PollerError::Locked(_))
        ) {
            updater.iter().for_each(Updater::record_exit);
        }
        match (result?, updater) {
            (Exit::Update, Some(updater)) if !stop.is_cancelled() => {
                Err(PollerError::Restart(updater.restart()))
            }
            (Exit::TrialPassed, _) => Ok(TRIAL_PASSED),
            _ => Ok(0),
        }
    })
}

async fn enroll_and_run(
    config: &Config,
    status: &StatusFile,
    stop: &CancellationToken,
) -> Result<Exit, PollerError> {
    let directory = Directory::open(&config.data)?;
    let enrolled =
        stop.run_until_cancelled(Box::pin(identity::load_or_enroll(config, &directory, status))).await;
    let Some(identity) = enrolled.transpose()? else { return Ok(Exit::Stopped) };
    let result = Box::pin(engine::run(config, &directory, identity, status, stop)).await;
    if let Err(PollerError::Refused(_)) = &result {
        identity::end_enrollment(&directory)?;
    }
    result
}
