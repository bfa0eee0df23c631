//! Decides when the problem of a module or an agent begins and ends, for its lasting record. No I/O.
//!
//! The changes are committed with the states that cause them, so each is stored once. Records are not loaded: after a
//! takeover, each open problem is reported again, which the store ignores if it has the record.

use crate::agent_cache::{CachedAgent, CachedModule};
use elpis_monitor::alert::resolution;
use elpis_monitor::check::device_outage::Sibling;
use elpis_monitor::check::http::outage::find_outage;
use elpis_monitor::host::{Host, HostState};
use elpis_monitor::{
    MAX_SAMPLE_AGE_S, MissingData, ModuleId, ModuleType, Status, effective_interval, safe_mode, site,
};
use elpis_store::problem_records::{Failure, ProblemChange, ProblemChanges};

/// Seconds, in addition to two intervals, within which the checks of one outage fail.
const OUTAGE_SPREAD_S: i64 = 60;
const AGENT_DISABLED: &str = "the agent was disabled";

/// What has been recorded about a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recorded {
    /// It has no open record.
    Nothing,
    /// It had a problem when it was loaded, and may have a record.
    Unverified,
    /// It has an open record, and last had this status. `is_first` if that is the status which opened the record.
    Open { status: Status, is_first: bool },
    /// It is disabled, and has no open record.
    Disabled,
}

impl Recorded {
    pub(crate) fn at_load(status: Status) -> Recorded {
        if is_failing(status) { Recorded::Unverified } else { Recorded::Nothing }
    }
}

/// A period in which an agent sends no reports. It is one problem, however many modules turn unknown.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Silence {
    /// The time of the report before it.
    last_report: i64,
    /// Whether this process has reported it. Otherwise it was inferred at a takeover.
    is_reported: bool,
}

impl Silence {
    pub(crate) fn at_load(modules: &[CachedModule], last_report: i64) -> Option<Silence> {
        let is_suspected = modules.iter().any(|one| lacks_reports(one, modules));
        is_suspected.then_some(Silence { last_report, is_reported: false })
    }
}

fn is_failing(status: Status) -> bool {
    matches!(status, Status::Critical | Status::Warning | Status::Unknown)
}

/// Returns whether a module is unknown for lack of reports. A check feeds the modules that are named `CHECK: …`.
fn lacks_reports(cached: &CachedModule, siblings: &[CachedModule]) -> bool {
    let CachedModule { settings: module, state, .. } = cached;
    let feeds = |other: &CachedModule| {
        other.settings.is_check()
            && module
                .name
                .strip_prefix(other.settings.name.as_str())
                .is_some_and(|rest| rest.starts_with(": "))
    };
    state.status == Status::Unknown
        && state.last_error.is_empty()
        && module.is_reported()
        && module.module_type != ModuleType::SERIES
        && !(module.name.contains(": ") && siblings.iter().any(feeds))
}

fn sibling(cached: &CachedModule) -> Sibling<'_> {
    Sibling { id: cached.id, module: &cached.settings, state: &cached.state }
}

/// Returns whether the outage of a URL or a device explains a module's status.
fn is_effect(owner: &CachedAgent, cached: &CachedModule, now: i64) -> bool {
    let CachedAgent { agent, modules, alerts, .. } = owner;
    let (own, has_fired) = (sibling(cached), |id: ModuleId| alerts.open_since(id).is_some());
    let explains = |other: &CachedModule| own.relation(agent, &sibling(other), has_fired, now).is_some();
    let siblings = modules.iter().map(|one| (&*one.settings, &one.state));
    find_outage(agent, (own.module, own.state), siblings, now).is_some()
        || (own.is_affected() && modules.iter().any(explains))
}

/// Ends an agent's silence if it has reported again or was disabled. Returns whether it did.
pub(crate) fn end_silence(owner: &mut CachedAgent, now: i64, changes: &mut ProblemChanges) -> bool {
    let (is_disabled, last_report) = (owner.agent.disabled, owner.last_report);
    let has_ended =
        owner.silence.take_if(|silence| is_disabled || silence.last_report != last_report).is_some();
    if has_ended {
        let resolution = if is_disabled { AGENT_DISABLED } else { "" };
        changes.push(owner.agent.id, ModuleId(0), ProblemChange::Ended { at: now, now, resolution });
    }
    has_ended
}

/// Ends the problem of a module because a user has dismissed it.
pub(crate) fn dismiss(cached: &mut CachedModule, now: i64, changes: &mut ProblemChanges) {
    cached.recorded = Recorded::Nothing;
    changes.push(
        cached.agent,
        cached.id,
        ProblemChange::Ended { at: now, now, resolution: "it was dismissed" },
    );
}

