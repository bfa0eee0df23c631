//! Maps the values of a report to its agent and modules, and applies the changes that learning mode allows.

use super::attachments::{self, Attachments, LogQuota};
use super::convert::{MAX_INFO_ENTRIES, ReportHeader, parse_module, parse_selected_values, updated_module};
use super::evaluation::{DAY_S, Evaluation, error_event};
use super::limits;
use super::report_split::ReportParts;
use super::report_timing::classify_report;
use crate::agent_cache::{CachedAgent, CachedModule};
use elpis_agentxml::{PackedModule, PackedReport};
use elpis_monitor::plugin::output::in_module_unit;
use elpis_monitor::{
    AgentId, AgentMode, Module, ModuleId, ModuleType, Reading, Remark, ReportTime, ReportTiming,
    normalize_name,
};
use elpis_store::admission::ReportedAddress;
use elpis_store::{AgentUpdate, LimitKind, ModuleUpdate};
use foldhash::HashSetExt as _;
use jiff::tz::TimeZone;
use std::cell::{Cell, LazyCell, OnceCell};
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, DefaultHasher, Hash, Hasher};

/// A report whose values have been assigned to modules.
#[derive(Debug, Default)]
pub(super) struct ResolvedReport {
    pub(super) agent: AgentId,
    /// The time that the report states.
    pub(super) time: i64,
    pub(super) values: Vec<(ModuleId, Reading)>,
    pub(super) update: AgentUpdate,
    pub(super) attachments: Attachments,
    /// The reason why some modules were not created, if the agent has reached its module limit.
    pub(super) over_limit: Option<String>,
}

/// Looks up an agent's report-fed modules by name. An exact match wins; otherwise case and surrounding
/// whitespace are ignored.
struct ModuleIndex<'a> {
    modules: &'a [CachedModule],
    /// Index of the most likely next match: reports usually list modules in the order in which they were
    /// created.
    next: Cell<usize>,
    exact: OnceCell<HashMap<&'a str, usize>>,
    normalized: OnceCell<HashMap<String, usize>>,
}

impl<'a> ModuleIndex<'a> {
    fn new(cached: &'a CachedAgent) -> ModuleIndex<'a> {
        ModuleIndex {
            modules: &cached.modules,
            next: Cell::default(),
            exact: OnceCell::new(),
            normalized: OnceCell::new(),
        }
    }

    fn find(&self, name: &str) -> Option<&'a CachedModule> {
        let next = self.next.get();
        let is_next = |cached: &CachedModule| cached.settings.name == name && cached.settings.is_reported();
        let index = if self.modules.get(next).is_some_and(is_next) { next } else { self.look_up(name)? };
        self.next.set(index + 1);
        self.modules.get(index)
    }

    fn look_up(&self, name: &str) -> Option<usize> {
        let report_modules =
            || self.modules.iter().enumerate().filter(|(_, cached)| cached.settings.is_reported());
        let exact =
            || report_modules().map(|(index, cached)| (cached.settings.name.as_str(), index)).collect();
        let normalized = || {
            let mut normalized = HashMap::new();
            for (index, cached) in report_modules() {
                normalized.entry(normalize_name(&cached.settings.name)).or_insert(index);
            }
            normalized
        };
        let exact = self.exact.get_or_init(exact).get(name);
        exact.or_else(|| self.normalized.get_or_init(normalized).get(&normalize_name(name))).copied()
    }
}

