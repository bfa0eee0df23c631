//! The sources connected to a lane: which shards' checks each one runs, and which shards it is still
//! draining.

use super::sources::Voice;
use crate::agent_cache::HeldAgent;
use elpis_monitor::{ModuleId, interval_of};
use elpis_source_api::{AgentChecks, Order, ToSource};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// Approximate number of checks per message.
const MESSAGE: usize = 2_000;

/// A connected source.
#[derive(Debug)]
struct Attendant {
    voice: Voice,
    /// The shards whose checks the source runs, each with its subscription time (cluster time, Unix seconds).
    wants: BTreeMap<u16, i64>,
    /// Shards that the source has been asked to drain.
    leaving: BTreeSet<u16>,
    under_way: HashSet<ModuleId>,
}

/// All connected sources, by connection id.
#[derive(Debug, Default)]
pub(super) struct Attendants(BTreeMap<u64, Attendant>);

impl Attendants {
    pub(super) fn came(&mut self, id: u64, voice: Voice, judged: Vec<u16>) {
        voice.say(&ToSource::Judges(judged));
        let (wants, leaving, under_way) = (BTreeMap::new(), BTreeSet::new(), HashSet::new());
        self.0.insert(id, Attendant { voice, wants, leaving, under_way });
    }

    pub(super) fn gone(&mut self, id: u64) {
        self.0.remove(&id);
    }

    /// Replaces the source's subscribed shards and returns the newly added ones.
    pub(super) fn wants(&mut self, id: u64, shards: &[u16], now: i64) -> Vec<u16> {
        let Some(attendant) = self.0.get_mut(&id) else { return Vec::new() };
        let before = std::mem::take(&mut attendant.wants);
        attendant.wants =
            shards.iter().map(|shard| (*shard, before.get(shard).copied().unwrap_or(now))).collect();
        shards.iter().copied().filter(|shard| !before.contains_key(shard)).collect()
    }

    pub(super) fn under_way(&mut self, id: u64, modules: Vec<ModuleId>) {
        if let Some(attendant) = self.0.get_mut(&id) {
            attendant.under_way = modules.into_iter().collect();
        }
    }

    /// Asks the sources that run checks of these shards to drain them.
    pub(super) fn leave(&mut self, shards: &[u16]) {
        for attendant in self.0.values_mut() {
            let mine: Vec<u16> =
                shards.iter().copied().filter(|shard| attendant.wants.contains_key(shard)).collect();
            if !mine.is_empty() {
                attendant.leaving.extend(&mine);
                attendant.voice.say(&ToSource::Leaving(mine));
            }
        }
    }

    pub(super) fn finished(&mut self, id: u64, shards: &[u16]) {
        if let Some(attendant) = self.0.get_mut(&id) {
            attendant.leaving.retain(|shard| !shards.contains(shard));
        }
    }

    /// Returns whether any source is still draining one of these shards.
    pub(super) fn are_finishing(&self, shards: &[u16]) -> bool {
        self.0.values().any(|attendant| shards.iter().any(|shard| attendant.leaving.contains(shard)))
    }

    /// Notifies all sources that this data server now owns these shards.
    pub(super) fn judges(&mut self, shards: &[u16]) {
        for attendant in self.0.values_mut() {
            attendant.leaving.retain(|shard| !shards.contains(shard));
            attendant.voice.say(&ToSource::Judges(shards.to_vec()));
        }
    }

    /// Returns since when (cluster time, Unix seconds) a source has been running the shard's checks, or
    /// `None` if no source runs them.
    pub(super) fn since(&self, shard: u16) -> Option<i64> {
        self.0.values().filter_map(|attendant| attendant.wants.get(&shard)).min().copied()
    }

    /// Returns whether a source has reported a long-running check of this module.
    pub(super) fn is_under_way(&self, module: ModuleId) -> bool {
        self.0.values().any(|attendant| attendant.under_way.contains(&module))
    }

    /// Sends all checks of these shards to the subscribed sources. `agents` returns the checks of one shard.
    pub(super) fn feed(&self, shards: &[u16], agents: impl Fn(u16) -> Vec<AgentChecks>) {
        for attendant in self.0.values() {
            let (mut message, mut checks) = (Vec::new(), 0);
            for &shard in shards.iter().filter(|shard| attendant.wants.contains_key(shard)) {
                let agents = agents(shard);
                checks += agents.iter().map(|agent| agent.checks.len()).sum::<usize>() + 1;
                message.push((shard, agents));
                if checks >= MESSAGE {
                    attendant.voice.say(&ToSource::Shards(std::mem::take(&mut message)));
                    checks = 0;
                }
            }
            if !message.is_empty() {
                attendant.voice.say(&ToSource::Shards(message));
            }
        }
    }

    /// Sends the checks of a changed agent to the subscribed sources.
    pub(super) fn feed_agent(&self, agent: &AgentChecks) {
        for attendant in self.0.values().filter(|attendant| attendant.wants.contains_key(&agent.shard)) {
            attendant.voice.say(&ToSource::Agents(vec![agent.clone()]));
        }
    }
}

/// Returns the checks that a source has to run for an agent.
pub(super) fn checks_of(held: &HeldAgent) -> AgentChecks {
    let HeldAgent { agent, shard, modules, .. } = held;
    // In safe mode, only the check that can end safe mode runs.
    let safe = held.stopped_but();
    let runs = modules.iter().filter(|held| !held.settings.disabled && !agent.disabled);
    let runs = runs.filter(|held| safe.is_none_or(|safe| safe == held.id));
    let order = |held: &crate::agent_cache::Held| {
        let module = &held.settings;
        Some(Order {
            module: held.id,
            module_type: module.module_type,
            interval_s: interval_of(agent, module),
            last_slot: held.state.last_slot,
            check: module.check.clone()?,
        })
    };
    let checks = runs.filter_map(order).collect();
    AgentChecks { agent: agent.id, shard: *shard, address: agent.address.clone(), checks }
}
