//! Builds a module's graph from its stored samples by aggregating a time window into buckets. Each value
//! lasts until the next sample.

mod histogram;

use histogram::Spread;
use serde::Serialize;

/// Maximum age, in seconds, of a value that is carried into the start of a window.
pub const CARRY_S: i64 = 48 * 3600;
/// Seconds for which compression omits unchanged values.
const COMPRESSED_S: i64 = 86_400;
/// Maximum length of a window in seconds: five years.
pub const LONGEST_S: i64 = 5 * 366 * 86_400;
/// Maximum number of points in a graph.
pub const MOST_POINTS: u32 = 5000;

/// The requested time range `[from, to)` in Unix seconds, divided into buckets of equal length. There is no
/// data after `now`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    from: i64,
    to: i64,
    now: i64,
    parts: i64,
}

impl Window {
    /// Creates a window with at most `points` buckets.
    ///
    /// # Errors
    /// If the range is empty, starts before 1970 or is too long, or `points` is out of range.
    pub fn new((from, to): (i64, i64), now: i64, points: u32) -> Result<Window, String> {
        if from < 0 || to <= from {
            return Err(format!(
                "the start ({from}) must be before the end ({to}), both in Unix seconds; choose an \
                 earlier start"
            ));
        }
        if to.saturating_sub(from) > LONGEST_S {
            return Err(format!(
                "the range from {from} to {to} is longer than five years; choose a later start or an \
                 earlier end"
            ));
        }
        if !(1..=MOST_POINTS).contains(&points) {
            return Err(format!("cannot draw {points} points; choose 1 to {MOST_POINTS}"));
        }
        Ok(Window { from, to, now, parts: i64::from(points).min(to - from) })
    }

    /// Returns the start and the end, in Unix seconds.
    pub fn span(&self) -> (i64, i64) {
        (self.from, self.to)
    }

    /// Returns the end of the available data: the end of the window, or `now` if that is earlier.
    fn end(&self) -> i64 {
        self.to.min(self.now).max(self.from)
    }

    fn edge(&self, part: i64) -> i64 {
        self.from + part * (self.to - self.from) / self.parts
    }

    fn part(&self, at: i64) -> i64 {
        ((at - self.from + 1) * self.parts - 1) / (self.to - self.from)
    }
}

/// The values of a module during one time span.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Point {
    /// Start, in Unix seconds.
    pub from: i64,
    /// End, in Unix seconds; equal to `from` for a value that was replaced within the same second.
    pub to: i64,
    /// The minimum value.
    pub min: f64,
    /// The average, weighted by how long each value lasted.
    pub mean: f64,
    /// The maximum value.
    pub max: f64,
}

impl Point {
    fn flat((from, to): (i64, i64), value: f64) -> Point {
        Point { from, to, min: value, mean: value, max: value }
    }
}

/// A module's history within a window.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Graph {
    /// The window's buckets, starting with the first known value.
    pub parts: Vec<Point>,
    /// The individual samples, if there are no more of them than buckets.
    pub samples: Option<Vec<Point>>,
    /// Gaps in the data that are longer than compression explains, in ascending order.
    pub silent: Vec<(i64, i64)>,
    /// The value at the window's end.
    pub last: Option<f64>,
    /// The time-weighted 95th percentile.
    pub p95: Option<f64>,
}

impl Graph {
    /// Returns the points to draw: the individual samples if they fit, otherwise the buckets.
    pub fn points(&self) -> &[Point] {
        self.samples.as_deref().unwrap_or(&self.parts)
    }
}

/// The bucket that is being filled.
#[derive(Debug, Default)]
struct Part {
    since: Option<i64>,
    seconds: i64,
    min: f64,
    mean: f64,
    max: f64,
}

impl Part {
    fn touch(&mut self, at: i64, value: f64) {
        if self.since.is_none() {
            *self = Part { since: Some(at), seconds: 0, min: value, mean: value, max: value };
        }
        (self.min, self.max) = (self.min.min(value), self.max.max(value));
    }

    fn hold(&mut self, at: i64, value: f64, seconds: i64) {
        self.touch(at, value);
        self.seconds += seconds;
        let share = seconds as f64 / self.seconds as f64;
        // Keep a running average rather than a sum, which could overflow for extreme values.
        self.mean = (self.mean * (1.0 - share) + value * share).clamp(self.min, self.max);
    }
}

/// Builds a graph from a stream of samples, so that they never have to be in memory all at once.
#[derive(Debug)]
pub struct Fold {
    window: Window,
    interval_s: Option<i64>,
    carried: Option<f64>,
    held: Option<(i64, f64)>,
    /// The time up to which values have been aggregated.
    at: i64,
    part: i64,
    open: Part,
    spread: Spread,
    /// The individual samples; `None` once there are too many.
    samples: Option<Vec<(i64, f64)>>,
    graph: Graph,
}

impl Fold {
    /// Creates a builder. `before` is the last sample before the window. `interval_s` is the interval of a
    /// module that reports regularly and whose unchanged values are not stored; for such a module, no sample
    /// for a day plus two intervals is a gap.
    pub fn new(window: Window, before: Option<(i64, f64)>, interval_s: Option<i64>) -> Fold {
        let held = before.filter(|(at, _)| *at >= window.from - CARRY_S);
        Fold {
            window,
            interval_s,
            carried: held.map(|(_, value)| value),
            held,
            at: window.from,
            part: 0,
            open: Part::default(),
            spread: Spread::default(),
            samples: Some(Vec::new()),
            graph: Graph::default(),
        }
    }