/// Returns the parent module that the report specifies, or id 0 to unlink it. Returns `None` if the report
/// specifies no parent or no module has that name.
fn parent_module(names: &ModuleIndex<'_>, module: PackedModule<'_>) -> Option<ModuleId> {
    if module.tag("module_parent_unlink").is_some_and(|text| text.trim() == "1") {
        return Some(ModuleId(0));
    }
    let parent = names.find(module.tag("module_parent").filter(|name| !name.trim().is_empty())?)?;
    (normalize_name(&parent.settings.name) != normalize_name(module.name())).then_some(parent.id)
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
    const MAX_LISTED: usize = 3;
    let listed: Vec<String> =
        names.iter().take(MAX_LISTED).map(|name| name.trim().chars().take(40).collect()).collect();
    let more = if names.len() > MAX_LISTED {
        format!(" and {} more", names.len() - MAX_LISTED)
    } else {
        String::new()
    };
    let listed = listed.join(", ") + &more;
    // The names are part of `about`, because an existing remark with the same `about` is not updated.
    remark("", &format!("{about}: {listed}"), format!("new modules are ignored ({listed}): {why}"))
}

/// A change that a report makes to the settings of an existing module.
struct ModuleChange {
    module: ModuleId,
    settings_hash: u64,
    updated: Option<(Module, ModuleUpdate)>,
}

/// What resolving remembers between reports.
#[derive(Debug, Default)]
pub(super) struct Resolver {
    log_quota: LogQuota,
    /// Agents whose parent was not found, with the time of the last lookup (cluster time, Unix seconds).
    parent_lookups: HashMap<AgentId, i64>,
    /// The result of the parent lookup for the first waiting report: its agent and the parent, if found.
    pub(super) found_parent: Option<(AgentId, Option<AgentId>)>,
}

