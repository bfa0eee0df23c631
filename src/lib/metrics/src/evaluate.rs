//! Evaluates an expression on one response, with the counters of the previous one.
//!
//! Unlike in PromQL, a comparison does not drop a series, but marks it as [`State::Unmet`]. Every operator passes such
//! series on without using their values, so that any result tells a recovery from a loss of series.

use crate::counters::Counters;
use crate::exposition::{Labels, Sample};
use crate::query::{
    Aggregation, Expr, Grouping, Matcher, Operator, Pairing, Relabeling, Selector, Test, label,
};
use crate::work::{Failure, Work};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The work of finding a label of a series, and of moving each of the others to insert one.
const LOOKUP_UNITS: usize = 100;
const MOVE_UNITS: usize = 2;
/// Maximum size of the labels that a scrape copies from one label or series to another.
const MAX_COPIED_BYTES: usize = 8 << 20;
const AMBIGUOUS: &str = "on() or ignoring() matches several series of one operand; aggregate them first";
const SAME_LABELS: &str = "several series get the same labels; aggregate them first";

/// Whether a series is part of a result. PromQL has only those that are `Met`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    /// A comparison or `unless` has excluded it. Its value only says whether what was compared is defined.
    Unmet,
    /// It stems from a counted group without a match, which is 0.
    Empty,
    Met,
}

/// The value of one series.
#[derive(Clone, Copy)]
pub(crate) struct Point {
    /// `None` = a rate whose counter has no earlier reading.
    pub(crate) value: Option<f64>,
    /// See [`crate::SeriesTraits::members`].
    pub(crate) members: u32,
    pub(crate) state: State,
}

impl Point {
    fn single(value: Option<f64>) -> Point {
        Point { value, members: 0, state: State::Met }
    }

    /// Returns whether it says anything about its source. An idle ratio does, but a gauge that is NaN has failed.
    pub(crate) fn is_measured(self, has_rate: bool) -> bool {
        self.value.is_some_and(|value| has_rate || !value.is_nan())
    }

    /// Joins two series that get the same labels, as those of `state == 1` may. Returns whether `other` prevails.
    fn absorb(&mut self, other: Point, conflict: &str) -> Result<bool, Failure> {
        if self.state.min(other.state) == State::Met {
            return Err(conflict.into());
        }
        let (prevails, members) =
            (other.state > self.state, self.members.max(1).saturating_add(other.members.max(1)));
        *self = Point { members, ..if prevails { other } else { *self } };
        Ok(prevails)
    }
}

/// Series by their labels.
pub(crate) type Vector<'a> = BTreeMap<Labels<'a>, Point>;

pub(crate) enum Value<'a> {
    Scalar(f64),
    Vector(Vector<'a>),
}

impl<'a> Value<'a> {
    pub(crate) fn into_vector(self) -> Vector<'a> {
        match self {
            Value::Scalar(number) => Vector::from([(Labels::new(), Point::single(Some(number)))]),
            Value::Vector(vector) => vector,
        }
    }
}

pub(crate) struct Evaluator<'a> {
    by_metric: HashMap<&'a str, Vec<Sample<'a>>>,
    /// The previous scrape's counters, and the seconds since then.
    previous: Option<(&'a Counters, f64)>,
    unix_time: f64,
    copied_bytes: usize,
    pub(crate) work: Work<'a>,
    pub(crate) counters: Counters,
    /// What has happened since this was last reset.
    pub(crate) trace: Trace<'a>,
}

/// What an evaluation has met besides its result.
#[derive(Default)]
pub(crate) struct Trace<'a> {
    /// Whether a selector has produced a rate.
    pub(crate) has_rate: bool,
    /// Whether rates have been summed.
    pub(crate) has_rate_sum: bool,
    /// Whether a selector has matched the quantile of a summary, which is NaN without observations.
    has_summary: bool,
    /// Whether a selector has matched another series that is NaN or infinite.
    has_undefined_input: bool,
    /// Whether a selector has matched nothing.
    pub(crate) lacks_input: bool,
    /// Whether a comparison has dropped a series.
    pub(crate) has_dropped: bool,
    /// A metric that has several series with the same labels.
    pub(crate) duplicate: Option<&'a str>,
}

