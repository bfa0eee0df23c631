//! The data server process: its socket for sources, its sessions, and the lanes among which its shards are
//! divided.
//!
//! A lane is a sequential pipeline. It evaluates and commits each agent's readings in order of arrival, with
//! many readings per transaction. While one batch is being written, the lane builds the next.

mod admission;
pub(crate) mod alerts;
mod attachments;
mod auto_create;
mod bad_files;
mod built_in;
mod change_feed;
mod checks;
mod clock;
mod compounds;
mod confirmation;
mod convert;
mod crashes;
mod dedup;
mod deferred;
mod derived;
mod environment;
mod evaluation;
pub(crate) mod export;
mod held;
mod incoming;
mod intake_sync;
mod lane;
mod late_samples;
mod limits;
mod lookups;
mod metrics;
mod open_batch;
mod ownership;
mod poison;
mod push_calls;
mod rejections;
mod report_keys;
mod report_split;
mod report_timing;
mod reports;
mod resolve;
mod scanner;
mod site_intake;
mod site_requests;
mod sources;
mod spool_reader;
mod spool_watch;
mod subscriptions;
mod trap_alerts;
mod writer;

use crate::context::{ServerContext, SessionEnd};
use crate::session::run_in_session;
use crate::{ExitReason, ServerError, thread};
use change_feed::ChangeFeed;
pub use convert::ReportHeader;
use crashes::CrashTracker;
use elpis_node_api::Role;
use elpis_regex::Budget;
use elpis_source_api::data_server_socket_path;
use elpis_store::Writer;
use elpis_tentacle::spool::{self, Spool};
use intake_sync::IntakeSync;
use lane::Lane;
use poison::PoisonTracker;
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
const SOURCE_QUEUE_CAPACITY: usize = 16;
/// Interval between checks of the session and of the lanes' progress.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(200);
/// A lane whose loop makes no progress for this long is considered hung.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time that a new session waits for the crash records of other nodes.
const INITIAL_SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time to write pending data during shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);

/// Startup configuration of the data server.
#[derive(Clone, Debug)]
pub struct DataConfig {
    /// Path of the node daemon's socket, `node.sock`.
    pub socket: PathBuf,
    /// The spool directory that this node's Tentacle server writes to.
    pub spool: PathBuf,
    /// Whether the run history lists every check execution.
    pub list_executions: bool,
}

/// Runs the data server until it is stopped or superseded.
// Not an `async fn`, whose code would be generated in the calling crate, which is optimised less.
#[inline(never)]
pub fn run(
    config: DataConfig,
    stop: CancellationToken,
) -> std::pin::Pin<Box<dyn Future<Output = Result<ExitReason, ServerError>> + Send>> {
    Box::pin(run_until_stopped(config, stop))
}

async fn run_until_stopped(config: DataConfig, stop: CancellationToken) -> Result<ExitReason, ServerError> {
    let caller = Handle::current();
    thread::run_dedicated("data-server", move || serve(config, caller, stop)).await
}

/// State that outlives sessions.
struct Server {
    context: Arc<ServerContext>,
    spool: Spool,
    listener: Arc<UnixListener>,
    /// Counter for flush numbers, which must be unique within the incarnation.
    flush_counter: Arc<AtomicU64>,
    /// Kept across sessions, because a rejected batch ends the session.
    poison: Arc<PoisonTracker>,
    intake: Arc<IntakeSync>,
}

async fn serve(
    config: DataConfig,
    link_runtime: Handle,
    stop: CancellationToken,
) -> Result<ExitReason, ServerError> {
    let spool = Spool::open(config.spool, spool::Limits::default())?;
    let socket = data_server_socket_path(&config.socket);
    let dir = socket.with_file_name("");
    let listener = sources::listen(&socket).map_err(|source| ServerError::Listen { path: socket, source })?;
    let crashes = CrashTracker::open(&dir).map_err(|source| ServerError::Crashes { path: dir, source })?;
    let intake = Arc::new(IntakeSync::new(crashes));
    // Each lane needs connections for its writer and for its background reads.
    let connections = u32::from(LANES) * 3 + 1;
    let context =
        match ServerContext::start(&config.socket, Role::DataServer, connections, &link_runtime, &stop)
            .await?
        {
            Ok(context) => context,
            Err(ended) => return Ok(ended),
        };
    context.link.progress().update_metrics(|metrics| metrics.threads = Some(LANES.into()));
    context.store.set_list_runs(config.list_executions);
    let (flush_counter, poison) = (Arc::default(), Arc::default());
    let server = Server { context, spool, listener: Arc::new(listener), flush_counter, poison, intake };
    loop {
        let writer = match server.context.begin_session(&stop).await {
            Ok(writer) => writer,
            Err(ended) => return Ok(ended),
        };
        let session = CancellationToken::new();
        let session_end = server.run_session(writer, &session, &stop).await;
        session.cancel();
        server.context.health.clear();
        server.context.link.progress().set_accepts_shards(false);
        match session_end {
            SessionEnd::Restart => tracing::info!("the session has ended; registering again"),
            SessionEnd::Exit(ended) => return Ok(ended),
        }
    }
}

