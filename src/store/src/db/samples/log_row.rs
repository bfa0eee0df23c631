//! The rows of the log, and their two encodings. The view `tsample` decodes them too, so they cannot change. Pure.
//!
//! A *plain* row has 13 bytes per sample. A *packed* row holds samples that differ only in module and value, as those of
//! one report or scrape do. It has a header, and then the values in the order of their modules, encoded as in a block.

use super::bits::BitArray;
use super::block::{MAX_INTEGER, Numbers};
use super::{BUCKET_MODULES, Layout, Sample, bucket_of};
use elpis_monitor::ModuleId;

/// The samples of a row belong to one period of this length.
pub(super) const PERIOD_S: i64 = 3600;
/// The size of a sample in a plain row.
pub(super) const SAMPLE_BYTES: usize = 13;
/// Maximum number of samples in a row, so that it stays within an InnoDB page.
const MAX_SAMPLES: usize = 256;
/// Marks the first byte of a packed row. That of a plain row is below [`BUCKET_MODULES`].
const PACKED: u8 = 128;
/// Packing this many samples saves more than another row costs.
const MIN_SEPARATE_SAMPLES: usize = 12;

#[derive(Debug, PartialEq)]
pub(super) struct LogRow {
    pub(super) bucket: u32,
    /// No sample is later.
    pub(super) last_at: i64,
    pub(super) id: i64,
    pub(super) samples: Vec<(ModuleId, Sample)>,
}

/// Divides samples into rows.
pub(super) fn arrange(
    mut samples: Vec<(ModuleId, Sample)>,
    layout: Layout,
    mut next_id: impl FnMut() -> i64,
) -> Vec<LogRow> {
    let moment = |(module, sample): &(ModuleId, Sample)| (bucket_of(*module), sample.key());
    let period = |(module, sample): &(ModuleId, Sample)| (bucket_of(*module), sample.at.div_euclid(PERIOD_S));
    samples.sort_unstable_by_key(|sample| (moment(sample), sample.0));
    let (mut groups, mut rest) = (Vec::new(), Vec::new());
    for group in samples.chunk_by(|a, b| moment(a) == moment(b)) {
        if layout == Layout::Packed && group.len() >= MIN_SEPARATE_SAMPLES && group[0].1.n == 0 {
            groups.push(group);
        } else {
            rest.extend_from_slice(group);
        }
    }
    groups.extend(rest.chunk_by(|a, b| period(a) == period(b)).flat_map(|group| group.chunks(MAX_SAMPLES)));
    let row = |samples: &[(ModuleId, Sample)]| {
        let (module, last) = samples[samples.len() - 1];
        LogRow { bucket: bucket_of(module), last_at: last.at, id: next_id(), samples: samples.to_vec() }
    };
    let mut rows = Vec::from_iter(groups.into_iter().map(row));
    rows.sort_by_key(|row| (row.bucket, row.last_at));
    rows
}

impl LogRow {
    pub(super) fn encode(&self, layout: Layout) -> Vec<u8> {
        let can_pack = layout == Layout::Packed
            && self.samples.len() > 1
            && self.samples.iter().all(|(_, sample)| sample.key() == (self.last_at, 0))
            && self.samples.is_sorted_by(|a, b| a.0 < b.0);
        if can_pack { self.encode_packed() } else { self.encode_plain() }
    }

    /// Big-endian: the module within the bucket (1 byte), the seconds before `last_at` (2), the ordinal (2), the value (8).
    fn encode_plain(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.samples.len() * SAMPLE_BYTES);
        for (module, sample) in &self.samples {
            bytes.push((module.0 % BUCKET_MODULES) as u8);
            bytes.extend(((self.last_at - sample.at) as u16).to_be_bytes());
            bytes.extend(sample.n.to_be_bytes());
            bytes.extend(sample.value.to_be_bytes());
        }
        bytes
    }

    /// The header, big-endian: [`PACKED`] plus the bits per value (1 byte), the decimals (1), a bit for each module of the
    /// bucket (8), and the base plus 2^53 (8).
    fn encode_packed(&self) -> Vec<u8> {
        let Numbers { base, decimals, offsets } =
            Numbers::new(&Vec::from_iter(self.samples.iter().map(|(_, sample)| sample.value)));
        let modules =
            self.samples.iter().fold(0u64, |bits, (module, _)| bits | 1 << (module.0 % BUCKET_MODULES));
        let (start, base) = ([PACKED + offsets.width, decimals], base + MAX_INTEGER);
        [&start[..], &modules.to_be_bytes()[..], &base.to_be_bytes()[..], &offsets.bytes[..]].concat()
    }

    /// Returns `None` if the row is malformed.
    pub(super) fn decode(bucket: u32, last_at: i64, id: i64, bytes: &[u8]) -> Option<LogRow> {
        let first_module = bucket.checked_mul(BUCKET_MODULES)?;
        let samples = match bytes {
            [start @ PACKED..=u8::MAX, decimals, rest @ ..] => {
                decode_packed(first_module, last_at, (start - PACKED, *decimals), rest)?
            }
            _ => decode_plain(first_module, last_at, bytes)?,
        };
        Some(LogRow { bucket, last_at, id, samples })
    }
}

