//! Scans the agents incrementally for modules that have had no data for too long.

mod first_seen;
mod sites;
mod sources;
mod unsupported;

use crate::agent_cache::{AgentCache, CachedAgent, CachedModule, NodePin, SERIES_TTL_S};
use crate::lag::check_horizon;
use elpis_monitor::check::metrics::{self, Absence, Extent};
use elpis_monitor::check::push;
use elpis_monitor::missing_data::absence;
use elpis_monitor::plugin::metric_module_name;
use elpis_monitor::{
    Agent, AgentId, Context, Event, EventType, MissingData, Module, ModuleId, ModuleState, ModuleType,
    Outcome, Status, agent_no_data_event, auto_disable, effective_interval, site,
};
use first_seen::FirstSeen;
use sources::Sources;
use std::ops::ControlFlow;
use std::sync::Arc;
use unsupported::{detect_unsupported, unsupported_type_reason};

/// Number of ticks over which a full scan is spread.
const TICKS_PER_SCAN: usize = 10;
/// Seconds for which the `derived` job may be late, so that its failover makes no module with a short interval unknown.
const DERIVED_GRACE_S: i64 = 60;
/// Seconds after the return of a site in which the last results of its buffers arrive.
const SITE_SETTLE_S: i64 = 15;
const NOT_CALCULATED: &str =
    "No new value was calculated; check the job \"derived\" under Cluster > Health > Jobs";

/// Whether data can arrive for a module. Times are cluster time in Unix seconds.
#[derive(Clone, Debug)]
pub(crate) enum Coverage {
    /// The module has been monitored since this time.
    Monitored(i64),
    /// The same, for a check that is running now.
    Running(i64),
    /// The check's shard has had a source since this time, but no source can run the check.
    Unsupported(i64),
    /// None of the pinned nodes, or of the site's pollers, can run the check, for this reason.
    PinnedNodesUnavailable(String),
    /// The module's site has had no poller since this time.
    SiteAbsent(i64),
}

/// The results of unknown detection that affect alerts.
#[derive(Debug, Default)]
pub(crate) struct UnknownFindings {
    /// Modules whose status has changed because samples are missing.
    pub(crate) changed: Vec<(AgentId, ModuleId)>,
    /// The events for agents in `auto-disable` mode that must be disabled now.
    pub(crate) auto_disabled: Vec<Event>,
}

/// The progress of the current scan.
#[derive(Debug, Default)]
pub(crate) struct UnknownDetector {
    remaining: Vec<AgentId>,
    agents_per_tick: usize,
    /// The last time at which this process could not receive data (cluster time, Unix seconds).
    paused_until: i64,
    /// The checks that no source can run.
    unsupported: FirstSeen,
    /// The modules that await their first value.
    awaited: FirstSeen,
    /// The time before which the calls of push checks have been applied (cluster time, Unix seconds).
    pub(crate) calls_applied_until: i64,
    /// The cluster's outages, in which such calls were refused.
    pub(crate) outages: Vec<(i64, i64)>,
    /// Whether nodes of a version before 0.5.0 may still take over. They would notify every module without a first value.
    pub(crate) has_older_nodes: bool,
}

impl UnknownDetector {
    /// Records that the process cannot receive data now. Missing data is ignored until a full interval has
    /// passed again.
    pub(crate) fn pause(&mut self, now: i64) {
        self.paused_until = now;
    }

