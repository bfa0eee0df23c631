//! Derives increases from the readings of a polled counter (docs/reference/monitoring.md, "Counters").
//!
//! Only the readings are used. Plugins state neither a width nor an uptime, and a device's uptime reveals neither a cleared
//! counter nor a bad reading. A reading that does not fit the recent rates is held until the next one explains it.

#[cfg(test)]
mod tests;

const RANGE_32: f64 = (1_u64 << 32) as f64;
const RANGE_64: f64 = RANGE_32 * RANGE_32;
/// A restart rarely happens this close to the end of the 32-bit range, and one interval rarely uses all but this much.
const MARGIN_32: f64 = RANGE_32 / 16.0;
/// From here on, an `f64` cannot hold every integer.
const EXACT_LIMIT: f64 = (1_u64 << 53) as f64;
/// An increase up to this size is never held, so that an idle error counter alerts at once.
const SMALL_INCREASE: f64 = 10_000.0;
/// A rate that exceeds the recent peak by more than this factor needs confirmation.
const JUMP_FACTOR: f64 = 10.0;
/// Rates within this factor are similar. It bounds the error if a restart is mistaken for a wrap.
const SIMILAR_FACTOR: f64 = 1.5;
/// The share of the peak that remains after each reading.
const PEAK_DECAY: f64 = 0.9;
/// The same for the long-term peak, which halves in about 700 readings.
const LONG_PEAK_DECAY: f64 = 0.999;
/// The bytes per second of a 1.6 Tbit/s port. A single interval with a higher rate is a change of counter, not a burst.
const MAX_BURST_RATE: f64 = 2e11;

/// A reading of a counter.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Point {
    value: f64,
    /// What `value` has lost by rounding; `None` = nothing, or unknown.
    remainder: Option<i16>,
    time: i64,
}

impl Point {
    /// Returns the reading whose text was parsed as `value`.
    pub(crate) fn new(text: &str, value: f64, time: i64) -> Point {
        let exact = if value < EXACT_LIMIT { None } else { text.trim().parse::<u64>().ok() };
        let remainder = exact.and_then(|exact| i16::try_from(i128::from(exact) - value as i128).ok());
        Point { value, remainder, time }
    }

    /// Returns the step to a later reading, or `None` if that is lower and no wrap can explain it.
    fn step_to(self, to: Point) -> Option<Step> {
        let seconds = (to.time - self.time) as f64;
        let correction = match (self.remainder, to.remainder) {
            (None, Some(_)) if self.value == to.value => 0.0,
            (from, to) => f64::from(to.unwrap_or(0)) - f64::from(from.unwrap_or(0)),
        };
        let increase_with = |range: f64| range - self.value + to.value + correction;
        if increase_with(0.0) >= 0.0 {
            return Some(Step { increase: increase_with(0.0), seconds, is_wrap: false });
        }
        let increase = increase_with(if self.value < RANGE_32 { RANGE_32 } else { RANGE_64 });
        let are_integers = self.value.fract() == 0.0 && to.value.fract() == 0.0;
        (are_integers && increase > 0.0 && increase < EXACT_LIMIT).then_some(Step {
            increase,
            seconds,
            is_wrap: true,
        })
    }

    /// Returns whether devices send this value when they have none.
    fn is_placeholder(self) -> bool {
        self.value == 0.0 || self.value == RANGE_32 - 1.0
    }
}

/// The increase between two readings.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Step {
    pub(crate) increase: f64,
    seconds: f64,
    is_wrap: bool,
}

impl Step {
    /// Returns the increase per second.
    pub(crate) fn rate(self) -> f64 {
        self.increase / self.seconds
    }

    /// Returns whether the step is credible for a counter that has reached the rate `peak`.
    fn fits(self, peak: f64) -> bool {
        let factor = if self.is_wrap && self.increase > MARGIN_32 { SIMILAR_FACTOR } else { JUMP_FACTOR };
        self.increase <= SMALL_INCREASE || self.rate() <= factor * peak
    }

    fn is_small_decrease(self) -> bool {
        self.is_wrap && self.increase > RANGE_32 - MARGIN_32
    }

    /// Returns whether both steps show the same rate. Two small decreases look like wraps, but do not count.
    fn agrees_with(self, other: Step) -> bool {
        !self.is_small_decrease()
            && self.rate().max(other.rate()) <= SIMILAR_FACTOR * self.rate().min(other.rate())
    }
}

/// What became of a reading.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Verdict {
    /// It is the new base.
    Accepted(Step),
    /// The next reading decides.
    Held,
    /// It is held, and the reading before it was discarded.
    Erratic,
}