impl Server {
    async fn run_session(
        &self,
        writer: Writer,
        session: &CancellationToken,
        stop: &CancellationToken,
    ) -> SessionEnd {
        let context = &self.context;
        let (seq, settings, alerting, targets) = match context.load_initial_state(&writer, stop).await {
            Ok(read) => read,
            Err(session_end) => return session_end,
        };
        if let Err(error) = self.intake.crashes.recover(context.link.cluster_now_ms().div_euclid(1000)) {
            tracing::error!(%error, "cannot determine which reports were in progress at the last crash");
        }
        // Sync before any report is read, so that a report that has crashed a data server twice is not
        // processed again.
        match tokio::time::timeout(INITIAL_SYNC_TIMEOUT, self.intake.sync(context, &writer)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot share the crash records with other nodes yet"),
            Err(_) => {
                tracing::warn!("the database is slow; starting without the crash records of other nodes");
            }
        }
        let syncing = self.intake.clone().sync_forever(context.clone(), writer.clone());
        tokio::task::spawn_local(run_in_session(session.clone(), syncing));
        let recording = clock::record_running_time(context.clone(), writer.clone());
        tokio::task::spawn_local(run_in_session(session.clone(), recording));
        let server = context.clone();
        let reporting = async move { server.spool_errors.report(&server.tasks).await };
        tokio::task::spawn_local(run_in_session(session.clone(), reporting));
        let stopping = CancellationToken::new();
        let (to_exporters, export_targets) = tokio::sync::watch::channel(targets);
        let following = export::follow_targets(context.clone(), writer.clone(), to_exporters);
        tokio::task::spawn_local(run_in_session(session.clone(), following));
        let mut lanes = JoinSet::new();
        let (mut progress_counters, mut to_lanes) = (Vec::new(), Vec::new());
        let mut feed = ChangeFeed { server: context.clone(), lanes: Vec::new() };
        for number in 0..LANES {
            let (to_lane, from_sources) = mpsc::channel(SOURCE_QUEUE_CAPACITY);
            to_lanes.push(to_lane);
            let loop_counter = Arc::new(AtomicU64::new(0));
            progress_counters.push((loop_counter.clone(), 0, Instant::now()));
            let env = environment::Environment {
                server: context.clone(),
                spool: self.spool.clone(),
                writer: writer.clone(),
                session: session.clone(),
                stopping: stopping.clone(),
                settings: settings.clone(),
                offset_s: elpis_store::local_offset_s(
                    &settings,
                    context.link.cluster_now_ms().div_euclid(1000),
                ),
                poison: self.poison.clone(),
                intake: self.intake.clone(),
                number,
            };
            let exporter = export::Exporter::new(export_targets.clone());
            let batches = writer::Batches::new(&env, exporter, self.flush_counter.clone());
            let lane = Lane::new(env, alerting.clone(), from_sources, batches);
            feed.lanes.push(lane.load_results());
            lanes.spawn_local(Budget::per_poll(Box::pin(lane.run(loop_counter))));
        }
        let (rules, cascade) = alerting;
        tokio::task::spawn_local(run_in_session(
            session.clone(),
            feed.run(seq, rules.revision, !cascade.is_empty()),
        ));
        let source_server = sources::serve(self.listener.clone(), to_lanes, session.clone());
        tokio::task::spawn_local(run_in_session(session.clone(), source_server));
        let progress = context.link.progress();
        progress.set_stall_timeout(STALL_TIMEOUT);
        progress.set_accepts_shards(true);
        let mut ticks = interval(SUPERVISION_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut maps, mut shutdown_deadline) = (context.link.map(), None);
        loop {
            tokio::select! {
                () = context.link.superseded() => return SessionEnd::Exit(ExitReason::Superseded),
                ended = lanes.join_next() => match ended {
                    None => return SessionEnd::Exit(ExitReason::Stopped),
                    // A lane ends on shutdown, or when its in-memory state has become invalid.
                    Some(Ok(Err(_)) | Err(_)) => return SessionEnd::Restart,
                    Some(Ok(Ok(()))) => {}
                },
                // A new session or database comes with a new map.
                Ok(()) = maps.changed() => {}
                () = stop.cancelled(), if shutdown_deadline.is_none() => {
                    shutdown_deadline = Some(Instant::now() + SHUTDOWN_TIMEOUT);
                    stopping.cancel();
                }
                _ = ticks.tick() => {}
            }
            if context.is_session_over(&writer) {
                return SessionEnd::Restart;
            }
            if shutdown_deadline.is_some_and(|shutdown_deadline| Instant::now() > shutdown_deadline) {
                return SessionEnd::Exit(ExitReason::Stopped);
            }
            context.health.report_status();
            let now = Instant::now();
            for (loop_counter, last, since) in &mut progress_counters {
                let count = loop_counter.load(Ordering::Relaxed);
                if count != *last {
                    (*last, *since) = (count, now);
                }
            }
            // Reports are parsed on other threads, so a lane keeps making progress even if a parser hangs.
            let is_parser_responsive = self.intake.crashes.longest_in_progress() < STALL_TIMEOUT;
            if is_parser_responsive
                && progress_counters.iter().all(|(_, _, since)| now - *since < STALL_TIMEOUT)
            {
                progress.bump();
            }
        }
    }
}
