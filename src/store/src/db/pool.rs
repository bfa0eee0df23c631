//! The connection pool: one pool per database epoch, timeouts, and the handling of connections after a
//! failure.

mod connections;
mod primary;
mod work;

pub use primary::Routing;
pub(crate) use primary::ServerState;

use crate::db::encryption::key_cache::KeyCache;
use crate::registry::EntityState;
use crate::{Endpoint, Scope, StoreError, boxed};
use connections::{Pool, Pooled};
use parking_lot::{Mutex, RwLock};
use primary::PrimaryTracker;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::Instant;

/// A callback that returns this node's session if its lease is currently valid, and otherwise `None`. Called
/// immediately before each COMMIT.
pub type LeaseCheck = Arc<dyn Fn() -> Option<u64> + Send + Sync>;

/// Timeout for one unit of work on a connection.
pub(crate) const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

tokio::task_local! {
    /// Set inside [`Store::cancel_queries_on_drop`].
    static CANCEL_ON_DROP: ();
}

/// This process's handle to the database. Clones share the pool and all state.
#[derive(Clone)]
pub struct Store(pub(crate) Arc<Inner>, Reader);

/// On whose behalf a handle reads.
#[derive(Clone)]
struct Reader {
    visible: Scope,
    editable: Scope,
}

pub(crate) struct Inner {
    pool: RwLock<Pool>,
    epoch: watch::Sender<u64>,
    max_connections: u32,
    routing: Mutex<Routing>,
    /// Locked before `pool`.
    tracker: Mutex<PrimaryTracker>,
    /// The first epoch whose database may have too old a schema.
    unchecked_epoch: AtomicU64,
    pub(crate) lease_check: LeaseCheck,
    pub(crate) list_runs: AtomicBool,
    pub(crate) packs_values: AtomicBool,
    node_socket: std::sync::OnceLock<PathBuf>,
    pub(crate) key_cache: Arc<KeyCache>,
    pub(crate) entities: EntityState,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("epoch", &*self.0.epoch.borrow()).finish_non_exhaustive()
    }
}

/// A connection in use. If it is dropped during work (a cancelled future), it is closed rather than reused,
/// because the next user would read the response meant for the previous one.
pub(crate) struct Conn {
    conn: Option<Pooled>,
    epoch: watch::Receiver<u64>,
    busy: bool,
    key_cache: Arc<KeyCache>,
    /// A permit from a concurrency limit, released together with the connection.
    pub(crate) permit: Option<OwnedSemaphorePermit>,
    /// The pool and this connection's identity, if an abandoned query should be cancelled.
    cancel: Option<(Pool, ConnectionId)>,
}

/// The ID of a server, and its ID for a connection.
type ConnectionId = (u64, u64);

impl Store {
    /// Opens the pool and one connection, so that a wrong address or account is reported immediately.
    #[boxed]
    pub async fn connect(
        e: &Endpoint,
        max_connections: u32,
        lease_check: LeaseCheck,
    ) -> Result<Store, StoreError> {
        Store::open(e, Routing::Any, max_connections, lease_check, u64::MAX).await
    }

    /// Like [`Store::connect`], for a service: uses only the servers that `routing` allows, and refuses all work with
    /// [`StoreError::SchemaTooOld`] until the database of the current epoch is migrated.
    #[boxed]
    pub async fn connect_with(
        e: &Endpoint,
        routing: Routing,
        max_connections: u32,
        lease_check: LeaseCheck,
    ) -> Result<Store, StoreError> {
        Store::open(e, routing, max_connections, lease_check, 0).await
    }

    async fn open(
        e: &Endpoint,
        routing: Routing,
        max_connections: u32,
        lease_check: LeaseCheck,
        unchecked_epoch: u64,
    ) -> Result<Store, StoreError> {
        let pool = Pool::new(e.options()?, max_connections, routing);
        let inner = Inner {
            pool: RwLock::new(pool),
            epoch: watch::Sender::new(e.epoch),
            max_connections,
            routing: Mutex::new(routing),
            tracker: Mutex::new(PrimaryTracker::new(Instant::now())),
            unchecked_epoch: AtomicU64::new(unchecked_epoch),
            lease_check,
            list_runs: AtomicBool::new(true),
            packs_values: AtomicBool::new(false),
            node_socket: std::sync::OnceLock::new(),
            key_cache: Arc::default(),
            entities: EntityState::default(),
        };
        let store = Store(Arc::new(inner), Reader { visible: Scope::All, editable: Scope::All });
        store.ping().await?;
        Ok(store)
    }

