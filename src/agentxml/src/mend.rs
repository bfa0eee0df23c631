//! Files that are XML but for single characters: scripts print what they find, and one odd byte is no reason to lose all
//! other values of a file.

use crate::decode::{encoding, text_of};
use crate::form::parse;
use crate::tree::allowed;
use crate::{Limits, PackedReport, XmlError};
use encoding_rs::{UTF_8, WINDOWS_1252};

/// Reads a file. Bytes that its encoding does not have, and characters that XML does not, are mended, and the report says
/// so; nothing else is.
///
/// # Errors
/// As [`decode`](crate::decode()) and [`parse`](crate::parse()).
pub fn read(bytes: &[u8], limits: &Limits) -> Result<PackedReport, XmlError> {
    let strict = text_of(bytes, limits).and_then(|text| parse(&text, limits));
    let Err(error @ (XmlError::BadBytes(_) | XmlError::BadCharacter { .. })) = strict else { return strict };
    // What is wrong with it besides is not worth a second message.
    let mended = mend(bytes).and_then(|text| parse(&text, limits).ok());
    let mut report = mended.ok_or_else(|| error.clone())?;
    report.mended = Some(error);
    Ok(report)
}

fn mend(bytes: &[u8]) -> Option<String> {
    let (encoding, body) = encoding(bytes).ok()?;
    let mut text = if encoding == UTF_8 {
        // In a file of UTF-8 they are mostly those of an older Windows program.
        let parts = body.utf8_chunks().map(|part| {
            let (odd, _) = WINDOWS_1252.decode_without_bom_handling(part.invalid());
            part.valid().to_owned() + &odd
        });
        parts.collect()
    } else {
        encoding.decode_without_bom_handling(body).0.into_owned()
    };
    text.retain(allowed);
    Some(without_references(&text))
}

/// `&#27;` and the like go, too.
fn without_references(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find("&#") {
        let (before, reference) = rest.split_at(at);
        let end = reference.bytes().take(12).position(|byte| byte == b';');
        let code = end.and_then(|end| match reference[2..end].strip_prefix(['x', 'X']) {
            Some(hex) => u32::from_str_radix(hex, 16).ok(),
            None => reference[2..end].parse().ok(),
        });
        let stays = code.and_then(char::from_u32).is_none_or(allowed);
        let end = end.map_or(2, |end| end + 1);
        out.push_str(before);
        out.push_str(if stays { &reference[..end] } else { "" });
        rest = &reference[end..];
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_bytes_and_characters_cost_no_value() {
        let file = |value: &[u8]| {
            let mut file = b"<agent_data agent_name='a'><module><name>n</name><data>".to_vec();
            file.extend(value);
            file.extend(b"</data></module></agent_data>");
            read(&file, &Limits::default())
        };
        for (value, text, odd) in [
            (&b"all well"[..], "all well", false),
            ("Köln".as_bytes(), "Köln", false),
            (b"K\xf6ln", "Köln", true),
            (b"\x1b[31mred\x1b[0m\0", "[31mred[0m", true),
            (b"a&#27;b&#x0;c&#65;", "abcA", true),
        ] {
            let report = crate::AgentReport::from(&file(value).unwrap());
            assert_eq!((report.modules[0].items[0].value.as_str(), report.mended.is_some()), (text, odd));
        }
        assert!(matches!(file(b"a & b\x01"), Err(XmlError::BadCharacter { .. })));
        assert!(file(b"a & b").is_err());
    }
}
