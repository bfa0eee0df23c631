//! State shared by all tasks of the data server: the link to the node daemon, the database connection and
//! session setup.

use crate::data::export::Targets;
use crate::fence::{RaisedFences, writer_name};
use crate::health::DatabaseHealth;
use crate::lag::SpoolMetrics;
use crate::spool_errors::SpoolErrors;
use crate::{ExitReason, ServerError};
use elpis_monitor::AgentId;
use elpis_monitor::alert::CascadeNode;
use elpis_monitor::clock::ClockHistory;
use elpis_node_api::{ClockSteps, ClusterMap, Database, NodeApiError, NodeClient, Role, UnreachableTargets};
use elpis_store::{AlertingConfig, CommitError, Endpoint, Routing, Secret, Store, Writer};
use elpis_tasks::Tasks;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Delay before a failed database operation is retried.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Polling interval while waiting for a lease.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The alert configuration and the agent dependency state that a session starts with.
pub(crate) type InitialAlerting = (AlertingConfig, HashMap<AgentId, CascadeNode>);

/// The connections of a running data server to its node daemon and to the database.
#[derive(Debug)]
pub(crate) struct ServerContext {
    pub(crate) link: NodeClient,
    pub(crate) store: Store,
    pub(crate) health: DatabaseHealth,
    /// The background work whose failure does not prevent storing results.
    pub(crate) tasks: Tasks,
    pub(crate) spool_metrics: SpoolMetrics,
    pub(crate) spool_errors: SpoolErrors,
    /// The targets that a node cannot reach, by lane.
    pub(crate) unreachable: Mutex<BTreeMap<u16, Vec<UnreachableTargets>>>,
    /// Notified when the change feed announces an export target.
    pub(crate) export_target_added: tokio::sync::Notify,
    /// Whether any node may hold reports, as the change feed has last seen.
    pub(crate) has_held_reports: AtomicBool,
    /// Name of this process's fence row.
    pub(crate) writer_name: String,
    database_epoch: AtomicU64,
    /// The store's number of primary changes when the session began.
    primary_changes: AtomicU64,
    raised_fences: Mutex<RaisedFences>,
    /// The history of cluster time, as this process last recorded it.
    pub(crate) clock: Mutex<ClockHistory>,
    /// The steps of cluster time when the session began.
    clock_steps: Mutex<ClockSteps>,
}

/// The action to take after a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionEnd {
    /// Start a new session: register again and reload all state.
    Restart,
    /// Exit the process.
    Exit(ExitReason),
}

fn routing(database: &elpis_node_api::Database) -> Routing {
    if database.is_external() { Routing::Primary } else { Routing::Any }
}

fn endpoint(database: &Database) -> Endpoint {
    Endpoint {
        epoch: database.epoch,
        url: database.url.clone(),
        user: database.user.clone(),
        password: Secret::new(database.password.clone()),
    }
}

fn ready_database(map: &ClusterMap) -> Option<&Database> {
    map.database.as_ref().filter(|database| database.ready)
}

impl ServerContext {
    /// Registers with the node daemon and connects to the database as soon as one is ready.
    ///
    /// Heartbeats and lease updates run on `link_runtime`, so a long iteration of the main loop does not
    /// delay them. They stop when the main loop reports no progress
    /// ([`elpis_node_api::Progress::expect_bumps`]).
    pub(crate) async fn start(
        socket: &Path,
        role: Role,
        connections: u32,
        link_runtime: &Handle,
        stop: &CancellationToken,
    ) -> Result<Result<Arc<ServerContext>, ExitReason>, ServerError> {
        let (socket, cancel) = (socket.to_owned(), stop.clone());
        let connecting = link_runtime
            .spawn(cancel.run_until_cancelled_owned(async move { NodeClient::connect(&socket, role).await }));
        let link = match connecting.await.map_err(|_| ServerError::Panicked)? {
            None => return Ok(Err(ExitReason::Stopped)),
            Some(Err(NodeApiError::Superseded(_))) => return Ok(Err(ExitReason::Superseded)),
            Some(link) => link?,
        };
        tokio::select! {
            () = stop.cancelled() => Ok(Err(ExitReason::Stopped)),
            () = link.superseded() => Ok(Err(ExitReason::Superseded)),
            context = Self::connect_database(link.clone(), role, connections) => Ok(Ok(Arc::new(context))),
        }
    }

