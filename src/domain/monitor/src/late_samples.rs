//! Inserts late samples into the stored time series at their own time, so that the series ends up as if all
//! samples had arrived on time (docs/reference/monitoring.md, "Late samples").
//!
//! Only changes are stored, and a counter's value depends on the previous reading. One additional sample can
//! therefore make one row redundant, make another necessary, and change the following value.

use crate::normalize::{Normalized, counter_value_between, normalize_reading};
use crate::process::UNCHANGED_STORE_INTERVAL_S;
use crate::{Module, ModuleState, Reading, Value, ValueKind, parse_number};
use std::collections::BTreeMap;

/// Maximum samples cached per module; the oldest are evicted.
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

/// A module's most recent gap in data, given by the samples on either side.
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
    /// `None` = a counter reading without a value: the first reading, or a reset.
    value: Option<Value>,
    stored: bool,
    /// Whether the stored row has an outdated value.
    stale: bool,
}

/// The most recent part of a module's time series.
#[derive(Clone, Debug, Default)]
pub struct RecentSeries {
    points: BTreeMap<SampleKey, Point>,
    since: i64,
}

/// The changes that a late sample causes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LateSampleChanges {
    /// Rows to write (`Some`) or delete (`None`).
    pub rows: Vec<(SampleKey, Option<Value>)>,
    /// The late sample's value, unless it has none or was already known.
    pub value: Option<Value>,
    /// The new value of the newest sample, if it has changed.
    pub newest: Option<f64>,
    /// Time of the last stored sample, in Unix seconds.
    pub last_stored: Option<i64>,
}

impl RecentSeries {
    /// Builds the series from the stored rows from `since` on, plus the last row before it. `is_complete`
    /// means that there are no later rows.
    pub fn new(
        state: &ModuleState,
        gap: Option<DataGap>,
        since: i64,
        rows: impl IntoIterator<Item = (SampleKey, Value)>,
        is_complete: bool,
    ) -> RecentSeries {
        let stored = |(at, value)| (at, Point { value: Some(value), stored: true, ..Point::default() });
        let mut series = RecentSeries { points: rows.into_iter().map(stored).collect(), since };
        // The value is constant between rows. Of the samples that have no row, only the newest and those on
        // either side of the gap matter.
        let known = gap.into_iter().flat_map(|gap| [gap.before, gap.after]);
        let newest = [AcceptedSample { time: state.timestamp, reading: None }, AcceptedSample::newest(state)];
        let end = series.points.last_key_value().map_or(0, |(at, _)| at.0);
        for sample in
            known.chain(newest).filter(|sample| sample.time > 0 && (is_complete || sample.time <= end))
        {
            let last = series.points.range(..=(sample.time, u16::MAX)).next_back();
            let (at, value) = last.map_or((None, None), |(at, point)| (Some(*at), point.value.clone()));
            let at = at.filter(|at| at.0 == sample.time).unwrap_or((sample.time, 0));
            let point = series.points.entry(at).or_insert(Point { value, ..Point::default() });
            point.reading = sample.reading.or(point.reading);
        }
        series
    }

    /// Returns whether the series goes back far enough for a sample at `time`.
    pub fn covers(&self, time: i64) -> bool {
        time >= self.since
    }

    /// Appends a sample that arrived on time.
    pub fn append(&mut self, state: &ModuleState, value: Option<&Value>, is_text: bool) {
        let current_value = || match is_text {
            true => Some(Value::Text(state.data.clone())),
            false => state.data.parse().ok().map(Value::Number),
        };
        let newest = AcceptedSample::newest(state);
        let time = newest.time.max(state.timestamp);
        let point = Point {
            reading: newest.reading,
            value: value.cloned().or_else(current_value),
            stored: value.is_some(),
            stale: false,
        };
        self.insert_point(time, point);
    }

