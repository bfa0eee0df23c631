//! The subset of the Basic Encoding Rules (X.690) that SNMP uses.

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const NULL: u8 = 0x05;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;

pub(super) type Oid = Vec<u32>;

/// The unread bytes of a list of elements. Its methods return `None` for malformed input.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    /// Reads an element, and returns its tag and content.
    pub(super) fn element(&mut self) -> Option<(u8, &'a [u8])> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first - 0x80))?;
                (digits.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (content, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, content))
    }

    /// Reads an element that must have this tag, and returns its content.
    pub(super) fn expect(&mut self, tag: u8) -> Option<&'a [u8]> {
        self.element().filter(|(actual, _)| *actual == tag).map(|(_, content)| content)
    }

    pub(super) fn integer(&mut self) -> Option<i128> {
        let (first, rest) = self.expect(INTEGER).filter(|content| content.len() <= 9)?.split_first()?;
        Some(rest.iter().fold(i128::from(first.cast_signed()), |sum, byte| sum << 8 | i128::from(*byte)))
    }
}

pub(super) fn decode_oid(content: &[u8]) -> Option<Oid> {
    let arc = |digits: &[u8]| {
        digits.iter().try_fold(0_u32, |sum, byte| Some(sum.checked_mul(128)? | u32::from(byte & 0x7f)))
    };
    let mut arcs = content.split_inclusive(|byte| *byte < 0x80).map(arc);
    // The first number holds two arcs.
    let both = arcs.next()??;
    let first = (both / 40).min(2);
    [Some(first), Some(both - 40 * first)].into_iter().chain(arcs).collect()
}

pub(super) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let header = match u16::try_from(content.len()).expect("the element fits into a datagram").to_be_bytes() {
        [0, low @ 0..0x80] => vec![tag, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [header, content].concat()
}

pub(super) fn encode_integer(tag: u8, number: i128) -> Vec<u8> {
    let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
    encode(tag, &[&number.to_be_bytes()[(sign_bits as usize - 1) / 8..]])
}

pub(super) fn encode_oid(oid: &[u32]) -> Vec<u8> {
    let arc = |position: usize| oid.get(position).copied().unwrap_or(0);
    let mut content = Vec::new();
    for number in std::iter::once(40 * arc(0) + arc(1)).chain(oid.iter().skip(2).copied()) {
        for digit in (0..=number.max(1).ilog2() / 7).rev() {
            content.push(((number >> (7 * digit)) & 0x7f) as u8 | if digit > 0 { 0x80 } else { 0 });
        }
    }
    encode(OBJECT_IDENTIFIER, &[&content])
}
