//! Inserts late samples into the stored time series at their own time, so that the series ends up as if all
//! samples had arrived on time (docs/reference/monitoring.md, "Late samples").
//!
//! Only changes are stored, and a counter's value depends on the previous reading. One additional sample can
//! therefore make one row redundant, make another necessary, and change the following value. The samples
//! that this can affect are stored as [marks](SampleMark), so the result does not depend on what a process remembers.

mod marks;
#[cfg(test)]
mod tests;

pub use marks::{GapTracker, SampleMark};

use crate::normalize::{Normalized, counter_value_between, normalize_reading};
use crate::process::UNCHANGED_STORE_INTERVAL_S;
use crate::{
    Agent, Context, Module, ModuleState, Outcome, Reading, Value, ValueKind, parse_number, reevaluate_counter,
};
use std::collections::BTreeMap;

/// Maximum samples cached per module.
const MAX_POINTS: usize = 20_000;

/// A sample's time in Unix seconds, and its ordinal within that second.
pub type SampleKey = (i64, u16);

/// An accepted sample: its time and, for a counter, its raw reading.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct AcceptedSample {
    /// The sample's time, in Unix seconds.
    pub time: i64,
    /// The raw counter reading, for rate and difference types.
    pub reading: Option<f64>,
}

impl AcceptedSample {
    /// Returns the newest sample of a module.
    pub fn newest(state: &ModuleState) -> AcceptedSample {
        let at = |(reading, time)| AcceptedSample { time, reading: Some(reading) };
        state.increment.map_or(AcceptedSample { time: state.timestamp, reading: None }, at)
    }
}

/// A gap in a module's data, given by the samples on either side.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct DataGap {
    /// The last sample before the gap.
    pub before: AcceptedSample,
    /// The first sample after the gap.
    pub after: AcceptedSample,
}

#[derive(Clone, Debug, Default)]
struct Point {
    reading: Option<f64>,
    /// `None` = the value is lost, or a counter reading has none: the first reading, or a reset.
    value: Option<Value>,
    stored: bool,
    /// Whether the stored row has an outdated value.
    stale: bool,
    /// Whether no sample lies between the previous point and this one.
    ends_gap: bool,
    /// Whether rows are lost between the previous point and this one.
    follows_loss: bool,
}

impl Point {
    fn to_mark(&self, time: i64) -> SampleMark {
        let sample = AcceptedSample { time, reading: self.reading };
        SampleMark { sample, has_value: self.value.is_some(), ends_gap: self.ends_gap }
    }
}

fn is_counter(module: &Module) -> bool {
    matches!(module.module_type.kind(), ValueKind::Rate | ValueKind::Difference)
}

/// A module's rows and marks after some time, and the last of each up to that time.
#[derive(Clone, Debug, Default)]
pub struct StoredSeries {
    /// The rows, in order.
    pub rows: Vec<(SampleKey, Value)>,
    /// The marks, in order.
    pub marks: Vec<SampleMark>,
    /// The time after which rows or marks were left out, because there are too many.
    pub truncated_at: Option<i64>,
    /// The times from which rows are lost until the next one.
    pub losses: Vec<i64>,
}

/// A cached part of a module's time series.
#[derive(Clone, Debug, Default)]
pub struct RecentSeries {
    points: BTreeMap<SampleKey, Point>,
    since: i64,
    /// The time from which samples cannot be merged; `None` = the series includes the newest sample.
    until: Option<i64>,
}

/// The changes that a late sample causes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LateSampleChanges {
    /// Rows to write (`Some`) or delete (`None`).
    pub rows: Vec<(SampleKey, Option<Value>)>,
    /// Marks to write.
    pub marks: Vec<SampleMark>,
    /// The late sample's value, unless it has none or was already known.
    pub value: Option<Value>,
    /// The gap into which the sample fell.
    pub gap: Option<DataGap>,
    /// The time and value of a counter's newest sample with a value, if they have changed.
    newest: Option<(i64, f64)>,
    /// Time of the last stored sample, in Unix seconds.
    last_stored: Option<i64>,
}

impl LateSampleChanges {
    /// Returns the correction of the module's state, if it needs one.
    pub fn correct_state(
        &self,
        agent: &Agent,
        module: &Module,
        state: &ModuleState,
        ctx: &Context<'_>,
    ) -> Option<Outcome> {
        let last_try = self.last_stored.unwrap_or(state.last_try);
        let mut outcome = match self.newest {
            Some((_, number)) => reevaluate_counter(agent, module, state, number, ctx),
            None if last_try == state.last_try => return None,
            None => Outcome { state: state.clone(), ..Outcome::default() },
        };
        outcome.state.timestamp = self.newest.map_or(state.timestamp, |(time, _)| time);
        outcome.state.last_try = last_try;
        Some(Outcome { state_row_changed: true, ..outcome })
    }
}

