//! The life of a series' module: its values, and what it becomes when they stop (docs/how-to/exporters.md).

use super::Extent;
use crate::event::status_change_event;
use crate::process::{build_outcome, turn_unknown};
use crate::self_monitoring::Observation;
use crate::{
    Agent, Context, FlipFlop, MissingData, Module, ModuleState, Outcome, Status, effective_interval,
};

/// The reasons of the series that are deleted unless they return.
pub const ENDED: [MissingData; 3] = [MissingData::Retired, MissingData::Removed, MissingData::Unmet];
/// The days after which such a series is deleted.
pub const RETIRED_DAYS: u32 = 30;
/// For how long the problem of a sum of rates waits for counters that have vanished.
const LAZY_WAIT_MINUTES: i64 = 15;

/// What is known about a series that has timed out.
#[derive(Clone, Copy, Debug, Default)]
pub struct Absence<'a> {
    /// Its check; `None` if that was deleted.
    pub check: Option<&'a Module>,
    /// The time and the extent of the check's last run, if that was a successful scrape.
    pub last_scrape: Option<(i64, Extent)>,
    /// Whether its rule expects it to vanish.
    pub is_short_lived: bool,
    /// Whether it has an open alert, which is a problem even without thresholds.
    pub has_open_alert: bool,
}

/// What a scrape has for a series.
#[derive(Clone, Copy, Debug, Default)]
pub struct Presence {
    /// The value.
    pub value: f64,
    /// See [`super::SeriesTraits::members`].
    pub members: u32,
    /// See [`super::SeriesTraits::has_lazy_members`].
    pub has_lazy_members: bool,
    /// Whether its module has an open alert.
    pub has_open_alert: bool,
}

/// Applies the value of a series that was scraped for `slot`. An aggregate recovers only with as many members as it has had
/// during its problem, because the one that is missing may be the cause. Lazy members may never return, so after a wait
/// they count as short-lived ones that have ended.
pub fn record_series(
    presence @ Presence { value, members, .. }: Presence,
    subject @ (_, _, state): (&Agent, &Module, &ModuleState),
    slot: i64,
    ctx: &Context<'_>,
) -> Outcome {
    let mut outcome = apply_value(value, subject, slot, ctx);
    let (before, has_vanished) = (stored_members(state), has_vanished(state));
    let needed = needed_members(presence, state);
    // A ratio without requests must not restart the wait.
    let is_idle = has_vanished && !value.is_finite();
    if members < needed && (is_idle || outcome.state.last_status == Status::Normal) {
        if !has_vanished {
            return await_members(presence, subject, ctx);
        }
        if is_idle || !has_waited(presence, state, ctx) {
            return Outcome { state: state.clone(), ..Outcome::default() };
        }
        return at_slot(clear_status(MissingData::Removed, subject, ctx), slot);
    }
    if value.is_finite() && needed != before {
        outcome.state.increment = Some((needed.into(), 0));
        outcome.increment_changed = true;
    }
    outcome
}

/// Handles a series that exists, but does not meet its rule's condition. After two intervals without a value, its problem is
/// resolved, and after two more without a problem it loses its status. `None` = nothing changes now, but it must not time out.
pub fn record_unmet_series(
    presence: Presence,
    subject @ (agent, module, state): (&Agent, &Module, &ModuleState),
    slot: i64,
    ctx: &Context<'_>,
) -> Option<Outcome> {
    if presence.members < needed_members(presence, state) {
        return match has_vanished(state) {
            true => has_waited(presence, state, ctx)
                .then(|| at_slot(clear_status(MissingData::Removed, subject, ctx), slot)),
            false => Some(await_members(presence, subject, ctx)),
        };
    }
    let is_known = state.missing_data() == Some(MissingData::Unmet);
    // A value that returns at once continues its problem. Slots may shift a little.
    let is_early = slot - state.timestamp < i64::from(effective_interval(agent, module)) * 3 / 2;
    if is_early || (is_known && state.status == Status::NotInit) {
        return None;
    }
    let outcome = match has_problem(presence, state) && !is_known {
        true => recover(subject, ctx),
        // Graphs and aggregates would continue the last value of a normal module.
        false => clear_status(MissingData::Unmet, subject, ctx),
    };
    Some(at_slot(outcome, slot))
}