    /// Scans the next group of agents. `spool_horizon` returns the time before which all reports of an agent are
    /// committed, or `None` if its shard is not active. `write` records an outcome and returns the module's
    /// new state. `coverage` returns the coverage of a module, given its shard and pinned nodes, or `None`
    /// if missing data must be ignored.
    pub(crate) fn scan_next(
        &mut self,
        cache: &mut AgentCache,
        spool_horizon: impl Fn(u16, AgentId) -> Option<i64>,
        coverage: impl Fn(u16, NodePin<'_>, &Module) -> Option<Coverage>,
        ctx: &Context<'_>,
        mut write: impl FnMut(&Agent, &Module, Outcome) -> ModuleState,
    ) -> UnknownFindings {
        let (mut findings, zone) = (UnknownFindings::default(), elpis_store::zone(ctx.settings));
        if self.remaining.is_empty() {
            self.remaining = cache.agents().map(|cached| cached.agent.id).collect();
            self.agents_per_tick = self.remaining.len() / TICKS_PER_SCAN + 1;
            self.unsupported.start_scan();
            self.awaited.start_scan();
        }
        for _ in 0..self.agents_per_tick {
            let Some(id) = self.remaining.pop() else { break };
            let Some(cached) = cache.get_mut(id) else { continue };
            let Some(spool_horizon) = spool_horizon(cached.shard, id) else { continue };
            let late_plugins = late_plugin_checks(cached, ctx.now);
            let safe_mode_trigger = cached.safe_mode_trigger();
            let since = cached.monitored_since.max(self.paused_until);
            let pin = NodePin {
                site: &cached.site,
                nodes: &cached.pinned_nodes,
                has_fallback: cached.has_pin_fallback,
            };
            let scrapes = scrapes(cached);
            let sources = Sources::of(cached, ctx.now);
            let mut found = Vec::new();
            for (index, module) in cached.modules.iter_mut().enumerate() {
                if module
                    .report_state
                    .late_series
                    .as_ref()
                    .is_some_and(|late| late.last_merged + SERIES_TTL_S < ctx.now)
                {
                    module.report_state.late_series = None;
                }
                let pin = sites::pin_of(pin, &cached.agent, module, cached.last_direct_report);
                if sites::needs_review(pin, module) {
                    let full_module = module.to_module();
                    let coverage = coverage(cached.shard, pin, &full_module);
                    let subject = (&cached.agent, &full_module, &module.state);
                    if let ControlFlow::Break(outcome) = sites::review(
                        subject,
                        pin.site,
                        coverage.as_ref(),
                        (since, &mut module.report_state.site_returned_at),
                        ctx,
                    ) {
                        found.extend(outcome.map(|outcome| (index, outcome)));
                        continue;
                    }
                }
                let has_ended = matches!(
                    module.state.missing_data(),
                    Some(MissingData::Dismissed | MissingData::Retired)
                );
                let is_current_series = module.settings.module_type == ModuleType::SERIES
                    && series_deadline((&cached.agent, &module.settings, &module.state), ctx) >= ctx.now;
                if is_current_series || (has_ended && module.state.status == Status::NotInit) {
                    continue;
                }
                // After a takeover, each module gets one interval to report.
                let interval_s = i64::from(effective_interval(&cached.agent, &module.settings));
                let full_module = module.to_module();
                let is_paused = safe_mode_trigger.is_some_and(|safe| safe != module.id);
                if full_module.is_push() {
                    let subject = (&cached.agent, &full_module, &module.state);
                    let reception = push::Reception {
                        since: cached.owned_since.max(self.paused_until),
                        applied_until: self.calls_applied_until,
                        outages: &self.outages,
                    };
                    let missed = (!is_paused).then(|| push::detect_missed(subject, reception, &zone, ctx));
                    found.extend(missed.flatten().map(|outcome| (index, outcome)));
                    continue;
                }
                let (covered_since, unsupported) = match coverage(cached.shard, pin, &full_module) {
                    // After a failure, a run excuses nothing: a check that always times out may be running at every scan.
                    Some(Coverage::Running(_)) if !has_failed_since_sample(module) => continue,
                    Some(Coverage::Monitored(time) | Coverage::Running(time)) => (time, None),
                    Some(Coverage::Unsupported(time)) => {
                        let reason = unsupported_type_reason(&full_module);
                        (time, Some((self.unsupported.record(module.id, ctx.now), reason)))
                    }
                    Some(Coverage::PinnedNodesUnavailable(reason)) => {
                        let time = self.unsupported.record(module.id, ctx.now);
                        (time, Some((time, reason)))
                    }
                    Some(Coverage::SiteAbsent(_)) | None => continue,
                };
                let waits_for_job = full_module.is_derived
                    && since.max(module.state.utimestamp + interval_s) + DERIVED_GRACE_S >= ctx.now;
                // A site's link may drop more often than a check runs. Its pollers keep checking meanwhile.
                let settled_s = if pin.site.is_empty() { interval_s } else { interval_s.min(SITE_SETTLE_S) };
                if is_paused
                    || waits_for_job
                    || (covered_since + settled_s).max(since + interval_s) >= ctx.now
                {
                    continue;
                }
                let outcome = match unsupported {
                    Some(cause) => detect_unsupported(&cached.agent, &full_module, &module.state, cause, ctx),
                    None if full_module.module_type == ModuleType::SERIES => {
                        let now = horizon(&cached.agent, module, spool_horizon, &late_plugins).min(ctx.now);
                        let known = Absence {
                            is_short_lived: module.report_state.is_short_lived,
                            has_open_alert: cached.alerts.open_since(module.id).is_some(),
                            ..Absence::default()
                        };
                        time_out_series(
                            (&cached.agent, &full_module, &module.state),
                            (known, &scrapes),
                            now,
                            ctx,
                        )
                    }
                    None => {
                        let subject = (&cached.agent, &full_module, &module.state);
                        if !absence::awaits_first_value(subject) {
                            let now =
                                horizon(&cached.agent, module, spool_horizon, &late_plugins).min(ctx.now);
                            let has_alert = cached.alerts.open_since(module.id).is_some();
                            absence::time_out(subject, (sources.feeding(&full_module), has_alert), now, ctx)
                        } else if self.has_older_nodes {
                            None
                        } else if full_module.is_check() || cached.silence.is_none() {
                            let now =
                                if full_module.is_check() { ctx.now } else { spool_horizon.min(ctx.now) };
                            absence::detect_no_first_value(
                                subject,
                                (self.awaited.record(module.id, ctx.now), now),
                                ctx,
                            )
                        } else {
                            // The agent's silence is the problem.
                            None
                        }
                    }
                };
                let Some(mut outcome) = outcome else { continue };
                if module.state.is_imported() && outcome.status_change.is_some() {
                    // The value may have expired long before the import, and graphs must not extend it until now.
                    let validity_s = i64::from(ctx.settings.unknown_interval)
                        * interval_s.max(module.state.current_interval.into());
                    outcome.state.last_status_change = ctx.now.min(module.state.utimestamp + validity_s);
                }
                if full_module.is_derived {
                    // The previous status text would look like a current result.
                    NOT_CALCULATED.clone_into(&mut outcome.state.last_error);
                }
                found.push((index, outcome));
            }
            sources.merge_vanished(cached, &mut found, ctx);
            merge_unknown_events(cached, &mut found, ctx);
            for (index, outcome) in found {
                let Some(module) = cached.modules.get_mut(index) else { continue };
                module.state = write(&cached.agent, &module.to_module(), outcome);
                findings.changed.push((id, module.id));
            }
            // After a takeover, the agent's report may still be waiting in the spool.
            let is_cut_off =
                |one: &CachedModule| site::is_unreachable(one.state.status, &one.state.last_error);
            if since + i64::from(cached.agent.interval_s) < ctx.now && !cached.modules.iter().any(is_cut_off)
            {
                let modules = cached.modules.iter().filter(|one| !one.state.is_imported());
                let modules = modules.map(|one| (&*one.settings, one.state.status));
                findings.auto_disabled.extend(auto_disable(&cached.agent, modules, ctx.now));
            }
        }
        findings
    }
}

fn has_failed_since_sample(check: &CachedModule) -> bool {
    check.state.last_slot + i64::from(check.report_state.lag_s) > check.state.utimestamp
}

/// Returns the [horizon](crate::lag) of a module, which may be in the future.
fn horizon(agent: &Agent, module: &CachedModule, spool_horizon: i64, late_plugins: &[(String, i64)]) -> i64 {
    // The timeout counts from the processing of the last sample, but horizons are slots or receive times.
    let (settings, lag_s) = (&module.settings, i64::from(module.report_state.lag_s));
    if settings.is_check() {
        let interval_s = effective_interval(agent, settings);
        return check_horizon(&module.state, interval_s, module.report_state.skipped_s) + lag_s;
    }
    if settings.is_derived {
        return i64::MAX;
    }
    let plugins = late_plugins.iter().filter(|(prefix, _)| settings.name.starts_with(prefix));
    plugins.map(|(_, horizon)| *horizon).fold(spool_horizon + lag_s, i64::min)
}

/// A metrics check: the name prefix of its series, its settings, and the time and extent of its last scrape.
type Scrape = (String, Arc<Module>, Option<(i64, Extent)>);

fn scrapes(cached: &CachedAgent) -> Vec<Scrape> {
    let checks = cached.modules.iter().filter(|one| metrics::is_scrape(&one.settings));
    checks
        .map(|one| {
            (
                metric_module_name(&one.settings.name, ""),
                one.settings.clone(),
                one.report_state.last_scrape.filter(|_| one.state.status != Status::Unknown),
            )
        })
        .collect()
}

/// Returns when a series times out. `ignore_unknown` does not apply, or a vanished series would keep its status forever.
fn series_deadline((agent, module, state): (&Agent, &Module, &ModuleState), ctx: &Context<'_>) -> i64 {
    let interval_s = state.current_interval.max(effective_interval(agent, module));
    state.utimestamp + i64::from(ctx.settings.unknown_interval) * i64::from(interval_s)
}

/// Handles a series that has had no value up to its `horizon`.
fn time_out_series(
    subject @ (agent, module, state): (&Agent, &Module, &ModuleState),
    (known, scrapes): (Absence<'_>, &[Scrape]),
    horizon: i64,
    ctx: &Context<'_>,
) -> Option<Outcome> {
    let deadline = series_deadline(subject, ctx);
    if agent.disabled || module.disabled || deadline >= horizon {
        return None;
    }
    let owners = scrapes.iter().filter(|(prefix, ..)| module.name.starts_with(prefix));
    let owner = owners.max_by_key(|(prefix, ..)| prefix.len());
    // A new series gets its first value with the next scrape.
    let is_new = state.utimestamp == 0 && owner.is_some();
    let (check, last_scrape) = (owner.map(|(_, check, _)| &**check), owner.and_then(|(.., scrape)| *scrape));
    metrics::time_out_series(Absence { check, last_scrape, ..known }, subject, ctx).filter(|_| !is_new)
}

/// Returns the plugin and metrics checks whose next run is late: the name prefix of their further modules, and their horizon.
fn late_plugin_checks(cached: &CachedAgent, now: i64) -> Vec<(String, i64)> {
    let late_plugin = |check: &CachedModule| {
        let settings = &check.settings;
        if settings.disabled || settings.is_push() || !settings.check_type()?.feeds_modules() {
            return None;
        }
        let horizon = check_horizon(&check.state, effective_interval(&cached.agent, settings), 0);
        (horizon < now && check.state.status != Status::Unknown)
            .then(|| (format!("{}: ", settings.name), horizon))
    };
    cached.modules.iter().filter_map(late_plugin).collect()
}

/// Replaces the unknown events of report-fed modules with a single event if the whole agent has stopped
/// reporting, even if the modules time out at different times.
fn merge_unknown_events(cached: &mut CachedAgent, found: &mut [(usize, Outcome)], ctx: &Context<'_>) {
    let is_report_fed =
        |index: usize| cached.modules.get(index).is_some_and(|cached| cached.settings.is_reported());
    let is_unexplained =
        |outcome: &Outcome| outcome.state.missing_data().is_none() || outcome.state.is_imported();
    let mut found: Vec<_> = found
        .iter_mut()
        .filter(|(index, outcome)| is_report_fed(*index) && is_unexplained(outcome))
        .collect();
    let is_unknown = |event: &Event| event.event_type == EventType::GoingUnknown;
    if !cached.is_overdue(ctx.now) || !found.iter().any(|(_, outcome)| outcome.events.iter().any(is_unknown))
    {
        return;
    }
    let names: Vec<&str> = found
        .iter()
        .filter_map(|(index, _)| Some(cached.modules.get(*index)?.settings.name.as_str()))
        .collect();
    let event = agent_no_data_event(&cached.agent, &names, ctx);
    found.iter_mut().for_each(|(_, outcome)| outcome.events.retain(|event| !is_unknown(event)));
    if cached.no_data_event_at == 0
        && let Some((_, outcome)) = found.first_mut()
    {
        cached.no_data_event_at = ctx.now;
        outcome.events.push(event);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::check::CHECK_TYPES;
    use elpis_monitor::{AgentInfo, AgentOverrides, Check, GlobalSettings, ModuleType, Reading, process};
    use elpis_store::{LastSamples, LoadedAgent};

    fn cache_of(agent: Agent, modules: Vec<(Module, ModuleState)>, ctx: &Context<'_>) -> AgentCache {
        let loaded = LoadedAgent {
            agent,
            modules,
            last_samples: LastSamples::default(),
            next_position: 3,
            info: AgentInfo::default(),
            overrides: AgentOverrides::default(),
            alerts: Default::default(),
            credentials: Default::default(),
            pinned_nodes: Vec::new(),
            has_pin_fallback: false,
            site: String::new(),
        };
        let mut cache = AgentCache::default();
        cache.upsert(loaded, ctx);
        cache
    }

    #[test]
    fn reports_in_the_spool_and_late_plugins_postpone_the_timeout() {
        let agent = Agent { id: AgentId(1), interval_s: 60, ..Agent::default() };
        let state = ModuleState { status: Status::Normal, utimestamp: 1000, ..ModuleState::default() };
        let module = |id: u32, name: &str, module_type| Module {
            id: ModuleId(id),
            ..Module::with_defaults(agent.id, name, module_type)
        };
        let plugin_type = CHECK_TYPES.iter().find(|one| one.name == "plugin").unwrap().variants[0].name;
        let plugin = module(2, "ups", ModuleType::from_name(plugin_type).unwrap());
        let modules = vec![
            (module(1, "load", ModuleType::GENERIC_DATA), state.clone()),
            (
                Module { check: Some(Check::default()), ..plugin },
                ModuleState { last_slot: 1000, ..state.clone() },
            ),
            (module(3, "ups: charge", ModuleType::GENERIC_DATA), state),
        ];
        let (settings, mut detector) = (GlobalSettings::default(), UnknownDetector::default());
        let at = |now| Context { now, local_offset_s: 0, mute: false, settings: &settings };
        let mut cache = cache_of(agent, modules, &at(0));
        // The last report was received at 900 and waited in the spool for 100 s.
        cache.get_mut(AgentId(1)).unwrap().modules[0].report_state.lag_s = 100;
        for (spool_horizon, expected) in [(1020, &[][..]), (1021, &[(AgentId(1), ModuleId(1))]), (5000, &[])]
        {
            let coverage = |_, _: NodePin<'_>, _: &Module| Some(Coverage::Monitored(0));
            let findings = detector.scan_next(
                &mut cache,
                |_, _| Some(spool_horizon),
                coverage,
                &at(5000),
                |_, _, outcome| outcome.state,
            );
            assert_eq!(findings.changed, expected, "at {spool_horizon}");
        }
    }

    #[test]
    fn a_check_turns_unknown_after_two_failed_runs_despite_late_results_skipped_runs_and_a_further_run() {
        let agent = Agent { id: AgentId(1), interval_s: 10, ..Agent::default() };
        let module = Module::with_defaults(agent.id, "ping", ModuleType::from_name("remote_icmp").unwrap());
        let module = Module { id: ModuleId(1), check: Some(Check::default()), ..module };
        // The sample of slot 1000 was processed 300 s late.
        let state = ModuleState { status: Status::Normal, utimestamp: 1300, ..ModuleState::default() };
        let (settings, mut detector) = (GlobalSettings::default(), UnknownDetector::default());
        let at = |now| Context { now, local_offset_s: 0, mute: false, settings: &settings };
        let mut cache = cache_of(agent, vec![(module, state)], &at(0));
        for (last_slot, skipped_s, changes) in [(1000, 0, 0), (1040, 30, 0), (1050, 30, 1)] {
            let cached = &mut cache.get_mut(AgentId(1)).unwrap().modules[0];
            cached.state.last_slot = last_slot;
            (cached.report_state.lag_s, cached.report_state.skipped_s) = (300, skipped_s);
            let coverage = |_, _: NodePin<'_>, _: &Module| Some(Coverage::Running(0));
            let findings = detector.scan_next(
                &mut cache,
                |_, _| Some(5000),
                coverage,
                &at(5000),
                |_, _, outcome| outcome.state,
            );
            assert_eq!(findings.changed.len(), changes, "after slot {last_slot}");
        }
    }

    #[test]
    fn raises_one_event_when_agent_stops_and_one_when_it_resumes() {
        let agent = Agent {
            id: AgentId(1),
            alias: "web".into(),
            interval_s: 60,
            last_contact: 1000,
            ..Agent::default()
        };
        let module = |n: u32| {
            let mut module = Module::with_defaults(agent.id, &format!("m{n}"), ModuleType::GENERIC_DATA);
            (module.id, module.position) = (ModuleId(n), 0);
            // One module has its own interval and becomes unknown later.
            module.interval_s = if n == 3 { 300 } else { 0 };
            if n == 4 {
                (module.is_derived, module.interval_s) = (true, 45);
            }
            let state = ModuleState {
                data: "1.00000".into(),
                utimestamp: 1000,
                timestamp: 1000,
                ..ModuleState::default()
            };
            let normal = Status::Normal;
            let state =
                ModuleState { status: normal, known_status: normal, last_known_status: normal, ..state };
            (module, state)
        };
        let modules = (1..=4).map(module).collect();
        let (settings, mut detector, mut events) =
            (GlobalSettings::default(), UnknownDetector::default(), Vec::new());
        let start = Context { now: 0, local_offset_s: 0, mute: false, settings: &settings };
        let mut cache = cache_of(agent, modules, &start);
        for now in [1100, 1106, 1121, 1200, 1601, 1700] {
            let ctx = Context { now, local_offset_s: 0, mute: false, settings: &settings };
            detector.scan_next(
                &mut cache,
                |_, _| Some(now),
                |_, _, _| Some(Coverage::Monitored(0)),
                &ctx,
                |_, _, outcome| {
                    events.extend(outcome.events.iter().map(|event| (now, event.text.clone())));
                    outcome.state
                },
            );
        }
        // The derived module has an event of its own, after the grace period of its job.
        assert!(matches!(events.remove(0), (1106, text) if text.contains("m4")), "{events:?}");
        assert_eq!(events, [(1121, "No data from agent 'web': 2 modules are unknown (m1, m2)".to_owned())]);
        let cached = cache.get_mut(AgentId(1)).unwrap();
        assert_eq!(cached.modules[3].state.last_error, NOT_CALCULATED);
        assert!(cached.modules.iter().all(|cached| cached.state.status == Status::Unknown));

        let ctx = Context { now: 2000, local_offset_s: 0, mute: false, settings: &settings };
        assert_eq!(cached.record_report(&ctx).unwrap().text, "Agent 'web' is reporting again");
        assert!(cached.record_report(&ctx).is_none());
        let reading = Reading { time: 2000, raw: "1".into(), given_status: None };
        let before = cached.modules[0].state.clone();
        let recovery = process(&cached.agent, &cached.modules[0].to_module(), &before, &reading, &ctx);
        let was_worse = ModuleState { known_status: Status::Critical, ..before.clone() };
        let unknown_before_gap = ModuleState { last_status_change: 1100, ..before.clone() };
        assert!(cached.is_covered_by_recovery_event(&before, &recovery, 2000));
        assert!(!cached.is_covered_by_recovery_event(&was_worse, &recovery, 2000));
        assert!(!cached.is_covered_by_recovery_event(&unknown_before_gap, &recovery, 2000));
    }
}
