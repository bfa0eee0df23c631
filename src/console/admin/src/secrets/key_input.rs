//! Parses the keys that an operator supplies. Errors never quote the input.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use elpis_age::SecretKey;

const ADVICE: &str =
    "a key is 32 random bytes in hex or Base64, such as the output of `openssl rand -hex 32`";

/// Parses a data key in hex, with an optional `0x` and colons, or in either Base64 alphabet, with optional padding.
/// Whitespace is ignored.
pub(super) fn parse_data_key(text: &str) -> Result<[u8; 32], String> {
    let text: String = text.chars().filter(|c| !c.is_whitespace() && *c != '\u{feff}').collect();
    let digits = text.trim_start_matches("0x").trim_start_matches("0X").replace(':', "");
    let reason = if text.is_empty() {
        "the key is empty".to_owned()
    } else if text.contains("AGE-SECRET-KEY-") {
        "this is a backup key, not a data key".to_owned()
    } else if text.contains("-----BEGIN") {
        "this is a PEM file, not a data key".to_owned()
    } else if let Some(digits) = digits.chars().map(hex_digit).collect::<Option<Vec<u8>>>() {
        let bytes: Vec<u8> = digits.as_chunks::<2>().0.iter().map(|[high, low]| high * 16 + low).collect();
        match bytes.try_into() {
            Ok(key) if digits.len() == 64 => return Ok(key),
            _ => format!("the key has {} hex digits instead of 64", digits.len()),
        }
    } else {
        match STANDARD_NO_PAD.decode(text.trim_end_matches('=').replace('-', "+").replace('_', "/")) {
            Ok(bytes) => match <[u8; 32]>::try_from(bytes) {
                Ok(key) => return Ok(key),
                Err(bytes) => format!("read as Base64, the key has {} bytes instead of 32", bytes.len()),
            },
            Err(_) => "the key is neither hex nor Base64".to_owned(),
        }
    };
    Err(format!("{reason}; {ADVICE}"))
}

fn hex_digit(digit: char) -> Option<u8> {
    u8::try_from(digit.to_digit(16)?).ok()
}

/// Parses the content of a backup key file.
pub(super) fn parse_backup_key(text: &str) -> Result<SecretKey, String> {
    SecretKey::parse(text.trim_start_matches('\u{feff}')).ok_or_else(|| {
        "this is not a backup key; use the key file with the line that starts with AGE-SECRET-KEY-1"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

    #[test]
    fn accepts_common_notations() {
        let key = [0xfb; 32];
        for text in [
            "fb".repeat(32),
            format!("\u{feff}0x{}\r\n", "FB".repeat(32)),
            ["fb"; 32].join(":"),
            format!("{}\n{}\n", "fb".repeat(30), "fb fb"),
            format!("{}\n", STANDARD.encode(key)),
            URL_SAFE_NO_PAD.encode(key),
        ] {
            assert_eq!(parse_data_key(&text), Ok(key), "{text}");
        }
    }

    #[test]
    fn rejects_anything_else_without_quoting_it() {
        for (text, reason) in [
            (" \n".to_owned(), "is empty"),
            ("fb".repeat(16), "32 hex digits"),
            (format!("{}f", "fb".repeat(32)), "65 hex digits"),
            (STANDARD.encode([0xfb; 24]), "24 bytes"),
            ("correct horse battery staple!".to_owned(), "neither hex nor Base64"),
            (SecretKey::from_bytes([1; 32]).encode(), "a backup key"),
            ("-----BEGIN PRIVATE KEY-----".to_owned(), "a PEM file"),
        ] {
            let error = parse_data_key(&text).unwrap_err();
            assert!(error.contains(reason) && !error.contains(&text), "{error}");
        }
    }
}