impl Resolver {
    /// Assigns a report's values to modules. The agent and its modules must already exist. `received` is in
    /// Unix seconds.
    ///
    /// Returns `None` if the report must be ignored, for example because the agent is disabled.
    pub(super) fn resolve(
        &mut self,
        eval: &mut Evaluation,
        header: &ReportHeader,
        (report, parts): (&PackedReport, Option<&ReportParts>),
        zone: &TimeZone,
        received: i64,
    ) -> Option<ResolvedReport> {
        let now = eval.env.now();
        let id = *eval.agent_ids.get(&header.name)?;
        let cached = eval.cache.get_mut(id)?;
        // If the rejected reports were all that the agent sent, its silence has been the problem.
        let was_silent = cached.last_report + 3 * i64::from(cached.agent.interval_s) < now;
        let mut has_discarded = std::mem::take(&mut cached.has_rejected_report) && !was_silent;
        has_discarded |= report.custom_fields.len() > MAX_INFO_ENTRIES;
        let (agent, overrides) = (&mut cached.agent, &cached.overrides);
        let mut update = AgentUpdate {
            agent: id,
            last_contact: now,
            last_remote_contact: header.time,
            ..AgentUpdate::default()
        };
        match (agent.disabled, agent.mode) {
            (true, AgentMode::AutoDisable) => {
                agent.disabled = false;
                update.disabled = Some(false);
            }
            (true, _) => return None,
            (false, _) => {}
        }
        let (old, new) = (&cached.info.reported_address, &header.agent.address);
        if !old.is_empty() && !new.is_empty() && old != new {
            let change = ReportedAddress { agent: id, time: received, old: old.clone(), new: new.clone() };
            eval.batches.open.builder.admission.addresses.push(change);
        }
        agent.last_contact = now;
        agent.last_remote_contact = header.time;
        let is_learning = agent.mode != AgentMode::Normal;
        let (mut remarks, mut over_limit) = (Vec::new(), None);
        if is_learning {
            learn_header(agent, header, overrides.is_pinned(ModuleId(0), "interval"), &mut update);
            let ignored;
            (ignored, remarks) = missing_modules(cached, header, report);
            has_discarded |= !remarks.is_empty();
            if !ignored.is_empty()
                && limits::modules_allowed(&eval.env.settings, header, cached.modules.len()) == 0
            {
                let limit = eval.env.settings.max_modules_per_agent;
                let why = format!(
                    "the agent has reached the limit of {limit} modules (setting max_modules_per_agent)"
                );
                remarks.insert(0, remark("", "module limit", format!("new modules are ignored: {why}")));
                let hit = limits::hit(LimitKind::Modules, limit, &cached.agent, now);
                over_limit = Some(hit.to_string());
                eval.env.intake.record_hit(hit);
            }
            update.parent = self.update_parent(eval, id, header);
        }
        let cached = eval.cache.get_mut(id)?;
        let interval_s = cached.agent.interval_s;
        let report_time = ReportTime { reported: header.time, received };
        let (timing, skew_s) =
            classify_report(&mut cached.clock_skew, &header.agent.agent_version, report_time, interval_s);
        let mut values = Vec::with_capacity(report.modules().len());
        let mut seen = foldhash::HashSet::with_capacity(report.modules().len());
        let (mut changes, mut parents) = (Vec::new(), Vec::new());
        let names = ModuleIndex::new(cached);
        let (mut next_value, mut not_created) = (0, Vec::new());
        for module in report.modules() {
            let first_value = next_value;
            next_value += module.items().len();
            let Some(existing) = names.find(module.name()) else {
                not_created.push(module.name());
                continue;
            };
            if existing.settings.disabled {
                continue;
            }
            let name = &existing.settings.name;
            let is_first = seen.insert(existing.id);
            if !is_first {
                let text = "appears more than once in the report; all its values are processed in order";
                remarks.push(remark(name, "twice", text.to_owned()));
            }
            let is_in_part = |index| parts.is_none_or(|parts| parts.includes(first_value + index));
            let newest = existing.state.timestamp;
            let unit =
                module.tag("convert_unit").filter(|flag| *flag == "1").and_then(|_| module.tag("unit"));
            let (time_errors, has_skipped) =
                parse_selected_values(module, header, zone, received, is_in_part, |value| {
                    let mut reading = value.reading;
                    if let Some(unit) = unit {
                        reading.raw = in_module_unit(&existing.settings, reading.raw, unit);
                    }
                    if let ReportTiming::Current { shift_s } = timing {
                        reading.time += shift_s;
                        // The report is current, so its values must not count as late even if the agent's clock
                        // went backwards.
                        reading.time =
                            if value.uses_report_time { reading.time.max(newest) } else { reading.time };
                    }
                    values.push((existing.id, reading));
                });
            has_discarded |= has_skipped;
            remarks.extend(time_errors.into_iter().map(|text| remark(name, "time", text)));
            parents.extend(parent_module(&names, module).map(|parent| (existing.id, parent)));
            let settings = settings_hash(module, interval_s);
            if is_first && settings != existing.report_state.settings_hash {
                remarks.extend(settings_remarks(name, module, &existing.settings, interval_s));
                let renewed = if is_learning {
                    updated_module(module, &existing.to_module(), &cached.overrides, interval_s)
                } else {
                    None
                };
                changes.push(ModuleChange { module: existing.id, settings_hash: settings, updated: renewed });
            }
        }
        if !is_learning && !not_created.is_empty() {
            let why = "the agent's mode is fixed. Set it to learning to create them";
            remarks.insert(0, modules_not_created("fixed mode", &not_created, why));
        }
        let keep_alive_modules =
            cached.modules.iter().filter(|cached| cached.settings.module_type == ModuleType::KEEP_ALIVE);
        for cached in keep_alive_modules.filter(|cached| !cached.settings.disabled) {
            // The report proves that the agent is alive, however old its values are.
            let time = match timing {
                ReportTiming::Current { shift_s } => header.time + shift_s,
                ReportTiming::Late => received,
            };
            let reading =
                Reading { time: time.max(cached.state.timestamp), raw: "1".to_owned(), given_status: None };
            values.push((cached.id, reading));
        }
        let attachments = match parts.is_none_or(ReportParts::is_last) {
            true => {
                attachments::collect(report, id, (header.time, received), &mut self.log_quota, &mut remarks)
            }
            false => Attachments::default(),
        };
        for kind in attachments.exceeded.iter().copied().chain(has_discarded.then_some(LimitKind::Discarded))
        {
            eval.env.intake.record_hit(limits::hit(kind, 0, &eval.cache.get(id)?.agent, now));
        }
        record_changes(eval, id, header, report, skew_s, remarks, (changes, parents));
        // Data lists may have the newest value first.
        values.sort_by_key(|(_, reading)| reading.time);
        Some(ResolvedReport { agent: id, time: header.time, values, update, attachments, over_limit })
    }

