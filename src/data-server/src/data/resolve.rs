//! Maps the values of a report to its agent and modules, and applies the changes that learning mode allows.

use super::convert::{Facts, module_of, renewed, selected_readings};
use super::lane::Lane;
use super::limits;
use super::parts::Parts;
use super::reports::{DAY_S, trouble};
use crate::agent_cache::{Held, HeldAgent};
use elpis_agentxml::{PackedModule, PackedReport};
use elpis_monitor::{
    AgentId, AgentMode, FileTime, Module, ModuleId, ModuleType, Reading, Remark, Standing, plain_name,
};
use elpis_store::{AgentSeen, LimitKind, ModuleSeen};
use foldhash::HashSetExt as _;
use jiff::tz::TimeZone;
use std::cell::{Cell, LazyCell, OnceCell};
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, DefaultHasher, Hash, Hasher};

/// A report whose values have been assigned to modules.
#[derive(Debug)]
pub(super) struct Resolved {
    pub(super) agent: AgentId,
    pub(super) values: Vec<(ModuleId, Reading)>,
    pub(super) learn: AgentSeen,
    /// The reason why some modules were not created, if the agent has reached its module limit.
    pub(super) over_limit: Option<String>,
}

/// Looks up an agent's report-fed modules by name. An exact match wins; otherwise case and surrounding
/// whitespace are ignored.
struct Names<'a> {
    modules: &'a [Held],
    /// Index of the most likely next match: reports usually list modules in the order in which they were
    /// created.
    next: Cell<usize>,
    exact: OnceCell<HashMap<&'a str, usize>>,
    plain: OnceCell<HashMap<String, usize>>,
}

impl<'a> Names<'a> {
    fn of(held: &'a HeldAgent) -> Names<'a> {
        Names {
            modules: &held.modules,
            next: Cell::default(),
            exact: OnceCell::new(),
            plain: OnceCell::new(),
        }
    }

    fn find(&self, name: &str) -> Option<&'a Held> {
        let next = self.next.get();
        let is_next = |held: &Held| held.settings.name == name && !held.settings.is_check();
        let at = if self.modules.get(next).is_some_and(is_next) { next } else { self.look_up(name)? };
        self.next.set(at + 1);
        self.modules.get(at)
    }

    fn look_up(&self, name: &str) -> Option<usize> {
        let fed = || self.modules.iter().enumerate().filter(|(_, held)| !held.settings.is_check());
        let exact = || fed().map(|(at, held)| (held.settings.name.as_str(), at)).collect();
        let plain = || {
            let mut plain = HashMap::new();
            for (at, held) in fed() {
                plain.entry(plain_name(&held.settings.name)).or_insert(at);
            }
            plain
        };
        let exact = self.exact.get_or_init(exact).get(name);
        exact.or_else(|| self.plain.get_or_init(plain).get(&plain_name(name))).copied()
    }
}

/// Returns the parent module that the report specifies, or id 0 to unlink it. Returns `None` if the report
/// specifies no parent or no module has that name.
fn parent_in(names: &Names<'_>, module: PackedModule<'_>) -> Option<ModuleId> {
    if module.tag("module_parent_unlink").is_some_and(|text| text.trim() == "1") {
        return Some(ModuleId(0));
    }
    let parent = names.find(module.tag("module_parent").filter(|name| !name.trim().is_empty())?)?;
    Some(parent.id).filter(|_| plain_name(&parent.settings.name) != plain_name(module.name()))
}

/// Hashes a module's settings in a report, to detect cheaply that they are the same as in the previous
/// report.
fn settings_hash(module: PackedModule<'_>, interval_s: u32) -> u64 {
    // The hash never leaves this process, and a strong hash would add a tenth to the cost of a report.
    let mut hasher = foldhash::fast::FixedState::default().build_hasher();
    (interval_s, module.module_type()).hash(&mut hasher);
    for (name, text) in module.tags().filter(|(name, _)| !matches!(*name, "timestamp" | "status")) {
        (name, text).hash(&mut hasher);
    }
    // 0 is reserved for settings that have not been checked yet.
    hasher.finish().max(1)
}

