//! The sources connected to a lane: which shards' checks each one runs, and which shards it is still
//! draining.

use super::sources::SourceSender;
use crate::agent_cache::CachedAgent;
use crate::unknown_detection::Coverage;
use elpis_monitor::{Check, ModuleId, ModuleType, effective_interval};
use elpis_source_api::{AgentChecks, CheckAssignment, ToSource, v1};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// Approximate number of checks per message.
const CHECKS_PER_MESSAGE: usize = 2_000;

/// A connected source.
#[derive(Debug)]
struct Subscriber {
    sender: SourceSender,
    /// The names of the check types that the source has declared. A version 1 source declares none.
    check_types: Vec<&'static str>,
    /// The shards whose checks the source runs, each with its subscription time (cluster time, Unix seconds).
    shards: BTreeMap<u16, i64>,
    /// Shards that the source has been asked to drain.
    draining: BTreeSet<u16>,
    in_flight: HashSet<ModuleId>,
}

impl Subscriber {
    fn can_run(&self, module_type: ModuleType, check: &Check) -> bool {
        match self.sender.version {
            v1::VERSION => v1::supports(module_type, check),
            _ => module_type.check_type().is_some_and(|one| self.check_types.contains(&one.name)),
        }
    }

    /// Removes the checks that the source cannot run.
    fn filter_checks(&self, mut agent: AgentChecks) -> AgentChecks {
        agent.checks.retain(|assignment| self.can_run(assignment.module_type, &assignment.check));
        agent
    }
}

/// All connected sources, by connection id.
#[derive(Debug, Default)]
pub(super) struct Subscriptions(BTreeMap<u64, Subscriber>);

impl Subscriptions {
    pub(super) fn add(&mut self, id: u64, sender: SourceSender, owned: Vec<u16>) {
        sender.send(&ToSource::Accepting(owned));
        let (shards, draining, in_flight) = (BTreeMap::new(), BTreeSet::new(), HashSet::new());
        self.0.insert(id, Subscriber { sender, check_types: Vec::new(), shards, draining, in_flight });
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.0.remove(&id);
    }

    pub(super) fn set_check_types(&mut self, id: u64, names: Vec<&'static str>) {
        if let Some(subscriber) = self.0.get_mut(&id) {
            subscriber.check_types = names;
        }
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

    /// Returns whether and since when a source runs this check of the shard, or `None` if the shard has no
    /// source.
    pub(super) fn coverage(&self, shard: u16, module_type: ModuleType, check: &Check) -> Option<Coverage> {
        let sources = || self.0.values().filter_map(|one| Some((one, *one.shards.get(&shard)?)));
        let capable = sources().filter(|(subscriber, _)| subscriber.can_run(module_type, check));
        match capable.map(|(_, since)| since).min() {
            Some(since) => Some(Coverage::Monitored(since)),
            None => sources().map(|(_, since)| since).min().map(Coverage::Unsupported),
        }
    }

    /// Returns whether a source has reported a long-running check of this module.
    pub(super) fn is_in_flight(&self, module: ModuleId) -> bool {
        self.0.values().any(|subscriber| subscriber.in_flight.contains(&module))
    }

    /// Sends each subscribed source the checks of these shards that it can run. `agents` returns the checks of
    /// one shard.
    pub(super) fn send_shard_checks(&self, shards: &[u16], agents: impl Fn(u16) -> Vec<AgentChecks>) {
        for subscriber in self.0.values() {
            let (mut message, mut checks) = (Vec::new(), 0);
            for &shard in shards.iter().filter(|shard| subscriber.shards.contains_key(shard)) {
                let agents = agents(shard).into_iter().map(|agent| subscriber.filter_checks(agent));
                let agents: Vec<_> = agents.filter(|agent| !agent.checks.is_empty()).collect();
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
            subscriber.sender.send(&ToSource::Agents(vec![subscriber.filter_checks(agent.clone())]));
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
