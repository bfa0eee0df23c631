//! Contacts per hour.

use elpis_availability::contacts::{ContactHistory, MinuteMasks};
use elpis_monitor::{Agent, Check, Module, ModuleType};
use std::ops::Range;

const HOUR: i64 = 3600;
/// Half an hour into the fifth hour.
const NOW: i64 = 4 * HOUR + 1800;

fn masks(minutes: impl IntoIterator<Item = i64>) -> MinuteMasks {
    let mut masks = MinuteMasks::new();
    for minute in minutes {
        *masks.entry(minute / 60 * HOUR).or_default() |= 1 << (minute % 60);
    }
    masks
}

/// Describes the last four hours as `contacts/expected`, with `!` for a dip.
fn describe(history: ContactHistory<'_>) -> String {
    let hours = history.rate(4, NOW).hours.into_iter().map(|hour| {
        let expected = hour.expected.map_or("-".to_owned(), |expected| expected.to_string());
        format!("{}/{expected}{}", hour.contacts, if hour.is_dip { "!" } else { "" })
    });
    hours.collect::<Vec<_>>().join(" ")
}

#[test]
fn only_monitored_time_without_contact_is_a_dip() {
    let agent = Agent { interval_s: 300, last_contact: 1, ..Agent::default() };
    let module = Module::with_defaults(agent.id, "m", ModuleType::GENERIC_DATA);
    let check = Module { check: Some(Check::default()), interval_s: 10, ..module.clone() };
    let every_five_except =
        |gap: Range<i64>| masks((0..270).step_by(5).filter(|minute| !gap.contains(minute)));
    let (always, never) = (masks(0..=270), MinuteMasks::new());
    let history = ContactHistory {
        agent: &agent,
        modules: &[&module, &check],
        reports: &every_five_except(105..150),
        checks: &always,
        recorded: &always,
        disabled: &[],
    };
    assert_eq!(describe(history), "9/12 6/12! 12/12 6/6");
    let interrupted = masks((0..120).chain(150..180).chain(240..=270));
    assert_eq!(describe(ContactHistory { recorded: &interrupted, ..history }), "9/12 6/6 12/- 6/6");
    let disabled = [2 * HOUR..2 * HOUR + 1800, 0..60];
    assert_eq!(describe(ContactHistory { disabled: &disabled, ..history }), "9/12 6/6 12/12 6/6");
    let new = every_five_except(0..150);
    assert_eq!(describe(ContactHistory { reports: &new, ..history }), "0/- 6/6 12/12 6/6");
    assert_eq!(describe(ContactHistory { reports: &never, ..history }), "0/12! 0/12! 0/12! 0/6!");
    let pushed = Module::with_defaults(agent.id, "pushed", ModuleType::from_name("async_data").unwrap());
    let performance_data = Module { name: "m: time".to_owned(), ..module.clone() };
    let checked = ContactHistory { modules: &[&check, &pushed, &performance_data], ..history };
    assert_eq!(describe(ContactHistory { reports: &masks([30]), ..checked }), "60/60 60/60 60/60 31/30");
    assert_eq!(describe(ContactHistory { modules: &[], ..history }), "9/- 6/- 12/- 6/-");

    let stopped = ContactHistory { modules: &[&module], reports: &never, ..history };
    assert_eq!(describe(stopped), "0/12! 0/12! 0/12! 0/6!");
    let hourly = Agent { interval_s: 3600, ..agent.clone() };
    let once = masks([30]);
    assert_eq!(
        describe(ContactHistory { agent: &hourly, reports: &once, ..stopped }),
        "0/1 0/1! 0/1! 0/0.5!"
    );
}
