//! Selects the storage format for the last values of modules, based on the oldest version in the cluster.

use crate::context::ServerContext;
use elpis_store::Writer;
use elpis_tasks::Next;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Polling interval for the cluster's compatibility level.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Number of shards whose values are converted in one transaction.
const SHARDS_PER_TRANSACTION: usize = 256;

/// Enables packing of last values into per-agent rows while every node's version supports it. When an older
/// version joins or returns, immediately moves the values back to the per-module rows, because that node may
/// be the next owner of a shard. Runs until the session ends.
pub(super) async fn follow_compatibility_level(server: Arc<ServerContext>, writer: Writer) {
    let (mut unpacked, mut were_packed) = (BTreeSet::new(), true);
    let mut task = server.tasks.start("convert last values for older versions", POLL_INTERVAL);
    loop {
        let can_pack = server.link.lease_guard().lease().level >= 1;
        server.store.set_packing_supported(can_pack);
        if can_pack {
            unpacked.clear();
            were_packed = true;
        } else {
            let (map, me) = (server.link.map().borrow().clone(), server.link.welcome().node);
            let owned = map.shards.iter().zip(0u16..).filter(|(owner, _)| owner.node == me);
            let owned: BTreeSet<u16> = owned.map(|(_, shard)| shard).collect();
            unpacked.retain(|shard| owned.contains(shard));
            // A batch that was built in the packed format may still be in flight.
            if std::mem::take(&mut were_packed) {
                sleep(POLL_INTERVAL).await;
            }
            let pending: Vec<u16> =
                owned.difference(&unpacked).take(SHARDS_PER_TRANSACTION).copied().collect();
            match server.store.unpack_values(&writer, &pending).await {
                Ok(values) => {
                    if values > 0 {
                        tracing::info!(
                            values,
                            "last values converted to the storage format of the cluster's older \
                             versions"
                        );
                    }
                    unpacked.extend(&pending);
                    if !pending.is_empty() {
                        task.wait(Next::After(Duration::ZERO)).await;
                        continue;
                    }
                }
                Err(error) => {
                    task.finish_step(Err(error)).await;
                    continue;
                }
            }
        }
        task.wait(Next::Interval).await;
    }
}
