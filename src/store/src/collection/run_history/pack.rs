//! The binary encoding of one flush's executions: a version byte, then a pair of delta-encoded varints for
//! each execution, in sorted order.

use elpis_monitor::ModuleId;

/// The version of the encoding.
const VERSION: u8 = 1;

/// The encoded executions of a flush.
pub(crate) struct PackedRuns {
    pub(crate) executions: u32,
    pub(crate) first_slot: i64,
    pub(crate) last_slot: i64,
    pub(crate) bytes: Vec<u8>,
}

impl PackedRuns {
    /// Encodes executions. If `include_list` is false, only their count and the range of slots are stored.
    pub(crate) fn new(executions: &[(ModuleId, i64)], include_list: bool) -> PackedRuns {
        let mut sorted = executions.to_vec();
        sorted.sort_unstable();
        let slots = sorted.iter().map(|e| e.1);
        let mut bytes = Vec::new();
        if include_list && !sorted.is_empty() {
            bytes.push(VERSION);
            let (mut module, mut slot) = (0u32, 0i64);
            for (m, s) in &sorted {
                write_varint(&mut bytes, u64::from(m.0.wrapping_sub(module)));
                // Slot deltas can be negative, so use zigzag encoding.
                let delta = s.wrapping_sub(slot);
                write_varint(&mut bytes, ((delta << 1) ^ (delta >> 63)) as u64);
                (module, slot) = (m.0, *s);
            }
        }
        PackedRuns {
            executions: u32::try_from(sorted.len()).unwrap_or(u32::MAX),
            first_slot: slots.clone().min().unwrap_or(0),
            last_slot: slots.max().unwrap_or(0),
            bytes,
        }
    }
}

/// Decodes executions. Returns `None` if the data is truncated or has an unknown version.
pub(crate) fn unpack(bytes: &[u8]) -> Option<Vec<(ModuleId, i64)>> {
    let Some((version, mut rest)) = bytes.split_first() else { return Some(Vec::new()) };
    if *version != VERSION {
        return None;
    }
    let mut list = Vec::new();
    let (mut module, mut slot) = (0u32, 0i64);
    while !rest.is_empty() {
        module = module.wrapping_add(u32::try_from(read_varint(&mut rest)?).ok()?);
        let delta = read_varint(&mut rest)?;
        slot = slot.wrapping_add((delta >> 1) as i64 ^ -((delta & 1) as i64));
        list.push((ModuleId(module), slot));
    }
    Some(list)
}

fn write_varint(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

fn read_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut number = 0u64;
    for shift in (0..64).step_by(7) {
        let (byte, tail) = rest.split_first()?;
        *rest = tail;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn round_trips_in_sorted_order(mut list in prop::collection::vec((any::<u32>(), any::<i64>()), 0..200)) {
            let executions: Vec<_> = list.iter().map(|(m, s)| (ModuleId(*m), *s)).collect();
            let packed = PackedRuns::new(&executions, true);
            list.sort_unstable();
            let expected: Vec<_> = list.into_iter().map(|(m, s)| (ModuleId(m), s)).collect();
            prop_assert_eq!(unpack(&packed.bytes), Some(expected));
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            let _ = unpack(&bytes);
        }
    }

    #[test]
    fn encodes_each_run_in_a_few_bytes() {
        let executions: Vec<_> =
            (0..1000).map(|i| (ModuleId(5000 + i), 1_700_000_000 + i64::from(i % 7))).collect();
        let packed = PackedRuns::new(&executions, true);
        assert!(packed.bytes.len() < 2100, "{}", packed.bytes.len());
        assert_eq!(
            (packed.executions, packed.first_slot, packed.last_slot),
            (1000, 1_700_000_000, 1_700_000_006)
        );
        assert!(PackedRuns::new(&executions, false).bytes.is_empty());
    }
}