    /// Inserts a point after any others of the same second.
    fn insert_point(&mut self, time: i64, point: Point) -> SampleKey {
        let last = self.points.range((time, 0)..=(time, u16::MAX)).next_back().map(|(at, _)| at.1);
        let at = (time, last.map_or(0, |n| n.saturating_add(1)));
        self.points.insert(at, point);
        while self.points.len() > MAX_POINTS {
            self.since = self.points.pop_first().map_or(self.since, |(at, _)| at.0 + 1);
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
        let kind = module.module_type.kind();
        let same_second = self.points.range((time, 0)..=(time, u16::MAX)).next_back().map(|(_, point)| point);
        let mut newest = None;
        let at = if matches!(kind, ValueKind::Rate | ValueKind::Difference) {
            let reading = parse_number(raw).ok_or_else(|| format!("{raw:?} is not a number"))?;
            if same_second.is_some() {
                return Ok(LateSampleChanges::default());
            }
            let at = self.insert_point(time, Point { reading: Some(reading), ..Point::default() });
            newest = self.recompute_counter(module, at);
            at
        } else {
            let reading = Reading { time, raw: raw.to_owned(), given_status: None };
            let value = match normalize_reading(module, &ModuleState::default(), &reading, time) {
                Normalized::Value { text, number, .. } => number.map_or(Value::Text(text), Value::Number),
                Normalized::Discarded { reason, .. } => return Err(reason),
            };
            let stores_every_sample = module.module_type.is_async();
            if !stores_every_sample && same_second.is_some_and(|point| point.value.as_ref() == Some(&value)) {
                return Ok(LateSampleChanges::default());
            }
            self.insert_point(time, Point { value: Some(value), ..Point::default() })
        };
        let value = self.points.get(&at).and_then(|point| point.value.clone());
        let rows = self.reconcile_rows(at, module.module_type.is_async());
        let last_stored = self.points.iter().rev().find(|(_, point)| point.stored).map(|(at, _)| at.0);
        Ok(LateSampleChanges { rows, value, newest, last_stored })
    }

    /// Recomputes a counter's values at a new reading and at the following one. Returns the latter if it is
    /// the newest and has changed.
    fn recompute_counter(&mut self, module: &Module, at: SampleKey) -> Option<f64> {
        let reading = self.points.get(&at)?.reading?;
        let before = self.points.range(..at).next_back().and_then(|(at, point)| Some((point.reading?, at.0)));
        let value = before.and_then(|before| counter_value_between(module, before, (reading, at.0)));
        if let Some(point) = self.points.get_mut(&at) {
            point.value = value.map(Value::Number);
        }
        let is_last = self.points.range(at..).nth(2).is_none();
        let (next, point) = self.points.range_mut(at..).nth(1)?;
        let value = counter_value_between(module, (reading, at.0), (point.reading?, next.0));
        let changed = point.value != value.map(Value::Number);
        point.value = value.map(Value::Number);
        point.stale = changed;
        value.filter(|_| changed && is_last)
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
        let mut last_row = earlier().find(|(_, point)| point.stored).map(|(at, _)| at.0);
        let mut rows = Vec::new();
        for (n, (at, point)) in self.points.range_mut(from..).enumerate() {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Agent, AgentId, Context, GlobalSettings, ModuleType, process};
    use std::collections::BTreeMap;

    const START: i64 = 1_700_000_000;

    /// Returns the stored rows and the last value after delivering samples, given as (step of 300 s, raw
    /// value), in this order.
    fn deliver(kind: &str, order: &[(i64, String)]) -> (BTreeMap<SampleKey, Value>, String) {
        let agent = Agent { interval_s: 300, ..Agent::default() };
        let module = Module::with_defaults(AgentId(1), "m", ModuleType::from_name(kind).unwrap());
        let settings = GlobalSettings::default();
        let (mut state, mut rows) = (ModuleState::new(&module), BTreeMap::new());
        let (mut gap, mut series): (Option<DataGap>, Option<RecentSeries>) = (None, None);
        for (step, raw) in order {
            let time = START + step * 300;
            let ctx = Context {
                now: time.max(state.utimestamp),
                local_offset_s: 0,
                mute: false,
                settings: &settings,
            };
            let reading = Reading { time, raw: raw.clone(), given_status: None };
            let outcome = process(&agent, &module, &state, &reading, &ctx);
            if outcome.late {
                let series =
                    series.get_or_insert_with(|| RecentSeries::new(&state, gap, 0, rows.clone(), true));
                let changes = series.insert_late(&module, raw, time).unwrap();
                for (at, value) in changes.rows {
                    match value {
                        Some(value) => drop(rows.insert(at, value)),
                        None => assert!(rows.remove(&at).is_some(), "no row at {at:?}"),
                    }
                }
                state.last_try = changes.last_stored.unwrap_or(state.last_try);
                if let Some(number) = changes.newest {
                    state.data = crate::format_five_decimals(number);
                }
                continue;
            }
            let before = AcceptedSample::newest(&state);
            if before.time > 0 && time - before.time > 450 {
                gap = Some(DataGap { before, after: AcceptedSample::newest(&outcome.state) });
            }
            if let Some((time, value)) = &outcome.row {
                rows.insert((*time, 0), value.clone());
            }
            if let Some(series) = &mut series {
                series.append(&outcome.state, outcome.row.as_ref().map(|(_, value)| value), module.is_text());
            }
            state = outcome.state;
        }
        (rows, state.data)
    }

    /// Generates values that change occasionally, accumulated for counter types.
    fn samples(kind: &str, seed: u64) -> Vec<(i64, String)> {
        let (mut bits, mut count) = (seed, 0_u64);
        let mut next = || {
            bits = bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (bits >> 40) % 4
        };
        (0..400)
            .map(|step| {
                let change = next();
                count += if change == 3 { 600 } else { 300 };
                let value = if kind.ends_with("_inc") { count } else { change / 2 + 5 };
                (step, value.to_string())
            })
            .collect()
    }

    #[test]
    fn late_samples_after_outage_yield_same_series() {
        for kind in ["generic_data", "generic_data_string", "generic_data_inc", "async_data"] {
            for seed in 1..20 {
                let on_time = samples(kind, seed);
                // Steps 10 to 81 are missing. The agent sends its newest report first, then its buffer, and
                // then continues.
                let (before, rest) = on_time.split_at(10);
                let (buffer, after) = rest.split_at(72);
                let mut backwards = buffer.to_vec();
                backwards.reverse();
                let mut mixed = buffer.to_vec();
                mixed.sort_by_key(|(step, _)| step * 37 % 72);
                for buffer in [buffer.to_vec(), backwards, mixed] {
                    let mut order = before.to_vec();
                    order.push(after[0].clone());
                    order.extend(buffer);
                    order.extend(after[1..].iter().cloned());
                    assert_eq!(deliver(kind, &order), deliver(kind, &on_time), "{kind} {seed}");
                }
            }
        }
    }

    #[test]
    fn late_sample_with_unchanged_value_needs_no_row() {
        let order =
            [(0, "5"), (4, "5"), (1, "5"), (2, "9"), (3, "5")].map(|(step, raw)| (step, raw.to_owned()));
        let (rows, _) = deliver("generic_data", &order);
        let times: Vec<i64> = rows.keys().map(|at| (at.0 - START) / 300).collect();
        assert_eq!(times, [0, 2, 3]);
    }
}