fn remark(module: &str, about: &str, text: String) -> Remark {
    Remark { module: module.to_owned(), about: about.to_owned(), text }
}

/// Builds one remark for all modules of a report that were ignored for the same reason.
fn modules_not_created(about: &str, names: &[&str], why: &str) -> Remark {
    const LISTED: usize = 3;
    let listed: Vec<String> =
        names.iter().take(LISTED).map(|name| name.trim().chars().take(40).collect()).collect();
    let more =
        if names.len() > LISTED { format!(" and {} more", names.len() - LISTED) } else { String::new() };
    let listed = listed.join(", ") + &more;
    // The names are part of `about`, because an existing remark with the same `about` is not updated.
    remark("", &format!("{about}: {listed}"), format!("new modules are ignored ({listed}): {why}"))
}

/// A change that a report makes to the settings of an existing module.
struct Change {
    module: ModuleId,
    settings: u64,
    renewed: Option<(Module, ModuleSeen)>,
}

impl Lane {
    /// Assigns a report's values to modules. The agent and its modules must already exist. `received` is in
    /// Unix seconds.
    ///
    /// Returns `None` if the report must be ignored, for example because the agent is disabled.
    pub(super) fn resolve(
        &mut self,
        facts: &Facts,
        (report, parts): (&PackedReport, Option<&Parts>),
        zone: &TimeZone,
        received: i64,
    ) -> Option<Resolved> {
        let now = self.base.link.cluster_now_ms().div_euclid(1000);
        let id = *self.names.get(&facts.name)?;
        let held = self.roster.get_mut(id)?;
        let (agent, own) = (&mut held.agent, &held.own);
        let mut learn = AgentSeen {
            agent: id,
            last_contact: now,
            last_remote_contact: facts.time,
            ..AgentSeen::default()
        };
        match (agent.disabled, agent.mode) {
            (true, AgentMode::AutoDisable) => {
                agent.disabled = false;
                learn.disabled = Some(false);
            }
            (true, _) => return None,
            (false, _) => {}
        }
        agent.last_contact = now;
        agent.last_remote_contact = facts.time;
        let learning = agent.mode != AgentMode::Normal;
        let (mut remarks, mut over_limit) = (Vec::new(), None);
        if learning {
            learn_header(agent, facts, own.keeps(ModuleId(0), "interval"), &mut learn);
            let ignored;
            (ignored, remarks) = missing(held, facts, report);
            if !ignored.is_empty() && limits::modules_allowed(&self.settings, facts, held.modules.len()) == 0
            {
                let limit = self.settings.max_modules_per_agent;
                let why = format!(
                    "the agent has reached the limit of {limit} modules (setting max_modules_per_agent)"
                );
                remarks.insert(0, remark("", "module limit", format!("new modules are ignored: {why}")));
                let hit = limits::hit(LimitKind::Modules, limit, &held.agent, now);
                over_limit = Some(hit.to_string());
                self.intake.record_hit(hit);
            }
            learn.parent = self.parent_of(id, facts);
        }
        let held = self.roster.get_mut(id)?;
        let interval_s = held.agent.interval_s;
        let standing = held.past.take(FileTime { said: facts.time, received }, interval_s);
        let mut values = Vec::with_capacity(report.modules().len());
        let mut seen = foldhash::HashSet::with_capacity(report.modules().len());
        let (mut changes, mut parents) = (Vec::new(), Vec::new());
        let names = Names::of(held);
        let (mut next_value, mut not_created) = (0, Vec::new());
        for module in report.modules() {
            let first_value = next_value;
            next_value += module.items().len();
            let Some(stands) = names.find(module.name()) else {
                not_created.push(module.name());
                continue;
            };
            if stands.settings.disabled {
                continue;
            }
            let name = &stands.settings.name;
            let is_first = seen.insert(stands.id);
            if !is_first {
                let text = "appears more than once in the report; all its values are processed in order";
                remarks.push(remark(name, "twice", text.to_owned()));
            }
            let is_in_part = |index| parts.is_none_or(|parts| parts.includes(first_value + index));
            let (read, odd) = selected_readings(module, facts, zone, received, is_in_part);
            remarks.extend(odd.into_iter().map(|text| remark(name, "time", text)));
            let newest = stands.state.timestamp;
            values.extend(read.into_iter().map(|value| {
                let mut reading = value.reading;
                if let Standing::Current { shift_s } = standing {
                    reading.time += shift_s;
                    // The report is current, so its values must not count as late even if the agent's clock
                    // went backwards.
                    reading.time = if value.of_file { reading.time.max(newest) } else { reading.time };
                }
                (stands.id, reading)
            }));
            parents.extend(parent_in(&names, module).map(|parent| (stands.id, parent)));
            let settings = settings_hash(module, interval_s);
            if is_first && settings != stands.fed.settings {
                remarks.extend(settings_remarks(name, module, &stands.settings, interval_s));
                let renewed =
                    if learning { renewed(module, &stands.module(), &held.own, interval_s) } else { None };
                changes.push(Change { module: stands.id, settings, renewed });
            }
        }
        if !learning && !not_created.is_empty() {
            let why = "the agent's mode is fixed. Set it to learning to create them";
            remarks.insert(0, modules_not_created("fixed mode", &not_created, why));
        }
        let alive = held.modules.iter().filter(|held| held.settings.module_type == ModuleType::KEEP_ALIVE);
        for held in alive.filter(|held| !held.settings.disabled) {
            // The report proves that the agent is alive, however old its values are.
            let time = match standing {
                Standing::Current { shift_s } => facts.time + shift_s,
                Standing::Late => received,
            };
            let reading =
                Reading { time: time.max(held.state.timestamp), raw: "1".to_owned(), given_status: None };
            values.push((held.id, reading));
        }
        self.note(id, facts, report, standing, remarks, (changes, parents));
        // Data lists may have the newest value first.
        values.sort_by_key(|(_, reading)| reading.time);
        Some(Resolved { agent: id, values, learn, over_limit })
    }

