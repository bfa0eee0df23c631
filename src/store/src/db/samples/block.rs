//! The lossless encoding of consecutive samples of one module and day. The view `tsample` decodes it too, so it cannot
//! change. Pure.

use super::bits::BitArray;
use super::{DAY_S, Sample, day_of};
use elpis_monitor::ModuleId;

/// Maximum number of samples in a block. Even with 64 bits per value, its row stays within an InnoDB page.
pub(super) const MAX_SAMPLES: usize = 512;
/// The divisors by number of decimals.
const DIVISORS: [f64; 10] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];
/// Integers up to this size are exact as `f64`.
pub(super) const MAX_INTEGER: i64 = 1 << 53;
/// The width of values that are stored as IEEE 754.
const FLOAT_BITS: u8 = 64;
/// A deviation from the regular times is less than two days.
const MAX_TIME_BITS: u8 = 18;

/// At least one sample, in ascending order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Block {
    pub(super) day: i64,
    pub(super) count: u16,
    pub(super) min: f64,
    pub(super) max: f64,
    /// `None` if it overflows.
    pub(super) weighted_sum: Option<f64>,
    pub(super) times: Times,
    pub(super) ordinals: BitArray,
    pub(super) numbers: Numbers,
}

/// Sample `i` has the second `base + i * step + deviations[i] * unit` of the day. Regular times take no space.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Times {
    pub(super) base: i32,
    pub(super) step: i32,
    pub(super) unit: i32,
    pub(super) deviations: BitArray,
}

/// Sample `i` has the value `(base + offsets[i]) / 10^decimals`. If that cannot reproduce every value, `offsets` has
/// their 64 bits instead.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Numbers {
    pub(super) base: i64,
    pub(super) decimals: u8,
    pub(super) offsets: BitArray,
}

/// What is known about a block without decoding it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Summary {
    pub(crate) count: u32,
    pub(crate) first: Sample,
    pub(crate) last: Sample,
    pub(crate) min: f64,
    pub(crate) max: f64,
    /// The sum of each value times the seconds until the next sample, up to the last.
    pub(crate) weighted_sum: f64,
}

/// Encodes samples that are sorted, unique and finite. All blocks but the last of each day are full.
pub(super) fn encode(samples: &[Sample]) -> impl Iterator<Item = Block> {
    samples
        .chunk_by(|a, b| day_of(a.at) == day_of(b.at))
        .flat_map(|day| day.chunks(MAX_SAMPLES))
        .map(Block::new)
}

impl Block {
    fn new(samples: &[Sample]) -> Block {
        let day = day_of(samples[0].at);
        let values: Vec<f64> = samples.iter().map(|sample| sample.value).collect();
        let weighted_sum: f64 =
            samples.windows(2).map(|pair| pair[0].value * (pair[1].at - pair[0].at) as f64).sum();
        Block {
            day,
            count: samples.len() as u16,
            min: values.iter().copied().fold(f64::MAX, f64::min),
            max: values.iter().copied().fold(f64::MIN, f64::max),
            weighted_sum: Some(weighted_sum).filter(|sum| sum.is_finite()),
            times: Times::new(&samples.iter().map(|sample| sample.at - day).collect::<Vec<_>>()),
            ordinals: BitArray::new(&samples.iter().map(|sample| sample.n.into()).collect::<Vec<_>>()),
            numbers: Numbers::new(&values),
        }
    }

    /// Returns the CRC-32 of the module's ID and of everything that its samples are decoded from.
    pub(super) fn checksum(&self, module: ModuleId) -> [u8; 4] {
        let Block { times, numbers, .. } = self;
        let mut hasher = crc32fast::Hasher::new();
        let integers: [i64; 8] = [
            module.0.into(),
            self.day,
            self.count.into(),
            times.base.into(),
            times.step.into(),
            times.unit.into(),
            numbers.base,
            numbers.decimals.into(),
        ];
        hasher.update(integers.map(i64::to_le_bytes).as_flattened());
        for array in [&times.deviations, &self.ordinals, &numbers.offsets] {
            hasher.update(&[array.width]);
            hasher.update(&array.bytes);
        }
        hasher.finalize().to_le_bytes()
    }