/// Makes a series normal, although it has no value.
fn recover(subject @ (agent, module, state): (&Agent, &Module, &ModuleState), ctx: &Context<'_>) -> Outcome {
    let (mut next, normal) = (clear_status(MissingData::Unmet, subject, ctx).state, Status::Normal);
    (next.status, next.known_status, next.last_status, next.last_known_status) =
        (normal, normal, normal, normal);
    let event = status_change_event(agent, module, state.status, normal, true, "-", ctx);
    let events = event.into_iter().filter(|_| state.status != normal).collect();
    build_outcome(state, next, None, false, events, ctx.now)
}

/// Dates an outcome without a value by its scrape. The status history would otherwise date it by the last value.
fn at_slot(mut outcome: Outcome, slot: i64) -> Outcome {
    outcome.state.timestamp = outcome.state.timestamp.max(slot);
    outcome
}

/// Returns the number of members that was last stored. A series is no counter, so the stored base is free for it.
fn stored_members(state: &ModuleState) -> u32 {
    state.increment.map_or(0, |(count, _)| count as u32)
}

/// Returns with how many members a series may recover.
fn needed_members(presence @ Presence { members, .. }: Presence, state: &ModuleState) -> u32 {
    if has_problem(presence, state) && members > 0 { members.max(stored_members(state)) } else { members }
}

fn has_problem(presence: Presence, state: &ModuleState) -> bool {
    presence.has_open_alert || has_vanished(state) || is_failing(state)
}

/// Keeps the problem of an aggregate that has lost members.
fn await_members(presence: Presence, subject: (&Agent, &Module, &ModuleState), ctx: &Context<'_>) -> Outcome {
    let needed = needed_members(presence, subject.2);
    let what = format!("{} of its {needed} series vanished", needed - presence.members);
    let mut held = keep_problem_open(&what, subject, ctx);
    if presence.has_lazy_members {
        let remark = &held.state.last_error;
        held.state.last_error = format!("{remark}, which otherwise ends after {LAZY_WAIT_MINUTES} minutes");
    }
    held
}

/// Returns whether a series that is no longer reported has waited long enough for its members.
fn has_waited(presence: Presence, state: &ModuleState, ctx: &Context<'_>) -> bool {
    presence.has_lazy_members && ctx.now - state.last_status_change >= LAZY_WAIT_MINUTES * 60
}

fn has_vanished(state: &ModuleState) -> bool {
    state.missing_data() == Some(MissingData::NoLongerReported)
}

fn is_failing(state: &ModuleState) -> bool {
    matches!(state.status, Status::Warning | Status::Critical)
}

/// Makes a series with a problem *no longer reported*.
fn keep_problem_open(
    what: &str,
    (agent, module, state): (&Agent, &Module, &ModuleState),
    ctx: &Context<'_>,
) -> Outcome {
    let detail = match module.format_value(&state.data) {
        value if is_failing(state) => format!("{what} while it was {} at {value}", state.status.as_str()),
        _ => format!("{what} while it had an open alert"),
    };
    // As for any unknown module, `known_status` stays, so that a return takes consecutive samples to recover.
    let mut outcome = turn_unknown(agent, module, state, ctx);
    outcome.state.last_error =
        MissingData::NoLongerReported.remark(&format!("{detail}; if that is intended, dismiss the problem"));
    Outcome { state_row_changed: true, ..outcome }
}

fn apply_value(
    value: f64,
    (agent, module, state): (&Agent, &Module, &ModuleState),
    slot: i64,
    ctx: &Context<'_>,
) -> Outcome {
    let (observation, note) = match value.is_finite() {
        true => (Observation::Value { value, default_status: None, max_status: None }, ""),
        false => (Observation::NotApplicable, MissingData::Undefined.label()),
    };
    // While a threshold waited for consecutive samples, the series would be normal, which would end its alerts.
    let has_lost_status = state.status == Status::NotInit
        && matches!(state.missing_data(), Some(MissingData::SourceFailed | MissingData::Undefined));
    let resumed = has_lost_status.then(|| Module { flip_flop: FlipFlop::default(), ..module.clone() });
    observation.apply(note, (agent, resumed.as_ref().unwrap_or(module), state), slot, ctx)
}