impl RecentSeries {
    /// Builds the series from what is stored for the time from `since` on.
    pub fn new(state: &ModuleState, since: i64, stored: StoredSeries) -> RecentSeries {
        let StoredSeries { mut rows, mut marks, truncated_at, losses } = stored;
        // Anything after the newest sample is from before the clock was set back.
        let end = AcceptedSample::newest(state).time.max(state.timestamp);
        rows.retain(|(at, _)| at.0 <= end);
        marks.retain(|mark| mark.sample.time <= end);
        let truncated_at = truncated_at.filter(|at| *at <= end);
        let row = |(at, value)| (at, Point { value: Some(value), stored: true, ..Point::default() });
        let mut points: BTreeMap<_, _> = rows.into_iter().map(row).collect();
        let last_value = AcceptedSample { time: state.timestamp, reading: None };
        let newest = [
            SampleMark { sample: last_value, has_value: true, ends_gap: false },
            SampleMark::newest(state, false),
        ];
        let marks: Vec<_> = marks.into_iter().chain(newest).filter(|mark| mark.sample.time > 0).collect();
        for SampleMark { sample, ends_gap, .. } in &marks {
            // The value is constant between rows, unless some are lost.
            let last = points.range(..=(sample.time, u16::MAX)).next_back();
            let (at, value) = last.map_or((None, None), |(at, point)| (Some(*at), point.value.clone()));
            let is_lost = |loss: &i64| at.is_some_and(|at| at.0 < *loss) && *loss <= sample.time;
            let value = value.filter(|_| !losses.iter().any(is_lost));
            let at = at.filter(|at| at.0 == sample.time).unwrap_or((sample.time, 0));
            let point = points.entry(at).or_insert(Point { value, ..Point::default() });
            point.reading = sample.reading.or(point.reading);
            point.ends_gap |= ends_gap;
        }
        for mark in marks.iter().filter(|mark| !mark.has_value) {
            if let Some(point) = points.get_mut(&(mark.sample.time, 0)).filter(|point| !point.stored) {
                point.value = None;
            }
        }
        for loss in losses {
            if let Some((_, point)) = points.range_mut((loss, 0)..).next() {
                point.follows_loss = true;
            }
        }
        let until = truncated_at.map(|end| {
            points.retain(|at, _| at.0 <= end);
            // A sample affects the two after it.
            points.keys().nth_back(1).map_or(end, |at| at.0)
        });
        let since = points.range(..=(since, u16::MAX)).next_back().map_or(i64::MIN, |(at, _)| at.0);
        RecentSeries { points, since, until }
    }

    /// Returns whether the series has the neighbours of a sample at `time`.
    pub fn covers(&self, time: i64) -> bool {
        time >= self.since && self.until.is_none_or(|until| time < until)
    }

    /// Appends a punctual sample that is newer than all others. `marks` are those that it has caused.
    pub fn append(&mut self, outcome: &Outcome, marks: &[SampleMark]) {
        if self.until.is_some() {
            return;
        }
        let newest = AcceptedSample::newest(&outcome.state);
        let point = Point {
            reading: newest.reading,
            value: outcome.sample.as_ref().map(|(_, value)| value.clone()),
            stored: outcome.row.is_some(),
            ends_gap: marks.iter().any(|mark| mark.ends_gap),
            ..Point::default()
        };
        self.insert_point(newest.time.max(outcome.state.timestamp), point);
    }

    /// Inserts a point after any others of the same second.
    fn insert_point(&mut self, time: i64, point: Point) -> SampleKey {
        let last = self.points.range((time, 0)..=(time, u16::MAX)).next_back().map(|(at, _)| at.1);
        let at = (time, last.map_or(0, |n| n.saturating_add(1)));
        self.points.insert(at, point);
        while self.points.len() > MAX_POINTS {
            // Evict at the other end, because a sample needs its neighbours.
            if self.points.range(at..).nth(3).is_some() {
                self.points.pop_last();
                self.until = self.points.keys().nth_back(1).map(|at| at.0);
            } else {
                self.points.pop_first();
                self.since = self.points.keys().next().map_or(self.since, |at| at.0.max(self.since));
            }
        }
        at
    }

    /// Inserts a late sample.
    ///
    /// # Errors
    /// If its value is rejected.
    pub fn insert_late(
        &mut self,
        module: &Module,
        raw: &str,
        time: i64,
    ) -> Result<LateSampleChanges, String> {
        let stores_every_sample = module.module_type.is_async();
        let same_second = || self.points.range((time, 0)..=(time, u16::MAX)).map(|(_, point)| point);
        let gap = self.gap_around(time, stores_every_sample);
        let point = Point { ends_gap: gap.is_some(), ..Point::default() };
        let mut newest = None;
        let at = if is_counter(module) {
            let reading = parse_number(raw).ok_or_else(|| format!("{raw:?} is not a number"))?;
            // Outside a gap, the stored differences already include the increase, and may stand for several samples.
            let is_counted = gap.is_none() && module.module_type.kind() == ValueKind::Difference;
            if is_counted || same_second().next().is_some() {
                return Ok(LateSampleChanges::default());
            }
            let before = self.newest_number();
            let at = self.insert_point(time, Point { reading: Some(reading), ..point });
            self.recompute_counter(module, at, reading);
            newest = self.newest_number().filter(|newest| Some(*newest) != before);
            at
        } else {
            let reading = Reading { time, raw: raw.to_owned(), given_status: None };
            let value = match normalize_reading(module, &ModuleState::default(), &reading, time) {
                Normalized::Value { text, number, .. } => number.map_or(Value::Text(text), Value::Number),
                Normalized::Discarded { reason, .. } => return Err(reason),
            };
            if !stores_every_sample && same_second().any(|point| point.value.as_ref() == Some(&value)) {
                return Ok(LateSampleChanges::default());
            }
            self.insert_point(time, Point { value: Some(value), ..point })
        };
        let value = self.points.get(&at).and_then(|point| point.value.clone());
        let rows = self.reconcile_rows(at, stores_every_sample);
        let marks = if stores_every_sample { Vec::new() } else { self.changed_marks(at, &rows) };
        let last_stored = self.newest_first().find(|(_, point)| point.stored).map(|(at, _)| at.0);
        Ok(LateSampleChanges { rows, marks, value, gap, newest, last_stored })
    }

