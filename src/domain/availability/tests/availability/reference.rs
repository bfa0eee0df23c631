//! Compares the calculation with one that classifies each second on its own, around daylight saving changes.

use crate::{environment, time};
use elpis_availability::{
    BusinessHours, Combination, Definition, Environment, ModuleHistory, State, Totals, calculate,
};
use elpis_monitor::alert::{Downtime, Scope};
use elpis_monitor::{Agent, Module, ModuleState, ModuleType, Status};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::ops::Range;

/// Each zone with one of its clock changes. Santiago's clocks change at midnight, and Lord Howe's by half an hour.
const CLOCK_CHANGES: &[(&str, &str)] = &[
    ("Europe/Madrid", "2026-03-29T01:00:00Z"),
    ("Europe/Madrid", "2026-10-25T01:00:00Z"),
    ("America/Santiago", "2023-04-02T03:00:00Z"),
    ("America/Santiago", "2023-09-03T04:00:00Z"),
    ("Australia/Lord_Howe", "2026-04-04T15:00:00Z"),
];
/// All times are within this many seconds of the clock change.
const REACH_S: i64 = 3 * 3600;
const STATUSES: &[Status] =
    &[Status::Normal, Status::Warning, Status::Critical, Status::Unknown, Status::NotInit];
const CRON_PATTERNS: &[&str] = &["", "30 2 * * *", "0 0 * * *", "*/20 * * * *", "45 23 * * 6"];

fn is_open(hours: &BusinessHours, at: i64, zone: &TimeZone) -> bool {
    let local = zone.to_datetime(Timestamp::from_second(at).unwrap());
    let second = local.hour() as u32 * 3600 + local.minute() as u32 * 60 + local.second() as u32;
    let (today, (opens, closes)) = (local.weekday().to_monday_zero_offset() as usize, hours.hours);
    match opens < closes {
        true => hours.days[today] && (opens..closes).contains(&second),
        false => (hours.days[today] && second >= opens) || (hours.days[(today + 6) % 7] && second < closes),
    }
}

fn measured_state(
    at: i64,
    history: &ModuleHistory<'_>,
    definition: &Definition,
    outage: &Range<i64>,
) -> State {
    let recorded = history.changes.iter().rfind(|(since, _)| *since <= at).map(|(_, status)| *status);
    let late = history.late.iter().rfind(|(span, _)| span.contains(&at));
    match late.map(|(_, status)| *status).or(recorded) {
        None | Some(Status::NotInit) => State::NotMonitored,
        // The module reports again within its interval.
        Some(Status::Unknown) if (outage.start..outage.end + 300).contains(&at) => State::MonitoringOutage,
        Some(Status::Unknown) if !definition.unknown_is_down => State::Unknown,
        Some(Status::Warning) if !definition.warning_is_down => State::Up,
        Some(Status::Normal) => State::Up,
        Some(_) => State::Down,
    }
}

fn combined_states(states: &[State], combination: Combination) -> Vec<State> {
    let (decisive, unanimous) = match combination {
        Combination::Average => return states.to_vec(),
        Combination::All => (State::Down, State::Up),
        Combination::Any => (State::Up, State::Down),
    };
    let counting: Vec<State> = states
        .iter()
        .copied()
        .filter(|state| !matches!(state, State::Downtime | State::NotMonitored))
        .collect();
    vec![match counting.first() {
        None if states.contains(&State::Downtime) => State::Downtime,
        None => State::NotMonitored,
        Some(State::OutsideHours) => State::OutsideHours,
        _ if counting.contains(&decisive) => decisive,
        _ if counting.iter().all(|state| *state == unanimous) => unanimous,
        _ if counting.contains(&State::MonitoringOutage) => State::MonitoringOutage,
        _ => State::Unknown,
    }]
}

fn offset() -> Range<i64> {
    -REACH_S..REACH_S
}

