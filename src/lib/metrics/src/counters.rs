//! Turns the successive readings of a counter into rates.

use crate::exposition::{Labels, Sample};
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// A sample that keeps its timestamp for longer is no longer taken for a cached one: its counter stands still.
const MAX_CACHED_S: f64 = 300.0;
/// A counter that keeps more than this share of its value has probably stepped back.
const STEP_BACK_SHARE: f64 = 0.9;
/// How much faster than before a counter may have counted since a restart, if it has kept that share and if it has not.
const SIMILAR_FACTOR: f64 = 2.0;
const JUMP_FACTOR: f64 = 10.0;
/// Even an idle counter may count this far in one interval.
const SMALL_INCREASE: f64 = 1_000.0;
/// For how many scrapes a series of a condition is remembered after its last match, and how many are at most.
const MATCH_SCRAPES: u8 = 30;
const MAX_MATCHED: usize = 10_000;
/// How many of the series without a recent match a scrape reports as unmet.
const UNMET_PER_TURN: usize = 100;

/// What a scrape passes on to the next one, by a hash of names and labels.
#[derive(Clone, Debug, Default)]
pub struct Counters {
    readings: HashMap<u64, Reading>,
    /// The series that have met a condition, with the number of scrapes for which they remain.
    matched: HashMap<u64, u8>,
    /// The number of unmet series without a recent match, and the first of them whose turn it is.
    unmet: usize,
    first_in_turn: usize,
}

fn key_of(name: impl Hash, labels: &Labels<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    (name, labels).hash(&mut hasher);
    hasher.finish()
}

impl Counters {
    /// Returns the state with which the next scrape starts.
    pub(crate) fn successor(&self) -> Counters {
        let matched = self.matched.iter().filter_map(|(key, left)| Some((*key, left.checked_sub(1)?)));
        let next = self.first_in_turn + UNMET_PER_TURN;
        let first_in_turn = if next < self.unmet { next } else { 0 };
        Counters { matched: matched.collect(), first_in_turn, ..Counters::default() }
    }

    /// Records whether a series of the rule at this position meets its condition. Returns whether it does, or recently did.
    pub(crate) fn record_match(&mut self, rule: usize, labels: &Labels<'_>, has_match: bool) -> bool {
        let key = key_of(rule, labels);
        let is_known = self.matched.contains_key(&key);
        if has_match && (is_known || self.matched.len() < MAX_MATCHED) {
            self.matched.insert(key, MATCH_SCRAPES);
        }
        has_match || is_known
    }

    /// Counts an unmet series without a recent match, and returns whether to report it. All get a turn, because a match is
    /// forgotten when the check moves to another node or its exporter is down for long.
    pub(crate) fn take_turn(&mut self) -> bool {
        self.unmet += 1;
        (self.first_in_turn..self.first_in_turn + UNMET_PER_TURN).contains(&(self.unmet - 1))
    }

    /// Records a sample, and returns its rate if that is known. `previous` has the last scrape's counters and their age.
    pub(crate) fn record(&mut self, sample: &Sample<'_>, previous: Option<(&Counters, f64)>) -> Option<f64> {
        let key = key_of(sample.name, &sample.labels);
        let reading = match previous.and_then(|(all, elapsed_s)| Some((all.readings.get(&key)?, elapsed_s))) {
            Some((before, elapsed_s)) => before.advance(sample.value, sample.time, elapsed_s),
            None => Reading::first(sample.value, sample.time),
        };
        self.readings.insert(key, reading);
        reading.rate
    }
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    value: f64,
    time: Option<f64>,
    rate: Option<f64>,
    /// The value from which the counter has just fallen, and to which it may return. Otherwise the same as `value`.
    peak: f64,
    /// For how long the exporter has been repeating this sample.
    cached_s: f64,
}

impl Reading {
    fn first(value: f64, time: Option<f64>) -> Reading {
        Reading { value, time, rate: None, peak: value, cached_s: 0.0 }
    }

