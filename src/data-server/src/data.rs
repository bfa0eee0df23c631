//! The data server process: its socket for sources, its sessions, and the lanes among which its shards are
//! divided.
//!
//! A lane is a sequential pipeline. It evaluates and commits each agent's readings in order of arrival, with
//! many readings per transaction. While one batch is being written, the lane builds the next.

pub(crate) mod alerts;
mod auto_create;
mod bad_files;
mod built_in;
mod checks;
mod compat;
mod compounds;
mod convert;
mod crashes;
mod dedup;
mod deferred;
mod incoming;
mod intake_sync;
mod lane;
mod late_samples;
mod limits;
mod lookups;
mod open_batch;
mod parts;
mod poison;
mod rejections;
mod reports;
mod resolve;
mod scanner;
mod sources;
mod spool_reader;
mod storage_format;
mod subscriptions;
mod writer;

use crate::context::{Base, Turn};
use crate::session::within;
use crate::{Ended, ServerError, thread};
pub use compat::{facts, module_of, readings};
pub use convert::Facts;
use crashes::Crashes;
use elpis_node_api::Role;
use elpis_regex::Budget;
use elpis_source_api::socket_beside;
use elpis_store::Writer;
use elpis_tentacle::spool::{self, Spool};
use intake_sync::Intake;
use lane::Lane;
use poison::Suspects;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::net::UnixListener;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

/// Number of lanes, and therefore of concurrent batch transactions.
const LANES: u16 = 2;
/// Capacity of each lane's queue of messages from sources.
const FROM_SOURCES: usize = 16;
/// Interval between checks of the session and of the lanes' progress.
const WATCH: Duration = Duration::from_millis(50);
/// A lane whose loop makes no progress for this long is considered hung.
const STALL: Duration = Duration::from_secs(10);
/// Maximum time that a new session waits for the crash records of other nodes.
const FIRST_SYNC: Duration = Duration::from_secs(1);
/// Maximum time to write pending data during shutdown.
const STOP_LIMIT: Duration = Duration::from_secs(3);

/// Startup configuration of the data server.
#[derive(Clone, Debug)]
pub struct DataConfig {
    /// Path of the node daemon's socket, `node.sock`.
    pub socket: PathBuf,
    /// The spool directory that this node's Tentacle server writes to.
    pub spool: PathBuf,
    /// Whether the run history lists every check execution.
    pub run_list: bool,
}

/// Runs the data server until it is stopped or superseded.
pub async fn run(config: DataConfig, stop: CancellationToken) -> Result<Ended, ServerError> {
    let caller = Handle::current();
    thread::own("data-server", move || serve(config, caller, stop)).await
}

/// State that outlives sessions.
struct Server {
    base: Arc<Base>,
    spool: Spool,
    listener: Arc<UnixListener>,
    /// Counter for flush numbers, which must be unique within the incarnation.
    flushes: Arc<AtomicU64>,
    /// Kept across sessions, because a rejected batch ends the session.
    suspects: Arc<Suspects>,
    intake: Arc<Intake>,
}

async fn serve(
    config: DataConfig,
    link_runtime: Handle,
    stop: CancellationToken,
) -> Result<Ended, ServerError> {
    let spool = Spool::open(config.spool, spool::Limits::default())?;
    let socket = socket_beside(&config.socket);
    let folder = socket.with_file_name("");
    let listener = sources::listen(&socket).map_err(|source| ServerError::Listen { path: socket, source })?;
    let crashes = Crashes::open(&folder).map_err(|source| ServerError::Crashes { path: folder, source })?;
    let intake = Arc::new(Intake::new(crashes));
    // Each lane needs connections for its writer and for its background reads.
    let connections = u32::from(LANES) * 3 + 1;
    let base = match Base::start(&config.socket, Role::DataServer, connections, &link_runtime, &stop).await? {
        Ok(base) => base,
        Err(ended) => return Ok(ended),
    };
    base.link.progress().update_metrics(|metrics| metrics.threads = Some(LANES.into()));
    base.store.set_ledger(config.run_list);
    let (flushes, suspects) = (Arc::default(), Arc::default());
    let server = Server { base, spool, listener: Arc::new(listener), flushes, suspects, intake };
    loop {
        let writer = match server.base.enter(&stop).await {
            Ok(writer) => writer,
            Err(ended) => return Ok(ended),
        };
        let session = CancellationToken::new();
        let turn = server.session(writer, &session, &stop).await;
        session.cancel();
        server.base.health.forget_all();
        match turn {
            Turn::Again => tracing::info!("the session has ended; registering again"),
            Turn::End(ended) => return Ok(ended),
        }
    }
}

