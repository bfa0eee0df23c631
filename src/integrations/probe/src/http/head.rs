//! The status and headers of a response, and their syntax in HTTP/1. Performs no I/O.

use http::StatusCode;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};

/// Limit on the status line and headers together.
pub(super) const MAX_HEAD_BYTES: u32 = 300 * 1024;

pub(super) struct Head {
    /// The protocol, as in `HTTP/1.1`.
    pub(super) version: String,
    pub(super) status: StatusCode,
    pub(super) reason: String,
    pub(super) headers: HeaderMap,
}

impl Head {
    /// Parses a status line. What follows the code need not be separated from it, as in `403.14 Forbidden`.
    pub(super) fn from_status_line(line: &[u8]) -> Option<Head> {
        let line = elpis_text::decode(line);
        let (version, rest) = line.trim().split_once([' ', '\t'])?;
        let (version, rest) = (version.to_ascii_uppercase(), rest.trim_start());
        let (code, reason) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        let (status, reason) = (code.parse().ok()?, reason.trim().replace(char::is_control, ""));
        let is_http = version.starts_with("HTTP/") || version == "ICY";
        is_http.then(|| Head { version, status, reason, headers: HeaderMap::new() })
    }

    /// Returns the first line, such as `HTTP/1.1 200 OK`.
    pub(super) fn status_line(&self) -> String {
        format!("{} {} {}", self.version, self.status.as_u16(), self.reason).trim_end().to_owned()
    }

    /// Returns the comma-separated items of all headers with this name, in lower case.
    pub(super) fn list(&self, name: HeaderName) -> Vec<String> {
        let items =
            self.headers.get_all(name).iter().flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
        items.map(|item| String::from_utf8_lossy(item).trim().to_ascii_lowercase()).collect()
    }

    /// Returns the content type without its parameters; empty if there is none.
    pub(super) fn media_type(&self) -> String {
        let types = self.list(header::CONTENT_TYPE);
        let mut types = types.iter().filter_map(|item| item.split(';').next());
        types.rfind(|name| name.contains('/')).unwrap_or_default().trim().to_owned()
    }
}

/// Parses `Name: value`. Returns `None` for a malformed line, which browsers ignore.
pub(super) fn parse_header(line: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let mut parts = line.splitn(2, |byte| *byte == b':').map(<[u8]>::trim_ascii);
    Some((HeaderName::from_bytes(parts.next()?).ok()?, HeaderValue::from_bytes(parts.next()?).ok()?))
}

/// Returns a status code with its standard reason phrase, if it has one.
pub(super) fn describe_status(status: StatusCode) -> String {
    format!("{} {}", status.as_u16(), status.canonical_reason().unwrap_or_default()).trim_end().to_owned()
}
