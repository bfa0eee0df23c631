//! Finds an agent's hosts, URLs and services, and the modules that show whether each is available.

use crate::plugin::{METRIC_DESCRIPTION, PUSH_DESCRIPTION};
use crate::{Agent, Module, ModuleId, ModuleState, ModuleType, Status, ValueKind};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// What a module says about availability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Its status or value decides.
    Status,
    /// Any sample shows that its host is up, and silence that it is down.
    Contact,
}

/// The modules that measure something. It is up while any of them is.
pub type Members = Vec<(ModuleId, Signal)>;

/// Where a module's values come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Its agent's reports.
    Report,
    /// A check of this target; empty = the agent's address.
    Check(String),
    /// The members of a service.
    Service,
}

/// The properties that decide whether a module measures availability. The modules that a check feeds have none: a plugin
/// also has results while its host is down.
#[derive(Clone, Debug)]
pub struct ModuleOutline {
    /// The module's ID.
    pub id: ModuleId,
    /// Its type.
    pub module_type: ModuleType,
    /// Where its values come from.
    pub origin: Origin,
    /// Its interval in seconds; 0 = the agent's.
    pub interval_s: u32,
    /// Whether it has neither a cron pattern nor `ignore_unknown`.
    pub is_regular: bool,
    /// Whether it is disabled.
    pub is_disabled: bool,
    /// Its status.
    pub status: Status,
    /// When it got that status.
    pub since: i64,
    /// Whether it is unknown for a [known reason](crate::MissingData), or because a sample said so.
    pub is_explained: bool,
    /// Whether it is unknown because its site is lost.
    pub is_cut_off: bool,
    /// When a recent sample arrived. Samples that changed nothing may be newer.
    pub sampled_at: i64,
}

impl ModuleOutline {
    /// Returns `None` for derived modules, and for those that a check feeds.
    pub fn of(id: ModuleId, module: &Module, state: &ModuleState) -> Option<ModuleOutline> {
        let is_fed = module.module_type == ModuleType::SERIES
            || [METRIC_DESCRIPTION, PUSH_DESCRIPTION].contains(&module.description.as_str());
        (!is_fed && !module.is_derived).then(|| ModuleOutline {
            id,
            module_type: module.module_type,
            origin: module.check.as_ref().map_or(Origin::Report, |check| Origin::Check(check.target.clone())),
            interval_s: module.interval_s,
            is_regular: ModuleOutline::is_regular(&module.cron, module.ignore_unknown),
            is_disabled: module.disabled,
            status: state.status,
            since: state.last_status_change,
            is_explained: (module.is_reported() && state.known_status == Status::Unknown)
                || state.missing_data().is_some(),
            is_cut_off: crate::site::is_unreachable(state.status, &state.last_error),
            sampled_at: state.utimestamp,
        })
    }

    /// Returns whether a module with these settings becomes unknown soon after its samples stop.
    pub fn is_regular(cron: &str, ignores_unknown: bool) -> bool {
        !ignores_unknown && cron.chars().all(|c| c == '*' || c == ' ')
    }

    /// Returns when it became unknown; `i64::MAX` = it has data, 0 = it is disabled or never had any.
    fn has_data_until(&self) -> i64 {
        match self.status {
            _ if self.is_disabled => 0,
            Status::NotInit => 0,
            Status::Unknown => self.since,
            _ => i64::MAX,
        }
    }
}

/// What a component is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ComponentKind {
    /// The host with this address; empty = the agent's own.
    Host(String),
    /// An HTTP check.
    Url,
    /// A service, or a TCP, UDP, DNS or push check.
    Service,
}

/// Something that is either available or not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Component {
    /// What it is.
    pub kind: ComponentKind,
    /// The modules that measure it.
    pub members: Members,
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
    let is_current = |one: &&ModuleOutline| one.has_data_until() > last_contact;
    // The sample of a daily module would hide two days of silence.
    let shortest = modules.iter().copied().filter(is_current).map(|one| one.interval_s).min();
    modules.retain(|one| shortest.is_none_or(|shortest| one.interval_s <= shortest.max(agent.interval_s)));
    modules.sort_by_key(|one| (Reverse(one.has_data_until()), one.id));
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
pub fn components<'a>(agent: &Agent, modules: impl IntoIterator<Item = &'a ModuleOutline>) -> Vec<Component> {
    let is_own = |target: &str| {
        [agent.address.as_str(), agent.name.as_str(), "auto"]
            .iter()
            .any(|own| own.eq_ignore_ascii_case(target))
    };
    let (mut hosts, mut others) = (BTreeMap::<String, Evidence<'_>>::new(), Vec::new());
    let mut modules = Vec::from_iter(modules);
    modules.sort_by_key(|one| one.id);
    for module in modules {
        let target = match &module.origin {
            Origin::Check(target) if !is_own(target) => target.to_lowercase(),
            _ => String::new(),
        };
        let (host, by_status) = (hosts.entry(target).or_default(), (module.id, Signal::Status));
        let mut add = |kind| others.push(Component { kind, members: vec![by_status] });
        match (&module.origin, module.module_type) {
            (Origin::Service, _) => add(ComponentKind::Service),
            (Origin::Report, ModuleType::KEEP_ALIVE) => host.indirect.push(by_status),
            (Origin::Report, _) => host.reported.push(module),
            (Origin::Check(_), module_type) => {
                let check = module_type.check_type().map_or("", |check| check.name);
                match (check, module_type.kind() == ValueKind::Boolean) {
                    ("http", true) => add(ComponentKind::Url),
                    ("tcp" | "udp" | "dns" | "push", true) => add(ComponentKind::Service),
                    ("icmp", true) => host.pings.push(by_status),
                    ("metrics", true) => host.indirect.push(by_status),
                    // A boolean is critical both without a response and for a port that is down.
                    ("snmp" | "wmi", false) => host.polled.push(module),
                    _ => {}
                }
            }
        }
    }
    let host = |(target, evidence): (String, Evidence<'_>)| Component {
        kind: ComponentKind::Host(target),
        members: evidence.into_members(agent),
    };
    hosts.into_iter().map(host).filter(|host| !host.members.is_empty()).chain(others).collect()
}

/// Returns the members of the first host and `true`, or else those of all components.
fn first_host_or_all(mut components: Vec<Component>) -> (Members, bool) {
    let has_host = components.first().is_some_and(|first| matches!(first.kind, ComponentKind::Host(_)));
    if has_host {
        components.truncate(1);
    }
    (components.into_iter().flat_map(|component| component.members).collect(), has_host)
}

/// Returns the members of an agent's host. An agent that has only URLs and services is up while any of them is.
pub fn host_members(agent: &Agent, modules: &[ModuleOutline]) -> Members {
    first_host_or_all(components(agent, modules)).0
}

/// Like [`host_members`], for the present: a disabled ping must not displace the checks that still run.
pub(super) fn deciding(agent: &Agent, modules: &[ModuleOutline]) -> (Members, bool) {
    first_host_or_all(components(agent, modules.iter().filter(|one| !one.is_disabled)))
}
