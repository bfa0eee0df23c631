//! Whether a host is up or down (docs/reference/monitoring.md, "Host state"). This is separate from the worst status of
//! its modules: a host with a full disk is up.
//!
//! [`components()`] chooses the modules that decide. Their current statuses give the state, and their history the
//! availability.

mod components;
#[cfg(test)]
mod tests;

pub use components::{
    Component, ComponentKind, Members, ModuleOutline, Origin, Signal, components, host_members,
};

use crate::check::device_outage::Sibling;
use crate::{Agent, AgentId, ModuleId, SERVICES_AGENT_PREFIX, Status};
use elpis_i18n::{tr, tr_in};
use std::collections::HashMap;

/// The state of a host, from the most to the least urgent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostState {
    /// It gives no sign of life.
    Down,
    /// It gives no sign of life, and neither does its parent or its site.
    Unreachable,
    /// A downtime covers the whole agent.
    Maintenance,
    /// Nothing watches it, or what does has no result.
    #[default]
    Unknown,
    /// It responds or reports.
    Up,
}

impl HostState {
    /// Returns the state of an agent, regardless of downtimes. `hosts` must have the ancestors of those that are down.
    pub fn of(agent: AgentId, hosts: &HashMap<AgentId, Host>) -> HostState {
        match hosts.get(&agent).map(|host| host.reachability) {
            Some(Reachability::Up) => HostState::Up,
            Some(Reachability::CutOff) => HostState::Unreachable,
            Some(Reachability::Down) if is_behind_failed_parent(agent, hosts) => HostState::Unreachable,
            Some(Reachability::Down) => HostState::Down,
            Some(Reachability::Unknown | Reachability::Unwatched) | None => HostState::Unknown,
        }
    }

    /// Returns the state if it is down or unreachable.
    pub fn outage(self) -> Option<HostState> {
        matches!(self, HostState::Down | HostState::Unreachable).then_some(self)
    }

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            HostState::Down => "down",
            HostState::Unreachable => "unreachable",
            HostState::Maintenance => "maintenance",
            HostState::Unknown => "unknown",
            HostState::Up => "up",
        }
    }

    /// Returns a sentence about the host with this name, such as `db-1 is down`.
    pub fn describe(self, name: &str) -> String {
        match self {
            HostState::Down => tr!("{name} is down"),
            HostState::Unreachable => tr!("{name} is unreachable"),
            HostState::Maintenance => tr!("{name} is in maintenance"),
            HostState::Unknown => tr!("{name} is unknown"),
            HostState::Up => tr!("{name} is up"),
        }
    }

    /// Returns the name for people.
    pub fn label(self) -> &'static str {
        match self {
            HostState::Down => tr_in("host", "down"),
            HostState::Unreachable => tr_in("host", "unreachable"),
            HostState::Maintenance => tr_in("host", "in maintenance"),
            HostState::Unknown => tr_in("host", "not known"),
            HostState::Up => tr_in("host", "up"),
        }
    }
}

/// What a host's own modules say about it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    /// One of them shows a sign of life.
    Up,
    /// None does, and one has failed.
    Down,
    /// None does, and the site of one is lost.
    CutOff,
    /// None has a result.
    #[default]
    Unknown,
    /// It has no enabled module that could tell.
    Unwatched,
}

/// An agent as a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// The parent agent; 0 = none.
    pub parent: AgentId,
    /// What its modules say.
    pub reachability: Reachability,
    /// Whether pings, responses or reports decide. Otherwise the agent stands for its URLs, ports or jobs.
    pub is_machine: bool,
    /// If it is down: the modules that show it, pings first.
    pub failed: Members,
}

impl Host {
    /// Evaluates the current statuses of an agent's modules.
    pub fn of(agent: &Agent, modules: &[ModuleOutline]) -> Host {
        let (members, is_machine) = components::deciding(agent, modules);
        let by_id: HashMap<ModuleId, &ModuleOutline> = modules.iter().map(|one| (one.id, one)).collect();
        let sign = |(id, signal)| Some(((id, signal), is_up(by_id.get(&id)?, signal)));
        let signs = Vec::from_iter(members.into_iter().filter_map(sign));
        let has = |sign: bool| signs.iter().any(|(_, is_up)| *is_up == Some(sign));
        let is_cut_off = |id: &ModuleId| by_id.get(id).is_some_and(|module| module.is_cut_off);
        let reachability = match () {
            () if signs.is_empty() => Reachability::Unwatched,
            () if agent.disabled || (!is_machine && agent.name.starts_with(SERVICES_AGENT_PREFIX)) => {
                Reachability::Unknown
            }
            () if has(true) => Reachability::Up,
            () if signs.iter().any(|((id, _), _)| is_cut_off(id)) => Reachability::CutOff,
            () if has(false) => Reachability::Down,
            () => Reachability::Unknown,
        };
        let failed = signs.iter().filter(|(_, is_up)| reachability == Reachability::Down && is_up.is_some());
        Host {
            parent: agent.parent,
            reachability,
            is_machine,
            failed: failed.map(|(member, _)| *member).collect(),
        }
    }

    /// Like [`Host::of`], for a data server. The modules of an agent that `is_silent` turn unknown one after the other, so
    /// this does not wait for the last.
    pub fn of_siblings<'a>(
        agent: &Agent,
        modules: impl Iterator<Item = Sibling<'a>>,
        is_silent: bool,
    ) -> Host {
        let mut outlines =
            Vec::from_iter(modules.filter_map(|one| ModuleOutline::of(one.id, one.module, one.state)));
        for one in outlines.iter_mut().filter(|one| is_silent && one.origin == Origin::Report) {
            if one.interval_s <= agent.interval_s && one.status != Status::NotInit {
                one.status = Status::Unknown;
            }
        }
        Host::of(agent, &outlines)
    }

    /// Returns whether this is a machine that gives no sign of life.
    pub fn is_dead(&self) -> bool {
        self.is_machine && self.reachability == Reachability::Down
    }
}

/// Returns whether an agent has an enabled module that decides its availability.
pub fn is_watched(agent: &Agent, modules: &[ModuleOutline]) -> bool {
    Host::of(agent, modules).reachability != Reachability::Unwatched
}

/// Returns `None` if the module has no result.
fn is_up(module: &ModuleOutline, signal: Signal) -> Option<bool> {
    match (module.status, signal) {
        (Status::Normal | Status::Warning, _) | (Status::Critical, Signal::Contact) => Some(true),
        (Status::Critical, Signal::Status) => Some(false),
        (Status::Unknown, Signal::Contact) if !module.is_explained => Some(false),
        (Status::Unknown | Status::NotInit, _) => None,
    }
}

/// Looks past the ancestors that nothing is known about. In a cycle of parents, no host may excuse the others.
fn is_behind_failed_parent(agent: AgentId, hosts: &HashMap<AgentId, Host>) -> bool {
    let (mut current, mut has_failed) = (agent, false);
    for _ in 0..hosts.len() {
        let parent = hosts.get(&current).map(|host| host.parent).unwrap_or_default();
        match hosts.get(&parent).map(|host| host.reachability) {
            None | Some(Reachability::Up) => break,
            Some(_) if parent == agent => return false,
            Some(reachability) => has_failed |= reachability == Reachability::Down,
        }
        current = parent;
    }
    has_failed
}
