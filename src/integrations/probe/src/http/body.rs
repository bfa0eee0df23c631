//! Decompresses the body of a response and decodes it as text. Performs no I/O.

use super::error::Error;
use encoding_rs::Encoding;
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap};
use std::{borrow::Cow, io::Read};

/// Limit on a body, both as received and after decompression.
pub(super) const MAX_BODY_BYTES: usize = 2 * 1024 * 1024;
/// Larger bodies are not processed on the threads that run the probes.
const MAX_SMALL_BYTES: usize = 32 * 1024;

/// Number of bytes at the start of a document that may declare its character encoding.
const MAX_DECLARATION_BYTES: usize = 1024;

/// The body of a response as received.
pub(super) struct Body {
    pub(super) bytes: Vec<u8>,
    pub(super) is_truncated: bool,
    content_encoding: String,
    charset: Option<&'static Encoding>,
}

/// The text of a body.
pub(super) struct Text {
    pub(super) text: String,
    pub(super) is_truncated: bool,
}

impl Body {
    /// Returns an empty body for a response with these headers.
    pub(super) fn new(headers: &HeaderMap) -> Body {
        let header = |name| {
            let value = headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
            value.unwrap_or_default().trim().to_ascii_lowercase()
        };
        let charset = header(CONTENT_TYPE)
            .split(';')
            .find_map(|parameter| parameter.trim().strip_prefix("charset="))
            .and_then(|label| Encoding::for_label_no_replacement(label.trim_matches('"').as_bytes()));
        Body { bytes: Vec::new(), is_truncated: false, content_encoding: header(CONTENT_ENCODING), charset }
    }

    /// Returns whether decoding and searching the body takes negligible time.
    pub(super) fn is_small(&self) -> bool {
        self.bytes.len() <= MAX_SMALL_BYTES && self.content_encoding.is_empty()
    }

    pub(super) fn decode(&self) -> Result<Text, Error> {
        let bytes = self.decompress()?;
        let is_truncated = self.is_truncated || bytes.len() > MAX_BODY_BYTES;
        let mut bytes = &bytes[..bytes.len().min(MAX_BODY_BYTES)];
        let charset = self.charset.or_else(|| Encoding::for_bom(bytes).map(|(encoding, _)| encoding));
        let text = match charset.or_else(|| declared_charset(bytes)) {
            Some(charset) => charset.decode(bytes).0,
            None => {
                // A character that the limit cut in half does not make the text Latin-1.
                let cut = std::str::from_utf8(bytes)
                    .err()
                    .filter(|error| is_truncated && error.error_len().is_none());
                bytes = &bytes[..cut.map_or(bytes.len(), |error| error.valid_up_to())];
                crate::pattern::text(bytes)
            }
        };
        Ok(Text { text: text.into_owned(), is_truncated })
    }

    /// Returns at most one byte more than the limit.
    fn decompress(&self) -> Result<Cow<'_, [u8]>, Error> {
        let bytes = self.bytes.as_slice();
        let decoder: Box<dyn Read + '_> = match self.content_encoding.as_str() {
            _ if bytes.is_empty() => return Ok(bytes.into()),
            "" | "identity" => return Ok(bytes.into()),
            "gzip" | "x-gzip" => Box::new(MultiGzDecoder::new(bytes)),
            "deflate" => Box::new(ZlibDecoder::new(bytes)),
            _ => {
                return Err(Error::target(
                    "response",
                    "the body has a content encoding other than gzip or deflate",
                ));
            }
        };
        let mut decompressed = Vec::new();
        match decoder.take(MAX_BODY_BYTES as u64 + 1).read_to_end(&mut decompressed) {
            Err(why) if !self.is_truncated => {
                Err(Error::target("response", format!("cannot decompress the body: {why}")))
            }
            _ => Ok(decompressed.into()),
        }
    }
}

/// Returns the encoding that an HTML `meta` element or an XML declaration names.
fn declared_charset(bytes: &[u8]) -> Option<&'static Encoding> {
    let start =
        String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_DECLARATION_BYTES)]).to_ascii_lowercase();
    let encoding = start.split('<').find_map(|tag| {
        let tag = tag.split('>').next()?;
        let attribute = match tag.split_whitespace().next()? {
            "meta" => "charset",
            "?xml" => "encoding",
            _ => return None,
        };
        let value = tag.split_once(attribute)?.1.trim_start().strip_prefix('=')?;
        let label = value.split(['"', '\'', ';', ' ', '/']).find(|part| !part.is_empty())?;
        Encoding::for_label_no_replacement(label.as_bytes())
    });
    // A declaration that is readable as ASCII cannot be in UTF-16, whatever it says.
    encoding.map(Encoding::output_encoding)
}