    /// Returns the agent's id and its parent's name if the parent is not cached and a database lookup is due.
    pub(super) fn parent_to_look_up(
        &mut self,
        eval: &Evaluation,
        header: &ReportHeader,
    ) -> Option<(AgentId, String)> {
        let now = eval.env.now();
        let id = *eval.agent_ids.get(&header.name)?;
        let (cached, name) = (eval.cache.get(id).filter(|cached| cached.is_learning())?, &header.parent);
        let is_found = self.found_parent.is_some_and(|(agent, _)| agent == id);
        if is_found || !specifies_new_parent(cached, header) || eval.agent_ids.contains_key(name) {
            return None;
        }
        let interval_s = i64::from(cached.agent.interval_s);
        if self.parent_lookups.get(&id).is_some_and(|looked_up_at| now - looked_up_at < interval_s * 10) {
            return None;
        }
        self.parent_lookups.insert(id, now);
        Some((id, name.clone()))
    }

    /// Applies the parent agent that the report specifies, and returns it if it has changed.
    fn update_parent(
        &mut self,
        eval: &mut Evaluation,
        id: AgentId,
        header: &ReportHeader,
    ) -> Option<AgentId> {
        let found = self.found_parent.take().filter(|(agent, _)| *agent == id);
        let cached = eval.cache.get_mut(id).filter(|cached| specifies_new_parent(cached, header))?;
        let parent = eval.agent_ids.get(&header.parent).copied().or_else(|| found?.1)?;
        self.parent_lookups.remove(&id);
        let before = cached.agent.parent;
        cached.parent_name.clone_from(&header.parent);
        cached.agent.parent = parent;
        Some(parent).filter(|parent| *parent != before)
    }
}

