//! The sources that repeat a check, or run it in place of a node that cannot reach its target.

use super::{Subscriber, Subscriptions};
use crate::agent_cache::CachedAgent;
use elpis_cluster_core::reachability::Node;
use elpis_monitor::pinning::node_weight;
use elpis_monitor::site::site_of;
use elpis_monitor::{AgentId, ModuleId, ModuleType};
use elpis_source_api::{CheckAssignment, RepeatRequest, ToSource};
use std::cmp::Reverse;
use std::collections::BTreeSet;

impl Subscriber {
    fn can_repeat(&self, cached: &CachedAgent, module_type: ModuleType) -> bool {
        self.offer.is_open(cached.shard)
            && cached.pin().allows(&self.sender.node)
            && self.can_run(module_type)
    }
}

impl Subscriptions {
    /// Returns the nodes that can repeat a check. Pinned nodes come first, and an agent's checks prefer the same one.
    pub(in crate::data) fn repeating_nodes(
        &self,
        cached: &CachedAgent,
        module_type: ModuleType,
    ) -> Vec<Node> {
        let capable = self
            .sources_in(&cached.site)
            .map(|(_, one)| one)
            .filter(|one| one.can_repeat(cached, module_type));
        let rank = |one: &Subscriber| {
            Reverse((one.is_on_any(&cached.pinned_nodes), node_weight(cached.agent.id, &one.sender.node)))
        };
        let ranked: BTreeSet<_> = capable.map(|one| (rank(one), &one.sender.node)).collect();
        ranked.into_iter().map(|(_, node)| node.clone()).collect()
    }

    /// Sends requests to a node's newest source of checks. If it has gone, the next tick asks another node.
    pub(in crate::data) fn send_repeats(&self, node: &Node, requests: Vec<RepeatRequest>) {
        let mut sources = self.sources_in(site_of(node));
        if let Some((_, source)) =
            sources.rfind(|(_, one)| one.sender.node == *node && !one.offer.shards.is_empty())
        {
            source.sender.send(&ToSource::Repeat(requests));
        }
    }

    /// Sets or removes the stand-in for a check of an agent, and returns the previous one.
    pub(in crate::data) fn set_stand_in(
        &mut self,
        module: ModuleId,
        stand_in: Option<(AgentId, Node)>,
    ) -> Option<(AgentId, Node)> {
        match stand_in {
            Some(stand_in) => self.stand_ins.insert(module, stand_in),
            None => self.stand_ins.remove(&module),
        }
    }

    /// Returns the stand-ins for an agent's checks.
    pub(super) fn stand_in_nodes(&self, cached: &CachedAgent) -> Vec<String> {
        if self.stand_ins.is_empty() {
            return Vec::new();
        }
        let stand_ins = cached.modules.iter().filter_map(|module| self.stand_ins.get(&module.id));
        let nodes: BTreeSet<&str> = stand_ins.map(|(_, node)| &**node).collect();
        nodes.into_iter().map(str::to_owned).collect()
    }

    /// Returns the connection id of a check's stand-in, if it has one that can run it.
    pub(super) fn stand_in_runner(&self, cached: &CachedAgent, assignment: &CheckAssignment) -> Option<u64> {
        let (_, node) = self.stand_ins.get(&assignment.module)?;
        let (id, _) = self
            .sources_in(&cached.site)
            .rfind(|(_, one)| one.sender.node == *node && one.can_repeat(cached, assignment.module_type))?;
        Some(*id)
    }
}
