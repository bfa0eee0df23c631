//! The interface between stored numeric samples and the calculations that consume them.

/// A summary of consecutive samples of one module, which span less than a day.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SampleRun {
    /// The time and value of the first sample.
    pub first: (i64, f64),
    /// The time and value of the last sample.
    pub last: (i64, f64),
    /// The lowest value.
    pub min: f64,
    /// The highest value.
    pub max: f64,
    /// The sum of each value but the last, times the seconds until the next sample. It is finite.
    pub weighted_sum: f64,
}

impl SampleRun {
    /// Returns the time from the first sample to the last.
    pub fn seconds(&self) -> i64 {
        self.last.0 - self.first.0
    }
}

/// A calculation that receives one module's samples in ascending order of time.
pub trait SampleSink {
    /// Adds the next sample.
    fn push(&mut self, at: i64, value: f64);

    /// Adds the next samples at once. If the result depends on the individual samples, changes nothing and returns false.
    fn push_run(&mut self, _run: &SampleRun) -> bool {
        false
    }

    /// Ends the current value, because the samples from this time until the next one are lost. The time may be before
    /// the calculation's period.
    fn interrupt(&mut self, at: i64);

    /// Returns whether the sink has received more samples than it can hold, so that reading can stop.
    fn has_overflowed(&self) -> bool {
        false
    }
}