/// A time of day near which clocks change.
fn night_time() -> impl Strategy<Value = u32> {
    (0..6 * 3600_u32).prop_map(|second| (22 * 3600 + second) % 86_400)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn matches_a_second_by_second_calculation(
        (zone, change) in select(CLOCK_CHANGES),
        (before_s, after_s) in (1..REACH_S, 1..REACH_S),
        modules in vec((vec((offset(), select(STATUSES)), 0..8), vec((offset(), 1..900_i64, select(STATUSES)), 0..5)), 1..4),
        (days, hours) in (proptest::array::uniform7(proptest::bool::weighted(0.8)), (night_time(), night_time())),
        (cron, length_s, from, replaced) in (select(CRON_PATTERNS), 60..2400_i64, offset(), offset()),
        (outage_start, outage_s) in (offset(), 1..7200_i64),
        (warning_is_down, unknown_is_down) in any::<(bool, bool)>(),
        combination in select(&[Combination::All, Combination::Any, Combination::Average][..]),
    ) {
        let (zone, change) = (TimeZone::get(zone).unwrap(), time(change));
        let period = change - before_s..change + after_s;
        let hours = BusinessHours { days, hours };
        let definition =
            Definition { period: period.clone(), hours, value_range: None, warning_is_down, unknown_is_down, combination };
        let (agent, state) = (Agent::default(), ModuleState::default());
        let stored: Vec<_> = modules.into_iter().enumerate().map(|(index, (mut changes, mut late))| {
            changes.sort_by_key(|row| row.0);
            late.sort_by_key(|row| row.0);
            let changes: Vec<_> = changes.into_iter().map(|(at, status)| (change + at, status)).collect();
            let late: Vec<_> = late.into_iter().map(|(at, s, status)| (change + at..change + at + s, status)).collect();
            (Module::with_defaults(agent.id, &format!("m{index}"), ModuleType::GENERIC_DATA), changes, late)
        }).collect();
        let histories: Vec<_> = stored.iter().map(|(module, changes, late)| {
            ModuleHistory { agent: &agent, module, state: &state, changes, late, disabled: &[], samples: &[] }
        }).collect();
        let from = change - REACH_S / 2 + from;
        let downtime = Downtime {
            scope: Scope { modules: "m0".into(), ..Scope::default() },
            from,
            to: if cron.is_empty() { from + length_s } else { 0 },
            cron: cron.into(),
            length_s,
            ..Downtime::default()
        };
        let valid = 0..change + REACH_S / 2 + replaced;
        let outage = change + outage_start..change + outage_start + outage_s;
        let downtimes = [(valid.clone(), downtime.clone())];
        let environment =
            Environment { monitoring_outages: std::slice::from_ref(&outage), downtimes: &downtimes, ..environment(&zone) };

        let mut rows: Vec<Vec<State>> = Vec::new();
        for at in period.clone() {
            let is_open = is_open(&hours, at, &zone);
            let states: Vec<State> = histories.iter().enumerate().map(|(index, history)| match index {
                _ if !is_open => State::OutsideHours,
                0 if valid.contains(&at) && downtime.active_until(at, &zone).is_some() => State::Downtime,
                _ => measured_state(at, history, &definition, &outage),
            }).collect();
            rows.push(states);
        }
        let ever = |index: usize, states: [State; 2]| rows.iter().any(|row| states.contains(&row[index]));
        let measured: Vec<bool> = (0..histories.len()).map(|index| ever(index, [State::Up, State::Down])).collect();
        let members: Vec<usize> = (0..histories.len()).filter(|index| {
            combination == Combination::Average || !measured.contains(&true) || measured[*index]
                || !ever(*index, [State::Unknown, State::MonitoringOutage])
        }).collect();
        let seconds = rows.iter().flat_map(|row| {
            combined_states(&members.iter().map(|index| row[*index]).collect::<Vec<_>>(), combination)
        });
        let expected = Totals::sum(seconds.map(|state| (0..1, state)));
        let availability = calculate(&definition, &environment, &histories).unwrap();
        prop_assert_eq!(availability.totals(&period), expected);
        prop_assert_eq!(availability.outages().iter().map(|(outage, _)| outage.down_s).sum::<i64>(), expected.down_s);
    }
}
