//! Encoding of names and values in the URLs of the API and the console.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// Everything but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Percent-encodes a path segment or a query parameter.
pub fn url_encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_all_but_unreserved_characters() {
        assert_eq!(url_encode("a b/é?"), "a%20b%2F%C3%A9%3F");
        assert_eq!(url_encode("A-z.0_~%&=+#"), "A-z.0_~%25%26%3D%2B%23");
    }
}
