//! The console's database connection. It follows the endpoint that the node daemon announces and maintains
//! the console's fence row.

use crate::error::Refused;
use axum::http::StatusCode;
use elpis_node_api::{Gate, Link};
use elpis_store::{CommitError, Endpoint, Secret, SelfMonitoringState, Store, StoreError, Writer};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Interval between checks of the session and the endpoint.
const LOOK: Duration = Duration::from_millis(200);
/// Delay before retrying after a failure.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum retries of a write whose outcome is unknown. Retrying is safe because every console write is
/// idempotent.
const AGAIN: u32 = 3;
const CONNECTIONS: u32 = 8;

/// A database handle; clones share the connection pool.
#[derive(Clone)]
pub(crate) struct Db {
    held: Arc<RwLock<Held>>,
    gate: Gate,
}

#[derive(Default)]
struct Held {
    store: Option<Store>,
    /// The writer that is registered with the fence, if any.
    writer: Option<Writer>,
    /// The reason why `store` is `None`.
    why: String,
}

impl Db {
    pub(crate) fn new(gate: Gate) -> Db {
        let why = "the database is not set up yet".to_owned();
        Db { held: Arc::new(RwLock::new(Held { why, ..Held::default() })), gate }
    }

    fn change(&self, change: impl FnOnce(&mut Held)) {
        change(&mut self.held.write().unwrap_or_else(PoisonError::into_inner));
    }

    /// Returns the number of undelivered notifications, or `None` if the database cannot be read.
    pub(crate) async fn undelivered(&self, now: i64) -> Option<i64> {
        let stuck = self.store().ok()?.undelivered(now).await.ok()?;
        Some(stuck.iter().map(|way| way.messages).sum())
    }

    /// Returns the self-monitoring state, or the reason why it cannot be read.
    pub(crate) async fn self_monitoring(&self) -> Result<Option<SelfMonitoringState>, String> {
        let store = self.store().map_err(|refused| refused.text)?;
        store.self_monitoring().await.map_err(|error| error.to_string())
    }

    /// Returns the store for reading.
    pub(in crate::access) fn store(&self) -> Result<Store, Refused> {
        let held = self.held.read().unwrap_or_else(PoisonError::into_inner);
        held.store.clone().ok_or_else(|| {
            Refused::unavailable(format!("{}; `elpis cluster status` works without the database", held.why))
        })
    }

    /// Returns the store for writing, with this process's fence identity.
    fn writer(&self) -> Result<(Store, Writer), Refused> {
        let store = self.store()?;
        let session = self.gate.session_if_valid().ok_or_else(read_only)?;
        let held = self.held.read().unwrap_or_else(PoisonError::into_inner);
        match &held.writer {
            Some(writer) if writer.session == session => Ok((store, writer.clone())),
            _ => Err(Refused::unavailable(
                "this node has just started a new session and is registering with the database; try \
                 again in a second",
            )),
        }
    }

    /// Fails with the reason if the console has not connected to a database yet.
    pub(crate) fn is_there(&self) -> Result<(), Refused> {
        self.store().map(|_| ())
    }

    /// Returns whether this node can currently write to the database.
    pub(crate) fn can_write(&self) -> bool {
        self.writer().is_ok()
    }

    /// Runs a write, and retries it if its outcome is unknown.
    pub(in crate::access) async fn write<T, F>(&self, work: impl Fn(Store, Writer) -> F) -> Result<T, Refused>
    where
        F: Future<Output = Result<T, CommitError>>,
    {
        let mut tries = 0;
        loop {
            let (store, writer) = self.writer()?;
            match work(store, writer).await {
                Ok(done) => return Ok(done),
                Err(CommitError::Unknown(error)) if tries < AGAIN => {
                    tries += 1;
                    tracing::warn!(%error, tries, "commit outcome unknown; retrying the write");
                }
                Err(CommitError::NotDone(StoreError::Moved)) if tries < AGAIN => tries += 1,
                Err(CommitError::Fenced | CommitError::NoLease) => return Err(read_only()),
                Err(CommitError::NotDone(error)) => return Err(error.into()),
                Err(error @ CommitError::Unknown(_)) => {
                    return Err(Refused::internal(format!(
                        "{error}; check whether the change was applied before you retry"
                    )));
                }
            }
        }
    }