impl Trace<'_> {
    /// Returns whether an undefined result may only mean that nothing has happened, as with a ratio of requests.
    pub(crate) fn may_be_idle(&self) -> bool {
        (self.has_rate || self.has_summary) && !self.has_undefined_input
    }
}

impl<'a> Evaluator<'a> {
    pub(crate) fn new(
        samples: Vec<Sample<'a>>,
        previous: Option<(&'a Counters, f64)>,
        unix_time: f64,
        work: Work<'a>,
    ) -> Evaluator<'a> {
        let (mut by_metric, mut samples) = (HashMap::<_, Vec<_>>::new(), samples.into_iter());
        while let Some(name) = samples.as_slice().first().map(|sample| sample.name) {
            let count = samples.as_slice().iter().take_while(|sample| sample.name == name).count();
            by_metric.entry(name).or_default().extend(samples.by_ref().take(count));
        }
        Evaluator {
            by_metric,
            previous,
            unix_time,
            copied_bytes: 0,
            work,
            counters: previous.map(|(counters, _)| counters.successor()).unwrap_or_default(),
            trace: Trace::default(),
        }
    }

    /// Returns the series of the metrics whose names end with `suffix`.
    pub(crate) fn samples_ending_with(&self, suffix: &str) -> impl Iterator<Item = &Sample<'a>> {
        self.by_metric.iter().filter(move |(name, _)| name.ends_with(suffix)).flat_map(|(_, samples)| samples)
    }

    pub(crate) fn evaluate(&mut self, expression: &'a Expr) -> Result<Value<'a>, Failure> {
        let vector: Vector<'a> = match expression {
            Expr::Number(number) => return Ok(Value::Scalar(*number)),
            Expr::Time => return Ok(Value::Scalar(self.unix_time)),
            Expr::Selector(selector) => return self.select(selector).map(Value::Vector),
            Expr::Aggregate(aggregation, grouping, inner) => {
                let mut groups = BTreeMap::<_, Vec<_>>::new();
                let had_rate = std::mem::take(&mut self.trace.has_rate);
                for (labels, point) in self.evaluate(inner)?.into_vector() {
                    groups.entry(grouping.key(labels)).or_default().push(point);
                }
                let has_rate = self.trace.has_rate;
                self.trace.has_rate |= had_rate;
                self.trace.has_rate_sum |= has_rate && *aggregation == Aggregation::Sum;
                let counts_matches = *aggregation == Aggregation::Count && inner.is_condition();
                let reduce = |points: &[Point]| match counts_matches {
                    true => count_matches(points, grouping, has_rate),
                    false => aggregate(*aggregation, points, has_rate),
                };
                groups.into_iter().map(|(labels, points)| (labels, reduce(&points))).collect()
            }
            Expr::Quantile(quantile, inner) => {
                let mut histograms = BTreeMap::<_, Vec<_>>::new();
                let buckets = self.evaluate(inner)?.into_vector();
                let (has_buckets, mut is_closed) = (!buckets.is_empty(), false);
                for (mut labels, count) in buckets {
                    let bound = label(&labels, "le").parse::<f64>().ok().filter(|bound| !bound.is_nan());
                    let bound = bound.ok_or("histogram_quantile needs the label le of a _bucket metric")?;
                    is_closed |= bound == f64::INFINITY;
                    labels.retain(|(name, _)| *name != "le");
                    histograms.entry(labels).or_default().push((bound, count));
                }
                if has_buckets && !is_closed {
                    return Err("histogram_quantile needs the bucket le=\"+Inf\"".into());
                }
                histograms
                    .into_iter()
                    .map(|(labels, buckets)| (labels, quantile_of(*quantile, &buckets)))
                    .collect()
            }
            Expr::Binary(operator, pairing, operands) => {
                let (left, mut right) = (self.evaluate(&operands[0])?, self.evaluate(&operands[1])?);
                // If a comparison only guards a calculation, what it excludes is not measured, so it has not recovered.
                let is_calculation = !expression.is_condition();
                if is_calculation && let Value::Vector(guard) = &mut right {
                    guard.retain(|_, point| point.state != State::Unmet);
                }
                let is_guarded =
                    matches!(operator, Operator::Arithmetic(_)) && !operands[0].selectors().is_empty();
                match self.combine(*operator, pairing, is_guarded, left, right)? {
                    Value::Vector(mut vector) => {
                        if is_calculation {
                            vector.retain(|_, point| {
                                std::mem::replace(&mut point.state, State::Met) != State::Unmet
                            });
                        }
                        vector
                    }
                    scalar @ Value::Scalar(_) => return Ok(scalar),
                }
            }
            Expr::Unless(grouping, operands) => {
                let mut vector = self.evaluate(&operands[0])?.into_vector();
                // It is no fault if there is nothing to exclude.
                let trace = std::mem::take(&mut self.trace);
                let excluded = self.evaluate(&operands[1])?.into_vector();
                let excluded = excluded.into_iter().filter(|(_, point)| point.state == State::Met);
                let excluded: BTreeSet<_> = excluded.map(|(labels, _)| grouping.key(labels)).collect();
                let mut has_dropped = trace.has_dropped;
                for (labels, point) in &mut vector {
                    if excluded.contains(&grouping.key(labels.clone())) {
                        (point.state, has_dropped) = (State::Unmet, true);
                    }
                }
                self.trace =
                    Trace { has_dropped, duplicate: trace.duplicate.or(self.trace.duplicate), ..trace };
                vector
            }
            Expr::Relabel(Relabeling { target, source, pattern }, inner) => {
                let mut vector = Vector::new();
                for (mut labels, point) in self.evaluate(inner)?.into_vector() {
                    let found = self.work.find(pattern, source, label(&labels, source))?;
                    if let Some(value) = found.map(str::to_owned) {
                        self.set_label(&mut labels, target, value)?;
                    }
                    insert_distinct(&mut vector, labels, point, SAME_LABELS)?;
                }
                vector
            }
        };
        vector.keys().try_for_each(|labels| self.work.charge_series(labels, vector.len()))?;
        Ok(Value::Vector(vector))
    }

    fn set_label(&mut self, labels: &mut Labels<'a>, name: &'a str, value: String) -> Result<(), Failure> {
        self.work.charge(LOOKUP_UNITS + MOVE_UNITS * labels.len())?;
        self.copied_bytes += value.len() + size_of::<(&str, String)>();
        if self.copied_bytes > MAX_COPIED_BYTES {
            return Err("the rules copy too many labels; select fewer series".into());
        }
        let index = labels.partition_point(|(own, _)| *own < name);
        if labels.get(index).is_some_and(|(own, _)| *own == name) {
            labels.remove(index);
        }
        if !value.is_empty() {
            labels.insert(index, (name, value.into()));
        }
        Ok(())
    }

    /// If `is_guarded`, only the left operand can make a series unmet. What the right one excludes is dropped.
    fn combine(
        &mut self,
        operator: Operator,
        Pairing { grouping, copied }: &'a Pairing,
        is_guarded: bool,
        left: Value<'a>,
        right: Value<'a>,
    ) -> Result<Value<'a>, Failure> {
        let mut has_dropped = false;
        // `kept` is the operand that a comparison passes on.
        let mut apply = |a: Point, b: Point, kept: Point| {
            let (members, state) = (a.members.saturating_add(b.members), a.state.min(b.state));
            let values = a.value.zip(b.value);
            let unmet = (values.map(|(a, b)| if b.is_nan() { b } else { a }), State::Unmet);
            let (value, state) = match (operator, values) {
                _ if state == State::Unmet => unmet,
                (_, None) => (None, state),
                (Operator::Arithmetic(calculate), Some((a, b))) => match calculate(a, b) {
                    // A group without a match must not make a sum of ratios infinite.
                    value if state == State::Empty && !value.is_finite() => unmet,
                    value => (Some(value), state),
                },
                (Operator::Filter(holds), Some((a, b))) if holds(a, b) => (kept.value, State::Met),
                (Operator::Filter(_), Some(_)) => unmet,
            };
            has_dropped |= state == State::Unmet;
            Point { value, members, state }
        };
        let scalar = |number| Point::single(Some(number));
        let vector = match (left, right) {
            (Value::Scalar(a), Value::Scalar(b)) => {
                let Point { value, state, .. } = apply(scalar(a), scalar(b), scalar(a));
                return Ok(Value::Scalar(value.filter(|_| state == State::Met).unwrap_or(f64::NAN)));
            }
            (Value::Vector(left), Value::Scalar(b)) => {
                left.into_iter().map(|(labels, a)| (labels, apply(a, scalar(b), a))).collect()
            }
            (Value::Scalar(a), Value::Vector(right)) => {
                right.into_iter().map(|(labels, b)| (labels, apply(scalar(a), b, b))).collect()
            }
            (Value::Vector(left), Value::Vector(right)) => {
                let left = if copied.is_some() { left } else { regroup(left, grouping)? };
                let (mut partners, mut vector) = (BTreeMap::new(), Vector::new());
                for (labels, b) in right {
                    match partners.entry(grouping.key(labels.clone())) {
                        Entry::Vacant(entry) => _ = entry.insert((labels, b)),
                        Entry::Occupied(entry) => {
                            let (source, partner): &mut (_, Point) = entry.into_mut();
                            if partner.absorb(b, AMBIGUOUS)? {
                                *source = labels;
                            }
                        }
                    }
                }
                for (mut labels, a) in left {
                    let Some((source, b)) = partners.get(&grouping.key(labels.clone())) else { continue };
                    let point = apply(a, *b, a);
                    if is_guarded && a.state == State::Met && point.state == State::Unmet {
                        continue;
                    }
                    for name in copied.iter().flatten() {
                        self.set_label(&mut labels, name, label(source, name).to_owned())?;
                    }
                    insert_distinct(&mut vector, labels, point, SAME_LABELS)?;
                }
                vector
            }
        };
        self.trace.has_dropped |= has_dropped;
        Ok(Value::Vector(vector))
    }

    pub(crate) fn select(&mut self, selector: &Selector) -> Result<Vector<'a>, Failure> {
        let samples = self.by_metric.get(selector.metric.as_str()).map_or(&[][..], Vec::as_slice);
        let mut vector = Vector::new();
        for sample in samples {
            if !matches_all(&selector.matchers, &sample.labels, &mut self.work)? {
                continue;
            }
            self.work.charge_series(&sample.labels, samples.len())?;
            let is_summary = !label(&sample.labels, "quantile").is_empty();
            self.trace.has_summary |= is_summary;
            self.trace.has_undefined_input |= !is_summary && !sample.value.is_finite();
            let mut value = Some(sample.value);
            if selector.is_rate.unwrap_or(sample.is_counter) {
                self.trace.has_rate = true;
                value = self.counters.record(sample, self.previous);
            }
            if vector.insert(sample.labels.clone(), Point::single(value)).is_some() {
                self.trace.duplicate = Some(sample.name);
            }
        }
        self.trace.lacks_input |= vector.is_empty();
        Ok(vector)
    }
}