    /// Returns a handle whose scoped reads return only the objects in `scope`.
    pub(crate) fn with_scope(&self, scope: Scope) -> Store {
        Store(self.0.clone(), Reader { visible: scope, editable: self.1.editable.clone() })
    }

    /// Returns a handle whose reads conceal the arguments of the plugin checks outside `editable`.
    pub(crate) fn with_editable(self, editable: Scope) -> Store {
        Store(self.0, Reader { editable, ..self.1 })
    }

    /// Returns the groups whose checks the reader may edit. Elsewhere, a read that returns a plugin's arguments must
    /// [conceal](elpis_monitor::plugin::secrets::conceal) them.
    pub(crate) fn editable(&self) -> &Scope {
        &self.1.editable
    }

    /// Returns the groups to which this handle's scoped reads are limited.
    pub(crate) fn scope(&self) -> &Scope {
        &self.1.visible
    }

    /// Switches to the endpoint of a new epoch. Running work is aborted (its outcome may be unknown), all
    /// connections are closed, and new ones use the new address. Does nothing unless the epoch is newer.
    #[boxed]
    pub async fn switch(&self, e: &Endpoint) -> Result<(), StoreError> {
        let pool = Pool::new(e.options()?, self.0.max_connections, self.routing());
        let old = {
            let mut tracker = self.tracker();
            let mut guard = self.0.pool.write();
            if e.epoch <= *self.0.epoch.borrow() {
                return Ok(());
            }
            tracker.reset(Instant::now());
            self.0.epoch.send_replace(e.epoch);
            std::mem::replace(&mut *guard, pool)
        };
        old.close();
        self.ping().await
    }

    /// Checks that the server responds.
    #[boxed]
    pub async fn ping(&self) -> Result<(), StoreError> {
        let mut conn = self.acquire().await?;
        run!(conn, "testing the connection", |c| {
            c.execute("SELECT 1").await?;
            Ok(())
        })
    }

    /// Sets the path of `node.sock`. With an external database, it leads to a history database on the nodes.
    pub fn set_node_socket(&self, socket: &std::path::Path) {
        self.0.node_socket.get_or_init(|| socket.to_owned());
    }

    /// Returns the socket of this node's proxy for the main database, whether or not it is in use.
    pub(crate) fn proxy_socket(&self) -> Option<PathBuf> {
        if self.is_external() {
            return Some(self.0.node_socket.get()?.with_file_name("gate/db.sock"));
        }
        let pool = self.0.pool.read();
        pool.options().get_socket().cloned()
    }

    /// Returns the epoch of the current endpoint.
    pub fn epoch(&self) -> u64 {
        *self.0.epoch.borrow()
    }

    /// Enables or disables the packed list of executions in the run history. Counts and changes are always
    /// stored.
    pub fn set_list_runs(&self, on: bool) {
        self.0.list_runs.store(on, Ordering::Relaxed);
    }

    /// Makes batches pack changed values into the agents' contact rows, instead of writing each module's state row.
    pub fn pack_values(&self) {
        self.0.packs_values.store(true, Ordering::Relaxed);
    }

    #[boxed]
    pub(crate) async fn acquire(&self) -> Result<Conn, StoreError> {
        let epoch = self.epoch();
        let (mut conn, pool) = if self.is_external() {
            self.acquire_primary().await?
        } else {
            let (pool, epoch) = self.current_pool();
            (self.take_connection(&pool, epoch).await?, pool)
        };
        if epoch >= self.0.unchecked_epoch.load(Ordering::Relaxed) {
            conn.require_supported_schema().await?;
            self.0.unchecked_epoch.fetch_max(epoch + 1, Ordering::Relaxed);
        }
        if CANCEL_ON_DROP.try_with(|()| ()).is_ok() {
            conn.cancel = Some((pool, Box::pin(conn.id()).await?));
        }
        Ok(conn)
    }

