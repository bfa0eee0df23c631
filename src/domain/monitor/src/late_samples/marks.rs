//! Decides which punctual samples must be remembered, because late samples may arrive next to them.

use super::{AcceptedSample, is_counter};
use crate::{Agent, Module, ModuleState, Outcome, effective_interval};

/// What the stored rows do not tell about a sample: that it exists although its value was unchanged, and its raw reading.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SampleMark {
    /// The sample's time and reading.
    pub sample: AcceptedSample,
    /// `false` = a counter reading without a value.
    pub has_value: bool,
    /// Whether the previous sample, if there is one, is marked too.
    pub ends_gap: bool,
}

impl SampleMark {
    pub(super) fn newest(state: &ModuleState, ends_gap: bool) -> SampleMark {
        let sample = AcceptedSample::newest(state);
        SampleMark { sample, has_value: sample.time == state.timestamp, ends_gap }
    }
}

/// Finds a module's gaps. It may be reset at any time, which costs at most one needless mark.
#[derive(Clone, Debug, Default)]
pub struct GapTracker {
    /// Whether a counter is known to have had a value since the sample that ended its last gap.
    is_settled: bool,
    last_gap: Option<Box<[SampleMark; 2]>>,
}

impl GapTracker {
    /// Returns the marks to store with the outcome of a punctual sample. There are none while samples arrive at the
    /// module's interval.
    pub fn track(
        &mut self,
        agent: &Agent,
        module: &Module,
        before: &ModuleState,
        outcome: &Outcome,
    ) -> Vec<SampleMark> {
        let (previous, newest) =
            (SampleMark::newest(before, false), SampleMark::newest(&outcome.state, false));
        let elapsed_s = newest.sample.time - previous.sample.time;
        if elapsed_s > i64::from(effective_interval(agent, module)) * 3 / 2 {
            self.is_settled = false;
            let end = SampleMark { ends_gap: true, ..newest };
            if !module.history_data || module.module_type.is_async() {
                return Vec::new();
            }
            if previous.sample.time == 0 {
                return Vec::from_iter(is_counter(module).then_some(end));
            }
            return self.last_gap.insert(Box::new([previous, end])).to_vec();
        }
        if self.is_settled || elapsed_s <= 0 || !newest.has_value {
            return Vec::new();
        }
        // A late reading changes the value at the end of a gap, so the value after that may yet need a row.
        self.is_settled = true;
        Vec::from_iter((outcome.row.is_none() && module.history_data && is_counter(module)).then_some(newest))
    }

    /// Returns the marks of the last gap. They are all that is known during a rolling update, until the database can
    /// store marks.
    pub fn last_gap(&self) -> &[SampleMark] {
        self.last_gap.as_deref().map_or(&[], |marks| marks)
    }
}
