//! Selects the storage format for the last values of modules, based on the oldest version in the cluster.

use crate::context::Base;
use elpis_store::Writer;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Polling interval for the cluster's compatibility level.
const LOOK: Duration = Duration::from_millis(500);
/// Number of shards whose values are converted in one transaction.
const AT_ONCE: usize = 256;

/// Enables packing of last values into per-agent rows while every node's version supports it. When an older
/// version joins or returns, immediately moves the values back to the per-module rows, because that node may
/// be the next owner of a shard. Runs until the session ends.
pub(super) async fn follow(base: Arc<Base>, writer: Writer) {
    let (mut moved, mut were_packed) = (BTreeSet::new(), true);
    loop {
        let is_known = base.link.gate().lease().level >= 1;
        base.store.set_values_known(is_known);
        if is_known {
            moved.clear();
            were_packed = true;
        } else {
            let (map, me) = (base.link.map().borrow().clone(), base.link.welcome().node);
            let owned = map.shards.iter().zip(0u16..).filter(|(owner, _)| owner.node == me);
            let owned: BTreeSet<u16> = owned.map(|(_, shard)| shard).collect();
            moved.retain(|shard| owned.contains(shard));
            // A batch that was built in the packed format may still be in flight.
            if std::mem::take(&mut were_packed) {
                sleep(LOOK).await;
            }
            let waiting: Vec<u16> = owned.difference(&moved).take(AT_ONCE).copied().collect();
            match base.store.unpack_values(&writer, &waiting).await {
                Ok(values) => {
                    if values > 0 {
                        tracing::info!(
                            values,
                            "last values converted to the storage format of the cluster's older \
                             versions"
                        );
                    }
                    moved.extend(&waiting);
                    if !waiting.is_empty() {
                        continue;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot convert last values to the storage format of older versions; retrying");
                }
            }
        }
        sleep(LOOK).await;
    }
}
