//! Delivers queued updates of trap alerts to the data servers that own their agents.

use crate::RunContext;
use crate::job::JobError;
use crate::jobs::source::{connect, owner};
use elpis_node_api::{ClusterMap, NodeClient, NodeId};
use elpis_source_api::{DataServerClient, Reading, SourceEvent, TrapAlertUpdate};
use elpis_store::traps::QueuedUpdate;
use futures_util::future::try_join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of updates that are in flight.
const BATCH_SIZE: u32 = 2000;
/// If a batch is not committed within this time, the run fails, which shows the reason on the Jobs page.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Delivery {
    link: NodeClient,
    /// Connections without uncommitted updates.
    idle: BTreeMap<NodeId, DataServerClient>,
}

impl Delivery {
    pub(super) fn new(link: NodeClient) -> Delivery {
        Delivery { link, idle: BTreeMap::new() }
    }

    /// Delivers all queued updates in order, and removes them from the outbox once they are committed.
    pub(super) async fn drain(&mut self, run: &RunContext) -> Result<(), JobError> {
        loop {
            let queued = run.store.queued_trap_updates(BATCH_SIZE).await?;
            if queued.is_empty() {
                return Ok(());
            }
            if self.deliver(&queued).await? {
                let ids: Vec<u64> = queued.iter().map(|one| one.id).collect();
                run.store.delete_trap_updates(&run.writer, &ids).await?;
            }
        }
    }

    /// Returns `true` once the updates are committed, or `false` if one of their agents has moved to another node.
    async fn deliver(&mut self, queued: &[QueuedUpdate]) -> Result<bool, String> {
        let mut maps = self.link.map();
        let map = maps.borrow_and_update().clone();
        let (mut servers, mut owners) = (BTreeMap::new(), BTreeMap::new());
        for QueuedUpdate { id, created_ms, agent_name, update } in queued {
            // The module was deleted with its agent.
            let Some(agent) = agent_name else { continue };
            let node = *owners.entry(agent.as_str()).or_insert_with(|| owner(&map, agent));
            servers.entry(node).or_insert_with(|| self.connection(node)).push(Reading::TrapAlert(
                TrapAlertUpdate {
                    key: (*id, *created_ms),
                    agent: agent.clone(),
                    module: update.module.clone(),
                    status: update.status,
                    text: update.text.clone(),
                },
            ));
        }
        let has_moved = |map: &ClusterMap| owners.iter().any(|(agent, node)| owner(map, agent) != *node);
        let moved = async { maps.wait_for(|map| has_moved(map)).await.is_ok() };
        tokio::select! {
            committed = try_join_all(servers.values_mut().map(wait_for_commit)) => drop(committed?),
            true = moved => return Ok(false),
        }
        self.idle = servers;
        Ok(true)
    }

    fn connection(&mut self, node: NodeId) -> DataServerClient {
        self.idle.remove(&node).unwrap_or_else(|| connect(&self.link, node, "trap rules"))
    }
}

async fn wait_for_commit(server: &mut DataServerClient) -> Result<(), String> {
    let mut why = format!("a data server did not store them within {} s", TIMEOUT.as_secs());
    server.send();
    let committed = async {
        while server.backlog() > 0 {
            if let SourceEvent::Disconnected(error) = server.next_event().await {
                why = format!("a data server is unreachable: {error}");
            }
        }
    };
    let result = tokio::time::timeout(TIMEOUT, committed).await;
    result.map_err(|_| format!("trap alerts are delayed, because {why}. Check `elpis cluster status`"))
}
