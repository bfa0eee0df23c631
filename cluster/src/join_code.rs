//! Encoding of join codes as six words that can be read out over the phone.
//!
//! The 2,048 words are generated from fixed letters, so no word list file is needed. A word has two
//! syllables, and a syllable is one of 16 consonants followed by one of 4 vowels. That gives 64 syllables, of
//! which the first 32 can start a word. Six words carry 66 bits: 60 random bits and a 6-bit checksum, which
//! catches a misheard word before an attempt is used.

use aws_lc_rs::digest::{SHA256, digest};

const CONSONANTS: &[u8; 16] = b"bdfghjklmnprstvz";
const VOWELS: &[u8; 4] = b"aeio";
/// Number of words in a join code.
pub const WORD_COUNT: usize = 6;
/// Number of words in the word list.
pub const WORD_LIST_LEN: u16 = 2048;

/// An error in parsing a join code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseCodeError {
    #[error("a join code has six words, but this one has {0}; enter all six words as shown")]
    WordCount(usize),
    #[error("{0:?} is not a valid word in a join code; compare it with the code that was shown")]
    UnknownWord(String),
    #[error("the join code's checksum does not match; a word is mistyped or two words are swapped")]
    Checksum,
}

/// Returns the word for the low 11 bits of `number`.
#[must_use]
pub fn word(number: u16) -> String {
    let number = number % WORD_LIST_LEN;
    let mut word = String::with_capacity(4);
    for syllable in [number / 64, number % 64] {
        word.push(char::from(CONSONANTS[usize::from(syllable % 16)]));
        word.push(char::from(VOWELS[usize::from(syllable / 16)]));
    }
    word
}

fn number(word: &str) -> Option<u16> {
    let bytes: &[u8; 4] = word.as_bytes().try_into().ok()?;
    let index_of =
        |list: &[u8], byte: u8| list.iter().position(|b| *b == byte).and_then(|n| u16::try_from(n).ok());
    let mut number = 0;
    for pair in bytes.chunks(2) {
        number = number * 64 + index_of(VOWELS, pair[1])? * 16 + index_of(CONSONANTS, pair[0])?;
    }
    (number < WORD_LIST_LEN).then_some(number)
}

fn checksum(bits: u64) -> u128 {
    u128::from(digest(&SHA256, &bits.to_be_bytes()).as_ref()[0] >> 2)
}

/// Encodes 60 bits as a join code.
#[must_use]
pub fn encode(bits: u64) -> String {
    let bits = bits & ((1 << 60) - 1);
    let all = (u128::from(bits) << 6) | checksum(bits);
    let words: Vec<String> = (0..WORD_COUNT)
        .rev()
        .map(|position| word(u16::try_from((all >> (11 * position)) & 2047).unwrap_or(0)))
        .collect();
    words.join(" ")
}

/// Decodes a join code. Case, spacing and hyphens are ignored.
///
/// # Errors
/// If the number of words is wrong, a word is unknown or the checksum does not match.
pub fn decode(text: &str) -> Result<u64, ParseCodeError> {
    let words: Vec<String> = text
        .split(|c: char| !c.is_ascii_alphabetic())
        .filter(|w| !w.is_empty())
        .map(str::to_ascii_lowercase)
        .collect();
    if words.len() != WORD_COUNT {
        return Err(ParseCodeError::WordCount(words.len()));
    }
    let mut all = 0u128;
    for word in &words {
        all =
            (all << 11) | u128::from(number(word).ok_or_else(|| ParseCodeError::UnknownWord(word.clone()))?);
    }
    let bits = u64::try_from(all >> 6).map_err(|_| ParseCodeError::Checksum)?;
    if checksum(bits) == all & 63 { Ok(bits) } else { Err(ParseCodeError::Checksum) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn all_2048_words_are_distinct_and_round_trip() {
        let words: BTreeSet<String> = (0..WORD_LIST_LEN).map(word).collect();
        assert_eq!(words.len(), 2048);
        assert!((0..WORD_LIST_LEN).all(|n| number(&word(n)) == Some(n)));
    }

    #[test]
    fn decode_ignores_case_and_hyphens_and_detects_errors() {
        for bits in [0, 1, 0x0123_4567_89ab_cdef, (1 << 60) - 1] {
            let text = encode(bits);
            assert_eq!(decode(&text), Ok(bits));
            assert_eq!(decode(&text.to_uppercase().replace(' ', "-")), Ok(bits));
        }
        let text = encode(42);
        let swapped: Vec<&str> = text.split(' ').rev().collect();
        assert_eq!(decode(&swapped.join(" ")), Err(ParseCodeError::Checksum));
        assert_eq!(decode("ba ba"), Err(ParseCodeError::WordCount(2)));
        assert!(matches!(decode("xxxx baba baba baba baba baba"), Err(ParseCodeError::UnknownWord(_))));
    }
}