    fn current_pool(&self) -> (Pool, watch::Receiver<u64>) {
        let guard = self.0.pool.read();
        (guard.clone(), self.0.epoch.subscribe())
    }

    async fn take_connection(&self, pool: &Pool, epoch: watch::Receiver<u64>) -> Result<Conn, StoreError> {
        let conn = pool.acquire().await?;
        let key_cache = self.0.key_cache.clone();
        Ok(Conn { conn: Some(conn), epoch, busy: false, key_cache, permit: None, cancel: None })
    }

    /// Runs reads so that the server also cancels their queries when they are dropped or time out. Otherwise
    /// the server only notices the closed connection once it has a result. Not for writes: cancelling a
    /// commit would end its wait for a replica.
    pub fn cancel_queries_on_drop<F: Future>(reads: F) -> impl Future<Output = F::Output> {
        CANCEL_ON_DROP.scope((), reads)
    }
}

impl Conn {
    async fn id(&mut self) -> Result<ConnectionId, StoreError> {
        if let Some(id) = self.conn.as_ref().and_then(|conn| conn.id) {
            return Ok(id);
        }
        let id = run!(self, "identifying a connection", |c| Ok(connection_id(c).await?))?;
        self.conn.as_mut().ok_or(StoreError::Moved)?.id = Some(id);
        Ok(id)
    }

    /// Stops the running query from another connection.
    fn cancel_query(&mut self) {
        let (Some((pool, id)), Ok(runtime)) = (self.cancel.take(), Handle::try_current()) else { return };
        runtime.spawn(async move {
            if let Ok(Err(error)) = tokio::time::timeout(QUERY_TIMEOUT, kill_query(&pool, id)).await {
                tracing::debug!(%error, "could not cancel an abandoned query; it has probably finished already");
            }
        });
    }

    /// Closes the connection. The server rolls back any open transaction.
    pub(crate) fn discard(&mut self) {
        if let Some(conn) = self.conn.take() {
            connections::discard(conn);
        }
    }
}

async fn connection_id(c: &mut MySqlConnection) -> Result<ConnectionId, sqlx::Error> {
    sqlx::query_as("SELECT CAST(@@server_id AS UNSIGNED), CAST(CONNECTION_ID() AS UNSIGNED)")
        .fetch_one(c)
        .await
}

async fn kill_query(pool: &Pool, (server, connection): ConnectionId) -> Result<(), StoreError> {
    let mut conn = pool.acquire().await?;
    // After a failover, the same number identifies an unrelated connection.
    if connection_id(&mut conn.connection).await?.0 == server {
        conn.connection.execute(AssertSqlSafe(format!("KILL QUERY {connection}"))).await?;
    }
    connections::release(conn);
    Ok(())
}

/// `run!(conn, "activity", |c| work)` runs a block that may use `?` on a [`Conn`]. This is a macro rather
/// than a function that takes a closure, because the compiler cannot prove that the futures of borrowing
/// closures are `Send`. It has hundreds of uses, so all that is not specific to one is in `pool::work`.
macro_rules! run {
    ($conn:expr, $activity:expr, |$c:ident| $body:expr) => {{
        match $conn.start_work() {
            Ok((conn, limits)) => {
                let work = async {
                    let $c: &mut sqlx::mysql::MySqlConnection = conn;
                    $body
                };
                let work: futures_util::future::BoxFuture<'_, _> = Box::pin(work);
                let outcome = limits.run($activity, work).await;
                $conn.finish_work(outcome).await
            }
            Err(error) => Err(error),
        }
    }};
}
pub(crate) use run;

impl Drop for Conn {
    fn drop(&mut self) {
        if self.busy {
            self.cancel_query();
            self.discard();
        } else if let Some(conn) = self.conn.take() {
            connections::release(conn);
        }
    }
}

/// `read!(store, "activity", |c| work)` acquires a connection and runs the work on it.
macro_rules! read {
    ($store:expr, $activity:expr, |$c:ident| $body:expr) => {{
        let mut conn = $store.acquire().await?;
        $crate::db::pool::run!(conn, $activity, |$c| $body)
    }};
}
pub(crate) use read;