    /// Adds the next sample. Samples must be in ascending order of time.
    pub fn take(&mut self, at: i64, value: f64) {
        if at < self.at || at > self.window.end() || at >= self.window.to {
            return;
        }
        self.hold(at);
        self.held = Some((at, value));
        self.open.touch(at, value);
        let most = self.window.parts;
        self.samples = self.samples.take().filter(|samples| (samples.len() as i64) < most);
        if let Some(samples) = &mut self.samples {
            samples.push((at, value));
        }
    }

    /// Aggregates the current value up to the time `until`.
    fn hold(&mut self, until: i64) {
        if let Some((since, value)) = self.held {
            let silent = self.interval_s.map_or(i64::MAX, |interval| since + COMPRESSED_S + 2 * interval);
            if until > silent {
                self.graph.silent.push((silent.max(self.window.from), until));
            }
            self.spread.add(value, until.min(silent) - self.at);
        }
        while self.at < until {
            let edge = self.window.edge(self.part + 1);
            let next = edge.min(until);
            if let Some((_, value)) = self.held {
                self.open.hold(self.at, value, next - self.at);
            }
            self.at = next;
            if next == edge {
                self.close();
            }
        }
    }

    fn close(&mut self) {
        self.part += 1;
        let Part { since, min, mean, max, .. } = std::mem::take(&mut self.open);
        self.graph.parts.extend(since.map(|from| Point { from, to: self.at, min, mean, max }));
    }

    /// Returns the finished graph. `after` is the first sample at or after the window's end; it is used as
    /// the last value if it arrived within one interval.
    pub fn end(mut self, after: Option<(i64, f64)>) -> Graph {
        self.hold(self.window.end());
        self.close();
        let (Window { to, now, .. }, end) = (self.window, self.window.end());
        let near = |at: i64| at <= now && at - to <= self.interval_s.unwrap_or(0);
        let next = after.filter(|(at, _)| near(*at));
        let last = next.or(self.held).filter(|_| now >= to).map(|(_, value)| value);
        let samples = self.samples.map(|mut samples| {
            let carried =
                self.carried.filter(|_| samples.first().is_none_or(|(at, _)| *at > self.window.from));
            samples.splice(..0, carried.map(|value| (self.window.from, value)));
            let ends = samples.iter().skip(1).map(|(at, _)| *at).chain([end]);
            samples.iter().zip(ends).map(|((at, value), to)| Point::flat((*at, to), *value)).collect()
        });
        Graph { samples, last, p95: self.spread.percentile(0.95), ..self.graph }
    }
}

/// Builds the graph of a text module: the number of samples in each bucket up to now.
#[derive(Debug)]
pub struct Count {
    window: Window,
    found: Vec<u32>,
}

impl Count {
    /// Creates a builder with all counts at zero.
    pub fn new(window: Window) -> Count {
        let parts =
            if window.now < window.from { 0 } else { window.part(window.end().min(window.to - 1)) + 1 };
        Count { window, found: vec![0; usize::try_from(parts).unwrap_or(0)] }
    }

    /// Counts a sample at this time.
    pub fn take(&mut self, at: i64) {
        if at >= self.window.from
            && at < self.window.to
            && let Ok(part) = usize::try_from(self.window.part(at))
            && let Some(found) = self.found.get_mut(part)
        {
            *found += 1;
        }
    }

    /// Returns the finished graph, with one point per bucket.
    pub fn end(self) -> Graph {
        let window = self.window;
        let point = |(part, found): (i64, &u32)| {
            Point::flat((window.edge(part), window.edge(part + 1)), f64::from(*found))
        };
        Graph { parts: (0..).zip(&self.found).map(point).collect(), ..Graph::default() }
    }
}

/// Returns the periods in which a module was unknown. They are derived from its status events (time and type,
/// ascending; those before the window give the initial status) and from the gaps in its data, because events
/// are retained for days but samples for years.
pub fn unknown(events: &[(i64, String)], silent: &[(i64, i64)], (from, to): (i64, i64)) -> Vec<(i64, i64)> {
    let mut spans = silent.to_vec();
    let mut since = None;
    for (at, kind) in events.iter().filter(|(at, _)| *at < to) {
        match (kind == "going_unknown", since) {
            (true, None) => since = Some(*at),
            (false, Some(begin)) => {
                since = None;
                spans.push((begin, *at));
            }
            _ => {}
        }
    }
    spans.extend(since.map(|begin| (begin, to)));
    spans.retain(|(begin, end)| *end > from && *begin < to);
    spans.sort_unstable();
    let mut joined: Vec<(i64, i64)> = Vec::new();
    for (begin, end) in spans.into_iter().map(|(begin, end)| (begin.max(from), end.min(to))) {
        match joined.last_mut() {
            Some(last) if begin <= last.1 => last.1 = last.1.max(end),
            _ => joined.push((begin, end)),
        }
    }
    joined
}

#[cfg(test)]
mod tests;
