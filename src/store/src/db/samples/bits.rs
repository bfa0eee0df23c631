//! Arrays of unsigned integers with a fixed number of bits each. SQL can read any element without the preceding ones.

/// The widest element that is within eight bytes wherever it starts. Wider ones take 64 bits.
const MAX_UNALIGNED_BITS: u8 = 57;

/// The elements, lowest bit first.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct BitArray {
    /// Bits per element; 0 if all are zero.
    pub(super) width: u8,
    pub(super) bytes: Vec<u8>,
}

impl BitArray {
    /// Packs the elements as narrowly as possible.
    pub(super) fn new(elements: &[u64]) -> BitArray {
        let width = (u64::BITS - elements.iter().fold(0, |all, one| all | one).leading_zeros()) as u8;
        BitArray::with_width(elements, if width > MAX_UNALIGNED_BITS { 64 } else { width })
    }

    pub(super) fn with_width(elements: &[u64], width: u8) -> BitArray {
        let mut bytes = Vec::with_capacity((elements.len() * usize::from(width)).div_ceil(8));
        let (mut pending, mut pending_bits) = (0u64, 0);
        for element in elements {
            pending |= element << pending_bits;
            pending_bits += width;
            while pending_bits >= 8 {
                bytes.push(pending as u8);
                (pending, pending_bits) = (pending >> 8, pending_bits - 8);
            }
        }
        if pending_bits > 0 {
            bytes.push(pending as u8);
        }
        BitArray { width, bytes }
    }

    /// Returns whether this is a well-formed array of `count` elements.
    pub(super) fn holds(&self, count: usize) -> bool {
        (self.width <= MAX_UNALIGNED_BITS || self.width == 64) && self.bytes.len() == self.size_for(count)
    }

    /// Returns the number of bytes that `count` elements take.
    pub(super) fn size_for(&self, count: usize) -> usize {
        (count * usize::from(self.width)).div_ceil(8)
    }

    #[inline]
    pub(super) fn get(&self, index: usize) -> u64 {
        if self.width == 0 {
            return 0;
        }
        let bit = index * usize::from(self.width);
        let rest = &self.bytes[bit / 8..];
        let word = match rest.first_chunk() {
            Some(eight) => u64::from_le_bytes(*eight),
            None => rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
        };
        (word >> (bit % 8)) & (u64::MAX >> (64 - self.width))
    }
}