    async fn connect_database(link: NodeClient, role: Role, connections: u32) -> ServerContext {
        let health = DatabaseHealth::new(link.progress());
        let mut maps = link.map();
        let mut has_logged = false;
        loop {
            let map = maps.borrow_and_update().clone();
            let Some(database) = ready_database(&map) else {
                if !std::mem::replace(&mut has_logged, true) {
                    tracing::info!("waiting for the database to be ready");
                }
                // The stream of lease updates stays open as long as the link exists, so the result can be
                // ignored.
                let _ = tokio::time::timeout(Duration::from_secs(1), maps.changed()).await;
                continue;
            };
            let lease_guard = link.lease_guard();
            let lease_check: elpis_store::LeaseCheck = Arc::new(move || lease_guard.session_if_valid());
            match Store::connect_with(&endpoint(database), routing(database), connections, lease_check).await
            {
                Ok(store) => {
                    health.succeeded("connect");
                    store.pack_values();
                    store.set_node_socket(link.socket());
                    if let Some(key) = map.wrapping_key {
                        store.set_wrapping_key(key.0);
                    }
                    let name = writer_name(&link.welcome().name, role);
                    let database_epoch = AtomicU64::new(database.epoch);
                    let progress = link.progress();
                    return ServerContext {
                        link,
                        store,
                        health,
                        tasks: Tasks::new(move |errors| progress.set_task_error(errors)),
                        spool_metrics: SpoolMetrics::default(),
                        spool_errors: SpoolErrors::default(),
                        unreachable: Mutex::default(),
                        has_held_reports: AtomicBool::new(true),
                        export_target_added: tokio::sync::Notify::new(),
                        writer_name: name,
                        database_epoch,
                        primary_changes: AtomicU64::new(0),
                        raised_fences: Mutex::default(),
                        clock: Mutex::default(),
                        clock_steps: Mutex::default(),
                    };
                }
                Err(error) => {
                    health.failed("connect", &error);
                    health.report_status();
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Waits for a lease and records its session in this process's fence row. All state read before this call
    /// is invalid.
    pub(crate) async fn begin_session(&self, stop: &CancellationToken) -> Result<Writer, ExitReason> {
        tokio::select! {
            () = stop.cancelled() => Err(ExitReason::Stopped),
            () = self.link.superseded() => Err(ExitReason::Superseded),
            writer = self.register() => Ok(writer),
        }
    }

    async fn register(&self) -> Writer {
        let progress = self.link.progress();
        loop {
            progress.bump();
            self.health.report_status();
            let Some(session) = self.link.lease_guard().session_if_valid() else {
                sleep(LEASE_POLL_INTERVAL).await;
                continue;
            };
            let writer = Writer {
                name: self.writer_name.clone(),
                session,
                incarnation: self.link.welcome().incarnation,
            };
            let primary_changes = self.store.primary_changes();
            if self.primary_changes.swap(primary_changes, Ordering::Relaxed) != primary_changes {
                *self.raised_fences.lock() = RaisedFences::default();
            }
            *self.clock_steps.lock() = self.link.lease_guard().clock_steps();
            self.health.begin("register");
            let registered = match self.switch_database_if_changed().await {
                Ok(()) => self.store.register(&writer).await,
                failed => failed,
            };
            // Nothing may be written before it is known whether the clock was set back.
            let recorded = match registered {
                Ok(()) => self.record_time(&writer).await,
                Err(error) => Err(CommitError::NotCommitted(error)),
            };
            match recorded {
                Ok(()) => {
                    self.health.succeeded("register");
                    tracing::info!(session, incarnation = writer.incarnation, "fence row registered");
                    return writer;
                }
                Err(CommitError::Fenced | CommitError::NoLease) => {
                    self.health.succeeded("register");
                    sleep(RETRY_DELAY).await;
                }
                Err(CommitError::NotCommitted(error) | CommitError::Unknown(error)) => {
                    self.health.failed("register", &error);
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Adds the current time to the stored history of cluster time.
    pub(crate) async fn record_time(&self, writer: &Writer) -> Result<(), CommitError> {
        let clock = self.store.record_time(writer, self.link.cluster_now_ms().div_euclid(1000)).await?;
        *self.clock.lock() = clock;
        Ok(())
    }

    /// Returns whether cluster time has jumped during this session, which invalidates the times in memory.
    pub(crate) fn has_clock_stepped(&self) -> bool {
        self.link.lease_guard().clock_steps() != *self.clock_steps.lock()
    }

    /// Returns whether the map specifies a database epoch other than the one in use.
    pub(crate) fn has_database_changed(&self, map: &ClusterMap) -> bool {
        ready_database(map)
            .is_some_and(|database| database.epoch != self.database_epoch.load(Ordering::Relaxed))
    }

    /// Returns whether an external database has had a failover during this session. The new primary may lack commits, so the
    /// state in memory must be reloaded before anything else is written.
    pub(crate) fn has_external_primary_changed(&self) -> bool {
        self.store.primary_changes() != self.primary_changes.load(Ordering::Relaxed)
    }

    async fn switch_database_if_changed(&self) -> Result<(), elpis_store::StoreError> {
        let map = self.link.map().borrow().clone();
        if let (true, Some(database)) = (self.has_database_changed(&map), ready_database(&map)) {
            self.store.set_routing(routing(database));
            self.store.switch(&endpoint(database)).await?;
            self.database_epoch.store(database.epoch, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns whether the writer's session has ended, cluster time has jumped, or the database or its accounts have changed.
    pub(crate) fn is_session_over(&self, writer: &Writer) -> bool {
        self.link.lease_guard().lease().session != writer.session
            || self.has_database_changed(&self.link.map().borrow())
            || self.has_external_primary_changed()
            || self.has_clock_stepped()
    }

    /// Reads the state that is needed before any shard is loaded: the last change sequence number, the
    /// settings, the alert configuration and the export targets. Retries until it succeeds.
    ///
    /// # Errors
    /// If the session ends or the process has to exit first.
    pub(crate) async fn load_initial_state(
        &self,
        writer: &Writer,
        stop: &CancellationToken,
    ) -> Result<(u64, elpis_monitor::GlobalSettings, InitialAlerting, Targets), SessionEnd> {
        let reads = async {
            while !self.is_session_over(writer) {
                self.link.progress().bump();
                self.health.begin("settings");
                let read = async {
                    let (seq, settings) = (self.store.last_change().await?, self.store.settings().await?);
                    let alerting = self.store.alerting(None).await?.unwrap_or_default();
                    let export_targets = self.store.export_selection().await?.targets;
                    Ok((seq, settings, (alerting, self.store.cascade().await?), export_targets))
                };
                match read.await {
                    Ok(read) => {
                        self.health.succeeded("settings");
                        return Ok(read);
                    }
                    Err::<_, elpis_store::StoreError>(error) => self.health.failed("settings", &error),
                }
                self.health.report_status();
                sleep(RETRY_DELAY).await;
            }
            Err(SessionEnd::Restart)
        };
        tokio::select! {
            () = stop.cancelled() => Err(SessionEnd::Exit(ExitReason::Stopped)),
            () = self.link.superseded() => Err(SessionEnd::Exit(ExitReason::Superseded)),
            read = reads => read,
        }
    }

    /// Fences the writers of all sessions that have ended according to `map`. Must be called before a new
    /// shard's state is read.
    pub(crate) async fn raise_fences(&self, map: &ClusterMap) -> Result<(), elpis_store::StoreError> {
        let rows = {
            let raised_fences = self.raised_fences.lock();
            raised_fences.rows_to_raise(map, self.link.welcome().node)
        };
        if rows.is_empty() {
            return Ok(());
        }
        self.store.raise(&rows).await?;
        self.raised_fences.lock().mark_raised(&rows);
        Ok(())
    }
}
