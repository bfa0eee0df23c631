//! Inserts late samples into the stored time series at their own time, so that the series ends up as if all
//! samples had arrived on time (docs/monitoring.md, "Late samples").
//!
//! Only changes are stored, and a counter's value depends on the previous reading. One additional sample can
//! therefore make one row redundant, make another necessary, and change the following value.

use crate::normalize::{Cleaned, between, clean};
use crate::process::KEEP_FOR_S;
use crate::{Kind, Module, ModuleState, Reading, Value, parse_number};
use std::collections::BTreeMap;

/// Maximum samples cached per module; the oldest are evicted.
const MOST: usize = 20_000;

/// A sample's time in Unix seconds, and its ordinal within that second.
pub type At = (i64, u16);

/// An accepted sample: its time and, for a counter, its raw reading.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Taken {
    /// The sample's time, in Unix seconds.
    pub time: i64,
    /// The raw counter reading, for rate and difference types.
    pub reading: Option<f64>,
}

impl Taken {
    /// Returns the newest sample of a module.
    pub fn newest(state: &ModuleState) -> Taken {
        let at = |(reading, time)| Taken { time, reading: Some(reading) };
        state.increment.map_or(Taken { time: state.timestamp, reading: None }, at)
    }
}

/// A module's most recent gap in data, given by the samples on either side.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Silence {
    /// The last sample before the gap.
    pub before: Taken,
    /// The first sample after the gap.
    pub after: Taken,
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
pub struct Curve {
    points: BTreeMap<At, Point>,
    since: i64,
}

/// The changes that a late sample causes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Joined {
    /// Rows to write (`Some`) or delete (`None`).
    pub rows: Vec<(At, Option<Value>)>,
    /// The new value of the newest sample, if it has changed.
    pub newest: Option<f64>,
    /// Time of the last stored sample, in Unix seconds.
    pub last_stored: Option<i64>,
}

impl Curve {
    /// Builds the series from the stored rows from `since` on, plus the last row before it. `is_complete`
    /// means that there are no later rows.
    pub fn new(
        state: &ModuleState,
        silence: Option<Silence>,
        since: i64,
        rows: impl IntoIterator<Item = (At, Value)>,
        whole: bool,
    ) -> Curve {
        let stored = |(at, value)| (at, Point { value: Some(value), stored: true, ..Point::default() });
        let mut curve = Curve { points: rows.into_iter().map(stored).collect(), since };
        // The value is constant between rows. Of the samples that have no row, only the newest and those on
        // either side of the gap matter.
        let known = silence.into_iter().flat_map(|silence| [silence.before, silence.after]);
        let newest = [Taken { time: state.timestamp, reading: None }, Taken::newest(state)];
        let end = curve.points.last_key_value().map_or(0, |(at, _)| at.0);
        for taken in known.chain(newest).filter(|taken| taken.time > 0 && (whole || taken.time <= end)) {
            let last = curve.points.range(..=(taken.time, u16::MAX)).next_back();
            let (at, value) = last.map_or((None, None), |(at, point)| (Some(*at), point.value.clone()));
            let at = at.filter(|at| at.0 == taken.time).unwrap_or((taken.time, 0));
            let point = curve.points.entry(at).or_insert(Point { value, ..Point::default() });
            point.reading = taken.reading.or(point.reading);
        }
        curve
    }

    /// Returns whether the series goes back far enough for a sample at `time`.
    pub fn reaches(&self, time: i64) -> bool {
        time >= self.since
    }

    /// Appends a sample that arrived on time.
    pub fn follow(&mut self, state: &ModuleState, value: Option<&Value>, text: bool) {
        let held = || match text {
            true => Some(Value::Text(state.data.clone())),
            false => state.data.parse().ok().map(Value::Number),
        };
        let newest = Taken::newest(state);
        let time = newest.time.max(state.timestamp);
        let point = Point {
            reading: newest.reading,
            value: value.cloned().or_else(held),
            stored: value.is_some(),
            stale: false,
        };
        self.put(time, point);
    }

    /// Inserts a point after any others of the same second.
    fn put(&mut self, time: i64, point: Point) -> At {
        let last = self.points.range((time, 0)..=(time, u16::MAX)).next_back().map(|(at, _)| at.1);
        let at = (time, last.map_or(0, |n| n.saturating_add(1)));
        self.points.insert(at, point);
        while self.points.len() > MOST {
            self.since = self.points.pop_first().map_or(self.since, |(at, _)| at.0 + 1);
        }
        at
    }

    /// Inserts a late sample.
    ///
    /// # Errors
    /// If its value is rejected.
    pub fn join(&mut self, module: &Module, raw: &str, time: i64) -> Result<Joined, String> {
        let kind = module.module_type.kind();
        let same_second = self.points.range((time, 0)..=(time, u16::MAX)).next_back().map(|(_, point)| point);
        let mut newest = None;
        let at = if matches!(kind, Kind::Rate | Kind::Difference) {
            let reading = parse_number(raw).ok_or_else(|| format!("{raw:?} is not a number"))?;
            if same_second.is_some() {
                return Ok(Joined::default());
            }
            let at = self.put(time, Point { reading: Some(reading), ..Point::default() });
            newest = self.count(module, at);
            at
        } else {
            let reading = Reading { time, raw: raw.to_owned(), given_status: None };
            let value = match clean(module, &ModuleState::default(), &reading, time) {
                Cleaned::Value { text, number, .. } => number.map_or(Value::Text(text), Value::Number),
                Cleaned::Discarded { reason, .. } => return Err(reason),
            };
            let every = module.module_type.is_async();
            if !every && same_second.is_some_and(|point| point.value.as_ref() == Some(&value)) {
                return Ok(Joined::default());
            }
            self.put(time, Point { value: Some(value), ..Point::default() })
        };
        let rows = self.settle(at, module.module_type.is_async());
        let last_stored = self.points.iter().rev().find(|(_, point)| point.stored).map(|(at, _)| at.0);
        Ok(Joined { rows, newest, last_stored })
    }