/// Records the silence of an agent that is overdue. Returns whether the agent counts as silent.
fn begin_silence(owner: &mut CachedAgent, noticed_at: i64, now: i64, changes: &mut ProblemChanges) -> bool {
    let last_report = owner.last_report;
    if last_report > 0 && owner.is_overdue(now) && !owner.silence.is_some_and(|silence| silence.is_reported) {
        let is_new = owner.silence.replace(Silence { last_report, is_reported: true }).is_none();
        let is_down = Host::of_siblings(&owner.agent, owner.modules.iter().map(sibling), true).is_dead();
        let data = if is_down { HostState::Down.as_str().to_owned() } else { String::new() };
        let failure = Failure { noticed_at, status: Status::Unknown, data, ..Failure::default() };
        // As in availability reports, the outage begins when the last report expires.
        let at = (last_report + 2 * i64::from(owner.agent.interval_s)).min(noticed_at.max(last_report));
        changes.push(owner.agent.id, ModuleId(0), ProblemChange::Failed { at, is_new, failure });
    }
    owner.silence.is_some()
}

/// Records the change of a module's problem, if there is one. `is_sample` if a sample has just set its state.
pub(crate) fn track(
    owner: &mut CachedAgent,
    index: usize,
    is_sample: bool,
    now: i64,
    changes: &mut ProblemChanges,
) {
    let Some(cached) = owner.modules.get(index) else { return };
    let (changed_at, is_enabled) =
        (cached.state.last_status_change, !(owner.agent.disabled || cached.settings.disabled));
    if is_enabled && lacks_reports(cached, &owner.modules) && begin_silence(owner, changed_at, now, changes) {
        return;
    }
    let next = owner.modules.get(index).and_then(|cached| transition(owner, cached, is_sample, now));
    if let (Some((recorded, change)), Some(cached)) = (next, owner.modules.get_mut(index)) {
        cached.recorded = recorded;
        changes.push(owner.agent.id, cached.id, change);
    }
}

fn transition(
    owner: &CachedAgent,
    cached: &CachedModule,
    is_sample: bool,
    now: i64,
) -> Option<(Recorded, ProblemChange)> {
    let (module, state, recorded) = (&*cached.settings, &cached.state, cached.recorded);
    let (status, alert_since) = (state.status, owner.alerts.open_since(cached.id));
    let may_be_open = matches!(recorded, Recorded::Unverified | Recorded::Open { .. });
    if owner.agent.disabled || module.disabled {
        let resolution = if module.disabled { "the module was disabled" } else { AGENT_DISABLED };
        return may_be_open
            .then_some((Recorded::Disabled, ProblemChange::Ended { at: now, now, resolution }));
    }
    // A module that has lost its status still has the time of its last value.
    let has_sample_time = is_sample && status != Status::NotInit && state.timestamp > now - MAX_SAMPLE_AGE_S;
    let at = if has_sample_time { state.timestamp.min(now) } else { now };
    if !is_failing(status) && alert_since.is_none() {
        let is_stale = || state.utimestamp + i64::from(effective_interval(&owner.agent, module)) < now;
        let resolution = match status {
            Status::NotInit => match state.missing_data() {
                Some(MissingData::Removed) => resolution::SERIES_REMOVED,
                Some(MissingData::Unmet) => "",
                _ => "the module no longer has a value",
            },
            _ if !is_sample && module.expects_no_value() && is_stale() => resolution::EXPIRED,
            _ => "",
        };
        return may_be_open.then_some((Recorded::Nothing, ProblemChange::Ended { at, now, resolution }));
    }
    if safe_mode::is_paused(status, &state.last_error) || site::is_unreachable(status, &state.last_error) {
        return None;
    }
    if alert_since.is_none() && is_effect(owner, cached, now) {
        // The checks of an outage fail in any order, so the effect may have been recorded before its cause.
        let spread_s = 2 * i64::from(effective_interval(&owner.agent, module)) + OUTAGE_SPREAD_S;
        let is_recent = recorded == Recorded::Open { status, is_first: true }
            && now - state.last_status_change <= spread_s;
        return is_recent.then_some((Recorded::Nothing, ProblemChange::Withdrawn { now }));
    }
    if matches!(recorded, Recorded::Open { status: last, .. } if last == status) {
        return None;
    }
    let since = if is_failing(status) { Some(state.last_status_change) } else { alert_since };
    let noticed_at = since.filter(|since| *since > 0 && recorded != Recorded::Disabled).unwrap_or(now);
    let failure = Failure {
        noticed_at,
        status: if is_failing(status) { status } else { Status::Normal },
        data: if status == Status::Unknown { String::new() } else { state.data.clone() },
        threshold: module.describe_threshold(status),
        error: state.last_error.clone(),
    };
    let change = ProblemChange::Failed { at: at.min(noticed_at), is_new: !may_be_open, failure };
    Some((Recorded::Open { status, is_first: !may_be_open }, change))
}
