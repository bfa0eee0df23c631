//! Where the last values of modules lie follows from the oldest program of the cluster.

use crate::base::Base;
use elpis_store::Writer;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// How often the cluster's level is looked at.
const LOOK: Duration = Duration::from_millis(500);
/// Shards whose values are moved in one transaction.
const AT_ONCE: usize = 256;

/// Packs values into rows of agents while every program of the cluster reads them there. When an older one comes (back), they
/// go into the modules' own rows at once, for it may be the next to own a shard. Ends with the session.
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
            // A batch that was packed before may still be on its way.
            if std::mem::take(&mut were_packed) {
                sleep(LOOK).await;
            }
            let waiting: Vec<u16> = owned.difference(&moved).take(AT_ONCE).copied().collect();
            match base.store.unpack_values(&writer, &waiting).await {
                Ok(values) => {
                    if values > 0 {
                        tracing::info!(
                            values,
                            "values moved to where the cluster's older programs read them"
                        );
                    }
                    moved.extend(&waiting);
                    if !waiting.is_empty() {
                        continue;
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "values stay where older programs do not read them; tried again");
                }
            }
        }
        sleep(LOOK).await;
    }
}
