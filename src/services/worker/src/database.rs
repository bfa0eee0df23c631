//! The worker's database connection, which follows the cluster map from one primary to the next.

use crate::health::WorkerHealth;
use elpis_node_api::NodeClient;
use elpis_store::{Endpoint, Routing, Secret, Store, StoreError};
use elpis_tasks::Tasks;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

/// Database connections of [`follow_revision`].
pub(crate) const REVISION_CONNECTIONS: u32 = 1;
/// Delay before reconnecting after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Database {
    store: watch::Receiver<Option<Store>>,
    _task: AbortOnDropHandle<()>,
}

impl Database {
    pub(crate) fn follow(link: NodeClient, health: Arc<WorkerHealth>, connections: u32) -> Database {
        let (store_tx, store) = watch::channel(None);
        let work = async move {
            let mut maps = link.map();
            loop {
                let map = maps.borrow_and_update().clone();
                let primary = map.database.as_ref().filter(|database| database.ready);
                let result = match primary {
                    Some(database) => connect_or_switch(&link, &store_tx, database, connections).await,
                    None => Ok(()),
                };
                let failed = result.is_err();
                health.set("database", result.err().map(|error| error.to_string()));
                tokio::select! {
                    changed = maps.changed() => if changed.is_err() { return },
                    () = sleep(RETRY_INTERVAL), if failed => {}
                }
            }
        };
        // Boxed, because the database future is large and lives as long as the process.
        Database { store, _task: AbortOnDropHandle::new(tokio::spawn(Box::pin(work))) }
    }

    /// Returns a receiver for the store, which is `None` until the first connection. After that, it is always
    /// the same store, which switches to a new primary automatically.
    pub(crate) fn store(&self) -> watch::Receiver<Option<Store>> {
        self.store.clone()
    }
}

/// Waits for the first connection. Returns `None` if the worker shuts down first.
pub(crate) async fn connected(mut stores: watch::Receiver<Option<Store>>) -> Option<Store> {
    stores.wait_for(Option::is_some).await.ok()?.clone()
}

/// Wakes the tasks when the configuration changes, and notifies `pending_traps` while there are any.
pub(crate) async fn follow_revision(
    stores: watch::Receiver<Option<Store>>,
    tasks: Tasks,
    pending_traps: Arc<Notify>,
) {
    if let Some(store) = connected(stores).await {
        let read = || async {
            let (revision, has_traps) = store.config_revision_and_pending_traps().await?;
            if has_traps {
                pending_traps.notify_one();
            }
            Ok::<_, StoreError>(Some(revision))
        };
        tasks.follow_revision(read).await;
    }
}

async fn connect_or_switch(
    link: &NodeClient,
    store_tx: &watch::Sender<Option<Store>>,
    database: &elpis_node_api::Database,
    connections: u32,
) -> Result<(), StoreError> {
    let endpoint = &endpoint(database);
    let routing = if database.is_external() { Routing::Primary } else { Routing::Any };
    let store = store_tx.borrow().clone();
    match store {
        // A switch that failed halfway has already set the new epoch.
        Some(store) if store.epoch() >= endpoint.epoch => store.ping().await,
        Some(store) => {
            store.set_routing(routing);
            store.switch(endpoint).await
        }
        None => {
            let lease_guard = link.lease_guard();
            let lease_check: elpis_store::LeaseCheck = Arc::new(move || lease_guard.session_if_valid());
            let store = Store::connect_with(endpoint, routing, connections, lease_check).await?;
            store.set_node_socket(link.socket());
            if let Some(key) = link.map().borrow().wrapping_key {
                store.set_wrapping_key(key.0);
            }
            store_tx.send_replace(Some(store));
            Ok(())
        }
    }
}

fn endpoint(database: &elpis_node_api::Database) -> Endpoint {
    Endpoint {
        epoch: database.epoch,
        url: database.url.clone(),
        user: database.user.clone(),
        password: Secret::new(database.password.clone()),
    }
}