    /// Runs a deletion. "Not found" on a retry counts as success, because the first attempt deleted the
    /// object.
    pub(in crate::access) async fn remove<F>(&self, work: impl Fn(Store, Writer) -> F) -> Result<(), Refused>
    where
        F: Future<Output = Result<(), CommitError>>,
    {
        let sent = AtomicU32::new(0);
        let done = self
            .write(|store, writer| {
                sent.fetch_add(1, Ordering::Relaxed);
                work(store, writer)
            })
            .await;
        match done {
            Err(refused) if refused.status == StatusCode::NOT_FOUND && sent.load(Ordering::Relaxed) > 1 => {
                Ok(())
            }
            done => done,
        }
    }

    /// Tracks the database endpoint and the node's session until shutdown.
    pub(crate) async fn follow(self, link: Link, stop: CancellationToken) {
        let work = async {
            let map = link.map();
            let progress = link.progress();
            progress.expect_bumps(Duration::from_secs(20));
            loop {
                progress.bump();
                let endpoint = map.borrow().database.as_ref().filter(|d| d.ready).map(endpoint);
                let pause = match endpoint {
                    Some(endpoint) => self.look(&link, &endpoint).await,
                    None => LOOK,
                };
                tokio::time::sleep(pause).await;
            }
        };
        // Boxed because the deeply nested database future is large and lives as long as the process.
        stop.run_until_cancelled(Box::pin(work)).await;
    }

    async fn look(&self, link: &Link, endpoint: &Endpoint) -> Duration {
        let current = self.held.read().unwrap_or_else(PoisonError::into_inner).store.clone();
        let store = match current {
            Some(store) if store.epoch() >= endpoint.epoch => store,
            Some(store) => {
                self.change(|held| held.writer = None);
                if let Err(error) = store.switch(endpoint).await {
                    tracing::warn!(%error, epoch = endpoint.epoch, "the new database endpoint is not responding yet");
                    return PAUSE;
                }
                store
            }
            None => {
                let gate = self.gate.clone();
                let gate: elpis_store::Gate = Arc::new(move || gate.session_if_valid());
                match Store::connect(endpoint, CONNECTIONS, gate).await {
                    Ok(store) => {
                        tracing::info!(epoch = endpoint.epoch, "database connected");
                        self.change(|held| held.store = Some(store.clone()));
                        store
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot connect to the database");
                        self.change(|held| held.why = format!("cannot connect to the database: {error}"));
                        return PAUSE;
                    }
                }
            }
        };
        self.register(link, &store).await
    }

    /// Registers with the fence once per session, which fences off the previous session's writer. Returns the
    /// delay until the next poll.
    async fn register(&self, link: &Link, store: &Store) -> Duration {
        let Some(session) = self.gate.session_if_valid() else { return LOOK };
        let standing = self.held.read().unwrap_or_else(PoisonError::into_inner).writer.clone();
        if standing.is_some_and(|writer| writer.session == session) {
            return LOOK;
        }
        let welcome = link.welcome();
        let writer =
            Writer { name: format!("{}/console", welcome.name), session, incarnation: welcome.incarnation };
        match store.register(&writer).await {
            Ok(()) => {
                tracing::info!(session, "registered with the fence");
                self.change(|held| held.writer = Some(writer));
                LOOK
            }
            Err(error) => {
                tracing::warn!(%error, session, "cannot register with the fence; pages are read-only");
                PAUSE
            }
        }
    }
}

fn read_only() -> Refused {
    Refused::unavailable(
        "this node is read-only because it holds no lease; use another node, or check `elpis cluster \
         status`",
    )
}

fn endpoint(database: &elpis_node_api::Database) -> Endpoint {
    Endpoint {
        epoch: database.epoch,
        url: database.url.clone(),
        user: database.user.clone(),
        password: Secret::new(database.password.clone()),
    }
}
