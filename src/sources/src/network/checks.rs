//! The assigned checks, indexed by module, agent and shard. Performs no I/O.

use elpis_monitor::{AgentId, Check, ModuleId, ModuleType};
use elpis_probe::Question;
use elpis_source_api::{AgentChecks, Order};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

/// An assigned check, combined with the details of its agent.
#[derive(Debug, PartialEq)]
pub(super) struct Held {
    pub(super) agent: AgentId,
    pub(super) shard: u16,
    pub(super) module_type: ModuleType,
    pub(super) interval_s: u32,
    pub(super) target: Arc<str>,
    pub(super) check: Arc<Check>,
}

impl Held {
    pub(super) fn question(&self) -> Question<'_> {
        Question { check: &self.check, kind: self.module_type, target: &self.target }
    }
}

/// All checks that are assigned to this network server.
#[derive(Debug, Default)]
pub(super) struct Checks {
    held: HashMap<ModuleId, Arc<Held>>,
    /// Interned check parameters. Many agents have identical ones, which are stored only once.
    asked: HashSet<Arc<Check>>,
    shards: BTreeMap<u16, HashMap<AgentId, Vec<ModuleId>>>,
}

impl Checks {
    pub(super) fn get(&self, module: ModuleId) -> Option<&Arc<Held>> {
        self.held.get(&module)
    }

    /// Replaces an agent's checks. Returns the modules whose checks were removed.
    pub(super) fn put(&mut self, given: &AgentChecks) -> Vec<ModuleId> {
        let AgentChecks { agent, shard, address, checks } = given;
        let modules: Vec<ModuleId> = checks.iter().map(|order| order.module).collect();
        let address: Arc<str> = address.as_str().into();
        for order in checks {
            let check = self.keep(&order.check);
            self.held.insert(order.module, Arc::new(held((*agent, *shard, &address), order, check)));
        }
        let agents = self.shards.entry(*shard).or_default();
        let before =
            if modules.is_empty() { agents.remove(agent) } else { agents.insert(*agent, modules.clone()) };
        let mut gone = before.unwrap_or_default();
        // Both lists are sorted by module ID, because the data server sends an agent's checks in that order.
        gone.retain(|module| modules.binary_search(module).is_err());
        for module in &gone {
            self.held.remove(module);
        }
        gone
    }

    fn keep(&mut self, check: &Check) -> Arc<Check> {
        if let Some(kept) = self.asked.get(check) {
            return kept.clone();
        }
        if self.asked.len() > 2 * self.held.len() + 100 {
            self.asked.retain(|kept| Arc::strong_count(kept) > 1);
        }
        let kept = Arc::new(check.clone());
        self.asked.insert(kept.clone());
        kept
    }

    /// Replaces the checks of all agents of a shard. Returns the modules whose checks were removed.
    pub(super) fn put_shard(&mut self, shard: u16, agents: &[AgentChecks]) -> Vec<ModuleId> {
        let stays = |agent: &AgentId| agents.iter().any(|given| given.agent == *agent);
        let known: Vec<AgentId> = self.shards.get(&shard).into_iter().flatten().map(|(id, _)| *id).collect();
        let none = |agent| AgentChecks { agent, shard, address: String::new(), checks: Vec::new() };
        let left: Vec<AgentChecks> = known.into_iter().filter(|id| !stays(id)).map(none).collect();
        left.iter().chain(agents).flat_map(|given| self.put(given)).collect()
    }

    /// Removes a shard and returns its modules.
    pub(super) fn remove_shard(&mut self, shard: u16) -> Vec<ModuleId> {
        let modules: Vec<ModuleId> =
            self.shards.remove(&shard).into_iter().flatten().flat_map(|(_, modules)| modules).collect();
        for module in &modules {
            self.held.remove(module);
        }
        modules
    }

    /// Returns the load of each shard in checks per second. Shards listed in `shards` that have no checks are
    /// included with a load of 0.
    pub(super) fn loads(&self, shards: impl Iterator<Item = u16>) -> Vec<(u16, f32)> {
        let mut loads: BTreeMap<u16, f32> = shards.map(|shard| (shard, 0.0)).collect();
        for held in self.held.values() {
            *loads.entry(held.shard).or_default() += 1.0 / held.interval_s.max(1) as f32;
        }
        loads.into_iter().collect()
    }
}

fn held((agent, shard, address): (AgentId, u16, &Arc<str>), order: &Order, check: Arc<Check>) -> Held {
    let target = match check.target.trim() {
        "" | "auto" => address.clone(),
        own => own.into(),
    };
    let Order { module_type, interval_s, .. } = *order;
    Held { agent, shard, module_type, interval_s, target, check }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(agent: u32, modules: &[u32]) -> AgentChecks {
        let order = |module: &u32| Order {
            module: ModuleId(*module),
            module_type: ModuleType::GENERIC_DATA,
            interval_s: 10,
            last_slot: 0,
            check: Check::default(),
        };
        let checks = modules.iter().map(order).collect();
        AgentChecks { agent: AgentId(agent), shard: 7, address: "10.0.0.1".into(), checks }
    }

    #[test]
    fn what_is_not_given_again_is_gone() {
        let mut checks = Checks::default();
        assert_eq!(checks.put_shard(7, &[given(1, &[1, 2]), given(2, &[3])]), []);
        assert_eq!(&*checks.get(ModuleId(2)).unwrap().target, "10.0.0.1");
        assert_eq!(checks.asked.len(), 1);
        assert_eq!(checks.loads([7, 8].into_iter()), [(7, 0.3), (8, 0.0)]);
        assert_eq!(checks.put(&given(1, &[2, 4])), [ModuleId(1)]);
        assert_eq!(checks.put_shard(7, &[given(1, &[4])]), [ModuleId(3), ModuleId(2)]);
        assert_eq!(checks.remove_shard(7), [ModuleId(4)]);
        assert!(checks.get(ModuleId(4)).is_none() && checks.held.is_empty());
    }
}
