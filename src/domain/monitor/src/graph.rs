//! Builds a module's graph from its stored samples by aggregating a time window into buckets. Each value
//! lasts until the next sample.

mod histogram;

use crate::{SampleRun, SampleSink, UNCHANGED_STORE_INTERVAL_S};
use histogram::Histogram;
use serde::Serialize;

/// Maximum age, in seconds, of a value that is carried into the start of a window.
pub const MAX_CARRY_OVER_S: i64 = 48 * 3600;
/// Maximum length of a window in seconds: five years.
pub const MAX_WINDOW_S: i64 = 5 * 366 * 86_400;
/// Maximum number of points in a graph.
pub const MAX_POINTS: u32 = 5000;

/// The requested time range `[from, to)` in Unix seconds, divided into buckets of equal length. There is no
/// data after `now`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    from: i64,
    to: i64,
    now: i64,
    buckets: i64,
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
        if to.saturating_sub(from) > MAX_WINDOW_S {
            return Err(format!(
                "the range from {from} to {to} is longer than five years; choose a later start or an \
                 earlier end"
            ));
        }
        if !(1..=MAX_POINTS).contains(&points) {
            return Err(format!("cannot draw {points} points; choose 1 to {MAX_POINTS}"));
        }
        Ok(Window { from, to, now, buckets: i64::from(points).min(to - from) })
    }

    /// Returns the start and the end, in Unix seconds.
    pub fn span(&self) -> (i64, i64) {
        (self.from, self.to)
    }

    /// Returns the end of the available data: the end of the window, or `now` if that is earlier.
    fn data_end(&self) -> i64 {
        self.to.min(self.now).max(self.from)
    }

    fn bucket_start(&self, bucket: i64) -> i64 {
        self.from + bucket * (self.to - self.from) / self.buckets
    }

    fn bucket_at(&self, at: i64) -> i64 {
        ((at - self.from + 1) * self.buckets - 1) / (self.to - self.from)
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
    pub buckets: Vec<Point>,
    /// The individual samples, if there are no more of them than buckets.
    pub samples: Option<Vec<Point>>,
    /// Gaps in the data that are longer than compression explains, in ascending order.
    pub gaps: Vec<(i64, i64)>,
    /// The value at the window's end.
    pub last: Option<f64>,
    /// The time-weighted 95th percentile.
    pub p95: Option<f64>,
}

impl Graph {
    /// Returns the points to draw: the individual samples if they fit, otherwise the buckets.
    pub fn points(&self) -> &[Point] {
        self.samples.as_deref().unwrap_or(&self.buckets)
    }
}

/// The bucket that is being filled.
#[derive(Debug, Default)]
struct Bucket {
    since: Option<i64>,
    seconds: i64,
    min: f64,
    mean: f64,
    max: f64,
}

impl Bucket {
    fn include(&mut self, at: i64, value: f64) {
        if self.since.is_none() {
            *self = Bucket { since: Some(at), seconds: 0, min: value, mean: value, max: value };
        }
        (self.min, self.max) = (self.min.min(value), self.max.max(value));
    }

    fn add_span(&mut self, at: i64, value: f64, seconds: i64) {
        self.include(at, value);
        self.seconds += seconds;
        let share = seconds as f64 / self.seconds as f64;
        // Keep a running average rather than a sum, which could overflow for extreme values.
        self.mean = (self.mean * (1.0 - share) + value * share).clamp(self.min, self.max);
    }
}

/// Builds a graph from a stream of samples, so that they never have to be in memory all at once.
#[derive(Debug)]
pub struct GraphBuilder {
    window: Window,
    interval_s: Option<i64>,
    carried: Option<f64>,
    current: Option<(i64, f64)>,
    /// Whether the samples since `at` are lost.
    is_interrupted: bool,
    /// The time up to which values have been aggregated.
    at: i64,
    bucket: i64,
    open_bucket: Bucket,
    /// `None` if the percentile is not needed.
    histogram: Option<Histogram>,
    /// The individual samples, with NaN where lost ones begin; `None` once there are too many.
    samples: Option<Vec<(i64, f64)>>,
    graph: Graph,
}

impl GraphBuilder {
    /// Creates a builder. `before` is the last sample before the window. `interval_s` is the interval of a
    /// module that reports regularly and whose unchanged values are not stored; for such a module, no sample
    /// for a day plus two intervals is a gap.
    pub fn new(window: Window, before: Option<(i64, f64)>, interval_s: Option<i64>) -> GraphBuilder {
        let current = before.filter(|(at, _)| *at >= window.from - MAX_CARRY_OVER_S);
        GraphBuilder {
            window,
            interval_s,
            carried: current.map(|(_, value)| value),
            current,
            is_interrupted: false,
            at: window.from,
            bucket: 0,
            open_bucket: Bucket::default(),
            histogram: Some(Histogram::default()),
            samples: Some(Vec::new()),
            graph: Graph::default(),
        }
    }

    /// Omits the percentile, which is the only result that needs every sample.
    #[must_use]
    pub fn without_percentile(self) -> GraphBuilder {
        GraphBuilder { histogram: None, ..self }
    }

    /// Adds the next sample. Samples must be in ascending order of time.
    pub fn push(&mut self, at: i64, value: f64) {
        if at < self.at || at > self.window.data_end() || at >= self.window.to {
            return;
        }
        self.advance_to(at);
        self.current = Some((at, value));
        self.open_bucket.include(at, value);
        let max_samples = self.window.buckets;
        self.samples = self.samples.take().filter(|samples| (samples.len() as i64) < max_samples);
        if let Some(samples) = &mut self.samples {
            samples.push((at, value));
        }
    }

