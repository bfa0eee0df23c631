//! A lane's sources: what they are told to find out, and who is still at it.

use super::sources::Voice;
use crate::roster::HeldAgent;
use elpis_monitor::{ModuleId, interval_of};
use elpis_source_api::{AgentChecks, Order, ToSource};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// Checks in one message, about.
const MESSAGE: usize = 2_000;

/// A source that is connected.
#[derive(Debug)]
struct Attendant {
    voice: Voice,
    /// Shards whose checks it runs, and since when (server clock).
    wants: BTreeMap<u16, i64>,
    /// Shards that it has been told to finish.
    leaving: BTreeSet<u16>,
    under_way: HashSet<ModuleId>,
}

/// All of them.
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

    /// Gives back the shards that it did not run before.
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

    /// Shards leave: whoever runs their checks is to finish.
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

    /// Somebody still has to deliver something of these shards.
    pub(super) fn are_finishing(&self, shards: &[u16]) -> bool {
        self.0.values().any(|attendant| shards.iter().any(|shard| attendant.leaving.contains(shard)))
    }

    /// These shards are judged here now.
    pub(super) fn judges(&mut self, shards: &[u16]) {
        for attendant in self.0.values_mut() {
            attendant.leaving.retain(|shard| !shards.contains(shard));
            attendant.voice.say(&ToSource::Judges(shards.to_vec()));
        }
    }

    /// Somebody runs the checks of this shard: since when (server clock).
    pub(super) fn since(&self, shard: u16) -> Option<i64> {
        self.0.values().filter_map(|attendant| attendant.wants.get(&shard)).min().copied()
    }

    /// It is being checked right now, for a while already.
    pub(super) fn is_under_way(&self, module: ModuleId) -> bool {
        self.0.values().any(|attendant| attendant.under_way.contains(&module))
    }

    /// Tells those who run them all checks of these shards; `agents` gives those of one.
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

    /// Tells those who run them the checks of an agent that changed.
    pub(super) fn feed_agent(&self, agent: &AgentChecks) {
        for attendant in self.0.values().filter(|attendant| attendant.wants.contains_key(&agent.shard)) {
            attendant.voice.say(&ToSource::Agents(vec![agent.clone()]));
        }
    }
}

/// PURE: what is to be found out of an agent.
pub(super) fn checks_of(held: &HeldAgent) -> AgentChecks {
    let HeldAgent { agent, shard, modules, .. } = held;
    // In safe mode, only the check runs that can end it.
    let safe = held.stopped_but();
    let runs = modules.iter().filter(|held| !held.settings.disabled && !agent.disabled);
    let runs = runs.filter(|held| safe.is_none_or(|safe| safe == held.id));
    let order = |held: &crate::roster::Held| {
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
