//! In-memory cache of the agents and modules of the active shards, with the state needed to evaluate their
//! next sample. No I/O.

use crate::data::export::SelectingTargets;
use crate::interner::Interner;
use crate::problems::{Recorded, Silence};
use elpis_monitor::alert::AgentAlerts;
use elpis_monitor::check::metrics::Extent;
use elpis_monitor::plugin::METRIC_DESCRIPTION;
use elpis_monitor::{
    Agent, AgentId, AgentInfo, AgentMode, AgentOverrides, ClockSkewTracker, Context, Event, GapTracker,
    Module, ModuleId, ModuleState, ModuleType, Outcome, RecentSeries, ReportTime, Status,
    agent_resumed_event, effective_interval, normalize_name,
};
use elpis_store::agent_contacts::ContactMinutes;
use elpis_store::credentials::CredentialSet;
use elpis_store::{LastSamples, LoadedAgent, ServerKind};
use foldhash::{HashMap, HashMapExt as _, HashSet};
use std::num::NonZeroU64;
use std::sync::Arc;

/// A module and its state.
#[derive(Clone, Debug)]
pub(crate) struct CachedModule {
    pub(crate) id: ModuleId,
    pub(crate) agent: AgentId,
    pub(crate) position: u16,
    /// The settings, shared with modules of other agents. Their id, agent and position are therefore 0: see
    /// [`CachedModule::to_module`].
    pub(crate) settings: Arc<Module>,
    pub(crate) state: ModuleState,
    pub(crate) recorded: Recorded,
    /// State that only report-fed modules need.
    pub(crate) report_state: ReportState,
    pub(crate) applicable_rules: ApplicableRules,
    pub(crate) export_targets: SelectingTargets,
}

impl CachedModule {
    pub(crate) fn new(mut module: Module, state: ModuleState, interner: &mut Interner) -> CachedModule {
        if module.is_check() {
            clear_display_texts(&mut module);
        }
        let Module { id, agent, position, .. } = module;
        let settings = interner.intern(module);
        CachedModule {
            id,
            agent,
            position,
            settings,
            recorded: Recorded::at_load(state.status),
            state,
            report_state: ReportState::default(),
            applicable_rules: ApplicableRules::default(),
            export_targets: SelectingTargets::default(),
        }
    }

    /// Returns the complete module, for code that identifies it in a row or an event. This is a copy, so make
    /// only one per value.
    pub(crate) fn to_module(&self) -> Module {
        Module { id: self.id, agent: self.agent, position: self.position, ..Module::clone(&self.settings) }
    }
}

/// Returns whether a network server or a poller provides a module's values: as a check's own, or as its further ones.
pub(crate) fn is_probed(module: &Module) -> bool {
    module.is_polled() || module.module_type == ModuleType::SERIES || module.description == METRIC_DESCRIPTION
}

/// The indexes of the alert rules that apply to a module, and the rule generation for which they are valid.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApplicableRules {
    pub(crate) generation: Option<NonZeroU64>,
    pub(crate) rules: Box<[u32]>,
}

/// The state of a module that receives its values from reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportState {
    /// Hash of the module's settings in the last report.
    pub(crate) settings_hash: u64,
    /// Time of the last event about a rejected value, in Unix seconds.
    pub(crate) last_rejection_event: i64,
    pub(crate) gaps: GapTracker,
    /// Seconds for which the last sample waited to be processed, since its report's arrival or its check's slot.
    pub(crate) lag_s: u32,
    /// The seconds of a check's skipped runs since its last sample.
    pub(crate) skipped_s: u32,
    /// When a metrics check's last scrape was processed, and its extent.
    pub(crate) last_scrape: Option<(i64, Extent)>,
    /// Whether the last scrape that had this series expected it to vanish.
    pub(crate) is_short_lived: bool,
    /// When the module's lost site came back, if the module has been unreachable since.
    pub(crate) site_returned_at: Option<std::num::NonZeroI64>,
    /// The stored series, cached while late samples keep arriving.
    pub(crate) late_series: Option<Box<CachedSeries>>,
}