impl Server {
    async fn session(&self, writer: Writer, session: &CancellationToken, stop: &CancellationToken) -> Turn {
        let base = &self.base;
        let (seq, settings, alerting) = match base.first_reads(&writer, stop).await {
            Ok(read) => read,
            Err(turn) => return turn,
        };
        if let Err(error) = self.intake.crashes.recover(base.link.cluster_now_ms().div_euclid(1000)) {
            tracing::error!(%error, "cannot determine which reports were in progress at the last crash");
        }
        // Sync before any report is read, so that a report that has crashed a data server twice is not
        // processed again.
        if tokio::time::timeout(FIRST_SYNC, self.intake.sync(base, &writer)).await.is_err() {
            tracing::warn!("the database is slow; starting without the crash records of other nodes");
        }
        let syncing = self.intake.clone().sync_forever(base.clone(), writer.clone());
        tokio::task::spawn_local(within(session.clone(), syncing));
        let stopping = CancellationToken::new();
        tokio::task::spawn_local(within(
            session.clone(),
            storage_format::follow(base.clone(), writer.clone()),
        ));
        let mut lanes = JoinSet::new();
        let (mut beats, mut to_lanes) = (Vec::new(), Vec::new());
        for number in 0..LANES {
            let (to_lane, from_sources) = mpsc::channel(FROM_SOURCES);
            to_lanes.push(to_lane);
            let beat = Arc::new(AtomicU64::new(0));
            beats.push((beat.clone(), 0, Instant::now()));
            let lane = Lane::new(lane::Start {
                base: base.clone(),
                spool: self.spool.clone(),
                writer: writer.clone(),
                session: session.clone(),
                stopping: stopping.clone(),
                settings: settings.clone(),
                alerting: alerting.clone(),
                flushes: self.flushes.clone(),
                suspects: self.suspects.clone(),
                intake: self.intake.clone(),
                from_sources,
                beat,
                number,
                lanes: LANES,
            });
            lane.follow(seq);
            lanes.spawn_local(Budget::per_poll(Box::pin(lane.run())));
        }
        let serves = sources::serve(self.listener.clone(), to_lanes, session.clone());
        tokio::task::spawn_local(within(session.clone(), serves));
        let progress = base.link.progress();
        progress.expect_bumps(STALL);
        let mut ticks = interval(WATCH);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut limit = None;
        loop {
            tokio::select! {
                () = base.link.superseded() => return Turn::End(Ended::Superseded),
                ended = lanes.join_next() => match ended {
                    None => return Turn::End(Ended::Stopped),
                    // A lane ends on shutdown, or when its in-memory state has become invalid.
                    Some(Ok(Turn::Again) | Err(_)) => return Turn::Again,
                    Some(Ok(Turn::End(_))) => {}
                },
                () = stop.cancelled(), if limit.is_none() => {
                    limit = Some(Instant::now() + STOP_LIMIT);
                    stopping.cancel();
                }
                _ = ticks.tick() => {}
            }
            if base.is_over(&writer) {
                return Turn::Again;
            }
            if limit.is_some_and(|limit| Instant::now() > limit) {
                return Turn::End(Ended::Stopped);
            }
            base.health.check();
            let now = Instant::now();
            for (beat, last, since) in &mut beats {
                let count = beat.load(Ordering::Relaxed);
                if count != *last {
                    (*last, *since) = (count, now);
                }
            }
            // Reports are parsed on other threads, so a lane keeps making progress even if a parser hangs.
            let parses = self.intake.crashes.longest_in_progress() < STALL;
            if parses && beats.iter().all(|(_, _, since)| now - *since < STALL) {
                progress.bump();
            }
        }
    }
}
