//! Removes a channel's secrets from responses and command output, which often repeat parts of the request.

use percent_encoding::percent_decode_str;

const REMOVED: &str = "…";
/// A secret of this many bytes is removed even inside a word. Shorter ones would match unrelated text.
const LONG_SECRET_BYTES: usize = 8;
/// Shorter command arguments and parts of a URL are not treated as secrets.
const MIN_PART_BYTES: usize = 4;
/// Characters that separate the parts of a URL, a header or an argument.
const SEPARATORS: &str = "/?&=#:@,;\"' ";
/// Authentication schemes, which are followed by a secret that may be encoded or unknown.
const SCHEMES: [&str; 4] = ["Basic ", "Bearer ", "PLAIN ", "XOAUTH2 "];

/// Replaces known secrets in text. It has no `Debug`, so that it cannot be logged.
pub(crate) struct Redactor {
    /// Longest first, so that a whole secret is replaced before its parts.
    secrets: Vec<String>,
}

impl Redactor {
    /// Creates a redactor for `secrets`, their percent-decoded forms, and those of their parts that could be a key.
    pub(crate) fn new<'a>(secrets: impl IntoIterator<Item = &'a str>) -> Redactor {
        let mut all = Vec::new();
        for secret in secrets.into_iter().filter(|secret| secret.len() > 1) {
            let is_separator = |c| SEPARATORS.contains(c);
            let values = secret.split_inclusive(is_separator).filter(|part| !is_parameter_name(part));
            let parts = values.map(|part| part.trim_end_matches(is_separator));
            for text in parts.filter(|part| could_be_key(part)).chain([secret]) {
                all.extend([text.to_owned(), percent_decode_str(text).decode_utf8_lossy().into_owned()]);
            }
        }
        all.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        Redactor { secrets: all }
    }

    /// Creates a redactor for a command's configured arguments, except the names of options.
    pub(crate) fn for_arguments(arguments: &[String]) -> Redactor {
        let values = arguments.iter().flat_map(|argument| match argument.strip_prefix("--") {
            Some(option) => [option.split_once('=').map(|(_, value)| value), None],
            // A short option may be joined to its value.
            None => [Some(argument.as_str()), argument.get(2..).filter(|_| argument.starts_with('-'))],
        });
        Redactor::new(values.flatten().filter(|value| value.len() >= MIN_PART_BYTES))
    }

    pub(crate) fn redact(&self, text: &str) -> String {
        let text = self.secrets.iter().fold(text.to_owned(), |text, secret| remove(&text, secret));
        SCHEMES.iter().fold(text, |text, scheme| remove_after(&text, scheme))
    }

    /// Like [`Redactor::redact`], for the end of a longer text, which may begin in the middle of a secret.
    pub(crate) fn redact_tail(&self, tail: &str) -> String {
        let ends = self.secrets.iter().flat_map(|secret| secret.char_indices().map(|(at, _)| &secret[at..]));
        let cut = ends.filter(|end| end.len() >= MIN_PART_BYTES && tail.starts_with(end)).map(str::len).max();
        match cut {
            Some(length) => format!("{REMOVED}{}", self.redact(&tail[length..])),
            None => self.redact(tail),
        }
    }
}

/// Returns whether a part and its separator look like `api_key=`, and not like the end of a Base64 text.
fn is_parameter_name(part: &str) -> bool {
    part.strip_suffix('=').is_some_and(|name| name.chars().all(|c| c.is_ascii_lowercase() || c == '_'))
}

/// Returns whether a part of a URL or an argument is more than a short, plain word such as `hooks`.
fn could_be_key(part: &str) -> bool {
    part.len() >= LONG_SECRET_BYTES
        || (part.len() >= MIN_PART_BYTES && !part.chars().skip(1).all(|c| c.is_ascii_lowercase()))
}

fn remove(text: &str, secret: &str) -> String {
    let (mut result, mut copied) = (String::with_capacity(text.len()), 0);
    for (start, _) in text.match_indices(secret) {
        let end = start + secret.len();
        let is_inside_word = (text[..start].ends_with(char::is_alphanumeric)
            && secret.starts_with(char::is_alphanumeric))
            || (text[end..].starts_with(char::is_alphanumeric) && secret.ends_with(char::is_alphanumeric));
        if secret.len() >= LONG_SECRET_BYTES || !is_inside_word {
            result.extend([&text[copied..start], REMOVED]);
            copied = end;
        }
    }
    result + &text[copied..]
}

/// Removes the token after each occurrence of an authentication scheme, but not a word as in "Basic authentication".
fn remove_after(text: &str, scheme: &str) -> String {
    let mut pieces = text.split(scheme);
    let mut result = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && !"-._~+/=".contains(c));
        let (token, rest) = piece.split_at(end.unwrap_or(piece.len()));
        let is_word = token.trim_end_matches('.').chars().skip(1).all(|c| c.is_ascii_lowercase());
        result.extend([scheme, if is_word { token } else { REMOVED }, rest]);
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_urls_and_their_parts() {
        let redactor = Redactor::new(["/hooks/T01/xoxb-123", "key=p%40ssw0rd&mode=fast", "abc", ""]);
        for (text, expected) in [
            ("Cannot POST /hooks/T01/xoxb-123", "Cannot POST …"),
            (r#"{"path":"\/hooks\/T01\/xoxb-123"}"#, r#"{"path":"\/hooks\/T01\/…"}"#),
            ("wrong key p@ssw0rd in fast mode", "wrong key … in fast mode"),
            ("abc, not abcd", "…, not abcd"),
            ("Authorization: Basic a2ltOnM=; Bearer x-1", "Authorization: Basic …; Bearer …"),
            ("Basic authentication is off", "Basic authentication is off"),
        ] {
            assert_eq!(redactor.redact(text), expected);
        }
    }

    #[test]
    fn removes_argument_values_but_not_option_names() {
        let arguments = ["--token", "hush", "--key=k3y-of-kim", "-pletmein", "-v", "1"].map(str::to_owned);
        let redactor = Redactor::for_arguments(&arguments);
        assert_eq!(
            redactor.redact("line 1: --token hush --key=k3y-of-kim -v: letmein is wrong"),
            "line 1: --token … --key=… -v: … is wrong"
        );
        assert_eq!(redactor.redact("usage: x -pletmein"), "usage: x …");
        assert_eq!(redactor.redact_tail("y-of-kim was refused"), "… was refused");
    }
}
