//! Repairs reports that are well-formed except for individual characters. Agent scripts print arbitrary
//! output, and one invalid byte should not cause all other values of a report to be lost.

use crate::decode::{decode_borrowed, detect_encoding};
use crate::parser::parse;
use crate::tree::is_xml_char;
use crate::{Limits, PackedReport, XmlError};
use encoding_rs::{UTF_8, WINDOWS_1252};

/// Decodes and parses a report. Bytes that are invalid in its encoding and characters that XML forbids are
/// repaired, which is recorded in [`PackedReport::repaired`]. No other errors are repaired.
///
/// # Errors
/// If [`decode`](crate::decode()) or [`parse`](crate::parse()) fails and the report cannot be repaired.
pub fn read(bytes: &[u8], limits: &Limits) -> Result<PackedReport, XmlError> {
    let strict = decode_borrowed(bytes, limits).and_then(|text| parse(&text, limits));
    let Err(error @ (XmlError::BadBytes(_) | XmlError::BadCharacter { .. })) = strict else { return strict };
    // If the repaired text has further errors, return only the original one.
    let repaired = repair_text(bytes).and_then(|text| parse(&text, limits).ok());
    let mut report = repaired.ok_or_else(|| error.clone())?;
    report.repaired = Some(error);
    Ok(report)
}

fn repair_text(bytes: &[u8]) -> Option<String> {
    let (encoding, body) = detect_encoding(bytes).ok()?;
    let mut text = if encoding == UTF_8 {
        // Invalid bytes in a UTF-8 report usually come from a legacy Windows program.
        let parts = body.utf8_chunks().map(|part| {
            let (invalid, _) = WINDOWS_1252.decode_without_bom_handling(part.invalid());
            part.valid().to_owned() + &invalid
        });
        parts.collect()
    } else {
        encoding.decode_without_bom_handling(body).0.into_owned()
    };
    text.retain(is_xml_char);
    Some(strip_forbidden_references(&text))
}

/// Removes references to characters that XML forbids, such as `&#27;`.
fn strip_forbidden_references(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("&#") {
        let (before, reference) = rest.split_at(at);
        let end = reference.bytes().take(12).position(|byte| byte == b';');
        let code = end.and_then(|end| match reference[2..end].strip_prefix(['x', 'X']) {
            Some(hex) => u32::from_str_radix(hex, 16).ok(),
            None => reference[2..end].parse().ok(),
        });
        let is_allowed = code.and_then(char::from_u32).is_none_or(is_xml_char);
        let end = end.map_or(2, |end| end + 1);
        out.push_str(before);
        out.push_str(if is_allowed { &reference[..end] } else { "" });
        rest = &reference[end..];
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repairs_invalid_bytes_and_characters() {
        let file = |value: &[u8]| {
            let mut file = b"<agent_data agent_name='a'><module><name>n</name><data>".to_vec();
            file.extend(value);
            file.extend(b"</data></module></agent_data>");
            read(&file, &Limits::default())
        };
        for (value, text, invalid) in [
            (&b"all well"[..], "all well", false),
            ("Köln".as_bytes(), "Köln", false),
            (b"K\xf6ln", "Köln", true),
            (b"\x1b[31mred\x1b[0m\0", "[31mred[0m", true),
            (b"a&#27;b&#x0;c&#65;", "abcA", true),
        ] {
            let report = crate::AgentReport::from(&file(value).unwrap());
            assert_eq!(
                (report.modules[0].items[0].value.as_str(), report.repaired.is_some()),
                (text, invalid)
            );
        }
        assert!(matches!(file(b"a & b\x01"), Err(XmlError::BadCharacter { .. })));
        assert!(file(b"a & b").is_err());
    }
}