/// What is known about a polled counter. It is not stored: a new owner resumes from the base and the module's value.
#[derive(Clone, Debug, PartialEq)]
pub struct PolledCounter {
    /// The last accepted reading.
    base: Point,
    /// The last rate; `None` = there was none yet.
    rate: Option<f64>,
    peak: f64,
    long_peak: f64,
    /// The held reading, and the step to it from the reading before.
    held: Option<(Point, Option<Step>)>,
    /// While the counter is 0: the value that it had before.
    before_zero: Option<f64>,
}

impl PolledCounter {
    /// Starts from a reading, and from the rate that led to it.
    pub(crate) fn new(base: Point, rate: Option<f64>) -> PolledCounter {
        let peak = rate.unwrap_or(0.0);
        PolledCounter { base, rate, peak, long_peak: peak, held: None, before_zero: None }
    }

    /// Returns the value and the time of the last accepted reading.
    pub(crate) fn base(&self) -> (f64, i64) {
        (self.base.value, self.base.time)
    }

    /// Returns the time of the last reading, even if that is held.
    pub(crate) fn last_time(&self) -> i64 {
        self.held.map_or(self.base.time, |(held, _)| held.time)
    }

    /// Makes the held reading the base if `next` continues from it. Returns the increase up to the held reading, if that is
    /// known. Call this before [`Self::read`].
    pub(crate) fn confirm(&mut self, next: Point) -> Option<Step> {
        let (held, arrival) = self.held?;
        let onward = held.step_to(next)?;
        let skipping = self.base.step_to(next);
        let is_steady = arrival.is_some_and(|step| step.agrees_with(onward))
            && !held.is_placeholder()
            && !skipping.is_some_and(|step| step.fits(self.peak));
        let distance = |step: Step| (step.rate() - self.rate.unwrap_or(0.0)).abs();
        let step = if is_steady {
            arrival
        } else if let Some(step) = self.burst_with_wrap(held, onward).filter(|_| !next.is_placeholder()) {
            Some(step)
        } else if held.value > self.base.value && !onward.is_wrap {
            self.base.step_to(held).filter(|jump| jump.fits(onward.rate()) || self.is_burst(held, *jump))
        } else if skipping.is_some_and(|step| distance(step) <= distance(onward))
            || (onward.is_wrap && !onward.fits(self.peak))
        {
            return None;
        } else {
            let peak = self.peak.max(onward.rate());
            let seconds = (held.time - self.base.time) as f64;
            let restart = Step { increase: held.value, seconds, is_wrap: false };
            let restart = Some(restart).filter(|step| (0.0..=SIMILAR_FACTOR * peak).contains(&step.rate()));
            self.base.step_to(held).filter(|step| step.fits(peak)).or(restart)
        };
        self.accept(held, step);
        step
    }

    /// Accepts or holds a reading, which must be later than all others.
    pub(crate) fn read(&mut self, next: Point) -> Verdict {
        let is_credible = |step: &Step| match self.rate {
            _ if next.is_placeholder() && next.value != self.base.value => false,
            None if !step.is_wrap => step.increase <= self.base.value.max(SMALL_INCREASE),
            _ => step.fits(self.peak),
        };
        if let Some(step) = self.base.step_to(next).filter(is_credible) {
            self.accept(next, Some(step));
            return Verdict::Accepted(step);
        }
        let (previous, verdict) =
            self.held.map_or((self.base, Verdict::Held), |(held, _)| (held, Verdict::Erratic));
        self.held = Some((next, previous.step_to(next)));
        verdict
    }

    /// Returns the step to `held` if it or the next one wraps, and the counter has reached such rates before. Bursts across a
    /// wrap are then far more common than restarts.
    fn burst_with_wrap(&self, held: Point, onward: Step) -> Option<Step> {
        let is_usual =
            |step: Step| !step.is_small_decrease() && step.rate() <= SIMILAR_FACTOR * self.long_peak;
        let step = self.base.step_to(held).filter(|step| step.is_wrap || onward.is_wrap)?;
        (!held.is_placeholder() && is_usual(step) && is_usual(onward)).then_some(step)
    }

    /// Returns whether a jump that lasted one interval was counted. Otherwise the base was wrong.
    fn is_burst(&self, to: Point, jump: Step) -> bool {
        let has_returned = self.before_zero.is_some_and(|before| (before..2.0 * before).contains(&to.value));
        self.rate.is_some() && !has_returned && jump.rate() <= MAX_BURST_RATE
    }

    fn accept(&mut self, point: Point, step: Option<Step>) {
        self.before_zero = (point.value == 0.0).then(|| self.before_zero.unwrap_or(self.base.value));
        (self.base, self.held) = (point, None);
        if let Some(step) = step {
            (self.rate, self.peak) = (Some(step.rate()), step.rate().max(self.peak * PEAK_DECAY));
            self.long_peak = step.rate().max(self.long_peak * LONG_PEAK_DECAY);
        }
    }
}
