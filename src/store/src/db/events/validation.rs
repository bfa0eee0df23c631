//! Computes in memory, without I/O, which events of a batch validate which others. A module that flaps a
//! thousand times in one report therefore needs no more statements than one that changes once.

use elpis_monitor::{AgentId, Event, EventType, ModuleId};
use std::collections::BTreeMap;

/// The validation times that result from a batch, in Unix seconds.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Validations {
    /// The validation time of each event in the batch, if it is validated.
    pub(super) by_event: Vec<Option<i64>>,
    /// The validation time for each module's stored events that are still new.
    pub(super) modules: BTreeMap<ModuleId, i64>,
    /// The validation time for each agent's stored "no data" events.
    pub(super) agents: BTreeMap<AgentId, i64>,
}

pub(super) fn validations(events: &[Event]) -> Validations {
    let mut result = Validations { by_event: vec![None; events.len()], ..Validations::default() };
    // Iterate backwards, so that the maps always hold the next validating event.
    for (event, validated_at) in events.iter().zip(&mut result.by_event).rev() {
        let next = match event.module {
            ModuleId(0) => {
                result.agents.get(&event.agent).filter(|_| event.event_type == EventType::GoingUnknown)
            }
            module => result.modules.get(&module),
        };
        *validated_at = if event.validated { Some(event.utimestamp) } else { next.copied() };
        match (event.validates_earlier, event.module) {
            (false, _) => None,
            (true, ModuleId(0)) => result.agents.insert(event.agent, event.utimestamp),
            (true, module) => result.modules.insert(module, event.utimestamp),
        };
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::{GroupId, Severity, Status};

    #[test]
    fn event_is_validated_by_next_event_of_same_module_or_agent() {
        let event = |(utimestamp, module, event_type, validates_earlier)| Event {
            agent: AgentId(1),
            module: ModuleId(module),
            group: GroupId(0),
            event_type,
            severity: Severity::Critical,
            text: String::new(),
            utimestamp,
            validated: false,
            validates_earlier,
            data: String::new(),
            status: Status::Critical,
        };
        let events = [
            (10, 7, EventType::GoingUnknown, true),
            (11, 0, EventType::GoingUnknown, false),
            (12, 0, EventType::Error, false),
            (13, 7, EventType::Error, false),
            (14, 8, EventType::GoingUnknown, false),
            (15, 7, EventType::GoingUnknown, true),
            (16, 0, EventType::Error, true),
        ];
        let expected = Validations {
            by_event: vec![Some(15), Some(16), None, Some(15), None, None, None],
            modules: [(ModuleId(7), 10)].into(),
            agents: [(AgentId(1), 16)].into(),
        };
        assert_eq!(validations(&events.map(event)), expected);
    }
}
