//! Determines when scheduled downtimes apply to a module.

use crate::{Timeline, TooManyChanges};
use elpis_monitor::alert::Downtime;
use elpis_monitor::tags::ModuleRef;
use elpis_monitor::time::Crontab;
use elpis_monitor::{Agent, AgentId};
use jiff::tz::TimeZone;
use std::collections::HashMap;
use std::ops::Range;

/// Matches the downtimes of a period with modules, and caches the results that modules share.
pub(crate) struct DowntimeMatcher<'a> {
    /// Each version of a downtime, with the part of the period in which it was current.
    versions: Vec<(Range<i64>, &'a Downtime)>,
    period: &'a Range<i64>,
    zone: &'a TimeZone,
    /// The indexes of the versions that apply to some module of each agent.
    by_agent: HashMap<AgentId, Vec<usize>>,
    /// The timeline of each set of versions.
    timelines: HashMap<Vec<usize>, Timeline<bool>>,
    occurrence_count: usize,
}

impl<'a> DowntimeMatcher<'a> {
    pub(crate) fn new(
        downtimes: &'a [(Range<i64>, Downtime)],
        period: &'a Range<i64>,
        zone: &'a TimeZone,
    ) -> DowntimeMatcher<'a> {
        let versions = downtimes.iter().map(|(valid, downtime)| {
            let range = valid.start.max(period.start).max(downtime.from)..valid.end.min(period.end);
            (range, downtime)
        });
        let versions = versions.filter(|(range, ..)| !range.is_empty()).collect();
        DowntimeMatcher {
            versions,
            period,
            zone,
            by_agent: HashMap::new(),
            timelines: HashMap::new(),
            occurrence_count: 0,
        }
    }

    /// Returns when a module is in a downtime. Fails once all calls together have found more than `max_occurrences`.
    pub(crate) fn timeline(
        &mut self,
        agent: &Agent,
        module: ModuleRef<'_>,
        max_occurrences: usize,
    ) -> Result<&Timeline<bool>, TooManyChanges> {
        let versions = &self.versions;
        let candidates = self.by_agent.entry(agent.id).or_insert_with(|| {
            (0..versions.len()).filter(|index| versions[*index].1.scope.covers_agent(agent)).collect()
        });
        let covering: Vec<usize> =
            candidates.iter().copied().filter(|index| versions[*index].1.covers(agent, module)).collect();
        if !self.timelines.contains_key(&covering) {
            let mut active = Vec::new();
            for (range, downtime) in covering.iter().map(|index| &versions[*index]) {
                active.extend(occurrences(downtime, range, self.zone));
                if self.occurrence_count + active.len() > max_occurrences {
                    return Err(TooManyChanges);
                }
            }
            self.occurrence_count += active.len();
            self.timelines.insert(covering.clone(), Timeline::union(self.period, active));
        }
        Ok(&self.timelines[&covering])
    }
}

/// Returns when a downtime is active within `range`.
fn occurrences(downtime: &Downtime, range: &Range<i64>, zone: &TimeZone) -> Vec<Range<i64>> {
    let end = if downtime.to == 0 { range.end } else { range.end.min(downtime.to) };
    let mut at = range.start.max(downtime.from);
    let mut active: Vec<Range<i64>> = Vec::new();
    if downtime.cron.is_empty() {
        active.push(at..end);
        return active;
    }
    // A pattern that cannot be read suppresses no alerts either.
    let Some(crontab) = Crontab::from_stored(&downtime.cron).filter(|_| downtime.length_s > 0) else {
        return active;
    };
    while at < end {
        let running = crontab.last_start(at - downtime.length_s + 1..=at, zone);
        let Some(start) = running.or_else(|| crontab.next_start(at, zone)) else { break };
        let until = (start + downtime.length_s).min(end);
        match active.last_mut() {
            Some(last) if last.end >= start => last.end = until,
            _ => active.push(start.max(at)..until),
        }
        at = until;
    }
    active
}
