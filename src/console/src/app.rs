//! The state shared by all request handlers.

use crate::ConsoleConfig;
use crate::access::Db;
use crate::access::rate_limit::Limiter;
use crate::access::sessions::Sessions;
use crate::health::Health;
use crate::metrics::Metrics;
use crate::node_status::NodeStatus;
use elpis_node_api::Link;
use elpis_tls::Shown;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Maximum number of concurrent password hash computations; each needs 19 MiB of memory.
const HASHING: usize = 2;
/// Maximum number of concurrent live page streams.
pub(crate) const LIVE: usize = 64;

pub(crate) struct App {
    pub(crate) link: Link,
    pub(crate) db: Db,
    pub(crate) node: NodeStatus,
    pub(crate) health: Health,
    pub(crate) sessions: Sessions,
    pub(crate) limiter: Limiter,
    pub(crate) hashing: Semaphore,
    pub(crate) live: Arc<Semaphore>,
    pub(crate) metrics: Metrics,
    /// The bearer token that `GET /metrics` requires over TLS.
    pub(crate) metrics_token: String,
    /// The resolver for the TLS port's certificate.
    pub(crate) shown: Arc<Shown>,
    /// The default URL from which update images are downloaded.
    pub(crate) updates: Option<String>,
    /// The directory of the emergency login code; `None` if this node has no status screen.
    pub(crate) emergency: Option<PathBuf>,
    /// The directory of alert commands.
    pub(crate) commands: PathBuf,
    /// Cancels long-running tasks at shutdown.
    pub(crate) stop: CancellationToken,
}

impl App {
    pub(crate) fn new(
        link: Link,
        config: &ConsoleConfig,
        metrics_token: String,
        shown: Arc<Shown>,
        stop: CancellationToken,
    ) -> App {
        App {
            db: Db::new(link.gate()),
            node: NodeStatus::new(config.socket.clone()),
            health: Health::default(),
            sessions: Sessions::default(),
            limiter: Limiter::default(),
            hashing: Semaphore::new(HASHING),
            live: Arc::new(Semaphore::new(LIVE)),
            metrics: Metrics::default(),
            metrics_token,
            shown,
            commands: config.commands.clone(),
            updates: config.updates.clone(),
            emergency: config.has_screen.then(|| config.data.clone()),
            stop,
            link,
        }
    }

    /// Returns the cluster time in Unix seconds.
    pub(crate) fn now(&self) -> i64 {
        self.now_ms() / 1000
    }

    /// Returns the cluster time in Unix milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        self.link.cluster_now_ms()
    }

    /// Returns the number of open live page streams.
    pub(crate) fn live_streams(&self) -> usize {
        LIVE.saturating_sub(self.live.available_permits())
    }
}
