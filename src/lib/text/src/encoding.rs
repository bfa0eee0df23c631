//! Decodes text whose encoding is not declared.

use std::borrow::Cow;

/// The characters for the bytes 0x80 to 0x9F. All other bytes have their Latin-1 meaning.
const WINDOWS_1252: [char; 32] = [
    '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}',
    '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
];

/// Decodes UTF-8, and reads each byte that is invalid there as Windows-1252. A stray byte thus spoils nothing else.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return Cow::Borrowed(text);
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|&byte| {
            WINDOWS_1252.get(usize::from(byte.wrapping_sub(0x80))).copied().unwrap_or(char::from(byte))
        }));
    }
    Cow::Owned(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_utf8_windows_1252_and_a_mixture() {
        assert_eq!(decode("31 °C, Ж".as_bytes()), "31 °C, Ж");
        assert_eq!(decode(b"\x80 \x93Gr\xf6\xdfe\x94 \x9f\xa0\xff"), "€ “Größe” Ÿ\u{a0}ÿ");
        assert_eq!(decode(b"St\xc3\xb6rung bei 31 \xb0C"), "Störung bei 31 °C");
    }
}