/// Handles a series that has timed out. Returns `None` if nothing changes.
pub fn time_out_series(
    absence: Absence<'_>,
    (agent, module, state): (&Agent, &Module, &ModuleState),
    ctx: &Context<'_>,
) -> Option<Outcome> {
    let reason = classify(absence, state)?;
    // The problem continues while the check fails, but nothing could end it while the check is disabled.
    let keeps_status = is_failing(state) && absence.check.is_some_and(|check| !check.disabled);
    match reason {
        MissingData::NoLongerReported => {
            Some(keep_problem_open("the series vanished", (agent, module, state), ctx))
        }
        MissingData::SourceFailed if keeps_status => (state.missing_data() != Some(reason)).then(|| {
            let next = ModuleState { last_error: reason.label().to_owned(), ..state.clone() };
            build_outcome(state, next, None, false, Vec::new(), ctx.now)
        }),
        _ => (state.status != Status::NotInit || state.missing_data() != Some(reason))
            .then(|| clear_status(reason, (agent, module, state), ctx)),
    }
}

fn clear_status(reason: MissingData, subject: (&Agent, &Module, &ModuleState), ctx: &Context<'_>) -> Outcome {
    let mut outcome = Observation::NotApplicable.apply(reason.label(), subject, ctx.now, ctx);
    // The time until its deletion starts now, even if it has been without a value for long.
    outcome.state.last_status_change = ctx.now;
    outcome
}