    fn advance(self, value: f64, time: Option<f64>, elapsed_s: f64) -> Reading {
        let next = Reading::first(value, time);
        if !value.is_finite() {
            return Reading { rate: Some(value), ..next };
        }
        if !self.value.is_finite() {
            return next;
        }
        if time.is_some() && (time, value) == (self.time, self.value) {
            let cached_s = self.cached_s + elapsed_s;
            return Reading {
                rate: if cached_s < MAX_CACHED_S { self.rate } else { Some(0.0) },
                cached_s,
                ..self
            };
        }
        let dated_s = time.zip(self.time).map(|(now, before)| now - before);
        let seconds = dated_s.filter(|seconds| *seconds > 0.0).unwrap_or(elapsed_s);
        if value >= self.value {
            let base = if value >= self.peak { self.peak } else { self.value };
            return Reading { rate: Some((value - base) / seconds), ..next };
        }
        let usual = self.rate.unwrap_or(0.0) * seconds;
        let reachable = SMALL_INCREASE.max(JUMP_FACTOR * usual);
        let is_slight = value > STEP_BACK_SHARE * self.value;
        if value <= if is_slight { SIMILAR_FACTOR * usual } else { reachable } {
            // It has restarted from zero. If it is back at a high value next time, this reading was wrong.
            let peak = if self.value > reachable { self.value } else { value };
            return Reading { rate: Some(value / seconds), peak, ..next };
        }
        Reading { rate: is_slight.then_some(0.0), peak: self.value, ..next }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rates after the first of the readings; -1 = none.
    fn rates(interval_s: f64, readings: impl IntoIterator<Item = (f64, Option<f64>)>) -> Vec<f64> {
        let mut readings = readings.into_iter();
        let (value, time) = readings.next().unwrap();
        let step = |reading: &mut Reading, (value, time)| {
            *reading = reading.advance(value, time, interval_s);
            Some(reading.rate.unwrap_or(-1.0))
        };
        readings.scan(Reading::first(value, time), step).collect()
    }

    #[test]
    fn only_a_restart_counts_from_zero() {
        for (values, expected) in [
            (&[1e9, 1e9 + 100.0, 50.0, 150.0][..], &[10.0, 5.0, 10.0][..]),
            (&[3.0, 3.0, 1.0, 5.0], &[0.0, 0.1, 0.4]),
            // A crash in every interval.
            (&[0.0, 100.0, 95.0, 90.0], &[10.0, 9.5, 9.0]),
            (&[8123.45, 8123.44, 8123.44], &[0.0, 0.0]),
            (&[1e9, 1e9 + 100.0, 1e9 + 97.0, 1e9 + 200.0], &[10.0, 0.0, 10.0]),
            // A part of a total is gone for good, or for one reading.
            (&[1e9, 4e8, 4e8 + 100.0], &[-1.0, 10.0]),
            (&[1e9, 4e8, 1e9 + 100.0], &[-1.0, 10.0]),
            (&[1e9, 0.0, 1e9 + 100.0], &[0.0, 10.0]),
            (&[f64::NAN, 1e9, 1e9], &[-1.0, 0.0]),
        ] {
            assert_eq!(rates(10.0, values.iter().map(|value| (*value, None))), expected, "{values:?}");
        }
    }

    #[test]
    fn timestamps_date_the_readings() {
        for (readings, expected) in [
            (&[(0.0, 0.0), (0.0, 0.0), (125.0, 250.0), (125.0, 250.0)][..], &[-1.0, 0.5, 0.5][..]),
            (&[(0.0, 0.0), (9.0, 9.0), (9.0, 9.0), (9.0, 9.0), (9.0, 9.0)], &[1.0, 1.0, 1.0, 0.0]),
            // The exporter's clock stands still, and then goes back.
            (&[(0.0, 50.0), (200.0, 50.0), (400.0, 10.0)], &[2.0, 2.0]),
        ] {
            let dated = readings.iter().map(|(value, time)| (*value, Some(*time)));
            assert_eq!(rates(100.0, dated), expected, "{readings:?}");
        }
    }
}
