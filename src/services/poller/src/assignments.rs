//! The assigned checks as they are saved. They stay encoded, which takes a fraction of the memory. Performs no I/O.

use elpis_monitor::AgentId;
use elpis_source_api::{AgentChecks, WireError, decode, encode};
use std::collections::BTreeMap;

/// Precedes the file's content. It changes with the encoding of [`AgentChecks`].
const HEADER: &[u8] = b"elpis poller checks 1\n";

#[derive(Debug, Default)]
pub(crate) struct Assignments {
    by_agent: BTreeMap<(u16, AgentId), Vec<u8>>,
    /// Whether they differ from the file.
    pub(crate) is_changed: bool,
}

impl Assignments {
    /// Returns `None` for a file that is damaged or has another format.
    pub(crate) fn parse(file: &[u8]) -> Option<Assignments> {
        let assignments =
            Assignments { by_agent: decode(file.strip_prefix(HEADER)?).ok()?, is_changed: false };
        let is_intact = assignments.by_agent.values().all(|bytes| decode::<AgentChecks>(bytes).is_ok());
        is_intact.then_some(assignments)
    }

    pub(crate) fn to_file(&self) -> Result<Vec<u8>, WireError> {
        Ok([HEADER, &encode(&self.by_agent)?].concat())
    }

    pub(crate) fn agents(&self) -> impl Iterator<Item = Result<AgentChecks, WireError>> {
        self.by_agent.values().map(|bytes| decode(bytes))
    }

    pub(crate) fn set_shard(&mut self, shard: u16, agents: Vec<AgentChecks>) -> Result<(), WireError> {
        let all = (shard, AgentId(0))..=(shard, AgentId(u32::MAX));
        self.is_changed |= self.by_agent.extract_if(all, |_, _| true).count() > 0;
        agents.into_iter().try_for_each(|agent| self.set_agent(agent))
    }

    pub(crate) fn set_agent(&mut self, mut agent: AgentChecks) -> Result<(), WireError> {
        // A restart must not repeat a forced run.
        agent.checks.iter_mut().for_each(|assignment| assignment.check.forced = false);
        self.is_changed = true;
        match agent.checks.is_empty() {
            true => self.by_agent.remove(&(agent.shard, agent.agent)),
            false => self.by_agent.insert((agent.shard, agent.agent), encode(&agent)?),
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::{Check, ModuleId, ModuleType};
    use elpis_source_api::CheckAssignment;

    fn agent(id: u32, shard: u16, forced: bool) -> AgentChecks {
        let check = Check { forced, ..Check::default() };
        let module_type = ModuleType::GENERIC_DATA;
        let checks =
            vec![CheckAssignment { module: ModuleId(id), module_type, interval_s: 5, last_slot: 9, check }];
        AgentChecks { agent: AgentId(id), shard, address: "10.0.0.1".to_owned(), checks }
    }

    #[test]
    fn the_file_has_the_current_checks_without_forced_runs() {
        let mut assignments = Assignments::default();
        assignments.set_shard(7, vec![agent(1, 7, false), agent(2, 7, false)]).unwrap();
        assignments.set_shard(8, vec![agent(3, 8, true), agent(4, 8, false)]).unwrap();
        assignments.set_shard(7, vec![agent(2, 7, false)]).unwrap();
        assignments.set_agent(AgentChecks { checks: Vec::new(), ..agent(4, 8, false) }).unwrap();
        let file = assignments.to_file().unwrap();
        let agents: Vec<_> = Assignments::parse(&file).unwrap().agents().map(Result::unwrap).collect();
        assert_eq!(agents, [agent(2, 7, false), agent(3, 8, false)]);
        assert!(Assignments::parse(&file[..file.len() - 1]).is_none());
    }
}
