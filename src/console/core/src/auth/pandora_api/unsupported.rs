//! Counts unsupported calls in memory, so that their number does not determine the number of writes.

use crate::app::App;
use crate::http::error::ApiError;
use elpis_store::pandora::api::{MAX_UNSUPPORTED_CALLS, UnsupportedCall};
use elpis_tasks::Next;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Notify;

/// Minimum time between two writes.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of requests by call, user and address.
type Counts = BTreeMap<[String; 3], u64>;

#[derive(Default)]
pub(crate) struct PendingCounts {
    counts: Mutex<Counts>,
    added: Notify,
}

impl PendingCounts {
    pub(crate) fn add(&self, call: &str, user: &str, address: &str) {
        let (mut counts, key) = (self.counts.lock(), [call, user, address].map(str::to_owned));
        if counts.len() < MAX_UNSUPPORTED_CALLS || counts.contains_key(&key) {
            *counts.entry(key).or_default() += 1;
        }
        self.added.notify_one();
    }
}

/// Stores the counts whenever there are any.
pub async fn save_counts(app: &App) {
    let (pending, mut task) =
        (app.state::<PendingCounts>(), app.tasks.start("count unsupported calls of api.php", WRITE_INTERVAL));
    loop {
        task.idle_until(pending.added.notified()).await;
        let counts = std::mem::take(&mut *pending.counts.lock());
        while let Err(error) = save(app, &counts).await {
            task.finish_step(Err(error)).await;
        }
        task.wait(Next::Interval).await;
    }
}

async fn save(app: &App, counts: &Counts) -> Result<(), ApiError> {
    // The plain HTTP port counts without reading the settings.
    let (settings, last_time) = (app.db.store()?.pandora_api_settings().await?, app.now());
    let calls: &Vec<UnsupportedCall> = &counts
        .clone()
        .into_iter()
        .map(|([call, user, address], count)| UnsupportedCall { call, user, address, count, last_time })
        .filter(|call| settings.is_enabled && settings.allows(call.address.parse().ok()))
        .collect();
    if calls.is_empty() {
        return Ok(());
    }
    app.db.write(|store, writer| async move { store.count_unsupported_calls(&writer, calls).await }).await
}
