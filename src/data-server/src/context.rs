//! State shared by all tasks of the data server: the link to the node daemon, the database connection and
//! session setup.

use crate::fence::{Raises, writer_name};
use crate::health::Health;
use crate::{Ended, ServerError};
use elpis_monitor::AgentId;
use elpis_monitor::alert::Above;
use elpis_node_api::{Database, Link, LinkError, Map, Role};
use elpis_store::{Alerting, Endpoint, Secret, Store, Writer};
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Delay before a failed database operation is retried.
const AGAIN: Duration = Duration::from_millis(200);
/// Polling interval while waiting for a lease.
const LEASE_POLL: Duration = Duration::from_millis(10);

/// The alert configuration and the agent dependency state that a session starts with.
pub(crate) type FirstAlerts = (Alerting, HashMap<AgentId, Above>);

/// The connections of a running data server to its node daemon and to the database.
#[derive(Debug)]
pub(crate) struct Base {
    pub(crate) link: Link,
    pub(crate) store: Store,
    pub(crate) health: Health,
    /// Name of this process's fence row.
    pub(crate) name: String,
    database_epoch: AtomicU64,
    raises: Mutex<Raises>,
}

/// The action to take after a session has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// Start a new session: register again and reload all state.
    Again,
    /// Exit the process.
    End(Ended),
}

fn endpoint(database: &Database) -> Endpoint {
    Endpoint {
        epoch: database.epoch,
        url: database.url.clone(),
        user: database.user.clone(),
        password: Secret::new(database.password.clone()),
    }
}

fn ready(map: &Map) -> Option<&Database> {
    map.database.as_ref().filter(|database| database.ready)
}

impl Base {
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
    ) -> Result<Result<Arc<Base>, Ended>, ServerError> {
        let (socket, cancel) = (socket.to_owned(), stop.clone());
        let connecting = link_runtime
            .spawn(cancel.run_until_cancelled_owned(async move { Link::connect(&socket, role).await }));
        let link = match connecting.await.map_err(|_| ServerError::Panicked)? {
            None => return Ok(Err(Ended::Stopped)),
            Some(Err(LinkError::Superseded(_))) => return Ok(Err(Ended::Superseded)),
            Some(link) => link?,
        };
        tokio::select! {
            () = stop.cancelled() => Ok(Err(Ended::Stopped)),
            () = link.superseded() => Ok(Err(Ended::Superseded)),
            base = Self::with_database(link.clone(), role, connections) => Ok(Ok(Arc::new(base))),
        }
    }

    async fn with_database(link: Link, role: Role, connections: u32) -> Base {
        let health = Health::new(link.progress());
        let mut maps = link.map();
        let mut said = false;
        loop {
            let map = maps.borrow_and_update().clone();
            let Some(database) = ready(&map) else {
                if !std::mem::replace(&mut said, true) {
                    tracing::info!("waiting for the database to be ready");
                }
                // The watch stream stays open as long as the link exists, so the result can be ignored.
                let _ = tokio::time::timeout(Duration::from_secs(1), maps.changed()).await;
                continue;
            };
            let gate = link.gate();
            let gate: elpis_store::Gate = Arc::new(move || gate.session_if_valid());
            match Store::connect(&endpoint(database), connections, gate).await {
                Ok(store) => {
                    health.ok("connect");
                    let name = writer_name(&link.welcome().name, role);
                    let database_epoch = AtomicU64::new(database.epoch);
                    return Base { link, store, health, name, database_epoch, raises: Mutex::default() };
                }
                Err(error) => {
                    health.failed("connect", &error);
                    health.check();
                    sleep(AGAIN).await;
                }
            }
        }
    }

    /// Waits for a lease and records its session in this process's fence row. All state read before this call
    /// is invalid.
    pub(crate) async fn enter(&self, stop: &CancellationToken) -> Result<Writer, Ended> {
        tokio::select! {
            () = stop.cancelled() => Err(Ended::Stopped),
            () = self.link.superseded() => Err(Ended::Superseded),
            writer = self.register() => Ok(writer),
        }
    }

    async fn register(&self) -> Writer {
        let progress = self.link.progress();
        loop {
            progress.bump();
            self.health.check();
            let Some(session) = self.link.gate().session_if_valid() else {
                sleep(LEASE_POLL).await;
                continue;
            };
            let writer =
                Writer { name: self.name.clone(), session, incarnation: self.link.welcome().incarnation };
            self.health.begin("register");
            let registered = match self.follow_database().await {
                Ok(()) => self.store.register(&writer).await,
                failed => failed,
            };
            match registered {
                Ok(()) => {
                    self.health.ok("register");
                    tracing::info!(session, incarnation = writer.incarnation, "fence row registered");
                    return writer;
                }
                Err(error) => {
                    self.health.failed("register", &error);
                    sleep(AGAIN).await;
                }
            }
        }
    }

    /// Returns whether the map specifies a database epoch other than the one in use.
    pub(crate) fn database_moved(&self, map: &Map) -> bool {
        ready(map).is_some_and(|database| database.epoch != self.database_epoch.load(Ordering::Relaxed))
    }

    async fn follow_database(&self) -> Result<(), elpis_store::StoreError> {
        let map = self.link.map().borrow().clone();
        if let (true, Some(database)) = (self.database_moved(&map), ready(&map)) {
            self.store.switch(&endpoint(database)).await?;
            self.database_epoch.store(database.epoch, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns whether the writer's session has ended, or the database or its accounts have changed.
    pub(crate) fn is_over(&self, writer: &Writer) -> bool {
        self.link.gate().lease().session != writer.session || self.database_moved(&self.link.map().borrow())
    }

    /// Reads the state that is needed before any shard is loaded: the last change sequence number, the
    /// settings and the alert configuration. Retries until it succeeds.
    ///
    /// # Errors
    /// If the session ends or the process has to exit first.
    pub(crate) async fn first_reads(
        &self,
        writer: &Writer,
        stop: &CancellationToken,
    ) -> Result<(u64, elpis_monitor::Settings, FirstAlerts), Turn> {
        let reads = async {
            while !self.is_over(writer) {
                self.link.progress().bump();
                self.health.begin("settings");
                let read = async {
                    let (seq, settings) = (self.store.last_change().await?, self.store.settings().await?);
                    let alerting = self.store.alerting(None).await?.unwrap_or_default();
                    Ok((seq, settings, (alerting, self.store.cascade().await?)))
                };
                match read.await {
                    Ok(read) => {
                        self.health.ok("settings");
                        return Ok(read);
                    }
                    Err::<_, elpis_store::StoreError>(error) => self.health.failed("settings", &error),
                }
                self.health.check();
                sleep(AGAIN).await;
            }
            Err(Turn::Again)
        };
        tokio::select! {
            () = stop.cancelled() => Err(Turn::End(Ended::Stopped)),
            () = self.link.superseded() => Err(Turn::End(Ended::Superseded)),
            read = reads => read,
        }
    }

    /// Fences the writers of all sessions that have ended according to `map`. Must be called before a new
    /// shard's state is read.
    pub(crate) async fn raise(&self, map: &Map) -> Result<(), elpis_store::StoreError> {
        let rows = {
            let raises = self.raises.lock().unwrap_or_else(PoisonError::into_inner);
            raises.needed(map, self.link.welcome().node)
        };
        if rows.is_empty() {
            return Ok(());
        }
        self.store.raise(&rows).await?;
        self.raises.lock().unwrap_or_else(PoisonError::into_inner).raised(&rows);
        Ok(())
    }
}
