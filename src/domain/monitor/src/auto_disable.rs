//! The agent mode `auto-disable`: an agent that stops reporting is disabled until it reports again.

use crate::{Agent, AgentMode, Event, EventType, Module, ModuleId, Severity, Status};

/// Returns the event to record if the agent should be disabled now, or `None` if it stays enabled. An agent
/// is disabled once it has missed two reports and all its synchronous modules that ever had a value are
/// unknown.
pub fn auto_disable<'a>(
    agent: &Agent,
    modules: impl Iterator<Item = (&'a Module, Status)>,
    now: i64,
) -> Option<Event> {
    let is_overdue = agent.last_contact + 2 * i64::from(agent.interval_s) < now;
    if agent.mode != AgentMode::AutoDisable || agent.disabled || !is_overdue {
        return None;
    }
    let is_relevant = |(module, status): &(&Module, Status)| {
        module.is_synchronous() && !module.is_derived && !module.disabled && *status != Status::NotInit
    };
    let mut modules = modules.filter(is_relevant).peekable();
    let are_unknown = modules.peek().is_some() && modules.all(|(_, status)| status == Status::Unknown);
    are_unknown.then(|| Event {
        agent: agent.id,
        module: ModuleId(0),
        group: agent.group,
        event_type: EventType::ConfigurationChange,
        severity: Severity::Informational,
        text: format!(
            "Agent '{}' was disabled because it stopped reporting; its next report enables it",
            agent.alias
        ),
        utimestamp: now,
        validated: true,
        validates_earlier: false,
        data: String::new(),
        status: Status::Unknown,
    })
}