/// Returns why a series is missing; `None` if that is settled already.
fn classify(absence: Absence<'_>, state: &ModuleState) -> Option<MissingData> {
    let current = state.missing_data();
    // An outage must not postpone the deletion.
    if state.status == Status::NotInit && current.is_some_and(|reason| ENDED.contains(&reason)) {
        return None;
    }
    let Some(check) = absence.check else { return Some(MissingData::Retired) };
    if current == Some(MissingData::NoLongerReported) {
        return None;
    }
    let has_problem = absence.has_open_alert || is_failing(state);
    let scrape = absence.last_scrape.filter(|(at, _)| !check.disabled && *at > state.utimestamp);
    Some(match scrape.map(|(_, extent)| extent) {
        None | Some(Extent::Down) => MissingData::SourceFailed,
        Some(Extent::Complete) if absence.is_short_lived => MissingData::Removed,
        _ if has_problem => MissingData::NoLongerReported,
        _ if absence.is_short_lived => MissingData::Removed,
        Some(Extent::Partial) => MissingData::SourceFailed,
        Some(Extent::Complete | Extent::Truncated) => MissingData::Retired,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::definition;
    use crate::check::metrics::{Series, SeriesTraits, series_module};
    use crate::missing_data::dismissal::dismiss;
    use crate::{EventType, GlobalSettings, Value};
    use MissingData::{NoLongerReported, Removed, Retired, SourceFailed, Unmet};
    use Status::{Critical, Normal, NotInit, Unknown};
    use elpis_metrics::{Filter, Selection};

    struct Fixture {
        agent: Agent,
        settings: GlobalSettings,
        check: Module,
        module: Module,
    }

    impl Fixture {
        fn new(rule: &str) -> Fixture {
            let check = definition::parse("metrics a:1", None, 0).unwrap();
            let defaults = elpis_metrics::parse_rules(rule).unwrap().remove(0).defaults;
            let series =
                Series { name: "a".to_owned(), value: None, defaults, traits: SeriesTraits::default() };
            let module = series_module(&check, &series);
            Fixture { agent: Agent::default(), settings: GlobalSettings::default(), check, module }
        }

        fn at(&self, now: i64) -> Context<'_> {
            Context { now, local_offset_s: 0, mute: false, settings: &self.settings }
        }

        fn record(&self, state: &ModuleState, value: f64, now: i64) -> Outcome {
            self.record_presence(state, Presence { value, ..Presence::default() }, now)
        }

        fn record_presence(&self, state: &ModuleState, presence: Presence, now: i64) -> Outcome {
            record_series(presence, (&self.agent, &self.module, state), now, &self.at(now))
        }

        fn after(&self, values: &[f64]) -> ModuleState {
            let record = |state, (now, value): (i64, &f64)| self.record(&state, *value, now).state;
            (100..).zip(values).fold(ModuleState::new(&self.module), record)
        }

        fn absent(&self, extent: Option<Extent>) -> Absence<'_> {
            Absence {
                check: Some(&self.check),
                last_scrape: extent.map(|one| (300, one)),
                ..Absence::default()
            }
        }

        fn time_out(&self, absence: Absence<'_>, state: &ModuleState) -> Option<ModuleState> {
            time_out_series(absence, (&self.agent, &self.module, state), &self.at(200))
                .map(|outcome| outcome.state)
        }
    }

    fn describe(state: &ModuleState) -> (Status, Option<MissingData>) {
        (state.status, state.missing_data())
    }

    #[test]
    fn a_vanished_series_ends_quietly_only_if_that_hides_no_problem() {
        let fixture = Fixture::new("a critical 90..");
        for (value, extent, is_short_lived, status, reason) in [
            (1.0, Some(Extent::Complete), false, NotInit, Retired),
            (1.0, Some(Extent::Truncated), false, NotInit, Retired),
            (1.0, Some(Extent::Partial), false, NotInit, SourceFailed),
            (1.0, Some(Extent::Partial), true, NotInit, Removed),
            (1.0, Some(Extent::Down), true, NotInit, SourceFailed),
            (1.0, None, false, NotInit, SourceFailed),
            (99.0, Some(Extent::Complete), false, Unknown, NoLongerReported),
            (99.0, Some(Extent::Complete), true, NotInit, Removed),
            (99.0, Some(Extent::Truncated), true, Unknown, NoLongerReported),
            (99.0, Some(Extent::Partial), true, Unknown, NoLongerReported),
            (99.0, Some(Extent::Down), false, Critical, SourceFailed),
            (99.0, None, true, Critical, SourceFailed),
        ] {
            let absence = Absence { is_short_lived, ..fixture.absent(extent) };
            let state = fixture.time_out(absence, &fixture.after(&[value])).unwrap();
            assert_eq!(describe(&state), (status, Some(reason)), "{value} {extent:?} {is_short_lived}");
            assert_eq!(fixture.time_out(absence, &state), None);
        }
        let (complete, normal) = (fixture.absent(Some(Extent::Complete)), fixture.after(&[1.0]));
        let alerted = fixture.time_out(Absence { has_open_alert: true, ..complete }, &normal).unwrap();
        assert_eq!(describe(&alerted), (Unknown, Some(NoLongerReported)));
        let no_later_scrape = Absence { last_scrape: Some((100, Extent::Complete)), ..complete };
        assert_eq!(fixture.time_out(no_later_scrape, &normal).unwrap().missing_data(), Some(SourceFailed));
    }

    #[test]
    fn a_problem_outlasts_an_outage_and_ends_with_good_values_or_its_check() {
        let fixture = Fixture::new("a critical 90.. samples 2");
        let (down, complete) = (fixture.absent(None), fixture.absent(Some(Extent::Complete)));
        let during_outage = fixture.time_out(down, &fixture.after(&[99.0; 2])).unwrap();
        let vanished = fixture.time_out(complete, &during_outage).unwrap();
        assert!(vanished.last_error.contains("while it was critical at 99"), "{}", vanished.last_error);
        assert_eq!(fixture.time_out(down, &vanished), None);
        for state in [during_outage, vanished] {
            let first = fixture.record(&state, 1.0, 400).state;
            assert_eq!(describe(&first), (Critical, None));
            assert_eq!(fixture.record(&first, 1.0, 401).state.status, Normal);
            let orphan = fixture.time_out(Absence::default(), &state).unwrap();
            assert_eq!(describe(&orphan), (NotInit, Some(Retired)));
            assert_eq!([down, complete].map(|absence| fixture.time_out(absence, &orphan)), [None, None]);
        }
    }

    #[test]
    fn a_series_that_is_still_critical_when_its_check_is_enabled_again_does_not_recover() {
        let mut fixture = Fixture::new("a critical 90.. samples 3");
        fixture.check.disabled = true;
        let paused =
            fixture.time_out(fixture.absent(Some(Extent::Complete)), &fixture.after(&[99.0; 3])).unwrap();
        assert_eq!(describe(&paused), (NotInit, Some(SourceFailed)));
        assert_eq!(fixture.record(&paused, 99.0, 400).state.status, Critical);
    }

    #[test]
    fn an_aggregate_does_not_recover_because_a_member_vanishes() {
        let fixture = Fixture::new("max(a) critical 90..");
        let run = |steps: &[(f64, u32)], has_open_alert| {
            let record = |state, (now, &(value, members))| {
                fixture
                    .record_presence(
                        &state,
                        Presence { value, members, has_open_alert, ..Presence::default() },
                        now,
                    )
                    .state
            };
            (100..).zip(steps).fold(ModuleState::new(&fixture.module), record)
        };
        let (open, nan) = ((Unknown, Some(NoLongerReported)), f64::NAN);
        for (steps, has_open_alert, expected) in [
            (&[(99.0, 3), (1.0, 2)][..], false, open),
            (&[(99.0, 3), (1.0, 2), (1.0, 2)], false, open),
            (&[(99.0, 3), (98.0, 2)], false, (Critical, None)),
            (&[(99.0, 3), (98.0, 2), (1.0, 2)], false, open),
            (&[(99.0, 3), (1.0, 2), (1.0, 3)], false, (Normal, None)),
            (&[(99.0, 3), (nan, 0), (1.0, 2)], true, open),
            (&[(50.0, 3), (1.0, 2)], true, open),
            (&[(1.0, 3), (1.0, 2), (99.0, 2), (1.0, 2)], false, (Normal, None)),
            // The rule has been marked as short-lived.
            (&[(99.0, 3), (1.0, 2), (1.0, 0)], false, (Normal, None)),
        ] {
            assert_eq!(describe(&run(steps, has_open_alert)), expected, "{steps:?}");
        }
        let state = run(&[(99.0, 3), (1.0, 2)], false);
        assert!(state.last_error.contains("1 of its 3 series vanished while it was critical at 99"));
        let dismissed = dismiss((&fixture.agent, &fixture.module, &state), &fixture.at(200)).unwrap().state;
        let next = fixture.record_presence(
            &dismissed,
            Presence { value: 1.0, members: 2, ..Presence::default() },
            201,
        );
        assert_eq!((describe(&next.state), next.increment_changed), ((Normal, None), true));
    }

    /// Scrapes each response four times, as a data server would apply them. Returns whether the rule's module for the job `a`
    /// has a problem after each, and fails if one ends in between. `None` = the check loses what it remembers.
    fn follow(rule: &str, responses: &[Option<&str>]) -> Vec<bool> {
        let mut fixture = Fixture::new(rule);
        fixture.module.interval_s = 10;
        let rules = elpis_metrics::parse_rules(rule).unwrap();
        let selection = Selection { rules: &rules, template: None, filter: &Filter::default() };
        let (mut state, mut counters) = (ModuleState::new(&fixture.module), None);
        let (mut now, mut is_short_lived, mut problems) = (1_000, false, Vec::new());
        for response in responses {
            let Some(response) = response else {
                counters = None;
                continue;
            };
            let mut history = Vec::new();
            for _ in 0..4 {
                now += 10;
                let previous = counters.as_ref().map(|counters| (counters, 10.0));
                let text = exposition(response, now);
                let scrape = elpis_metrics::scrape(&text, selection, previous, 0.0, &false.into()).unwrap();
                assert_eq!(scrape.extent, Extent::Complete, "{rule}: {:?}", scrape.gaps);
                let (subject, ctx) = ((&fixture.agent, &fixture.module, &state), fixture.at(now));
                let series = scrape
                    .series
                    .iter()
                    .chain(&scrape.unmet)
                    .find(|one| ["M", "Ma", "Ma1"].contains(&&*one.name));
                let mut outcome = None;
                if let Some(Series { value, traits, .. }) = series {
                    is_short_lived = traits.is_short_lived;
                    let SeriesTraits { members, has_lazy_members, .. } = *traits;
                    outcome = value.and_then(|value| {
                        let presence = Presence { value, members, has_lazy_members, has_open_alert: false };
                        match traits.is_unmet {
                            true => record_unmet_series(presence, subject, now, &ctx),
                            false => Some(record_series(presence, subject, now, &ctx)),
                        }
                    });
                }
                if series.is_none() && now - state.utimestamp > 20 {
                    let last_scrape = Some((now, scrape.extent));
                    let absence = Absence { is_short_lived, last_scrape, ..fixture.absent(None) };
                    outcome = time_out_series(absence, subject, &ctx);
                }
                state = outcome.map_or(state, |outcome| outcome.state);
                counters = Some(scrape.counters);
                history.push(is_failing(&state) || has_vanished(&state));
            }
            let was_open = problems.last() == Some(&true);
            assert!(!(was_open && history[3] && history.contains(&false)), "{rule}: a gap at {response}");
            problems.push(history[3]);
        }
        problems
    }

    /// Expands series such as `a1=5`, which is the instance 1 of the job `a`. The job `z` is always healthy.
    fn exposition(series: &str, now: i64) -> String {
        series.split_whitespace().chain(["z9=0"]).fold(String::new(), |text, one| {
            let (labels, value) = (format!("{{job=\"{}\",id=\"{}\"}}", &one[..1], &one[1..2]), &one[3..]);
            let number: f64 = value.parse().unwrap();
            let ok = if number == 0.0 { format!("ok{labels} 1\n") } else { String::new() };
            format!("{text}x{labels} {value}\nx_total{labels} {}\none{labels} 1\n{ok}", number * now as f64)
        })
    }

    #[test]
    fn a_problem_ends_with_a_recovery_but_not_with_a_loss_of_series_whatever_the_expression() {
        let conditions =
            ["x > 0", "0 < x", "x >= one", "x > 0 < 9", "x_total > 0", "(x > 0) * one", "x unless ok", "x"];
        let shapes = [
            ("#", "{job}{id}"),
            ("sum(#)", ""),
            ("max(#)", ""),
            ("count(#)", ""),
            ("100 * sum(#) / sum(one)", ""),
            ("sum(#) > 0", ""),
            ("sum by (job) (#)", "{job}"),
            ("count by (job) (#)", "{job}"),
            ("count by (job) (#) > 0", "{job}"),
            ("100 * count by (job) (#) / count by (job) (one)", "{job}"),
            ("count by (job) (one) * count by (job) (#)", "{job}"),
            ("max(count by (job) (#))", ""),
            ("count(count by (job) (#))", ""),
            ("count(sum by (job) (#) > 0)", ""),
            ("sum(label_replace(#, 'b', '$1', 'id', '(.*)'))", ""),
        ];
        let (bad, good, lost) = (Some("a1=5 a2=0"), Some("a1=0 a2=0"), Some("a2=0"));
        for (condition, (shape, name)) in
            conditions.into_iter().flat_map(|one| shapes.map(|shape| (one, shape)))
        {
            // That would measure the number of series.
            if condition == "x" && (shape.contains("count(#)") || shape.contains("count by (job) (#)")) {
                continue;
            }
            let rule = format!("{} as M{name} critical 1..", shape.replace('#', &format!("({condition})")));
            for (keyword, responses, expected) in [
                ("", &[good, bad, good][..], &[false, true, false][..]),
                ("", &[bad, lost, bad, lost, good], &[true, true, true, true, false]),
                ("", &[bad, Some(""), good], &[true, true, false]),
                ("", &[bad, None, lost, None, good], &[true, true, false]),
                ("", &[bad, None, good], &[true, false]),
                ("", &[Some("a1=5 a2=5"), bad, good], &[true, true, false]),
                // Healthy series come and go, and those that are expected to may end a problem.
                (
                    "",
                    &[good, lost, Some(""), Some("a1=0"), Some("a1=5"), Some("a1=0")],
                    &[false, false, false, false, true, false],
                ),
                ("short-lived", &[bad, lost], &[true, false]),
            ] {
                assert_eq!(
                    follow(&format!("{rule} {keyword}"), responses),
                    expected,
                    "{rule} {keyword}: {responses:?}"
                );
            }
            if !name.contains("id") {
                assert_eq!(
                    follow(&format!("{rule} changing"), &[bad, lost]),
                    [true, false],
                    "{rule} changing"
                );
            }
        }
        for rule in ["x > 0 as M{job}{id}", "sum(x > 0) as M", "count(x > 0) as M"] {
            let responses = [bad, Some("a1=NaN a2=0"), good];
            assert_eq!(follow(&format!("{rule} critical 1.."), &responses), [true, true, false], "{rule}");
        }
    }

    #[test]
    fn a_guard_does_not_end_the_problem_of_a_condition() {
        let responses = ["a1=5 a2=0", "a1=10 a2=0", "a1=0 a2=0"].map(Some);
        for rule in ["(x > 0) / (x < 9) as M{job}{id}", "sum((x > 0) / (x < 9)) as M"] {
            assert_eq!(follow(&format!("{rule} critical 1.."), &responses), [true, true, false], "{rule}");
        }
    }

    #[test]
    fn a_series_that_stops_meeting_its_condition_recovers_and_then_has_no_status() {
        let mut fixture = Fixture::new("sum(a > 0) critical 90..");
        fixture.module.interval_s = 10;
        let unmet = |state: &ModuleState, has_open_alert, now| {
            let presence = Presence { value: f64::NAN, has_open_alert, ..Presence::default() };
            record_unmet_series(presence, (&fixture.agent, &fixture.module, state), now, &fixture.at(now))
        };
        let failing = fixture.after(&[99.0]);
        assert!(unmet(&failing, false, 110).is_none());
        let vanished = fixture.time_out(fixture.absent(Some(Extent::Complete)), &failing).unwrap();
        for state in [failing, vanished] {
            let Outcome { state, events, row, .. } = unmet(&state, true, 220).unwrap();
            assert_eq!((describe(&state), state.timestamp, row), ((Normal, Some(Unmet)), 220, None));
            assert_eq!(Vec::from_iter(events.iter().map(|one| one.event_type)), [EventType::GoingDownNormal]);
            let settled = unmet(&state, false, 240).unwrap().state;
            assert_eq!(describe(&settled), (NotInit, Some(Unmet)));
            assert!(unmet(&settled, false, 300).is_none());
        }
        for (has_open_alert, status) in [(true, Normal), (false, NotInit)] {
            let outcome = unmet(&fixture.after(&[1.0]), has_open_alert, 120).unwrap();
            assert_eq!((describe(&outcome.state), outcome.events.len()), ((status, Some(Unmet)), 0));
        }
    }

    #[test]
    fn an_unmet_sum_of_rates_stops_waiting_for_its_members() {
        let fixture = Fixture::new("sum(a_total > 0) critical 90..");
        let presence =
            |value, members| Presence { value, members, has_lazy_members: true, has_open_alert: false };
        let unmet = |state: &ModuleState, now| {
            record_unmet_series(
                presence(f64::NAN, 2),
                (&fixture.agent, &fixture.module, state),
                now,
                &fixture.at(now),
            )
        };
        let failing = fixture.record_presence(&fixture.after(&[]), presence(99.0, 3), 100).state;
        let held = unmet(&failing, 200).unwrap().state;
        assert!(unmet(&held, 1_099).is_none());
        assert_eq!(describe(&unmet(&held, 1_100).unwrap().state), (NotInit, Some(Removed)));
    }

    #[test]
    fn only_a_sum_of_rates_stops_waiting_for_its_members() {
        let fixture = Fixture::new("sum(a_total) critical 90.. samples 2");
        let run = |steps: &[(i64, f64, u32)], has_lazy_members| {
            let mut state = ModuleState::new(&fixture.module);
            for &(now, value, members) in [(100, 99.0, 3), (101, 99.0, 3), (200, 1.0, 2)].iter().chain(steps)
            {
                let presence = Presence { value, members, has_lazy_members, has_open_alert: false };
                state = fixture.record_presence(&state, presence, now).state;
            }
            state
        };
        let open = (Unknown, Some(NoLongerReported));
        for (steps, has_lazy_members, expected) in [
            (&[(1_099, 1.0, 2)][..], true, open),
            (&[(1_100, 1.0, 2)], true, (NotInit, Some(Removed))),
            (&[(1_100, 1.0, 2)], false, open),
            (&[(500, f64::NAN, 2)], true, open),
            (&[(500, f64::NAN, 2), (1_100, 1.0, 2)], true, (NotInit, Some(Removed))),
        ] {
            assert_eq!(describe(&run(steps, has_lazy_members)), expected, "{steps:?}");
        }
        assert!(run(&[], true).last_error.ends_with("which otherwise ends after 15 minutes"));
        let next = run(&[(1_100, 1.0, 2), (1_101, 1.0, 2)], true);
        assert_eq!((describe(&next), next.increment), ((Normal, None), Some((2.0, 0))));
    }

    #[test]
    fn a_series_keeps_small_values() {
        let fixture = Fixture::new("a");
        for (value, stored, shown) in [
            (1.234_567e-9, "1.234567e-9", "1.23e-9"),
            (0.123_456_7, "0.1234567", "0.1235"),
            (-0.0, "0.00000", "0"),
        ] {
            let Outcome { state, row, .. } = fixture.record(&fixture.after(&[]), value, 100);
            assert_eq!(
                (state.data.as_str(), fixture.module.format_value(&state.data).as_str()),
                (stored, shown)
            );
            assert_eq!(row, Some((100, Value::Number(value))));
        }
        assert_eq!(describe(&fixture.after(&[f64::NAN])), (NotInit, Some(MissingData::Undefined)));
    }
}
