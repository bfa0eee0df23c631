//! A step function over time.

use std::ops::Range;

/// A value for every second of a period that is not empty.
#[derive(Clone, Debug, PartialEq)]
pub struct Timeline<T> {
    period: Range<i64>,
    /// The start of each step, ascending. The first is the period's start, and adjacent values differ.
    steps: Vec<(i64, T)>,
}

impl<T: Copy + PartialEq> Timeline<T> {
    /// Starts with `initial` and applies each change with [`Timeline::set_from`].
    pub fn new(period: &Range<i64>, initial: T, changes: impl IntoIterator<Item = (i64, T)>) -> Timeline<T> {
        let mut timeline = Timeline { period: period.clone(), steps: vec![(period.start, initial)] };
        for (at, value) in changes {
            timeline.set_from(at, value);
        }
        timeline
    }

    /// Sets the value from `at` to the end of the period.
    pub fn set_from(&mut self, at: i64, value: T) {
        if at >= self.period.end {
            return;
        }
        while self.steps.pop_if(|(start, _)| *start >= at).is_some() {}
        if self.steps.last().is_none_or(|(_, last)| *last != value) {
            self.steps.push((at.max(self.period.start), value));
        }
    }

    /// Returns the steps that overlap `range`, clipped to it.
    pub fn spans_in(&self, range: &Range<i64>) -> impl Iterator<Item = (Range<i64>, T)> + use<'_, T> {
        let (from, to) = (range.start, range.end.min(self.period.end));
        let first = self.steps.partition_point(|(start, _)| *start <= from).saturating_sub(1);
        let ends = self.steps[first + 1..].iter().map(|(start, _)| *start).chain([to]);
        let spans = self.steps[first..].iter().zip(ends);
        spans
            .map(move |(&(start, value), end)| (start.max(from)..end.min(to), value))
            .take_while(|(span, _)| !span.is_empty())
    }

    /// Returns all steps.
    pub fn spans(&self) -> impl Iterator<Item = (Range<i64>, T)> + use<'_, T> {
        self.spans_in(&self.period)
    }

    /// Returns the value at a time, unless that is outside the period.
    pub fn value_at(&self, at: i64) -> Option<T> {
        self.spans_in(&(at..at + 1)).next().map(|(_, value)| value)
    }

    pub(crate) fn step_count(&self) -> usize {
        self.steps.len()
    }

    /// Converts each value.
    pub(crate) fn map<R: Copy + PartialEq>(&self, convert: impl Fn(T) -> R) -> Timeline<R> {
        let steps = self.steps.iter().map(|&(start, value)| (start, convert(value)));
        Timeline::new(&self.period, convert(self.steps[0].1), steps)
    }

    /// Merges with a timeline of the same period.
    pub(crate) fn zip<U: Copy + PartialEq, R: Copy + PartialEq>(
        &self,
        other: &Timeline<U>,
        merge: impl Fn(T, U) -> R,
    ) -> Timeline<R> {
        let mut merged = Timeline::new(&self.period, merge(self.steps[0].1, other.steps[0].1), []);
        for (span, value) in self.spans() {
            for (part, other_value) in other.spans_in(&span) {
                merged.set_from(part.start, merge(value, other_value));
            }
        }
        merged
    }
}

impl Timeline<bool> {
    /// Returns a timeline that is true within `ranges`, which may overlap and be in any order.
    pub(crate) fn union(period: &Range<i64>, mut ranges: Vec<Range<i64>>) -> Timeline<bool> {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_unstable_by_key(|range| range.start);
        let (mut timeline, mut end) = (Timeline::new(period, false, []), i64::MIN);
        for range in ranges {
            end = end.max(range.end);
            timeline.set_from(range.start, true);
            timeline.set_from(end, false);
        }
        timeline
    }
}