/// How long a series stays cached after the last late sample, in seconds.
pub(crate) const SERIES_TTL_S: i64 = 600;

/// A cached series, and the time at which the last late sample was merged into it (cluster time, Unix
/// seconds).
#[derive(Clone, Debug)]
pub(crate) struct CachedSeries {
    pub(crate) series: RecentSeries,
    pub(crate) last_merged: i64,
    /// The latest row of late statuses, which the next late sample may extend.
    pub(crate) last_status: Option<(std::ops::Range<i64>, Status)>,
    /// The end of the latest gap that was long enough for a lost site, if a poller has begun to fill one.
    pub(crate) long_gap_end: i64,
}

/// The site or the nodes to which an agent's checks are limited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodePin<'a> {
    /// Empty = none. An agent with a site has no pinned nodes.
    pub(crate) site: &'a str,
    /// Empty = any node.
    pub(crate) nodes: &'a [String],
    pub(crate) has_fallback: bool,
}

impl NodePin<'_> {
    /// Returns whether the results of a node or a poller count.
    pub(crate) fn allows(self, node: &str) -> bool {
        elpis_monitor::site::site_of(node) == self.site
            && (self.nodes.is_empty() || self.has_fallback || self.nodes.iter().any(|pinned| pinned == node))
    }
}

/// An agent and its modules.
#[derive(Clone, Debug)]
pub(crate) struct CachedAgent {
    pub(crate) agent: Agent,
    pub(crate) shard: u16,
    /// The modules, sorted by id.
    pub(crate) modules: Vec<CachedModule>,
    pub(crate) last_samples: LastSamples,
    pub(crate) next_position: u16,
    /// The time since which this process has been monitoring the agent (cluster time, Unix seconds).
    pub(crate) monitored_since: i64,
    /// When this process took over the agent. Unlike `monitored_since`, enabling a module does not change it.
    pub(crate) owned_since: i64,
    /// Additional information from the agent's reports.
    pub(crate) info: AgentInfo,
    /// The settings that operators have overridden.
    pub(crate) overrides: AgentOverrides,
    /// The time of the event for each remark, in Unix seconds, by a hash of the remark's subject.
    pub(crate) remark_events: HashMap<u64, i64>,
    /// The timestamps of the agent's last reports, for detecting clock skew.
    pub(crate) clock_skew: ClockSkewTracker,
    /// The parent name from the last report, once that parent has been found.
    pub(crate) parent_name: String,
    /// Time of the last report (cluster time, Unix seconds).
    pub(crate) last_report: i64,
    /// The same for a report that no poller has forwarded; 0 = none since the agent was loaded.
    pub(crate) last_direct_report: i64,
    /// The current period without reports, if modules have turned unknown in it.
    pub(crate) silence: Option<Silence>,
    /// The minutes (Unix seconds / 60) of the last recorded report and check response.
    contact_minutes: (i64, i64),
    /// Time of the single "no data" event that covers all of the agent's modules, in Unix seconds. 0 if there
    /// is none for the current gap.
    pub(crate) no_data_event_at: i64,
    /// Whether a report was rejected as invalid since the last valid one.
    pub(crate) has_rejected_report: bool,
    /// The time of the "no data" event for the previous gap, and the time at which that gap ended.
    pub(crate) last_gap: (i64, i64),
    /// The state of the agent's alerts.
    pub(crate) alerts: AgentAlerts,
    /// The named credentials that the agent's checks refer to.
    pub(crate) credentials: CredentialSet,
    /// The only nodes that may run the agent's checks; empty = any node.
    pub(crate) pinned_nodes: Vec<String>,
    /// Whether other nodes run the checks that the pinned nodes cannot.
    pub(crate) has_pin_fallback: bool,
    /// The site whose pollers run the agent's checks; empty = none.
    pub(crate) site: String,
    /// The site that it has left most recently, whose pollers may still have results.
    pub(crate) former_site: String,
    /// The safe-mode module. While it is critical, the agent's other modules are not evaluated.
    pub(crate) safe_mode_module: Option<ModuleId>,
}

