//! Bech32 (BIP 173), the encoding of `age` keys: a human-readable prefix, 32 bytes of data and a checksum
//! that detects typos.

const CHARSET: &[u8; 32] = b"qpzry9x8gf2tvdw0s3jn54khce6mua7l";

fn checksum(prefix: &str, values: &[u8]) -> u32 {
    let high = prefix.bytes().map(|byte| byte >> 5);
    let low = prefix.bytes().map(|byte| byte & 31);
    let all = high.chain([0]).chain(low).chain(values.iter().copied());
    all.fold(1, |sum: u32, value| {
        let top = sum >> 25;
        let parts = [0x3b6a_57b2, 0x2650_8e6d, 0x1ea1_19fa, 0x3d42_33dd, 0x2a14_62b3];
        let next = ((sum & 0x01ff_ffff) << 5) ^ u32::from(value);
        parts
            .iter()
            .enumerate()
            .filter(|(bit, _)| top >> bit & 1 == 1)
            .fold(next, |sum, (_, part)| sum ^ part)
    })
}

/// Converts `from`-bit groups to `to`-bit groups. With `pad`, leftover bits are padded with zeros. Without
/// it, invalid padding yields `None`.
fn convert_bits(digits: &[u8], from: u32, to: u32, pad: bool) -> Option<Vec<u8>> {
    let (mut accumulator, mut bits, mut out) = (0u32, 0, Vec::new());
    for digit in digits {
        accumulator = (accumulator << from | u32::from(*digit)) & 0xfff;
        bits += from;
        while bits >= to {
            bits -= to;
            out.push((accumulator >> bits & ((1 << to) - 1)) as u8);
        }
    }
    let rest = accumulator & ((1 << bits) - 1);
    match pad {
        true if bits > 0 => out.push((rest << (to - bits)) as u8),
        false if bits >= from || rest != 0 => return None,
        _ => {}
    }
    Some(out)
}

pub(super) fn encode(prefix: &str, bytes: &[u8; 32]) -> String {
    let mut values = convert_bits(bytes, 8, 5, true).unwrap_or_default();
    let sum = checksum(prefix, &[&values[..], &[0; 6]].concat()) ^ 1;
    values.extend((0..6).rev().map(|at| (sum >> (5 * at) & 31) as u8));
    let letters = values.iter().map(|value| char::from(CHARSET[usize::from(*value)]));
    format!("{prefix}1{}", letters.collect::<String>())
}

/// Decodes lower-case text.
pub(super) fn decode(prefix: &str, text: &str) -> Option<[u8; 32]> {
    let letters = text.strip_prefix(prefix)?.strip_prefix('1')?;
    let value = |letter: u8| CHARSET.iter().position(|known| *known == letter).map(|at| at as u8);
    let values: Vec<u8> = letters.bytes().map(value).collect::<Option<_>>()?;
    if values.len() < 6 || checksum(prefix, &values) != 1 {
        return None;
    }
    convert_bits(&values[..values.len() - 6], 5, 8, false)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_typos() {
        let text = encode("age", &[0x5a; 32]);
        assert_eq!(decode("age", &text), Some([0x5a; 32]));
        assert_eq!(decode("ag", &text), None);
        for at in 4..text.len() {
            let mut input = text.clone().into_bytes();
            input[at] = if input[at] == b'q' { b'p' } else { b'q' };
            assert_eq!(decode("age", &String::from_utf8(input).unwrap()), None, "character {at}");
        }
        for invalid in ["", "age1", "age1qqqqqq", "age1ä"] {
            assert_eq!(decode("age", invalid), None, "{invalid}");
        }
    }
}