    /// Stores the report's changes to modules and to the agent's info, and raises one event for each new
    /// remark.
    fn note(
        &mut self,
        id: AgentId,
        facts: &Facts,
        report: &PackedReport,
        standing: Standing,
        mut remarks: Vec<Remark>,
        (changes, parents): (Vec<Change>, Vec<(ModuleId, ModuleId)>),
    ) {
        let now = self.base.link.cluster_now_ms().div_euclid(1000);
        let mut looked_at = HashSet::new();
        for Change { module, settings, renewed } in changes {
            let Some(held) = self.roster.get_mut(id) else { return };
            let Some(at) = held.position(module) else { continue };
            let Some(stands) = held.modules.get_mut(at) else { continue };
            looked_at.insert(stands.settings.name.clone());
            stands.fed.settings = settings;
            if let Some((module, seen)) = renewed {
                self.roster.renew(module);
                self.open.pack.renew(seen);
            }
        }
        let Some(held) = self.roster.get_mut(id) else { return };
        let mut info = held.info.clone();
        // Scripts may also send reports for an agent, with fewer details. Do not clear the details that they
        // omit.
        if !facts.agent.address.is_empty() {
            info.addresses.clone_from(&facts.info.addresses);
        }
        if !facts.info.fields.is_empty() {
            info.fields.clone_from(&facts.info.fields);
        }
        info.set_parents(&parents);
        // A fixed main address is not replaced, so the report's first address becomes an additional address.
        let first = &facts.agent.address;
        if held.agent.fixed_ip && !first.is_empty() && *first != held.agent.address {
            info.addresses.insert(0, first.clone());
            info.addresses.retain(|address| *address != held.agent.address);
        }
        let behind_s = match standing {
            Standing::Current { shift_s } => shift_s,
            Standing::Late => info.clock_behind_s,
        };
        // Ignore small changes: the measured skew jitters by a second or two.
        if (behind_s - info.clock_behind_s).abs() > 30 || behind_s == 0 {
            info.clock_behind_s = behind_s;
        }
        // Put these first, because the number of stored remarks is limited.
        remarks.splice(..0, info.record_unsupported(&report.unused, now));
        remarks.extend(facts.info.remarks.iter().cloned());
        // Remarks about values are re-evaluated for every report, and remarks about settings only when the
        // settings change.
        let of_values = |old: &Remark| matches!(old.about.as_str(), "time" | "twice" | "file" | "type");
        let names = LazyCell::new(|| {
            report.modules().map(|module| plain_name(module.name())).collect::<HashSet<_>>()
        });
        let in_file = |old: &Remark| names.contains(&plain_name(&old.module));
        let again = |old: &Remark| {
            old.module.is_empty() || looked_at.contains(&old.module) || (of_values(old) && in_file(old))
        };
        let new = info.renew(again, remarks);
        if info == held.info && !self.base.store.has_missed_info(id) {
            return;
        }
        held.info.clone_from(&info);
        let agent = held.agent.clone();
        let module =
            |name: &str| held.modules.iter().find(|held| held.settings.name == name).map(|held| held.id);
        // A remark that keeps reappearing, as when two scripts report for one agent, raises only one event
        // per day.
        held.told.retain(|_, at| now - *at < DAY_S);
        let is_news = |remark: &&Remark| {
            let mut hasher = DefaultHasher::new();
            (&remark.module, &remark.about).hash(&mut hasher);
            // Keep the first timestamp. Otherwise a remark that reappears all day would never raise another
            // event.
            let before = held.told.len();
            held.told.entry(hasher.finish()).or_insert(now);
            held.told.len() > before
        };
        let new: Vec<Remark> = new.iter().filter(is_news).cloned().collect();
        let events: Vec<_> = new
            .iter()
            .map(|remark| trouble(Some(&agent), module(&remark.module), &remark.module, &remark.text, now))
            .collect();
        self.base.link.progress().refused(events.len() as u64);
        events.into_iter().for_each(|event| self.open.pack.event(event));
        self.open.pack.inform(id, info);
    }

