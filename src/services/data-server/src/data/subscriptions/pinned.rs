//! Assigns pinned checks. Each goes to one available source on its pinned nodes, and to the shard's prober only
//! if its pin falls back.

use super::{Subscriber, Subscriptions};
use crate::agent_cache::{AgentCache, CachedAgent, NodePin};
use crate::unknown_detection::Coverage;
use elpis_monitor::pinning::node_weight;
use elpis_monitor::{AgentId, Module, ModuleType};
use elpis_node_api::ClusterMap;
use std::collections::BTreeSet;

/// A source sends a heartbeat every second. It loses its pinned checks after missing this many.
const MAX_MISSED_HEARTBEATS: u32 = 4;
/// After this many, the connection of a source that is no prober is closed, because its node may have lost power.
const MISSED_HEARTBEATS_TO_CLOSE: u32 = 60;

/// A source's offer to run the checks that are pinned to its node.
#[derive(Debug, Default)]
pub(super) struct PinOffer {
    pub(super) shards: BTreeSet<u16>,
    pub(super) missed_heartbeats: u32,
    /// Since when the source's node has been live and the source has sent heartbeats (cluster time, Unix seconds).
    pub(super) available_since: Option<i64>,
}

impl PinOffer {
    /// Returns whether the source can be given checks of this shard now.
    pub(super) fn is_open(&self, shard: u16) -> bool {
        self.available_since.is_some() && self.shards.contains(&shard)
    }
}

impl Subscriber {
    /// Counts one second against the source's heartbeat.
    pub(super) fn count_missed_heartbeat(&mut self) {
        if self.offer.shards.is_empty() {
            return;
        }
        self.offer.missed_heartbeats = self.offer.missed_heartbeats.saturating_add(1);
        if self.offer.missed_heartbeats == MISSED_HEARTBEATS_TO_CLOSE && self.shards.is_empty() {
            self.sender.close("the source sends no heartbeats");
        }
    }

    /// Returns whether the source has become available or unavailable.
    pub(super) fn update_availability(&mut self, is_live: bool, now: i64) -> bool {
        let offer = &mut self.offer;
        let is_available =
            is_live && !offer.shards.is_empty() && offer.missed_heartbeats <= MAX_MISSED_HEARTBEATS;
        let has_changed = is_available != offer.available_since.is_some();
        if has_changed {
            offer.available_since = is_available.then_some(now);
        }
        if has_changed && !is_available {
            // An outdated list would exempt these checks from unknown detection forever.
            self.in_flight.clear();
        }
        has_changed
    }

    pub(super) fn is_on_any(&self, nodes: &[String]) -> bool {
        nodes.iter().any(|node| **node == *self.sender.node)
    }

    /// Returns whether the source may run checks of the agent as its prober, by its pin, or on `other_nodes`.
    pub(super) fn is_concerned(&self, cached: &CachedAgent, other_nodes: &[String]) -> bool {
        let (is_prober, offers_pinned) = self.subscription(cached.shard);
        is_prober || (offers_pinned && (self.is_on_any(&cached.pinned_nodes) || self.is_on_any(other_nodes)))
    }
}

impl Subscriptions {
    /// Records which nodes are live. The master declares a frozen or isolated node dead long before its connections end.
    pub(in crate::data) fn set_nodes(&mut self, map: &ClusterMap, now: i64) {
        self.nodes = map.nodes.values().map(|node| (node.name.clone(), node.live)).collect();
        if self.expected.set_nodes(map) {
            self.outdate_probed_shards();
        }
        self.update_availability(now);
    }

    /// Counts one second against each source's heartbeat. `is_behind` means that heartbeats may be waiting to be read.
    pub(in crate::data) fn tick(&mut self, is_behind: bool, now: i64) {
        self.tick_expectations();
        self.sources.values_mut().filter(|_| !is_behind).for_each(Subscriber::count_missed_heartbeat);
        self.sites.tick(is_behind, now);
        self.update_availability(now);
    }

    pub(super) fn update_availability(&mut self, now: i64) {
        for subscriber in self.sources.values_mut() {
            let is_live = self.nodes.get(&*subscriber.sender.node).is_some_and(|is_live| *is_live);
            if subscriber.update_availability(is_live, now) {
                self.outdated_shards.extend(&subscriber.offer.shards);
            }
        }
    }

    /// Sends the pinned and the moved checks of the shards whose available sources have changed.
    pub(in crate::data) fn reassign_pinned(&mut self, cache: &AgentCache, is_active: impl Fn(u16) -> bool) {
        if self.outdated_shards.is_empty() {
            return;
        }
        let shards = std::mem::take(&mut self.outdated_shards).into_iter().filter(|shard| is_active(*shard));
        let agents = shards.flat_map(|shard| cache.shard_agents(shard)).filter_map(|agent| cache.get(*agent));
        let agents: Vec<_> = agents
            .filter(|cached| cached.site.is_empty())
            .map(|cached| (cached, self.stand_in_nodes(cached)))
            .filter(|(cached, stand_ins)| !cached.pinned_nodes.is_empty() || !stand_ins.is_empty())
            .collect();
        for (id, subscriber) in &self.sources {
            let concerned =
                agents.iter().filter(|(cached, stand_ins)| subscriber.is_concerned(cached, stand_ins));
            subscriber.send_agents(concerned.map(|(cached, _)| self.checks_for((*id, subscriber), cached)));
        }
    }

    pub(super) fn has_offer(&self, node: &str, shard: u16) -> bool {
        self.sources.values().any(|one| *one.sender.node == *node && one.offer.is_open(shard))
    }

    /// Returns the nodes to which a pin limits its checks now. It is empty while the pin falls back.
    pub(super) fn effective_pin<'a>(&self, shard: u16, pin: NodePin<'a>) -> &'a [String] {
        let is_present =
            |node: &String| self.has_offer(node, shard) || self.expected_nodes(shard).any(|one| one == node);
        if pin.has_fallback && !pin.nodes.iter().any(is_present) { &[] } else { pin.nodes }
    }

    /// Returns the connection id of the source that runs a pinned check, and since when that source has been available.
    pub(super) fn pinned_runner(
        &self,
        (agent, shard): (AgentId, u16),
        nodes: &[String],
        module_type: ModuleType,
    ) -> Option<(u64, i64)> {
        let capable = self.sources.iter().filter(|(_, one)| {
            one.is_on_any(nodes) && one.offer.shards.contains(&shard) && one.can_run(module_type)
        });
        // Of two connections from one node, the newer one has the higher id.
        let ranked = capable.filter_map(|(id, one)| {
            Some((node_weight(agent, &one.sender.node), *id, one.offer.available_since?))
        });
        ranked.max().map(|(_, id, since)| (id, since))
    }

    pub(super) fn pinned_coverage(&self, shard: u16, nodes: &[String], module: &Module) -> Coverage {
        if let Some((_, since)) = self.pinned_runner((module.agent, shard), nodes, module.module_type) {
            return Coverage::Monitored(since);
        }
        let reasons: Vec<String> = nodes.iter().map(|node| self.obstacle(node, shard)).collect();
        Coverage::PinnedNodesUnavailable(format!("no pinned node can run this check: {}", reasons.join(", ")))
    }

    /// Returns why a node does not run a pinned check of this shard.
    fn obstacle(&self, node: &str, shard: u16) -> String {
        match self.nodes.get(node) {
            None => format!("{node} is not in the cluster"),
            Some(false) => format!("{node} is down"),
            Some(true) if self.has_offer(node, shard) => {
                format!("{node} does not support this type of check")
            }
            Some(true) => format!("{node} has no reachable network server"),
        }
    }
}