    /// Aggregates the current value up to the time `until`.
    fn advance_to(&mut self, until: i64) {
        if std::mem::take(&mut self.is_interrupted) && self.at < until {
            self.graph.gaps.push((self.at, until));
        }
        if let Some((since, value)) = self.current {
            let gap_start = self
                .interval_s
                .map_or(i64::MAX, |interval| since + UNCHANGED_STORE_INTERVAL_S + 2 * interval);
            if until > gap_start {
                self.graph.gaps.push((gap_start.max(self.window.from), until));
            }
            if let Some(histogram) = &mut self.histogram {
                histogram.add(value, until.min(gap_start) - self.at);
            }
        }
        while self.at < until {
            let edge = self.window.bucket_start(self.bucket + 1);
            let next = edge.min(until);
            if let Some((_, value)) = self.current {
                self.open_bucket.add_span(self.at, value, next - self.at);
            }
            self.at = next;
            if next == edge {
                self.close_bucket();
            }
        }
    }

    fn close_bucket(&mut self) {
        self.bucket += 1;
        let Bucket { since, min, mean, max, .. } = std::mem::take(&mut self.open_bucket);
        self.graph.buckets.extend(since.map(|from| Point { from, to: self.at, min, mean, max }));
    }

    /// Returns the finished graph. `after` is the first sample at or after the window's end; it is used as
    /// the last value if it arrived within one interval.
    pub fn finish(mut self, after: Option<(i64, f64)>) -> Graph {
        self.advance_to(self.window.data_end());
        self.close_bucket();
        let (Window { to, now, .. }, end) = (self.window, self.window.data_end());
        let near = |at: i64| at <= now && at - to <= self.interval_s.unwrap_or(0);
        let next = after.filter(|(at, _)| near(*at));
        let last = next.or(self.current).filter(|_| now >= to).map(|(_, value)| value);
        let samples = self.samples.map(|mut samples| {
            let carried =
                self.carried.filter(|_| samples.first().is_none_or(|(at, _)| *at > self.window.from));
            samples.splice(..0, carried.map(|value| (self.window.from, value)));
            let ends = samples.iter().skip(1).map(|(at, _)| *at).chain([end]);
            let known = samples.iter().zip(ends).filter(|((_, value), _)| !value.is_nan());
            known.map(|((at, value), to)| Point::flat((*at, to), *value)).collect()
        });
        let p95 = self.histogram.and_then(|histogram| histogram.percentile(0.95));
        Graph { samples, last, p95, ..self.graph }
    }
}

impl SampleSink for GraphBuilder {
    fn push(&mut self, at: i64, value: f64) {
        GraphBuilder::push(self, at, value);
    }

    fn push_run(&mut self, run: &SampleRun) -> bool {
        let (from, to, seconds) = (run.first.0, run.last.0, run.seconds());
        let is_in_one_bucket = from >= self.at
            && to < self.window.data_end()
            && self.window.bucket_at(from) == self.window.bucket_at(to);
        if !is_in_one_bucket || seconds == 0 || self.histogram.is_some() || self.samples.is_some() {
            return false;
        }
        self.advance_to(from);
        self.open_bucket.include(from, run.min);
        self.open_bucket.include(from, run.max);
        let mean = (run.weighted_sum / seconds as f64).max(run.min).min(run.max);
        self.open_bucket.add_span(from, mean, seconds);
        (self.at, self.current) = (to, Some(run.last));
        true
    }

    fn interrupt(&mut self, at: i64) {
        if at > self.window.data_end() || at >= self.window.to {
            return;
        }
        self.advance_to(at.max(self.at));
        if let Some(samples) = &mut self.samples {
            samples.push((self.at, f64::NAN));
        }
        (self.current, self.is_interrupted) = (None, true);
    }
}

/// Builds the graph of a text module: the number of samples in each bucket up to now.
#[derive(Debug)]
pub struct CountGraphBuilder {
    window: Window,
    counts: Vec<u32>,
}

impl CountGraphBuilder {
    /// Creates a builder with all counts at zero.
    pub fn new(window: Window) -> CountGraphBuilder {
        let buckets = if window.now < window.from {
            0
        } else {
            window.bucket_at(window.data_end().min(window.to - 1)) + 1
        };
        CountGraphBuilder { window, counts: vec![0; usize::try_from(buckets).unwrap_or(0)] }
    }

    /// Counts a sample at this time.
    pub fn push(&mut self, at: i64) {
        if at >= self.window.from
            && at < self.window.to
            && let Ok(bucket) = usize::try_from(self.window.bucket_at(at))
            && let Some(count) = self.counts.get_mut(bucket)
        {
            *count += 1;
        }
    }

    /// Returns the finished graph, with one point per bucket.
    pub fn finish(self) -> Graph {
        let window = self.window;
        let point = |(bucket, count): (i64, &u32)| {
            Point::flat((window.bucket_start(bucket), window.bucket_start(bucket + 1)), f64::from(*count))
        };
        Graph { buckets: (0..).zip(&self.counts).map(point).collect(), ..Graph::default() }
    }
}

/// Returns the periods in which a module was unknown. They are derived from its status events (time and type,
/// ascending; those before the window give the initial status) and from the gaps in its data, because events
/// are retained for days but samples for years.
pub fn unknown_periods(
    events: &[(i64, String)],
    gaps: &[(i64, i64)],
    (from, to): (i64, i64),
) -> Vec<(i64, i64)> {
    let mut spans = gaps.to_vec();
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
    let mut merged: Vec<(i64, i64)> = Vec::new();
    for (begin, end) in spans.into_iter().map(|(begin, end)| (begin.max(from), end.min(to))) {
        match merged.last_mut() {
            Some(last) if begin <= last.1 => last.1 = last.1.max(end),
            _ => merged.push((begin, end)),
        }
    }
    merged
}

#[cfg(test)]
mod tests;