    /// Returns the agent's id and its parent's name if the parent is not cached and a database lookup is due.
    pub(super) fn parent_to_find(&mut self, facts: &Facts) -> Option<(AgentId, String)> {
        let now = self.base.link.cluster_now_ms().div_euclid(1000);
        let id = *self.names.get(&facts.name)?;
        let (held, name) = (self.roster.get(id).filter(|held| held.learns())?, &facts.parent);
        let is_found = self.reports.parent.is_some_and(|(agent, _)| agent == id);
        if is_found || !names_parent(held, facts) || self.names.contains_key(name) {
            return None;
        }
        let interval_s = i64::from(held.agent.interval_s);
        if self.orphans.get(&id).is_some_and(|asked| now - asked < interval_s * 10) {
            return None;
        }
        self.orphans.insert(id, now);
        Some((id, name.clone()))
    }

    /// Applies the parent agent that the report specifies, and returns it if it has changed.
    fn parent_of(&mut self, id: AgentId, facts: &Facts) -> Option<AgentId> {
        let found = self.reports.parent.take().filter(|(agent, _)| *agent == id);
        let held = self.roster.get_mut(id).filter(|held| names_parent(held, facts))?;
        let parent = self.names.get(&facts.parent).copied().or_else(|| found?.1)?;
        self.orphans.remove(&id);
        let before = held.agent.parent;
        held.parent.clone_from(&facts.parent);
        held.agent.parent = parent;
        Some(parent).filter(|parent| *parent != before)
    }
}

/// Returns whether the report specifies a new parent agent that no operator setting overrides.
fn names_parent(held: &HeldAgent, facts: &Facts) -> bool {
    let says_nothing = facts.parent.is_empty() || facts.parent == held.parent || facts.parent == facts.name;
    !says_nothing && !held.own.keeps(ModuleId(0), "parent")
}

