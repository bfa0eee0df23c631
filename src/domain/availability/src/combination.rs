//! Combines the availability of several modules.

use crate::{State, Timeline};
use std::ops::Range;

/// How the modules of a report are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Combination {
    /// Up while all modules are up.
    All,
    /// Up while at least one module is up.
    Any,
    /// The modules' times are averaged.
    Average,
}

impl Combination {
    /// Returns the name that users enter.
    pub fn name(self) -> &'static str {
        match self {
            Combination::All => "all",
            Combination::Any => "any",
            Combination::Average => "average",
        }
    }

    /// Parses a name, ignoring case.
    ///
    /// # Errors
    /// If there is no such combination.
    pub fn parse(text: &str) -> Result<Combination, String> {
        match text.trim().to_lowercase().as_str() {
            "all" | "and" => Ok(Combination::All),
            "any" | "or" => Ok(Combination::Any),
            "average" | "avg" | "mean" => Ok(Combination::Average),
            _ => Err("must be all, any or average".to_owned()),
        }
    }

    /// Returns the states by precedence: the combination has the first state that any module has. Modules that are in a
    /// downtime or not monitored therefore matter only if there are no others.
    fn precedence(self) -> Option<[State; 7]> {
        use State::{Down, Downtime, MonitoringOutage, NotMonitored, OutsideHours, Unknown, Up};
        match self {
            Combination::All => {
                Some([OutsideHours, Down, MonitoringOutage, Unknown, Up, Downtime, NotMonitored])
            }
            Combination::Any => {
                Some([OutsideHours, Up, MonitoringOutage, Unknown, Down, Downtime, NotMonitored])
            }
            Combination::Average => None,
        }
    }

    /// Returns the combined timeline, which an average does not have.
    pub(crate) fn apply(self, period: &Range<i64>, modules: &[&Timeline<State>]) -> Option<Timeline<State>> {
        Some(combine(period, modules, self.precedence()?))
    }
}

/// Returns the timeline that has, at each time, the first state in `precedence` that any module has.
pub(crate) fn combine(
    period: &Range<i64>,
    modules: &[&Timeline<State>],
    precedence: [State; 7],
) -> Timeline<State> {
    let mut steps: Vec<(i64, usize, State)> = Vec::new();
    for (index, timeline) in modules.iter().enumerate() {
        steps.extend(timeline.spans().map(|(span, state)| (span.start, index, state)));
    }
    steps.sort_unstable_by_key(|(at, ..)| *at);
    let mut current = vec![State::NotMonitored; modules.len()];
    let mut counts = [0; 7];
    counts[State::NotMonitored as usize] = modules.len();
    let mut combined = Timeline::new(period, State::NotMonitored, []);
    for (at, index, state) in steps {
        counts[std::mem::replace(&mut current[index], state) as usize] -= 1;
        counts[state as usize] += 1;
        let first = precedence.into_iter().find(|state| counts[*state as usize] > 0);
        combined.set_from(at, first.unwrap_or(State::NotMonitored));
    }
    combined
}
