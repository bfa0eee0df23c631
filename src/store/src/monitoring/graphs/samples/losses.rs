//! Decides which lost samples leave a gap, and ends a calculation's current value there. Pure.

use elpis_monitor::graph::MAX_CARRY_OVER_S;
use elpis_monitor::{SampleRun, SampleSink};
use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

/// Returns those of `losses` that are in `range`, or that last into it. `carried_at` is the time of the last sample before
/// it. Without one, an old loss does not count: the samples that ended it may have expired.
pub(super) fn in_effect(losses: &BTreeSet<i64>, carried_at: Option<i64>, range: &Range<i64>) -> Vec<i64> {
    let from = carried_at.map_or(range.start.saturating_sub(MAX_CARRY_OVER_S), |at| at.saturating_add(1));
    losses.range(from..).copied().take_while(|at| *at < range.end).collect()
}

/// A sink, and the starts of the discarded blocks that it has not reached yet, in ascending order.
pub(super) struct WithLosses<S> {
    sink: S,
    losses: VecDeque<i64>,
    start: i64,
    has_gap: bool,
}

impl<S: SampleSink> WithLosses<S> {
    /// `carried_at` is the time of the last sample before `range`, which a loss may have ended already.
    pub(super) fn new(
        sink: S,
        losses: &BTreeSet<i64>,
        carried_at: Option<i64>,
        range: &Range<i64>,
    ) -> WithLosses<S> {
        let losses = in_effect(losses, carried_at, range).into();
        WithLosses { sink, losses, start: range.start, has_gap: false }
    }

    fn advance_to(&mut self, until: i64) {
        while let Some(at) = self.losses.pop_front_if(|at| *at <= until) {
            self.has_gap |= at.max(self.start) < until;
            self.sink.interrupt(at);
        }
    }

    /// Returns the sink, and whether a loss has left a gap. It has not if its samples were imported again.
    pub(super) fn finish(mut self) -> (S, bool) {
        self.advance_to(i64::MAX);
        (self.sink, self.has_gap)
    }
}

impl<S: SampleSink> SampleSink for WithLosses<S> {
    fn push(&mut self, at: i64, value: f64) {
        self.advance_to(at);
        self.sink.push(at, value);
    }

    fn push_run(&mut self, run: &SampleRun) -> bool {
        self.advance_to(run.first.0);
        self.losses.front().is_none_or(|at| *at > run.last.0) && self.sink.push_run(run)
    }

    fn interrupt(&mut self, at: i64) {
        self.advance_to(at);
        self.sink.interrupt(at);
    }

    fn has_overflowed(&self) -> bool {
        self.sink.has_overflowed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::graph::{GraphBuilder, Window};

    #[test]
    fn a_loss_is_a_gap_until_the_next_sample() {
        let graph = |losses: &[i64]| {
            let window = Window::new((1000, 2000), 2000, 10).unwrap();
            let builder = GraphBuilder::new(window, Some((900, 1.0)), None);
            let mut sink =
                WithLosses::new(builder, &losses.iter().copied().collect(), Some(900), &(1000..2000));
            sink.push(1200, 2.0);
            sink.push(1600, 3.0);
            let (builder, has_gap) = sink.finish();
            let graph = builder.finish(None);
            assert_eq!(has_gap, !graph.gaps.is_empty());
            (Vec::from_iter(graph.points().iter().map(|point| (point.from, point.to))), graph.gaps)
        };
        let (points, gaps) = graph(&[950, 1300, 1900]);
        assert_eq!(gaps, [(1000, 1200), (1300, 1600), (1900, 2000)]);
        assert_eq!(points, [(1200, 1300), (1600, 1900)]);
        assert!(
            graph(&[800, 900, 1200, 2000]).1.is_empty(),
            "samples have followed, or the window has ended"
        );
    }

    #[test]
    fn without_an_earlier_sample_only_a_recent_loss_lasts() {
        let losses = BTreeSet::from([-MAX_CARRY_OVER_S - 1, -5]);
        assert_eq!(in_effect(&losses, None, &(0..10)), [-5]);
        assert_eq!(in_effect(&losses, Some(-2 * MAX_CARRY_OVER_S), &(0..10)).len(), 2);
    }
}