    /// Returns the gap into which a polled sample at `time` falls. There is none for one that is stored already.
    pub fn gap_at(&self, time: i64) -> Option<DataGap> {
        self.gap_around(time, false).filter(|gap| gap.before.time < time)
    }

    /// Returns the samples on either side of `time`, if it is certain that there is none between them.
    fn gap_around(&self, time: i64, stores_every_sample: bool) -> Option<DataGap> {
        let sample = |(at, point): (&SampleKey, &Point)| point.to_mark(at.0).sample;
        let after = self
            .points
            .range((time + 1, 0)..)
            .next()
            .filter(|(_, next)| next.ends_gap || stores_every_sample)?;
        let before = self.points.range(..(time + 1, 0)).next_back();
        Some(DataGap { before: before.map(sample).unwrap_or_default(), after: sample(after) })
    }

    /// Returns the points backwards from the module's newest sample, or none if the series ends before that.
    fn newest_first(&self) -> impl Iterator<Item = (&SampleKey, &Point)> {
        self.points.iter().rev().take_while(|_| self.until.is_none())
    }

    fn newest_number(&self) -> Option<(i64, f64)> {
        self.newest_first().find_map(|(at, point)| match point.value {
            Some(Value::Number(number)) => Some((at.0, number)),
            _ => None,
        })
    }

    /// Returns the marks for a new sample, for the next one, and for those that have lost their rows.
    fn changed_marks(&self, new: SampleKey, rows: &[(SampleKey, Option<Value>)]) -> Vec<SampleMark> {
        let deleted = rows.iter().filter(|(_, value)| value.is_none());
        let deleted = deleted.filter_map(|(at, _)| self.points.get_key_value(at));
        self.points.range(new..).take(2).chain(deleted).map(|(at, point)| point.to_mark(at.0)).collect()
    }

    /// Recomputes a counter's values at a new reading and at the following one.
    fn recompute_counter(&mut self, module: &Module, at: SampleKey, reading: f64) {
        let before = self.points.range(..at).next_back().and_then(|(at, point)| Some((point.reading?, at.0)));
        let value = before.and_then(|before| counter_value_between(module, before, (reading, at.0)));
        if let Some(point) = self.points.get_mut(&at) {
            point.value = value.map(Value::Number);
        }
        if let Some((next, point)) = self.points.range_mut(at..).nth(1)
            && let Some(next_reading) = point.reading
        {
            let value =
                counter_value_between(module, (reading, at.0), (next_reading, next.0)).map(Value::Number);
            point.stale = point.value != value;
            point.value = value;
        }
    }

    /// Determines which rows are needed starting at `from`, and returns those to write or delete.
    fn reconcile_rows(
        &mut self,
        from: SampleKey,
        stores_every_sample: bool,
    ) -> Vec<(SampleKey, Option<Value>)> {
        let earlier = || self.points.range(..from).rev();
        let before = earlier().find_map(|(_, point)| point.value.clone());
        let mut current = before.as_ref();
        let last_known = earlier().find(|(_, point)| point.stored || point.follows_loss);
        let mut last_row = last_known.filter(|(_, point)| point.stored).map(|(at, _)| at.0);
        // A new point before the one that follows a loss may be within the lost time.
        if self.points.range(from..).nth(1).is_some_and(|(_, next)| next.follows_loss) {
            last_row = None;
        }
        let mut rows = Vec::new();
        for (n, (at, point)) in self.points.range_mut(from..).enumerate() {
            last_row = last_row.filter(|_| !point.follows_loss);
            let due = last_row.is_none_or(|row| row < at.0 - UNCHANGED_STORE_INTERVAL_S);
            let is_needed =
                point.value.is_some() && (stores_every_sample || due || current != point.value.as_ref());
            match (is_needed, point.stored, point.stale) {
                (true, false, _) | (true, true, true) => rows.push((*at, point.value.clone())),
                (false, true, _) => rows.push((*at, None)),
                // Points after an unchanged stored row do not depend on anything before that row.
                (true, true, false) if n > 1 => break,
                _ => {}
            }
            (point.stored, point.stale) = (is_needed, false);
            if is_needed {
                last_row = Some(at.0);
            }
            current = point.value.as_ref().or(current);
        }
        rows
    }
}