/// Stores the report's changes to modules and to the agent's info, and raises one event for each new
/// remark.
fn record_changes(
    eval: &mut Evaluation,
    id: AgentId,
    header: &ReportHeader,
    report: &PackedReport,
    skew_s: Option<i64>,
    mut remarks: Vec<Remark>,
    (changes, parents): (Vec<ModuleChange>, Vec<(ModuleId, ModuleId)>),
) {
    let now = eval.env.now();
    let mut rechecked = HashSet::new();
    for ModuleChange { module, settings_hash: settings, updated: renewed } in changes {
        let Some(cached) = eval.cache.get_mut(id) else { return };
        let Some(index) = cached.module_index(module) else { continue };
        let Some(existing) = cached.modules.get_mut(index) else { continue };
        rechecked.insert(existing.settings.name.clone());
        existing.report_state.settings_hash = settings;
        if let Some((module, module_update)) = renewed {
            eval.cache.update_module(module);
            eval.batches.open.builder.update_module(module_update);
        }
    }
    let Some(cached) = eval.cache.get_mut(id) else { return };
    let mut info = cached.info.clone();
    // Scripts may also send reports for an agent, with fewer details. Do not clear the details that they
    // omit.
    if !header.agent.address.is_empty() {
        info.addresses.clone_from(&header.info.addresses);
        info.reported_address.clone_from(&header.agent.address);
    }
    if !header.info.fields.is_empty() {
        info.fields.clone_from(&header.info.fields);
    }
    info.set_parents(&parents);
    // A fixed main address is not replaced, so the report's first address becomes an additional address.
    let first = &header.agent.address;
    if cached.agent.fixed_ip && !first.is_empty() && *first != cached.agent.address {
        info.addresses.insert(0, first.clone());
        info.addresses.retain(|address| *address != cached.agent.address);
    }
    let behind_s = skew_s.unwrap_or(info.clock_behind_s);
    // Ignore small changes: the measured skew jitters by a second or two.
    if (behind_s - info.clock_behind_s).abs() > 30 || behind_s == 0 {
        info.clock_behind_s = behind_s;
    }
    // Put these first, because the number of stored remarks is limited.
    remarks.splice(..0, info.record_unsupported(&report.unused_sections, now));
    remarks.extend(header.info.remarks.iter().cloned());
    // Remarks about values are re-evaluated for every report, and remarks about settings only when the
    // settings change.
    let is_about_values = |old: &Remark| matches!(old.about.as_str(), "time" | "twice" | "file" | "type");
    let names = LazyCell::new(|| {
        report.modules().map(|module| normalize_name(module.name())).collect::<HashSet<_>>()
    });
    let is_in_report = |old: &Remark| names.contains(&normalize_name(&old.module));
    let is_rechecked = |old: &Remark| {
        old.module.is_empty()
            || rechecked.contains(&old.module)
            || (is_about_values(old) && is_in_report(old))
    };
    let new = info.update_remarks(is_rechecked, remarks);
    if info == cached.info {
        return;
    }
    cached.info.clone_from(&info);
    let agent = cached.agent.clone();
    let module = |name: &str| {
        cached.modules.iter().find(|cached| cached.settings.name == name).map(|cached| cached.id)
    };
    // A remark that keeps reappearing, as when two scripts report for one agent, raises only one event
    // per day.
    cached.remark_events.retain(|_, index| now - *index < DAY_S);
    let is_unreported = |remark: &&Remark| {
        let mut hasher = DefaultHasher::new();
        (&remark.module, &remark.about).hash(&mut hasher);
        // Keep the first timestamp. Otherwise a remark that reappears all day would never raise another
        // event.
        let before = cached.remark_events.len();
        cached.remark_events.entry(hasher.finish()).or_insert(now);
        cached.remark_events.len() > before
    };
    let new: Vec<Remark> = new.iter().filter(is_unreported).cloned().collect();
    let events: Vec<_> = new
        .iter()
        .map(|remark| error_event(Some(&agent), module(&remark.module), &remark.module, &remark.text, now))
        .collect();
    eval.env.server.link.progress().add_rejected(events.len() as u64);
    events.into_iter().for_each(|event| eval.batches.open.builder.add_event(event));
    eval.batches.open.builder.set_agent_info(id, info);
}

/// Returns whether the report specifies a new parent agent that no operator setting overrides.
fn specifies_new_parent(cached: &CachedAgent, header: &ReportHeader) -> bool {
    let is_unchanged =
        header.parent.is_empty() || header.parent == cached.parent_name || header.parent == header.name;
    !is_unchanged && !cached.overrides.is_pinned(ModuleId(0), "parent")
}

/// Returns the report's modules that the agent does not have yet, and remarks about those that cannot be
/// created.
pub(super) fn missing_modules(
    cached: &CachedAgent,
    header: &ReportHeader,
    report: &PackedReport,
) -> (Vec<Module>, Vec<Remark>) {
    let names = ModuleIndex::new(cached);
    let is_new = |name: &str| names.find(name).is_none();
    if !report.modules().any(|module| is_new(module.name())) {
        return (Vec::new(), Vec::new());
    }
    let is_overridden = cached.overrides.is_pinned(ModuleId(0), "interval");
    let interval_s = header.interval_s.filter(|_| !is_overridden).unwrap_or(cached.agent.interval_s);
    let checks = cached.modules.iter().filter(|cached| !cached.settings.is_reported());
    let checks: HashSet<String> = checks.map(|cached| normalize_name(&cached.settings.name)).collect();
    let is_check = |name: &str| checks.contains(&normalize_name(name));
    let (missing_modules, mut remarks) =
        collect_modules(report, interval_s, |name| is_new(name) && !is_check(name));
    let text = |name: &str| {
        let is_derived = |one: &CachedModule| {
            one.settings.is_derived && normalize_name(&one.settings.name) == normalize_name(name)
        };
        let owner = if cached.modules.iter().any(is_derived) { "derived module" } else { "network check" };
        format!("a {owner} already has this name, so the module in the report is ignored")
    };
    let name_conflicts = report.modules().filter(|module| is_new(module.name()) && is_check(module.name()));
    remarks.extend(name_conflicts.map(|module| remark(module.name(), "file", text(module.name()))));
    (missing_modules, remarks)
}