fn decode_plain(first_module: u32, last_at: i64, bytes: &[u8]) -> Option<Vec<(ModuleId, Sample)>> {
    let sample = |bytes: &[u8]| {
        let [index, age_0, age_1, n_0, n_1, value @ ..]: [u8; SAMPLE_BYTES] = bytes.try_into().ok()?;
        let module = ModuleId(first_module.checked_add(index.into())?);
        let at = last_at.checked_sub(u16::from_be_bytes([age_0, age_1]).into())?;
        Some((module, Sample { at, n: u16::from_be_bytes([n_0, n_1]), value: f64::from_be_bytes(value) }))
    };
    bytes.chunks(SAMPLE_BYTES).map(sample).collect()
}

fn decode_packed(
    first_module: u32,
    at: i64,
    (width, decimals): (u8, u8),
    bytes: &[u8],
) -> Option<Vec<(ModuleId, Sample)>> {
    let (modules, bytes) = bytes.split_first_chunk()?;
    let (base, bytes) = bytes.split_first_chunk()?;
    let (modules, base) = (u64::from_be_bytes(*modules), i64::from_be_bytes(*base).checked_sub(MAX_INTEGER)?);
    let numbers = Numbers { base, decimals, offsets: BitArray { width, bytes: bytes.to_vec() } };
    let indexes = (0..BUCKET_MODULES).filter(|index| modules >> index & 1 == 1);
    let sample = |(position, index)| {
        (ModuleId(first_module + index), Sample { at, n: 0, value: numbers.get(position) })
    };
    numbers.holds(modules.count_ones() as usize).then(|| indexes.enumerate().map(sample).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn decodes_what_it_arranged_and_encoded(
            values in btree_map(
                (60..140u32, prop_oneof![9 => Just(3600), 1 => 3598..3603i64], prop_oneof![9 => Just(0), 1 => 0..3u16]),
                prop_oneof![200 => (-99_999..99_999i32).prop_map(|value| f64::from(value) / 100.0), 1 => any::<f64>()],
                1..300,
            ),
            layout in prop_oneof![Just(Layout::Blocks), Just(Layout::Packed)],
        ) {
            let samples = Vec::from_iter(values.into_iter().map(|((id, at, n), value)| (ModuleId(id), Sample { at, n, value })));
            let mut decoded = Vec::new();
            for row in arrange(samples.clone(), layout, || 1) {
                let bytes = row.encode(layout);
                prop_assert!(layout == Layout::Packed || bytes.len() == row.samples.len() * SAMPLE_BYTES);
                decoded.extend(LogRow::decode(row.bucket, row.last_at, row.id, &bytes).unwrap().samples);
            }
            decoded.sort_by_key(|(module, sample)| (*module, sample.key()));
            prop_assert_eq!(decoded, samples);
        }

        #[test]
        fn no_bytes_cause_a_panic(bucket: u32, start in 120..200u8, rest in vec(any::<u8>(), 0..40)) {
            let row = LogRow::decode(bucket >> 5, 0, 1, &[vec![start], rest].concat());
            prop_assert!(row.is_none_or(|row| row.samples.len() <= BUCKET_MODULES as usize));
        }
    }

    #[test]
    fn a_report_of_percentages_takes_about_two_bytes_per_sample() {
        let sample =
            |id: u32| (ModuleId(id), Sample { at: 9, n: 0, value: f64::from(id * 7919 % 10_001) / 100.0 });
        let rows = arrange((64..128).map(sample).collect(), Layout::Packed, || 1);
        assert_eq!(
            Vec::from_iter(rows.iter().map(|row| row.encode(Layout::Packed).len())),
            [18 + 64 * 14 / 8]
        );
    }
}
