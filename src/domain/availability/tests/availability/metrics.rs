//! Periods, percentages, outages and limits.

use crate::{definition, environment, time};
use elpis_availability::*;
use elpis_monitor::alert::{Downtime, parse_calendar};
use elpis_monitor::{Agent, Module, ModuleState, ModuleType};
use jiff::tz::TimeZone;

#[test]
fn calendar_periods_follow_the_time_zone() {
    let (zone, now) = (TimeZone::get("Europe/Madrid").unwrap(), time("2026-11-01T12:00:00Z"));
    let october = time("2026-09-30T22:00:00Z")..time("2026-10-31T23:00:00Z");
    for (text, expected) in [
        ("last-month", october.clone()),
        ("Last month", october.clone()),
        ("2026-10", october),
        ("last-week", time("2026-10-18T22:00:00Z")..time("2026-10-25T23:00:00Z")),
        ("today", time("2026-10-31T23:00:00Z")..time("2026-11-01T23:00:00Z")),
        ("7 days", now - 7 * 86_400..now),
    ] {
        assert_eq!(parse_period(text, now, &zone), Ok(expected), "{text}");
    }
    assert!(NAMED_PERIODS.iter().all(|name| parse_period(name, now, &zone).is_ok()));
    for text in ["2026", "30", "2026-13", "next-month", "9999-12"] {
        assert!(parse_period(text, now, &zone).unwrap_err().contains("not a valid period"), "{text}");
    }
}

#[test]
fn holidays_are_outside_business_hours() {
    let week = time("2026-12-21T00:00:00Z")..time("2026-12-28T00:00:00Z");
    let hours =
        BusinessHours { days: [true, true, true, true, true, false, false], hours: (9 * 3600, 17 * 3600) };
    let open = hours.timeline(&week, &TimeZone::UTC, &parse_calendar("12-25 sunday").unwrap());
    let lengths: Vec<i64> =
        open.spans().filter(|span| span.1).map(|(span, _)| span.end - span.start).collect();
    assert_eq!(lengths, [8 * 3600; 4]);
}

#[test]
fn one_second_of_outage_is_never_rounded_away() {
    let totals = Totals { up_s: 365 * 86_400, down_s: 1, ..Totals::default() };
    assert_eq!(totals.availability().unwrap().to_string(), "99.9999%");
    assert_eq!(Totals { unknown_s: 9, ..Totals::default() }.availability(), None);

    let target = Percent::parse_target("99,9 %").unwrap();
    let exactly_met = Totals { up_s: 99_900, down_s: 100, ..Totals::default() };
    assert_eq!(exactly_met.availability(), Some(target));
    assert_eq!([0, 100_000].map(|future_s| exactly_met.error_budget_s(target, future_s)), [100, 200]);
    for text in ["0.999", "100.1", "99.99999", "NaN", "high"] {
        assert!(Percent::parse_target(text).is_err(), "{text}");
    }
}

#[test]
fn an_outage_ends_only_with_a_recovery() {
    use State::{Down, Downtime, Unknown, Up};
    let changes = [(10, Down), (20, Unknown), (30, Down), (40, Downtime), (50, Up), (90, Down)];
    let outages = Outage::find_all(&Timeline::new(&(0..100), Up, changes));
    let expected = [
        Outage { span: 10..40, down_s: 20, has_recovered: true },
        Outage { span: 90..100, down_s: 10, has_recovered: false },
    ];
    assert_eq!(outages, expected);
    assert_eq!(mean_time_to_recovery(outages.iter()), Some(20));
}

#[test]
fn a_downtime_that_alternates_every_minute_cannot_exhaust_memory() {
    let agent = Agent::default();
    let module = Module::with_defaults(agent.id, "m", ModuleType::GENERIC_DATA);
    let state = ModuleState::default();
    let history = ModuleHistory {
        agent: &agent,
        module: &module,
        state: &state,
        changes: &[],
        late: &[],
        disabled: &[],
        samples: &[],
    };
    let downtimes =
        [(0..i64::MAX, Downtime { cron: "*/2 * * * *".into(), length_s: 60, ..Downtime::default() })];
    let zone = TimeZone::UTC;
    let environment = Environment { downtimes: &downtimes, ..environment(&zone) };
    let result = calculate(&definition(0..86_400), &environment, &vec![history; 10_000]);
    assert_eq!(result.err(), Some(TooManyChanges));
}
