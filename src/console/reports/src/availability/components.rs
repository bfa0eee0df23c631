//! Finds an agent's hosts, URLs and services, and the modules that show whether each is available.

use elpis_api::availability::RowKind;
use elpis_availability::Signal;
use elpis_monitor::{Agent, ModuleId, ModuleType, ValueKind};
use elpis_store::ModuleRow;
use elpis_store::availability::{ModuleOutline, Origin};
use std::cmp::Reverse;
use std::collections::BTreeMap;

type Members = Vec<(ModuleId, Signal)>;

/// What one row of a report measures. It is up while any of its members is.
#[derive(Clone, Debug, PartialEq)]
pub struct Component {
    pub kind: RowKind,
    /// `None` = it is named after its first member.
    pub name: Option<String>,
    pub members: Members,
}

impl Component {
    /// Returns the row of a module that was asked for by name.
    pub fn of_module(row: &ModuleRow) -> Component {
        Component::single(RowKind::Module, row.module.id)
    }

    fn single(kind: RowKind, module: ModuleId) -> Component {
        Component { kind, name: None, members: vec![(module, Signal::Status)] }
    }
}

/// The modules that can show whether one host is up.
#[derive(Default)]
struct Evidence<'a> {
    reported: Vec<&'a ModuleOutline>,
    pings: Members,
    polled: Vec<&'a ModuleOutline>,
    /// Exporters and keep-alive modules.
    indirect: Members,
}

impl Evidence<'_> {
    /// Other checks count only without a ping, because their last sample would hide the start of an outage.
    fn into_members(self, agent: &Agent) -> Members {
        let reachability = match self.pings.is_empty() {
            true => [contacts(agent, self.polled), self.indirect].concat(),
            false => self.pings,
        };
        [reachability, contacts(agent, self.reported)].concat()
    }
}

/// Chooses up to five modules whose samples show contact, so that the cost of a host does not grow with its modules.
fn contacts(agent: &Agent, mut modules: Vec<&ModuleOutline>) -> Members {
    modules.retain(|one| one.is_regular && !agent.ignore_unknown && !one.module_type.is_async());
    // A module that stopped while others continued says nothing about the host since.
    let last_contact = modules.iter().map(|one| one.sampled_at).max().unwrap_or(0);
    let is_current = |one: &&ModuleOutline| one.has_data_until > last_contact;
    // The sample of a daily module would hide two days of silence.
    let shortest = modules.iter().copied().filter(is_current).map(|one| one.interval_s).min();
    modules.retain(|one| shortest.is_none_or(|shortest| one.interval_s <= shortest.max(agent.interval_s)));
    modules.sort_by_key(|one| (Reverse(one.has_data_until), one.id));
    let (current, stopped) = modules.split_at(modules.partition_point(is_current));
    // Neighbours tend to come from one plugin, and fail together.
    let spread = (0..3).filter_map(|third| current.get(current.len() * third / 3));
    // The last one that stopped and the oldest cover the time before the current ones.
    let earlier = stopped.first().into_iter().chain(modules.iter().min_by_key(|one| one.id));
    let mut chosen = Vec::from_iter(spread.chain(earlier).map(|one| one.id));
    chosen.sort_unstable();
    chosen.dedup();
    chosen.into_iter().map(|id| (id, Signal::Contact)).collect()
}

/// Returns an agent's components, its own host first. Checks of other targets measure other hosts.
pub fn of_agent(agent: &Agent, modules: &[ModuleOutline]) -> Vec<Component> {
    let is_own =
        |target: &str| [&agent.address, &agent.name].iter().any(|own| own.eq_ignore_ascii_case(target));
    let (mut hosts, mut others) = (BTreeMap::<String, Evidence<'_>>::new(), Vec::new());
    let mut modules = Vec::from_iter(modules);
    modules.sort_by_key(|one| one.id);
    for module in modules {
        let target = match &module.origin {
            Origin::Check(target) if !is_own(target) => target.to_lowercase(),
            _ => String::new(),
        };
        let (host, by_status) = (hosts.entry(target).or_default(), (module.id, Signal::Status));
        let mut add = |kind| others.push(Component::single(kind, module.id));
        match (&module.origin, module.module_type) {
            (Origin::Service, _) => add(RowKind::Service),
            (Origin::Report, ModuleType::KEEP_ALIVE) => host.indirect.push(by_status),
            (Origin::Report, _) => host.reported.push(module),
            (Origin::Check(_), module_type) => {
                let check = module_type.check_type().map_or("", |check| check.name);
                match (check, module_type.kind() == ValueKind::Boolean) {
                    ("http", true) => add(RowKind::Url),
                    ("tcp" | "udp" | "dns" | "push", true) => add(RowKind::Service),
                    ("icmp", true) => host.pings.push(by_status),
                    ("metrics", true) => host.indirect.push(by_status),
                    // A boolean is critical both without a response and for a port that is down.
                    ("snmp" | "wmi", false) => host.polled.push(module),
                    _ => {}
                }
            }
        }
    }
    let hosts = hosts.into_iter().map(|(target, evidence)| (target, evidence.into_members(agent)));
    let hosts = Vec::from_iter(hosts.filter(|(_, members)| !members.is_empty()));
    let is_only = hosts.len() == 1;
    let host = |(target, members): (String, Members)| {
        let name = if is_only || target.is_empty() {
            agent.alias.clone()
        } else {
            format!("{} ({target})", agent.alias)
        };
        Component { kind: RowKind::Host, name: Some(name), members }
    };
    hosts.into_iter().map(host).chain(others).collect()
}

/// Returns the members of an agent's host. An agent that has only URLs and services is up while any of them is.
pub fn host_members(agent: &Agent, modules: &[ModuleOutline]) -> Members {
    let mut components = of_agent(agent, modules);
    if components.first().is_some_and(|first| first.kind == RowKind::Host) {
        components.truncate(1);
    }
    components.into_iter().flat_map(|component| component.members).collect()
}