impl CachedAgent {
    fn new(loaded: LoadedAgent, since: i64, interner: &mut Interner) -> CachedAgent {
        let LoadedAgent {
            agent,
            modules: loaded_modules,
            last_samples,
            next_position,
            info,
            overrides,
            alerts,
            credentials,
            pinned_nodes,
            has_pin_fallback,
            site,
        } = loaded;
        // Avoid `collect`, which would reuse the larger allocation of the loaded modules.
        let mut modules = Vec::with_capacity(loaded_modules.len());
        modules.extend(
            loaded_modules.into_iter().map(|(module, state)| CachedModule::new(module, state, interner)),
        );
        modules.sort_unstable_by_key(|cached| cached.id);
        for ((id, _), _) in alerts.states.iter().filter(|(_, state)| state.is_open()) {
            let index = modules.binary_search_by_key(id, |cached| cached.id).ok();
            if let Some(cached) = index.and_then(|index| modules.get_mut(index)) {
                cached.recorded = Recorded::Unverified;
            }
        }
        let last = ReportTime { reported: agent.last_remote_contact, received: agent.last_contact };
        let last = Some(last).filter(|last| last.reported > 0);
        // If modules have gone unknown since the agent stopped reporting, the previous owner has already
        // raised the "no data" event.
        let gap_start = agent.last_contact + 2 * i64::from(agent.interval_s);
        let went_unknown_in_gap = |cached: &CachedModule| {
            cached.state.status == Status::Unknown
                && !cached.state.is_imported()
                && cached.state.last_status_change >= gap_start
        };
        let no_data_event_at =
            if gap_start < since && modules.iter().any(went_unknown_in_gap) { gap_start } else { 0 };
        let mut cached = CachedAgent {
            last_report: agent.last_contact,
            last_direct_report: 0,
            silence: Silence::at_load(&modules, agent.last_contact),
            contact_minutes: (0, 0),
            shard: agent.shard().number(),
            agent,
            modules,
            last_samples,
            next_position,
            monitored_since: since,
            owned_since: since,
            info,
            overrides,
            remark_events: HashMap::new(),
            clock_skew: ClockSkewTracker { last, current: last },
            parent_name: String::new(),
            no_data_event_at,
            has_rejected_report: false,
            last_gap: (0, 0),
            alerts: AgentAlerts::new(alerts, since),
            credentials,
            pinned_nodes,
            has_pin_fallback,
            site,
            former_site: String::new(),
            safe_mode_module: None,
        };
        cached.resolve_safe_mode_module();
        cached
    }

    /// Adds a contact at this time to a batch's, unless one of its kind is already recorded for that minute.
    pub(crate) fn record_contact_minute(&mut self, kind: ServerKind, at: i64, minutes: &mut ContactMinutes) {
        let (reports, checks) = &mut self.contact_minutes;
        let last = if kind == ServerKind::Network { checks } else { reports };
        if std::mem::replace(last, at / 60) != at / 60 {
            minutes.add(self.agent.id, kind, at);
        }
    }

