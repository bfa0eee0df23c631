//! What every request works with.

use crate::ConsoleConfig;
use crate::access::Db;
use crate::access::limit::Limiter;
use crate::access::sessions::Sessions;
use crate::health::Health;
use crate::metrics::Metrics;
use crate::status::NodeStatus;
use elpis_node_api::Link;
use elpis_tls::Shown;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// Passwords checked at the same time: each takes 19 MiB for a while.
const HASHING: usize = 2;
/// Live pages at the same time.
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
    /// What `GET /metrics` over TLS has to bring.
    pub(crate) metrics_token: String,
    /// What the TLS port shows.
    pub(crate) shown: Arc<Shown>,
    /// Where an order fetches a newer image from when it names no address.
    pub(crate) updates: Option<String>,
    /// Folder of the code for an emergency login; `None` = there is no screen for one.
    pub(crate) emergency: Option<PathBuf>,
    /// The folder of alert commands.
    pub(crate) commands: PathBuf,
    /// Ends what goes on for long.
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

    /// Cluster time in Unix seconds.
    pub(crate) fn now(&self) -> i64 {
        self.now_ms() / 1000
    }

    /// The same in milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        self.link.cluster_now_ms()
    }

    /// Live pages open now.
    pub(crate) fn live_streams(&self) -> usize {
        LIVE.saturating_sub(self.live.available_permits())
    }
}