    /// Recomputes a counter's values at a new reading and at the following one. Returns the latter if it is
    /// the newest and has changed.
    fn count(&mut self, module: &Module, at: At) -> Option<f64> {
        let reading = self.points.get(&at)?.reading?;
        let before = self.points.range(..at).next_back().and_then(|(at, point)| Some((point.reading?, at.0)));
        let value = before.and_then(|before| between(module, before, (reading, at.0)));
        if let Some(point) = self.points.get_mut(&at) {
            point.value = value.map(Value::Number);
        }
        let is_last = self.points.range(at..).nth(2).is_none();
        let (next, point) = self.points.range_mut(at..).nth(1)?;
        let value = between(module, (reading, at.0), (point.reading?, next.0));
        let changed = point.value != value.map(Value::Number);
        point.value = value.map(Value::Number);
        point.stale = changed;
        value.filter(|_| changed && is_last)
    }

    /// Determines which rows are needed starting at `from`, and returns those to write or delete.
    fn settle(&mut self, from: At, every: bool) -> Vec<(At, Option<Value>)> {
        let earlier = || self.points.range(..from).rev();
        let before = earlier().find_map(|(_, point)| point.value.clone());
        let mut held = before.as_ref();
        let mut last_row = earlier().find(|(_, point)| point.stored).map(|(at, _)| at.0);
        let mut rows = Vec::new();
        for (n, (at, point)) in self.points.range_mut(from..).enumerate() {
            let due = last_row.is_none_or(|row| row < at.0 - KEEP_FOR_S);
            let wanted = point.value.is_some() && (every || due || held != point.value.as_ref());
            match (wanted, point.stored, point.stale) {
                (true, false, _) | (true, true, true) => rows.push((*at, point.value.clone())),
                (false, true, _) => rows.push((*at, None)),
                // Points after an unchanged stored row do not depend on anything before that row.
                (true, true, false) if n > 1 => break,
                _ => {}
            }
            (point.stored, point.stale) = (wanted, false);
            if wanted {
                last_row = Some(at.0);
            }
            held = point.value.as_ref().or(held);
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Agent, AgentId, Context, ModuleType, Settings, process};
    use std::collections::BTreeMap;

    const BEGIN: i64 = 1_700_000_000;

    /// Returns the stored rows and the last value after delivering samples, given as (step of 300 s, raw
    /// value), in this order.
    fn delivered(kind: &str, order: &[(i64, String)]) -> (BTreeMap<At, Value>, String) {
        let agent = Agent { interval_s: 300, ..Agent::default() };
        let module = Module::with_defaults(AgentId(1), "m", ModuleType::from_name(kind).unwrap());
        let settings = Settings::default();
        let (mut state, mut rows) = (ModuleState::new(&module), BTreeMap::new());
        let (mut silence, mut curve): (Option<Silence>, Option<Curve>) = (None, None);
        for (step, raw) in order {
            let time = BEGIN + step * 300;
            let ctx = Context {
                now: time.max(state.utimestamp),
                local_offset_s: 0,
                mute: false,
                settings: &settings,
            };
            let reading = Reading { time, raw: raw.clone(), given_status: None };
            let outcome = process(&agent, &module, &state, &reading, &ctx);
            if outcome.late {
                let curve = curve.get_or_insert_with(|| Curve::new(&state, silence, 0, rows.clone(), true));
                let joined = curve.join(&module, raw, time).unwrap();
                for (at, value) in joined.rows {
                    match value {
                        Some(value) => drop(rows.insert(at, value)),
                        None => assert!(rows.remove(&at).is_some(), "no row at {at:?}"),
                    }
                }
                state.last_try = joined.last_stored.unwrap_or(state.last_try);
                if let Some(number) = joined.newest {
                    state.data = crate::five_decimals(number);
                }
                continue;
            }
            let before = Taken::newest(&state);
            if before.time > 0 && time - before.time > 450 {
                silence = Some(Silence { before, after: Taken::newest(&outcome.state) });
            }
            if let Some((time, value)) = &outcome.row {
                rows.insert((*time, 0), value.clone());
            }
            if let Some(curve) = &mut curve {
                curve.follow(&outcome.state, outcome.row.as_ref().map(|(_, value)| value), module.is_text());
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
    fn an_outage_of_six_hours_leaves_the_curve_that_would_have_been() {
        for kind in ["generic_data", "generic_data_string", "generic_data_inc", "async_data"] {
            for seed in 1..20 {
                let in_time = samples(kind, seed);
                // Steps 10 to 81 are missing. The agent sends its newest report first, then its buffer, and
                // then continues.
                let (before, rest) = in_time.split_at(10);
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
                    assert_eq!(delivered(kind, &order), delivered(kind, &in_time), "{kind} {seed}");
                }
            }
        }
    }

    #[test]
    fn a_late_sample_that_says_what_held_then_needs_no_row() {
        let order =
            [(0, "5"), (4, "5"), (1, "5"), (2, "9"), (3, "5")].map(|(step, raw)| (step, raw.to_owned()));
        let (rows, _) = delivered("generic_data", &order);
        let times: Vec<i64> = rows.keys().map(|at| (at.0 - BEGIN) / 300).collect();
        assert_eq!(times, [0, 2, 3]);
    }
}
