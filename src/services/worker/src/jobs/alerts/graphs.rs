//! Adds graphs to emails. A short timeout keeps them from delaying the email.

use crate::RunContext;
use elpis_monitor::ModuleId;
use elpis_notify::{Notification, Sparkline};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

const READ_TIMEOUT: Duration = Duration::from_millis(800);
/// Limits concurrent graph queries, leaving the job's other database connections to the outbox.
static READERS: Semaphore = Semaphore::const_new(2);

/// Adds graphs for the most severe problems of each notification.
pub(super) async fn add_graphs(run: &RunContext, notifications: &mut [Notification]) {
    let now = run.now_ms().div_euclid(1000);
    let modules: Vec<ModuleId> =
        notifications.iter().flat_map(Notification::modules_to_graph).map(ModuleId).collect();
    let Some(window) = Sparkline::window(now).filter(|_| !modules.is_empty()) else { return };
    let read = async {
        let _permit = READERS.acquire().await;
        run.store.sparklines(&modules, window).await.map_err(|error| error.to_string())
    };
    let timed_out = |_| Err(format!("query timed out after {} ms", READ_TIMEOUT.as_millis()));
    let graphs = match timeout(READ_TIMEOUT, read).await.unwrap_or_else(timed_out) {
        Ok(graphs) => graphs,
        Err(why) => return tracing::info!(why, "sending emails without graphs"),
    };
    for notification in notifications {
        let curve = |module: u32| {
            let item = notification.items.iter().rfind(|item| item.module == module)?;
            Some((module, Sparkline::from_graph(graphs.get(&ModuleId(module))?, &item.alert, now)?))
        };
        notification.curves = notification.modules_to_graph().into_iter().filter_map(curve).collect();
    }
}