    /// Returns whether a block from the database decodes to samples that have its minimum, maximum and weighted sum.
    pub(super) fn is_intact(&self) -> bool {
        if !self.is_well_formed() {
            return false;
        }
        let mut previous = self.first();
        let (mut min, mut max, mut sum) = (previous.value, previous.value, 0.0);
        for sample in self.iter().skip(1) {
            if sample.key() <= previous.key() {
                return false;
            }
            sum += previous.value * (sample.at - previous.at) as f64;
            (min, max, previous) = (min.min(sample.value), max.max(sample.value), sample);
        }
        // An SQL dump may round the last digit, or lose a subnormal number.
        let is_near = |a: f64, b: f64| (a - b).abs() <= a.abs() * 1e-14 + f64::MIN_POSITIVE;
        previous.value.is_finite()
            && is_near(self.min, min)
            && is_near(self.max, max)
            && self.weighted_sum.map_or(!sum.is_finite(), |stored| is_near(stored, sum))
    }

    fn is_well_formed(&self) -> bool {
        let (times, count) = (&self.times, usize::from(self.count));
        (1..=MAX_SAMPLES).contains(&count)
            && [&times.deviations, &self.ordinals].iter().all(|array| array.holds(count))
            && times.deviations.width <= MAX_TIME_BITS
            && self.numbers.holds(count)
            && (-MAX_INTEGER..=MAX_INTEGER).contains(&self.day)
            && [self.first(), self.last()].iter().all(|sample| (0..DAY_S).contains(&(sample.at - self.day)))
    }

    #[inline]
    fn get(&self, index: usize) -> Sample {
        Sample {
            at: self.day + self.times.get(index),
            n: self.ordinals.get(index) as u16,
            value: self.numbers.get(index),
        }
    }

    pub(super) fn first(&self) -> Sample {
        self.get(0)
    }

