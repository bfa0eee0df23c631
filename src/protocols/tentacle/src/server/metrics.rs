//! Measures the spool's backlog and disk for self-monitoring.

use super::Cluster;
use crate::spool::Intake;
use elpis_node_api::{Progress, RateMeter, boottime_ms};
use nix::sys::statvfs::statvfs;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(5);

/// Updates the metrics until `stop` is cancelled. A measurement that fails or hangs is withdrawn, so it reads as unknown.
pub(super) async fn publish(
    intake: Arc<Intake>,
    cluster: Cluster,
    progress: Progress,
    stop: CancellationToken,
) {
    let work = async {
        let mut growth = RateMeter::default();
        loop {
            let intake = intake.clone();
            let mut measuring = tokio::task::spawn_blocking(move || {
                (intake.backlog().0, intake.oldest_receive_ms(), disk_bytes(&intake))
            });
            let withdraw =
                || progress.update_metrics(|m| (m.queued, m.lag_ms, m.disk_bytes) = (None, None, None));
            let measured = match tokio::time::timeout(INTERVAL, &mut measuring).await {
                Ok(measured) => measured,
                Err(_) => {
                    withdraw();
                    measuring.await
                }
            };
            match measured {
                Ok((queued, oldest_ms, disk)) => progress.update_metrics(|metrics| {
                    let age_ms = oldest_ms.map_or(0, |oldest| (cluster.now_ms)() - oldest);
                    metrics.queued = Some(queued);
                    metrics.queue_growth_per_s = growth.update(boottime_ms(), queued);
                    metrics.lag_ms = Some(u64::try_from(age_ms).unwrap_or(0));
                    metrics.disk_bytes = disk;
                }),
                Err(error) => {
                    tracing::warn!(%error, "cannot collect spool metrics");
                    withdraw();
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(work).await;
}

/// Returns the free and total bytes of the spool's file system.
fn disk_bytes(intake: &Intake) -> Option<(u64, u64)> {
    let disk = statvfs(intake.spool().root())
        .inspect_err(|error| tracing::warn!(%error, "cannot read the free space of the spool's file system"))
        .ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.fragment_size());
    Some((bytes(disk.blocks_available()), bytes(disk.blocks())))
}