/// Returns the report's modules that the agent does not have yet, and remarks about those that cannot be
/// created.
pub(super) fn missing(held: &HeldAgent, facts: &Facts, report: &PackedReport) -> (Vec<Module>, Vec<Remark>) {
    let names = Names::of(held);
    let is_new = |name: &str| names.find(name).is_none();
    if !report.modules().any(|module| is_new(module.name())) {
        return (Vec::new(), Vec::new());
    }
    let keeps = held.own.keeps(ModuleId(0), "interval");
    let interval_s = facts.interval_s.filter(|_| !keeps).unwrap_or(held.agent.interval_s);
    let checks = held.modules.iter().filter(|held| held.settings.is_check());
    let checks: HashSet<String> = checks.map(|held| plain_name(&held.settings.name)).collect();
    let is_check = |name: &str| checks.contains(&plain_name(name));
    let (missing, mut remarks) = described(report, interval_s, |name| is_new(name) && !is_check(name));
    let text = "a network check already has this name, so the module in the report is ignored";
    let of_checks = report.modules().filter(|module| is_new(module.name()) && is_check(module.name()));
    remarks.extend(of_checks.map(|module| remark(module.name(), "file", text.to_owned())));
    (missing, remarks)
}

/// Copies the header values that an agent in learning mode adopts from its reports.
fn learn_header(
    agent: &mut elpis_monitor::Agent,
    facts: &Facts,
    keeps_interval: bool,
    learn: &mut AgentSeen,
) {
    let new = &facts.agent;
    let differs = |old: &str, new: &str| !new.is_empty() && old != new;
    if differs(&agent.address, &new.address) && !agent.fixed_ip {
        agent.address.clone_from(&new.address);
        learn.address = Some(new.address.clone());
    }
    if differs(&agent.os_version, &new.os_version) {
        agent.os_version.clone_from(&new.os_version);
        learn.os_version = Some(new.os_version.clone());
    }
    if differs(&agent.agent_version, &new.agent_version) {
        agent.agent_version.clone_from(&new.agent_version);
        learn.agent_version = Some(new.agent_version.clone());
    }
    let interval_s = facts.interval_s.filter(|interval| *interval != agent.interval_s && !keeps_interval);
    if let Some(interval_s) = interval_s {
        agent.interval_s = interval_s;
        learn.interval_s = Some(interval_s);
    }
    if agent.timezone_offset_h != facts.offset_h {
        agent.timezone_offset_h = facts.offset_h;
        learn.timezone_offset_h = Some(facts.offset_h);
    }
}

/// Returns remarks about invalid module settings. Patterns are checked as stored in the module, even if the
/// report now has different ones.
fn settings_remarks(name: &str, file: PackedModule<'_>, stands: &Module, interval_s: u32) -> Vec<Remark> {
    let of_file = module_of(file, interval_s).map_or_else(|_| Vec::new(), |(_, remarks)| remarks);
    let of_file = of_file.into_iter().map(|text| {
        let about = text.split(' ').next().unwrap_or_default().to_owned();
        remark(name, &about, text)
    });
    let patterns = [("str_critical", &stands.critical), ("str_warning", &stands.warning)];
    let patterns = patterns.into_iter().filter(|_| stands.is_text()).filter_map(|(about, threshold)| {
        threshold
            .text
            .syntax_error()
            .map(|why| remark(name, about, format!("{why}; the module's status is unknown")))
    });
    of_file.chain(patterns).collect()
}

/// Returns the report's modules whose names pass the filter, without duplicates, and remarks about invalid
/// modules.
pub(super) fn described(
    report: &PackedReport,
    interval_s: u32,
    wanted: impl Fn(&str) -> bool,
) -> (Vec<Module>, Vec<Remark>) {
    let (mut names, mut found, mut remarks) = (HashSet::new(), Vec::new(), Vec::new());
    for module in report.modules().filter(|module| wanted(module.name())) {
        match module_of(module, interval_s) {
            Ok((described, _)) if names.insert(plain_name(module.name())) => found.push(described),
            Ok(_) => {}
            Err(why) => {
                let name: String = module.name().chars().take(100).collect();
                remarks.push(remark(&name, "type", why));
            }
        }
    }
    (found, remarks)
}