fn matches_all(matchers: &[Matcher], labels: &Labels<'_>, work: &mut Work<'_>) -> Result<bool, Failure> {
    for Matcher { label: name, test, is_negated } in matchers {
        work.charge(LOOKUP_UNITS)?;
        let is_match = match test {
            Test::Equals(text) => label(labels, name) == text,
            Test::Matches(regex) => work.find(regex, name, label(labels, name))?.is_some(),
        };
        if is_match == *is_negated {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Combines the points of a group. A series that has only just appeared must not withhold the result of the others.
fn aggregate(aggregation: Aggregation, points: &[Point], has_rate: bool) -> Point {
    let state = points.iter().map(|point| point.state).max().unwrap_or(State::Unmet);
    let used = || points.iter().filter(|point| point.state != State::Unmet || state == State::Unmet);
    let values = || used().filter_map(|point| point.value);
    let sum = || values().reduce(|a, b| a + b);
    let value = match aggregation {
        _ if state == State::Unmet => values().reduce(f64::max),
        // The end of a series is what this measures, so it has no members.
        Aggregation::Count => return Point::single(Some(points.len() as f64)),
        Aggregation::Sum => sum(),
        Aggregation::Avg => sum().map(|sum| sum / values().count() as f64),
        Aggregation::Min => values().reduce(f64::min),
        Aggregation::Max => values().reduce(f64::max),
    };
    let members = points.iter().filter(|point| point.is_measured(has_rate)).map(|point| point.members.max(1));
    Point { value, members: members.fold(0, u32::saturating_add), state }
}

/// Counts the points of a group that meet a condition.
fn count_matches(points: &[Point], grouping: &Grouping, has_rate: bool) -> Point {
    let count = points.iter().filter(|point| point.state == State::Met && point.value.is_some()).count();
    // Without any defined value to compare, the count is as undefined.
    let compared = points.iter().filter_map(|point| point.value).reduce(f64::max);
    let value = compared.map(|max| if max.is_nan() { max } else { count as f64 });
    let state = if count > 0 || value.is_none() || grouping.is_total() { State::Met } else { State::Empty };
    Point { value, state, ..aggregate(Aggregation::Max, points, has_rate) }
}

/// Returns a quantile of buckets with their upper bounds. Each bucket is a sum of the same histograms.
fn quantile_of(quantile: f64, buckets: &[(f64, Point)]) -> Point {
    let members = buckets.iter().map(|(_, count)| count.members).max().unwrap_or(0);
    let state = buckets.iter().map(|(_, count)| count.state).max().unwrap_or(State::Unmet);
    let used = buckets.iter().filter(|(_, count)| count.state != State::Unmet);
    let counts: Option<Vec<(f64, f64)>> = used.map(|(bound, count)| Some((*bound, count.value?))).collect();
    let value = counts.map(|counts| if state == State::Unmet { 0.0 } else { estimate(quantile, counts) });
    Point { value, members, state }
}

/// Estimates a quantile from the upper bounds and cumulative counts of buckets, by linear interpolation within a bucket.
fn estimate(quantile: f64, mut buckets: Vec<(f64, f64)>) -> f64 {
    buckets.sort_by(|a, b| a.0.total_cmp(&b.0));
    let [_, .., (f64::INFINITY, total)] = buckets[..] else { return f64::NAN };
    let rank = quantile * total;
    let mut below = None;
    for (bound, count) in buckets {
        if count >= rank && count > 0.0 {
            let (lower, before) = below.unwrap_or((bound.min(0.0), 0.0));
            return if bound.is_finite() {
                lower + (bound - lower) * (rank - before) / (count - before)
            } else {
                lower
            };
        }
        below = Some((bound, count));
    }
    f64::NAN
}

fn insert_distinct<'a>(
    vector: &mut Vector<'a>,
    labels: Labels<'a>,
    point: Point,
    conflict: &str,
) -> Result<(), Failure> {
    match vector.entry(labels) {
        Entry::Vacant(entry) => _ = entry.insert(point),
        Entry::Occupied(entry) => _ = entry.into_mut().absorb(point, conflict)?,
    }
    Ok(())
}

fn regroup<'a>(vector: Vector<'a>, pairing: &Grouping) -> Result<Vector<'a>, Failure> {
    let mut regrouped = Vector::new();
    for (labels, point) in vector {
        insert_distinct(&mut regrouped, pairing.key(labels), point, AMBIGUOUS)?;
    }
    Ok(regrouped)
}