/// Copies the header values that an agent in learning mode adopts from its reports.
fn learn_header(
    agent: &mut elpis_monitor::Agent,
    header: &ReportHeader,
    is_interval_overridden: bool,
    update: &mut AgentUpdate,
) {
    let new = &header.agent;
    let differs = |old: &str, new: &str| !new.is_empty() && old != new;
    if differs(&agent.address, &new.address) && !agent.fixed_ip {
        agent.address.clone_from(&new.address);
        update.address = Some(new.address.clone());
    }
    if differs(&agent.os_version, &new.os_version) {
        agent.os_version.clone_from(&new.os_version);
        update.os_version = Some(new.os_version.clone());
    }
    if differs(&agent.agent_version, &new.agent_version) {
        agent.agent_version.clone_from(&new.agent_version);
        update.agent_version = Some(new.agent_version.clone());
    }
    let interval_s =
        header.interval_s.filter(|interval| *interval != agent.interval_s && !is_interval_overridden);
    if let Some(interval_s) = interval_s {
        agent.interval_s = interval_s;
        update.interval_s = Some(interval_s);
    }
    if agent.timezone_offset_h != header.offset_h {
        agent.timezone_offset_h = header.offset_h;
        update.timezone_offset_h = Some(header.offset_h);
    }
}

/// Returns remarks about invalid module settings. Patterns are checked as stored in the module, even if the
/// report now has different ones.
fn settings_remarks(
    name: &str,
    reported: PackedModule<'_>,
    existing: &Module,
    interval_s: u32,
) -> Vec<Remark> {
    let parsed = parse_module(reported, interval_s).ok();
    let has_no_pattern = |module: &&Module| {
        module.critical.text.as_str().is_empty() && module.warning.text.as_str().is_empty()
    };
    let bounds =
        parsed.as_ref().map(|(module, _)| module).filter(has_no_pattern).and_then(Module::threshold_warning);
    let from_report = parsed.map_or_else(Vec::new, |(_, remarks)| remarks);
    let from_report = from_report.into_iter().map(|text| {
        let about = text.split(' ').next().unwrap_or_default().to_owned();
        remark(name, &about, text)
    });
    let patterns = [("str_critical", &existing.critical), ("str_warning", &existing.warning)];
    let patterns = patterns.into_iter().filter(|_| existing.is_text()).filter_map(|(about, threshold)| {
        threshold
            .text
            .syntax_error()
            .map(|why| remark(name, about, format!("{why}; the module's status is unknown")))
    });
    from_report.chain(patterns).chain(bounds.map(|warning| remark(name, "threshold", warning))).collect()
}

/// Returns the report's modules whose names pass the filter, without duplicates, and remarks about invalid
/// modules.
pub(super) fn collect_modules(
    report: &PackedReport,
    interval_s: u32,
    is_selected: impl Fn(&str) -> bool,
) -> (Vec<Module>, Vec<Remark>) {
    let (mut names, mut found, mut remarks) = (HashSet::new(), Vec::new(), Vec::new());
    for module in report.modules().filter(|module| is_selected(module.name())) {
        match parse_module(module, interval_s) {
            Ok((collect_modules, _)) if names.insert(normalize_name(module.name())) => {
                found.push(collect_modules);
            }
            Ok(_) => {}
            Err(why) => {
                let name: String = module.name().chars().take(100).collect();
                remarks.push(remark(&name, "type", why));
            }
        }
    }
    (found, remarks)
}
