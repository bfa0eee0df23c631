//! The sources connected to a lane: which shards' checks each one runs, and which shards it is still
//! draining.

use super::sources::SourceSender;
use crate::agent_cache::CachedAgent;
use elpis_monitor::{ModuleId, effective_interval};
use elpis_source_api::{AgentChecks, CheckAssignment, ToSource};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// Approximate number of checks per message.
const CHECKS_PER_MESSAGE: usize = 2_000;

/// A connected source.
#[derive(Debug)]
struct Subscriber {
    sender: SourceSender,
    /// The shards whose checks the source runs, each with its subscription time (cluster time, Unix seconds).
    shards: BTreeMap<u16, i64>,
    /// Shards that the source has been asked to drain.
    draining: BTreeSet<u16>,
    in_flight: HashSet<ModuleId>,
}

/// All connected sources, by connection id.
#[derive(Debug, Default)]
pub(super) struct Subscriptions(BTreeMap<u64, Subscriber>);

impl Subscriptions {
    pub(super) fn add(&mut self, id: u64, sender: SourceSender, owned: Vec<u16>) {
        sender.send(&ToSource::Accepting(owned));
        let (shards, draining, in_flight) = (BTreeMap::new(), BTreeSet::new(), HashSet::new());
        self.0.insert(id, Subscriber { sender, shards, draining, in_flight });
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.0.remove(&id);
    }

    /// Replaces the source's subscribed shards and returns the newly added ones.
    pub(super) fn subscribe(&mut self, id: u64, shards: &[u16], now: i64) -> Vec<u16> {
        let Some(subscriber) = self.0.get_mut(&id) else { return Vec::new() };
        let before = std::mem::take(&mut subscriber.shards);
        subscriber.shards =
            shards.iter().map(|shard| (*shard, before.get(shard).copied().unwrap_or(now))).collect();
        shards.iter().copied().filter(|shard| !before.contains_key(shard)).collect()
    }

    pub(super) fn set_in_flight(&mut self, id: u64, modules: Vec<ModuleId>) {
        if let Some(subscriber) = self.0.get_mut(&id) {
            subscriber.in_flight = modules.into_iter().collect();
        }
    }

    /// Asks the sources that run checks of these shards to drain them.
    pub(super) fn start_drain(&mut self, shards: &[u16]) {
        for subscriber in self.0.values_mut() {
            let subscribed: Vec<u16> =
                shards.iter().copied().filter(|shard| subscriber.shards.contains_key(shard)).collect();
            if !subscribed.is_empty() {
                subscriber.draining.extend(&subscribed);
                subscriber.sender.send(&ToSource::Leaving(subscribed));
            }
        }
    }

    pub(super) fn finish_drain(&mut self, id: u64, shards: &[u16]) {
        if let Some(subscriber) = self.0.get_mut(&id) {
            subscriber.draining.retain(|shard| !shards.contains(shard));
        }
    }

    /// Returns whether any source is still draining one of these shards.
    pub(super) fn is_draining(&self, shards: &[u16]) -> bool {
        self.0.values().any(|subscriber| shards.iter().any(|shard| subscriber.draining.contains(shard)))
    }

    /// Notifies all sources that this data server now owns these shards.
    pub(super) fn announce_ownership(&mut self, shards: &[u16]) {
        for subscriber in self.0.values_mut() {
            subscriber.draining.retain(|shard| !shards.contains(shard));
            subscriber.sender.send(&ToSource::Accepting(shards.to_vec()));
        }
    }

    /// Returns since when (cluster time, Unix seconds) a source has been running the shard's checks, or
    /// `None` if no source runs them.
    pub(super) fn subscribed_since(&self, shard: u16) -> Option<i64> {
        self.0.values().filter_map(|subscriber| subscriber.shards.get(&shard)).min().copied()
    }

    /// Returns whether a source has reported a long-running check of this module.
    pub(super) fn is_in_flight(&self, module: ModuleId) -> bool {
        self.0.values().any(|subscriber| subscriber.in_flight.contains(&module))
    }

    /// Sends all checks of these shards to the subscribed sources. `agents` returns the checks of one shard.
    pub(super) fn send_shard_checks(&self, shards: &[u16], agents: impl Fn(u16) -> Vec<AgentChecks>) {
        for subscriber in self.0.values() {
            let (mut message, mut checks) = (Vec::new(), 0);
            for &shard in shards.iter().filter(|shard| subscriber.shards.contains_key(shard)) {
                let agents = agents(shard);
                checks += agents.iter().map(|agent| agent.checks.len()).sum::<usize>() + 1;
                message.push((shard, agents));
                if checks >= CHECKS_PER_MESSAGE {
                    subscriber.sender.send(&ToSource::Shards(std::mem::take(&mut message)));
                    checks = 0;
                }
            }
            if !message.is_empty() {
                subscriber.sender.send(&ToSource::Shards(message));
            }
        }
    }

    /// Sends the checks of a changed agent to the subscribed sources.
    pub(super) fn send_agent_checks(&self, agent: &AgentChecks) {
        for subscriber in self.0.values().filter(|subscriber| subscriber.shards.contains_key(&agent.shard)) {
            subscriber.sender.send(&ToSource::Agents(vec![agent.clone()]));
        }
    }
}

/// Returns the checks that a source has to run for an agent.
pub(super) fn agent_checks(cached: &CachedAgent) -> AgentChecks {
    let CachedAgent { agent, shard, modules, credentials, .. } = cached;
    // In safe mode, only the check that can end safe mode runs.
    let safe = cached.safe_mode_trigger();
    let enabled = modules.iter().filter(|cached| !cached.settings.disabled && !agent.disabled);
    let enabled = enabled.filter(|cached| safe.is_none_or(|safe| safe == cached.id));
    let to_assignment = |cached: &crate::agent_cache::CachedModule| {
        let module = &cached.settings;
        Some(CheckAssignment {
            module: cached.id,
            module_type: module.module_type,
            interval_s: effective_interval(agent, module),
            last_slot: cached.state.last_slot,
            check: credentials.resolve(module.check.as_ref()?, &agent.address),
        })
    };
    let checks = enabled.filter_map(to_assignment).collect();
    AgentChecks { agent: agent.id, shard: *shard, address: agent.address.clone(), checks }
}
