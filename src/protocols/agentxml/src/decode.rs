//! Decodes the bytes of a report into text, using the byte order mark or the XML declaration.

use crate::{Limits, XmlError};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::borrow::Cow;

/// Decodes a report strictly. Invalid bytes are an error rather than being replaced, and the encoding is
/// detected only from the byte order mark and the XML declaration.
pub fn decode(bytes: &[u8], limits: &Limits) -> Result<String, XmlError> {
    decode_borrowed(bytes, limits).map(Cow::into_owned)
}

/// Decodes like [`decode`], but borrows the input if it is already UTF-8.
pub(crate) fn decode_borrowed<'b>(bytes: &'b [u8], limits: &Limits) -> Result<Cow<'b, str>, XmlError> {
    if bytes.len() > limits.bytes {
        return Err(XmlError::TooLarge { found: bytes.len(), limit: limits.bytes });
    }
    if bytes.is_empty() {
        return Err(XmlError::Empty);
    }
    let (encoding, body) = detect_encoding(bytes)?;
    encoding
        .decode_without_bom_handling_and_without_replacement(body)
        .ok_or(XmlError::BadBytes(encoding.name()))
}

/// Returns the report's encoding and its bytes without the byte order mark.
pub(crate) fn detect_encoding(bytes: &[u8]) -> Result<(&'static Encoding, &[u8]), XmlError> {
    Ok(match bytes {
        [0xEF, 0xBB, 0xBF, rest @ ..] => (UTF_8, rest),
        [0xFF, 0xFE, rest @ ..] => (UTF_16LE, rest),
        [0xFE, 0xFF, rest @ ..] => (UTF_16BE, rest),
        [b'<', 0, ..] => (UTF_16LE, bytes),
        [0, b'<', ..] => (UTF_16BE, bytes),
        _ => (declared_encoding(bytes)?, bytes),
    })
}

/// Returns the encoding named in the XML declaration, or UTF-8 if there is none. A declared UTF-16 is
/// rejected: the declaration was just read as single bytes, so the report cannot be UTF-16.
fn declared_encoding(bytes: &[u8]) -> Result<&'static Encoding, XmlError> {
    let head = &bytes[..bytes.len().min(256)];
    let Some(end) = head.windows(2).position(|pair| pair == b"?>").filter(|_| head.starts_with(b"<?xml"))
    else {
        return Ok(UTF_8);
    };
    let head = String::from_utf8_lossy(&head[..end]).into_owned();
    let Some(offset) = head.find("encoding") else { return Ok(UTF_8) };
    let value = head[offset + "encoding".len()..].trim_start().trim_start_matches('=').trim_start();
    let Some(quote) = value.chars().next().filter(|c| matches!(c, '"' | '\'')) else { return Ok(UTF_8) };
    let label = value[1..].split(quote).next().unwrap_or_default().trim();
    match Encoding::for_label(label.as_bytes()) {
        Some(found) if found != UTF_16LE && found != UTF_16BE => Ok(found),
        _ => Err(XmlError::UnknownEncoding(label.chars().take(40).collect())),
    }
}