    pub(crate) fn pin(&self) -> NodePin<'_> {
        NodePin { site: &self.site, nodes: &self.pinned_nodes, has_fallback: self.has_pin_fallback }
    }

    /// Returns whether a check of this agent is to be run. In safe mode, only the one that can end safe mode is.
    pub(crate) fn is_running(&self, check: &CachedModule) -> bool {
        !check.settings.disabled
            && !self.agent.disabled
            && self.safe_mode_trigger().is_none_or(|safe| safe == check.id)
    }

    pub(crate) fn module_index(&self, module: ModuleId) -> Option<usize> {
        self.modules.binary_search_by_key(&module, |cached| cached.id).ok()
    }

    /// Returns whether the agent's reports may create modules and change settings.
    pub(crate) fn is_learning(&self) -> bool {
        self.agent.mode != AgentMode::Normal
            && (!self.agent.disabled || self.agent.mode == AgentMode::AutoDisable)
    }

    /// Resolves the configured name of the safe-mode module to its id.
    fn resolve_safe_mode_module(&mut self) {
        let name = Some(normalize_name(&self.overrides.safe_mode)).filter(|name| !name.is_empty());
        let is_match = |cached: &&CachedModule| {
            name.as_ref().is_some_and(|name| {
                !cached.settings.disabled && normalize_name(&cached.settings.name) == *name
            })
        };
        self.safe_mode_module = self.modules.iter().find(is_match).map(|cached| cached.id);
    }

    /// Returns the safe-mode module if it is critical, in which case no other module is evaluated.
    pub(crate) fn safe_mode_trigger(&self) -> Option<ModuleId> {
        let safe = self.safe_mode_module?;
        let cached = self.modules.get(self.module_index(safe)?)?;
        (cached.state.status == Status::Critical && !cached.state.is_imported()).then_some(safe)
    }

    /// Returns whether the agent has sent no report for more than twice its interval.
    pub(crate) fn is_overdue(&self, now: i64) -> bool {
        self.last_report + 2 * i64::from(self.agent.interval_s) < now
    }

    /// Records the arrival of a report. After a gap that raised a "no data" event, returns one recovery event
    /// for all modules.
    pub(crate) fn record_report(&mut self, ctx: &Context<'_>) -> Option<Event> {
        self.last_report = ctx.now;
        let event_time = std::mem::take(&mut self.no_data_event_at);
        if event_time == 0 {
            return None;
        }
        self.last_gap = (event_time, ctx.now);
        (!self.agent.quiet && ctx.settings.unknown_events).then(|| agent_resumed_event(&self.agent, ctx))
    }

    /// Returns whether a module merely returns to normal after a gap in the agent's data. It then raises no
    /// event of its own, just as it raised none when the gap began.
    pub(crate) fn is_covered_by_recovery_event(
        &self,
        before: &ModuleState,
        outcome: &Outcome,
        now: i64,
    ) -> bool {
        let (from, to) = self.last_gap;
        let is_recent_recovery =
            now - to <= 2 * i64::from(self.agent.interval_s) && before.last_status_change >= from;
        is_recent_recovery
            && before.known_status == Status::Normal
            && outcome.status_change == Some((Status::Unknown, Status::Normal))
    }
}

/// Returns the interval that unknown detection uses from an interval change until the module's next sample.
/// Time legitimately spent without data under a longer interval does not count against the new one.
fn interval_after_change(state: &ModuleState, interval_s: u32, ctx: &Context<'_>) -> u32 {
    let gap_s = u32::try_from(ctx.now - state.utimestamp).unwrap_or(0);
    let extended = interval_s.saturating_add(gap_s.div_ceil(ctx.settings.unknown_interval.max(1)));
    extended.min(state.current_interval).max(interval_s)
}

/// Clears the texts that are only displayed to users, to limit memory use with 100,000 checks.
fn clear_display_texts(module: &mut Module) {
    let tags = module.extended_info.lines().filter(|line| elpis_monitor::tags::is_tag_line(line));
    module.extended_info = tags.collect::<Vec<_>>().join("\n");
    for text in [
        &mut module.description,
        &mut module.custom_id,
        &mut module.critical_instructions,
        &mut module.warning_instructions,
        &mut module.unknown_instructions,
    ] {
        *text = String::new();
    }
}

/// The changes found when an agent was reloaded.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct AgentChanges {
    /// All modules that now exist, new or old.
    pub(crate) present: Vec<ModuleId>,
    /// Modules that were deleted.
    pub(crate) removed: Vec<ModuleId>,
    /// The previous versions of the modules whose thresholds have changed.
    pub(crate) changed_thresholds: Vec<Module>,
}

/// The cache of all agents in a lane's shards.
#[derive(Clone, Debug, Default)]
pub(crate) struct AgentCache {
    agents: HashMap<AgentId, Box<CachedAgent>>,
    by_module: HashMap<ModuleId, AgentId>,
    by_shard: HashMap<u16, Vec<AgentId>>,
    interner: Interner,
}