    pub(super) fn last(&self) -> Sample {
        self.get(usize::from(self.count) - 1)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = Sample> {
        (0..usize::from(self.count)).map(|index| self.get(index))
    }

    /// Returns `None` if the values are too large for their sum.
    pub(crate) fn summary(&self) -> Option<Summary> {
        let (first, last, weighted_sum) = (self.first(), self.last(), self.weighted_sum?);
        Some(Summary { count: self.count.into(), first, last, min: self.min, max: self.max, weighted_sum })
    }
}

/// Returns the smallest integer, and the distance of each from it.
fn offsets_from_minimum(integers: &[i64]) -> (i64, BitArray) {
    let minimum = integers.iter().copied().min().unwrap_or(0);
    (minimum, BitArray::new(&integers.iter().map(|integer| integer.abs_diff(minimum)).collect::<Vec<_>>()))
}

fn gcd(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

impl Times {
    fn new(seconds: &[i64]) -> Times {
        let (first, gaps) = (seconds[0], (seconds.len() as i64 - 1).max(1));
        let unit = seconds.iter().fold(0, |unit, second| gcd(second - first, unit)).max(1);
        let stride = ((seconds[seconds.len() - 1] - first) / unit + gaps / 2) / gaps;
        let deviations: Vec<i64> =
            (0..).zip(seconds).map(|(i, second)| (second - first) / unit - i * stride).collect();
        let (lowest, deviations) = offsets_from_minimum(&deviations);
        Times {
            base: (first + lowest * unit) as i32,
            step: (stride * unit) as i32,
            unit: unit as i32,
            deviations,
        }
    }

    #[inline]
    fn get(&self, index: usize) -> i64 {
        let deviation = self.deviations.get(index) as i64 * i64::from(self.unit);
        i64::from(self.base) + index as i64 * i64::from(self.step) + deviation
    }
}

impl Numbers {
    pub(super) fn new(values: &[f64]) -> Numbers {
        for (decimals, divisor) in (0..).zip(DIVISORS) {
            let exact_integer = |value: &f64| {
                let integer = (value * divisor).round();
                (integer.abs() <= MAX_INTEGER as f64 && integer / divisor == *value).then_some(integer as i64)
            };
            if let Some(integers) = values.iter().map(exact_integer).collect::<Option<Vec<_>>>() {
                let (base, offsets) = offsets_from_minimum(&integers);
                return Numbers { base, decimals, offsets };
            }
        }
        let bits: Vec<u64> = values.iter().map(|value| value.to_bits()).collect();
        Numbers { base: 0, decimals: 0, offsets: BitArray::with_width(&bits, FLOAT_BITS) }
    }

    /// Returns whether these are `count` well-formed numbers.
    pub(super) fn holds(&self, count: usize) -> bool {
        self.offsets.holds(count)
            && usize::from(self.decimals) < DIVISORS.len()
            && (-MAX_INTEGER..=MAX_INTEGER).contains(&self.base)
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> f64 {
        let offset = self.offsets.get(index);
        if self.offsets.width == FLOAT_BITS {
            return f64::from_bits(offset);
        }
        (self.base + offset as i64) as f64 / DIVISORS[usize::from(self.decimals)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::samples::sort_unique;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn values() -> impl Strategy<Value = Vec<f64>> {
        let decimal = |(integers, shift, divisor): (Vec<i64>, u32, usize)| {
            integers.iter().map(|integer| (integer >> shift) as f64 / DIVISORS[divisor]).collect()
        };
        prop_oneof![
            vec(any::<f64>(), 1..40),
            (vec(any::<i64>(), 1..40), 0..64u32, 0..10usize).prop_map(decimal)
        ]
    }

    proptest! {
        #[test]
        fn decodes_what_it_encoded(
            keys in vec((-100..1000i64, prop_oneof![9 => Just(0), 1 => any::<u16>()]), 1..800),
            unit in 1..200i64,
            values in values(),
        ) {
            let mut samples: Vec<Sample> =
                keys.iter().zip(values.iter().cycle()).map(|(&(at, n), &value)| Sample { at: at * unit, n, value }).collect();
            sort_unique(&mut samples);
            let blocks: Vec<Block> = encode(&samples).collect();
            prop_assert!(blocks.iter().all(Block::is_intact));
            prop_assert_eq!(blocks.iter().flat_map(Block::iter).collect::<Vec<_>>(), samples);
        }
    }

    #[test]
    fn a_regular_day_of_percentages_takes_fourteen_bits_per_sample() {
        let day: Vec<Sample> = (0..288)
            .map(|i| Sample { at: 17 + i * 300, n: 0, value: (i * 7919 % 10_001) as f64 / 100.0 })
            .collect();
        let block = Block::new(&day);
        assert_eq!(
            (block.times.deviations.width, block.ordinals.width, block.numbers.offsets.width),
            (0, 0, 14)
        );
    }

    #[test]
    fn the_summary_reveals_a_changed_bit_except_in_the_last_value() {
        let samples: Vec<Sample> = (0..64)
            .map(|i| Sample { at: i * 300 + i % 3, n: 0, value: ((i + 1) * 7919 % 251) as f64 })
            .collect();
        let block = Block::new(&samples);
        assert_eq!((block.times.deviations.bytes.len(), block.numbers.offsets.bytes.len()), (16, 64));
        for bit in 0..(16 + 63) * 8 {
            let mut changed = block.clone();
            let mut bytes =
                changed.times.deviations.bytes.iter_mut().chain(&mut changed.numbers.offsets.bytes);
            *bytes.nth(bit / 8).unwrap() ^= 1 << (bit % 8);
            assert!(!changed.is_intact(), "bit {bit}");
        }
    }

    #[test]
    fn summary_weights_each_value_until_the_next_sample() {
        let samples = [(10, 2.0), (20, -1.5), (24, 9.0)].map(|(at, value)| Sample { at, n: 0, value });
        let expected = Summary {
            count: 3,
            first: samples[0],
            last: samples[2],
            min: -1.5,
            max: 9.0,
            weighted_sum: 14.0,
        };
        assert_eq!(Block::new(&samples).summary(), Some(expected));
        assert_eq!(Block::new(&samples.map(|sample| Sample { value: f64::MAX, ..sample })).summary(), None);
    }
}
