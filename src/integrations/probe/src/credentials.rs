//! Decodes the named credentials that the data server or the console has put into a check, and removes their secrets
//! from responses. `elpis-store` (`credentials/references.rs`) writes and describes the format. Performs no I/O.

use elpis_monitor::Check;
use elpis_monitor::setting::{FieldType, module_settings};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::borrow::Cow;

const DELIMITER: char = '\0';
const REPLACEMENT: &[u8] = b"[redacted]";

/// Returns the reason why the check must not run, if one of its credentials cannot be used.
pub fn refusal(check: &Check) -> Option<&str> {
    check.community.strip_prefix(DELIMITER)?.strip_prefix('e')
}

/// Returns a check without secrets, which reports this [`refusal`] instead of running.
pub fn refuse(check: &Check, reason: &str) -> Check {
    let community = format!("{DELIMITER}e{reason}");
    Check { send: String::new(), community, parameters: Default::default(), ..check.clone() }
}

/// Returns the pieces of a text, each with whether it is a secret.
fn pieces(text: &str) -> impl Iterator<Item = (Cow<'_, str>, bool)> {
    text.split(DELIMITER).enumerate().map(|(index, piece)| {
        let embedded = piece.strip_prefix(['s', 'u']).filter(|_| index % 2 == 1).and_then(decode_hex);
        embedded.map_or((piece.into(), false), |decoded| (decoded.into(), piece.starts_with('s')))
    })
}

fn decode_hex(digits: &str) -> Option<String> {
    String::from_utf8(hex::decode(digits).ok()?).ok()
}

/// Returns the text to send.
pub(crate) fn decode(text: &str) -> String {
    pieces(text).map(|(piece, _)| piece).collect()
}

/// Returns the check with the values of its credentials in its parameters. In a URL, they are percent-encoded.
pub(crate) fn decode_parameters(check: &Check) -> Check {
    let mut decoded = check.clone();
    for (name, value) in decoded.parameters.iter_mut().filter(|(_, value)| value.contains(DELIMITER)) {
        let is_in_url = |index: usize| name == "url" && index % 2 == 1;
        let text = |(index, (piece, _)): (usize, (Cow<'_, str>, bool))| match is_in_url(index) {
            true => percent_encode(&piece),
            false => piece.into_owned(),
        };
        *value = pieces(value).enumerate().map(text).collect();
    }
    decoded
}

fn percent_encode(text: &str) -> String {
    /// Everything but the unreserved characters of RFC 3986.
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The secrets of the credentials that a check sends.
#[derive(Clone, Default)]
pub(crate) struct Secrets(Vec<String>);

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secrets(..)")
    }
}

impl Secrets {
    pub(crate) fn of(check: &Check) -> Secrets {
        let pieces = check.credential_texts().flat_map(|text| pieces(text));
        let named = pieces.filter(|(_, is_secret)| *is_secret).map(|(piece, _)| piece.into_owned());
        let is_secret = |name: &str| {
            module_settings().iter().any(|one| one.name == name && one.field_type == FieldType::Secret)
        };
        let literal =
            check.parameters.iter().filter(|(name, _)| is_secret(name)).map(|(_, value)| decode(value));
        let mut secrets: Vec<String> = named.chain(literal).filter(|secret| !secret.is_empty()).collect();
        // A web server may repeat a secret as it appeared in the URL.
        secrets.extend(secrets.iter().map(|secret| percent_encode(secret)).collect::<Vec<_>>());
        secrets.sort_unstable();
        secrets.dedup();
        Secrets(secrets)
    }

    /// Adds secrets that only the probe can derive from the check.
    pub(crate) fn extend(&mut self, secrets: Vec<String>) {
        self.0.extend(secrets.into_iter().filter(|secret| !secret.is_empty()));
    }

    /// Replaces each secret in a response. Case is ignored, because servers often echo commands in upper case.
    pub(crate) fn redact<'a>(&self, response: &'a [u8]) -> Cow<'a, [u8]> {
        if self.0.is_empty() {
            return response.into();
        }
        let (mut redacted, mut hidden_until) = (Vec::with_capacity(response.len()), 0);
        for (at, byte) in response.iter().enumerate() {
            let is_here = |secret: &&String| {
                response
                    .get(at..at + secret.len())
                    .is_some_and(|text| text.eq_ignore_ascii_case(secret.as_bytes()))
            };
            let length = self.0.iter().filter(is_here).map(String::len).max();
            match length {
                _ if at < hidden_until => {}
                Some(_) => redacted.extend(REPLACEMENT),
                None => redacted.push(*byte),
            }
            hidden_until = hidden_until.max(at + length.unwrap_or(0));
        }
        redacted.into()
    }

    /// Replaces a text only if it is a secret. An SNMP community is often a part of the device's names, where a gap would
    /// both spoil the name and disclose the community.
    pub(crate) fn redact_whole(&self, text: String) -> String {
        if self.0.iter().any(|secret| secret == text.trim()) { self.redact_text(text) } else { text }
    }

    /// Like [`Secrets::redact`] for text.
    pub(crate) fn redact_text(&self, text: String) -> String {
        if self.0.is_empty() {
            text
        } else {
            String::from_utf8_lossy(&self.redact(text.as_bytes())).into_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sends_credentials_literally_and_redacts_only_secrets() {
        // The user "u", and the secrets "ab|" and "b|c".
        let check = Check { send: "AUTH \0u75\0 \0s61627c\0\0s627c63\0 s61".into(), ..Check::default() };
        assert_eq!(decode(&check.send), "AUTH u ab|b|c s61");
        let redacted = Secrets::of(&check).redact_text("u AB| é ab|c ab".to_owned());
        assert_eq!(redacted, "u [redacted] é [redacted] ab");
        assert_eq!(refusal(&check), None);
        assert_eq!(refusal(&Check { community: "\0eno".into(), ..check }), Some("no"));
    }
}
