//! Compares an agent's contacts per hour with the number that its interval implies.

use crate::Timeline;
use elpis_monitor::{Agent, Module, effective_interval};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const HOUR_S: i64 = 3600;
/// An hour with less than this share of the expected contacts is a dip. Many agents wait for a whole interval after each
/// run, so even a healthy one sends fewer reports than expected.
const DIP_PERCENT: i64 = 80;

/// A set of minutes: for the start of each hour, a mask in which bit 0 is its first minute.
pub type MinuteMasks = BTreeMap<i64, u64>;

/// The stored contacts of one agent.
#[derive(Clone, Copy, Debug)]
pub struct ContactHistory<'a> {
    /// The agent.
    pub agent: &'a Agent,
    /// The agent's modules.
    pub modules: &'a [&'a Module],
    /// The minutes in which a report arrived.
    pub reports: &'a MinuteMasks,
    /// The minutes in which a check got a response.
    pub checks: &'a MinuteMasks,
    /// The minutes in which the whole cluster was recording contacts.
    pub recorded: &'a MinuteMasks,
    /// The periods in which the agent was disabled, in any order.
    pub disabled: &'a [Range<i64>],
}

/// The contacts of one hour.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ContactHour {
    /// The start of the hour.
    pub start: i64,
    /// The number of minutes with a contact.
    pub contacts: u32,
    /// The number of contacts that the interval implies for the monitored minutes; `None` = none can be expected.
    pub expected: Option<f64>,
    /// Whether there were clearly fewer contacts than expected.
    pub is_dip: bool,
}

/// An agent's contacts per hour.
#[derive(Clone, Debug, PartialEq)]
pub struct ContactRate {
    /// Whether responses to checks are counted instead of reports.
    pub counts_checks: bool,
    /// The expected seconds between contacts, at least 60; `None` = the agent has no regular contact.
    pub interval_s: Option<u32>,
    /// The hours in ascending order. The last one is not complete.
    pub hours: Vec<ContactHour>,
}

fn has_minute(masks: &MinuteMasks, at: i64) -> bool {
    let second = at.rem_euclid(HOUR_S);
    masks.get(&(at - second)).is_some_and(|mask| (mask >> (second / 60)) & 1 == 1)
}

impl ContactHistory<'_> {
    /// Returns the rate in the last `hours` hours, including the current one.
    pub fn rate(&self, hours: u32, now: i64) -> ContactRate {
        let regular = || {
            self.modules
                .iter()
                .filter(|module| !module.disabled && !module.is_derived && module.is_synchronous())
        };
        let check_names: BTreeSet<&str> = self
            .modules
            .iter()
            .filter(|module| module.is_check())
            .map(|module| module.name.as_str())
            .collect();
        // A plugin check stores its performance data in modules that are named `CHECK: LABEL`.
        let is_performance_data =
            |name: &str| name.match_indices(": ").any(|(end, _)| check_names.contains(&name[..end]));
        let expects_reports =
            regular().any(|module| !module.is_check() && !is_performance_data(&module.name));
        // Checks count only if no reports are expected, because they would conceal missing reports.
        let counts_checks = !expects_reports && self.modules.iter().any(|module| module.is_polled());
        let interval_s = if counts_checks {
            let checks = regular().filter(|module| module.is_check() && module.cron.is_empty());
            checks.map(|module| effective_interval(self.agent, module)).min()
        } else {
            Some(self.agent.interval_s).filter(|interval_s| expects_reports && *interval_s > 0)
        };
        let interval_s = interval_s.map(|interval_s| interval_s.max(60));
        let masks = if counts_checks { self.checks } else { self.reports };
        let hours = self.count(masks, interval_s.map(i64::from), i64::from(hours), now);
        ContactRate { counts_checks, interval_s, hours }
    }

    fn count(&self, masks: &MinuteMasks, interval_s: Option<i64>, hours: i64, now: i64) -> Vec<ContactHour> {
        let end = now - now.rem_euclid(HOUR_S) + HOUR_S;
        let start = end - hours * HOUR_S;
        // Nothing is expected before the first known contact, because the agent may not have existed.
        let since = match masks.first_key_value() {
            Some((hour, mask)) => hour + i64::from(mask.trailing_zeros()) * 60,
            None if self.agent.last_contact > 0 => self.agent.last_contact,
            None => end,
        };
        // Earlier hours show for how long the agent had been out of contact when the period began.
        let first = self.recorded.first_key_value().map_or(start, |(hour, _)| start.min(*hour));
        let is_disabled = Timeline::union(&(first..end), self.disabled.to_vec());
        let is_monitored = |minute: i64| {
            minute >= since
                && minute + 60 <= now
                && has_minute(self.recorded, minute)
                && is_disabled.value_at(minute) == Some(false)
        };
        let mut without_contact_s = 0;
        let count_hour = |start: i64| {
            let (mut contacts, mut monitored_s) = (0, 0);
            for minute in (start..start + HOUR_S).step_by(60) {
                let seconds = if is_monitored(minute) { 60 } else { 0 };
                monitored_s += seconds;
                without_contact_s += seconds;
                if has_minute(masks, minute) {
                    (contacts, without_contact_s) = (contacts + 1, 0);
                }
            }
            let interval_s = interval_s.filter(|_| monitored_s > 0);
            let is_dip = interval_s.is_some_and(|interval_s| {
                // With a long interval, a single hour without a contact is normal.
                let is_overdue = contacts == 0 && without_contact_s > 2 * interval_s;
                is_overdue || i64::from(contacts) < monitored_s * DIP_PERCENT / (100 * interval_s)
            });
            let expected = interval_s.map(|interval_s| monitored_s as f64 / interval_s as f64);
            ContactHour { start, contacts, expected, is_dip }
        };
        (first..end).step_by(HOUR_S as usize).map(count_hour).filter(|hour| hour.start >= start).collect()
    }
}