impl AgentCache {
    pub(crate) fn get(&self, agent: AgentId) -> Option<&CachedAgent> {
        self.agents.get(&agent).map(|cached| &**cached)
    }

    pub(crate) fn get_mut(&mut self, agent: AgentId) -> Option<&mut CachedAgent> {
        self.agents.get_mut(&agent).map(|cached| &mut **cached)
    }

    pub(crate) fn agent_of(&self, module: ModuleId) -> Option<AgentId> {
        self.by_module.get(&module).copied()
    }

    pub(crate) fn module(&self, module: ModuleId) -> Option<(&CachedAgent, &CachedModule)> {
        let agent = self.get(self.agent_of(module)?)?;
        Some((agent, agent.modules.get(agent.module_index(module)?)?))
    }

    pub(crate) fn shard_agents(&self, shard: u16) -> &[AgentId] {
        self.by_shard.get(&shard).map_or(&[], |agents| agents)
    }

    /// Returns all agents, in arbitrary order.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &CachedAgent> {
        self.agents.values().map(|cached| &**cached)
    }

    /// Adds the cached modules that were created after the agent was read. They would otherwise count as deleted, and lose
    /// their uncommitted state. Positions are never reused, so they tell the two cases apart.
    fn add_newer_modules(&self, loaded: &mut LoadedAgent) {
        let Some(cached) = self.get(loaded.agent.id) else { return };
        let newer = loaded.next_position..cached.next_position;
        if newer.is_empty() {
            return;
        }
        // The modules are read after the agent's row, so some may be included.
        let read: HashSet<ModuleId> = loaded.modules.iter().map(|(module, _)| module.id).collect();
        let missing =
            cached.modules.iter().filter(|one| newer.contains(&one.position) && !read.contains(&one.id));
        loaded.modules.extend(missing.map(|one| (one.to_module(), one.state.clone())));
    }

    /// Inserts an agent that was read from the database. Settings are replaced, but an already cached module
    /// keeps its state, because memory is ahead of the database, unless an import has set it.
    pub(crate) fn upsert(&mut self, mut loaded: LoadedAgent, ctx: &Context<'_>) -> AgentChanges {
        self.add_newer_modules(&mut loaded);
        let since = ctx.now;
        let mut fresh = CachedAgent::new(loaded, since, &mut self.interner);
        let id = fresh.agent.id;
        let mut changes = AgentChanges::default();
        if let Some(cached) = self.agents.remove(&id) {
            (fresh.monitored_since, fresh.owned_since) = (cached.monitored_since, cached.owned_since);
            fresh.next_position = fresh.next_position.max(cached.next_position);
            fresh.former_site = if cached.site == fresh.site { cached.former_site } else { cached.site };
            (fresh.last_samples, fresh.last_report) = (cached.last_samples, cached.last_report);
            fresh.last_direct_report = cached.last_direct_report;
            (fresh.info, fresh.clock_skew, fresh.parent_name, fresh.remark_events) =
                (cached.info, cached.clock_skew, cached.parent_name, cached.remark_events);
            (fresh.no_data_event_at, fresh.last_gap) = (cached.no_data_event_at, cached.last_gap);
            (fresh.silence, fresh.has_rejected_report) = (cached.silence, cached.has_rejected_report);
            let stored = std::mem::replace(&mut fresh.alerts, cached.alerts);
            // A module with a higher id may have been created since the agent was read.
            let ids = &fresh.modules;
            let exists = |id| {
                ids.binary_search_by_key(&id, |cached| cached.id).err().is_none_or(|index| index == ids.len())
            };
            fresh.alerts.merge(stored, exists);
            // If an override was removed, the next report must apply that setting again.
            let is_override_removed =
                cached.overrides.pinned.iter().any(|one| !fresh.overrides.pinned.contains(one));
            if is_override_removed {
                fresh.parent_name.clear();
            }
            // No data was accepted while the agent or module was disabled, so re-enabling it restarts the
            // monitoring period.
            let mut is_reenabled = cached.agent.disabled && !fresh.agent.disabled;
            for old in cached.modules {
                let index = fresh.module_index(old.id);
                let interval_s = index
                    .and_then(|index| fresh.modules.get(index))
                    .map_or(0, |new| effective_interval(&fresh.agent, &new.settings));
                match index.and_then(|index| fresh.modules.get_mut(index)) {
                    Some(new) => {
                        is_reenabled |= old.settings.disabled && !new.settings.disabled;
                        let (before, after) = (&old.settings, &new.settings);
                        if (&before.warning, &before.critical) != (&after.warning, &after.critical) {
                            changes.changed_thresholds.push(old.to_module());
                        }
                        let is_rescheduled = after.is_push()
                            && (cached.agent.disabled
                                || before.disabled
                                || !elpis_monitor::check::push::has_same_schedule(before, after)
                                || interval_s != effective_interval(&cached.agent, before));
                        (new.report_state, new.recorded) = (old.report_state, old.recorded);
                        let is_newly_imported = new.state.is_imported()
                            && !old.state.is_measured()
                            && new.state.timestamp > old.state.timestamp;
                        if !is_newly_imported {
                            new.state = old.state;
                        }
                        if is_rescheduled {
                            elpis_monitor::check::push::expect_from_now(&mut new.state);
                        }
                        if interval_s != effective_interval(&cached.agent, &old.settings)
                            && new.settings.cron.is_empty()
                        {
                            new.state.current_interval = interval_after_change(&new.state, interval_s, ctx);
                        }
                        // The module may have been read before the changes of its last report were committed.
                        if is_override_removed || old.settings.extended_info != new.settings.extended_info {
                            new.report_state.settings_hash = 0;
                        }
                    }
                    None => {
                        self.by_module.remove(&old.id);
                        changes.removed.push(old.id);
                    }
                }
            }
            if is_reenabled {
                fresh.monitored_since = since;
            }
        } else {
            self.by_shard.entry(fresh.shard).or_default().push(id);
        }
        for cached in &fresh.modules {
            self.by_module.insert(cached.id, id);
            changes.present.push(cached.id);
        }
        self.agents.insert(id, Box::new(fresh));
        changes
    }

    /// Adds modules that were just created for an agent. Returns `true` if they include checks that are not
    /// cached yet.
    pub(crate) fn add_modules(&mut self, agent: AgentId, created: Vec<Module>) -> bool {
        let Some(cached) = self.agents.get_mut(&agent) else { return false };
        let mut has_uncached_checks = false;
        cached.modules.reserve_exact(created.len());
        for module in created {
            if cached.module_index(module.id).is_some() {
                continue;
            }
            if module.is_check() {
                has_uncached_checks = true;
                continue;
            }
            cached.next_position = cached.next_position.max(module.position.saturating_add(1));
            self.by_module.insert(module.id, agent);
            let state = ModuleState::new(&module);
            let index = cached.modules.partition_point(|cached| cached.id < module.id);
            cached.modules.insert(index, CachedModule::new(module, state, &mut self.interner));
        }
        cached.resolve_safe_mode_module();
        has_uncached_checks
    }

    /// Replaces the settings of a cached module.
    pub(crate) fn update_module(&mut self, module: Module) {
        let Some(agent) = self.agents.get_mut(&module.agent) else { return };
        if let Some(cached) = agent.module_index(module.id).and_then(|index| agent.modules.get_mut(index)) {
            if cached.settings.tags() != module.tags() {
                (cached.applicable_rules, cached.export_targets) = Default::default();
            }
            cached.settings = self.interner.intern(module);
        }
    }

    /// Removes an agent and returns the ids of its modules.
    pub(crate) fn remove(&mut self, agent: AgentId) -> Vec<ModuleId> {
        let Some(cached) = self.agents.remove(&agent) else { return Vec::new() };
        if let Some(ids) = self.by_shard.get_mut(&cached.shard) {
            ids.retain(|id| *id != agent);
        }
        let modules: Vec<ModuleId> = cached.modules.iter().map(|cached| cached.id).collect();
        for module in &modules {
            self.by_module.remove(module);
        }
        modules
    }

    /// Removes all agents of a shard.
    pub(crate) fn remove_shard(&mut self, shard: u16) {
        for agent in self.by_shard.remove(&shard).unwrap_or_default() {
            self.remove(agent);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Inserts an agent with one module, whose settings are the same for every agent.
    fn put(cache: &mut AgentCache, number: u16) -> Module {
        put_with_next_position(cache, number, 9)
    }

    fn put_with_next_position(cache: &mut AgentCache, number: u16, next_position: u16) -> Module {
        let agent = Agent { id: AgentId(number.into()), ..Agent::default() };
        let module = Module::with_defaults(agent.id, "load", ModuleType::GENERIC_DATA);
        let module = Module { id: ModuleId(10 * u32::from(number)), position: number, ..module };
        let modules = vec![(module.clone(), ModuleState::new(&module))];
        let (last_samples, info, overrides, alerts, credentials) = Default::default();
        let ctx = Context { now: 0, local_offset_s: 0, mute: false, settings: &Default::default() };
        cache.upsert(
            LoadedAgent {
                agent,
                modules,
                last_samples,
                next_position,
                info,
                overrides,
                alerts,
                credentials,
                pinned_nodes: Vec::new(),
                has_pin_fallback: false,
                site: String::new(),
            },
            &ctx,
        );
        module
    }

    fn cached_module<'a>(cache: &'a AgentCache, module: &Module) -> &'a CachedModule {
        &cache.get(module.agent).unwrap().modules[0]
    }

    #[test]
    fn a_reload_keeps_the_modules_that_were_created_after_it_was_read() {
        let mut cache = AgentCache::default();
        let first = put(&mut cache, 1);
        let (agent, id) = (first.agent, ModuleId(11));
        cache.add_modules(agent, vec![Module { id, position: 9, ..first }]);
        cache.get_mut(agent).unwrap().modules[1].state.data = "2".into();
        put(&mut cache, 1);
        assert_eq!(cache.module(id).unwrap().1.state.data, "2");
        put_with_next_position(&mut cache, 1, 10);
        assert!(cache.module(id).is_none(), "this read is newer, so the module was deleted");
    }

    #[test]
    fn shard_load_counts_the_work_that_moves_with_the_shard() {
        let mut cache = AgentCache::default();
        let (reported, check) = (put(&mut cache, 1), put(&mut cache, 2));
        let agent = check.agent;
        cache.update_module(Module { interval_s: 4, ..reported });
        cache.update_module(Module { interval_s: 2, check: Some(Default::default()), ..check });
        let shard = cache.get(agent).unwrap().shard;
        let rates = |cache: &AgentCache, now| {
            let mut scan = crate::shard_load::LoadScan::default();
            let (_, load) =
                (0..10).find_map(|_| scan.next_loads([shard].into_iter(), cache, now).pop()).unwrap();
            (load.checks_per_s, load.values_per_s)
        };
        assert_eq!(rates(&cache, 3_000), (0.5, 0.25));
        assert_eq!(rates(&cache, 86_400), (0.5, 0.0), "the reports have ended");
        cache.get_mut(agent).unwrap().pinned_nodes = vec!["n1".into()];
        assert_eq!(rates(&cache, 0), (0.0, 0.75));
        cache.get_mut(agent).unwrap().agent.disabled = true;
        assert_eq!(rates(&cache, 0), (0.0, 0.25));
    }

    #[test]
    fn modules_with_shared_settings_change_independently() {
        let mut cache = AgentCache::default();
        let (first, second) = (put(&mut cache, 1), put(&mut cache, 2));
        assert!(Arc::ptr_eq(
            &cached_module(&cache, &first).settings,
            &cached_module(&cache, &second).settings
        ));
        let changed = Module { interval_s: 600, ..second };
        cache.update_module(changed.clone());
        assert_eq!(
            (cached_module(&cache, &first).to_module(), cached_module(&cache, &changed).to_module()),
            (first, changed)
        );
    }
}
