//! Pairs the firings of alerts in the two systems.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

const MIN_WINDOW_S: i64 = 600;
/// The longest time between two firings that belong together. Firings this far outside a period are needed to compare it.
pub const MAX_WINDOW_S: i64 = 2 * 3600;
/// The module ID of Elpis's one alert for all modules of an agent that has stopped reporting.
pub const WHOLE_AGENT: u32 = 0;

/// An agent ID in Elpis, the name of an alert, and a module ID in Elpis.
pub type Key = (u32, String, u32);

/// When one alert fired, in Unix seconds.
#[derive(Clone, Debug, Default)]
pub struct Firings {
    /// In Pandora FMS.
    pub pandora: Vec<i64>,
    /// In Elpis.
    pub elpis: Vec<i64>,
    /// The module's interval.
    pub interval_s: u32,
    /// Since when Elpis has monitored the module. It cannot have missed an earlier firing.
    pub monitored_since: i64,
}

/// How an alert that fired in a period compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Each firing has a counterpart.
    Same,
    /// It fired only before Elpis monitored the module.
    NotCompared,
    /// A firing has no counterpart.
    Different {
        /// The number of firings in Pandora FMS.
        pandora: usize,
        /// The number of firings in Elpis.
        elpis: usize,
        /// The latest firing without a counterpart.
        time: i64,
    },
}

/// Compares the alerts that fired in a period. Two firings belong together if they are at most two intervals apart.
pub fn compare(mut alerts: BTreeMap<Key, Firings>, period: &RangeInclusive<i64>) -> Vec<(Key, Verdict)> {
    for firings in alerts.values_mut() {
        firings.pandora.sort_unstable();
        firings.elpis.sort_unstable();
    }
    let verdict = |(key, own): (&Key, &Firings)| {
        let (agent, name, module) = key;
        let last = if *module == WHOLE_AGENT { u32::MAX } else { WHOLE_AGENT };
        let related = alerts.range((*agent, name.clone(), WHOLE_AGENT)..=(*agent, name.clone(), last));
        let related: Vec<&Firings> = related.map(|(_, firings)| firings).chain([own]).collect();
        Some((key.clone(), verdict(own, &related, period)?))
    };
    alerts.iter().filter_map(verdict).collect()
}

fn verdict(own: &Firings, related: &[&Firings], period: &RangeInclusive<i64>) -> Option<Verdict> {
    let interval_s = related.iter().map(|one| i64::from(one.interval_s)).max().unwrap_or(0);
    let window_s = (2 * interval_s).clamp(MIN_WINDOW_S, MAX_WINDOW_S);
    let is_near = |times: &[i64], time: i64| {
        let first = times.partition_point(|other| *other < time - window_s);
        times.get(first).is_some_and(|other| *other <= time + window_s)
    };
    let in_period =
        |times: &[i64]| times.iter().copied().filter(|time| period.contains(time)).collect::<Vec<_>>();
    let (pandora, elpis) = (in_period(&own.pandora), in_period(&own.elpis));
    let comparable = || pandora.iter().filter(|time| **time >= own.monitored_since);
    let missed = comparable().filter(|time| !related.iter().any(|one| is_near(&one.elpis, **time)));
    let added = elpis.iter().filter(|time| !related.iter().any(|one| is_near(&one.pandora, **time)));
    match missed.chain(added).max() {
        Some(&time) => Some(Verdict::Different { pandora: pandora.len(), elpis: elpis.len(), time }),
        None if !elpis.is_empty() || comparable().next().is_some() => Some(Verdict::Same),
        None => (!pandora.is_empty()).then_some(Verdict::NotCompared),
    }
}

/// Returns the rule that the text of one of Elpis's alert events names.
pub fn rule_name(event: &str) -> Option<&str> {
    let between = |start: &str, end: &str| Some(event.strip_prefix(start)?.split_once(end)?.0);
    between("Alert fired (", ") assigned to (").or_else(|| between("Alert (", ") of ("))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdicts(alerts: &[(u32, &[i64], &[i64])]) -> Vec<Verdict> {
        let entry = |(module, pandora, elpis): &(u32, &[i64], &[i64])| {
            let (pandora, elpis) = (pandora.to_vec(), elpis.to_vec());
            (
                (1, "Down".to_owned(), *module),
                Firings { pandora, elpis, interval_s: 300, monitored_since: 2000 },
            )
        };
        compare(alerts.iter().map(entry).collect(), &(1000..=9000)).into_iter().map(|one| one.1).collect()
    }

    #[test]
    fn each_firing_needs_a_counterpart_at_about_the_same_time() {
        assert_eq!(verdicts(&[(1, &[8900, 3000], &[3600, 9100])]), [Verdict::Same]);
        assert_eq!(
            verdicts(&[(1, &[3000], &[3601])]),
            [Verdict::Different { pandora: 1, elpis: 1, time: 3601 }]
        );
        assert_eq!(verdicts(&[(1, &[1500], &[]), (2, &[900], &[9100])]), [Verdict::NotCompared]);
    }

    #[test]
    fn only_an_alert_for_the_whole_agent_stands_for_other_modules() {
        assert_eq!(
            verdicts(&[(WHOLE_AGENT, &[], &[3000]), (1, &[3010], &[]), (2, &[3010], &[])]),
            [Verdict::Same; 3]
        );
        assert!(!verdicts(&[(1, &[], &[3000]), (2, &[3000], &[])]).contains(&Verdict::Same));
    }
}
