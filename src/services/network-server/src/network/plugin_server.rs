//! Measures whether the node's plugin server responds, for its self-monitoring module.

use elpis_node_api::Progress;
use elpis_probe::Prober;
use std::sync::Arc;
use std::time::Duration;

/// Interval between two measurements. Each starts a process of the plugin server.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Shorter than the interval, so that measurements do not overlap.
const PING_TIMEOUT: Duration = Duration::from_secs(8);

/// Updates the service's metric. It has no value unless an assigned check needs the plugin server.
pub(super) async fn measure(prober: Arc<Prober>, progress: Progress, is_needed: bool) {
    let result = if is_needed { Some(prober.ping_plugin_server(PING_TIMEOUT).await) } else { None };
    let (is_up, mut was_up) = (result.as_ref().map(Result::is_ok), None);
    progress.update_metrics(|metrics| was_up = std::mem::replace(&mut metrics.plugin_server_up, is_up));
    if was_up != is_up
        && let Some(Err(error)) = result
    {
        tracing::warn!(%error, "the plugin server does not respond; see `systemctl status 'elpis-plugin*'`");
    }
}
