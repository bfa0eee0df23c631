//! Request headers. Errors never quote a header, which may contain a secret.

use crate::check::definition::invalid;
use crate::setting::may_contain_secret;

/// Headers whose values are not secret, besides those that start with `Accept`.
const HARMLESS: [&str; 9] = [
    "cache-control",
    "connection",
    "content-language",
    "content-type",
    "host",
    "origin",
    "pragma",
    "user-agent",
    "x-requested-with",
];

/// Parses one `Name: value` per line, and skips blank lines.
pub(super) fn parse_all(text: &str) -> Result<Vec<(String, String)>, String> {
    let lines = (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty());
    let headers = lines.map(|(number, line)| match parse_line(line) {
        Ok((name, _)) if is_computed(&name) => {
            Err(format!("line {number}: {name} is set automatically; remove it"))
        }
        header => header.map_err(|why| format!("line {number}: {why}")),
    });
    headers.collect()
}

/// Parses `Name: value`.
pub(super) fn parse_line(line: &str) -> Result<(String, String), String> {
    let Some((name, value)) = line.trim().split_once(':') else {
        return invalid("write a header as Name: value");
    };
    parse(name, value)
}

/// Validates a header's name, and trims its value.
pub(super) fn parse(name: &str, value: &str) -> Result<(String, String), String> {
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c)) {
        return invalid("the header's name is not valid; use letters, digits and hyphens");
    }
    Ok((name.to_owned(), value.trim().to_owned()))
}

/// Returns whether the header describes the body's framing, which the probe determines.
pub(super) fn is_computed(name: &str) -> bool {
    ["content-length", "transfer-encoding"].iter().any(|computed| computed.eq_ignore_ascii_case(name))
}

pub(super) fn value_may_be_secret(name: &str, value: &str) -> bool {
    let name = name.to_ascii_lowercase();
    if name == "accept" || name.starts_with("accept-") || HARMLESS.contains(&name.as_str()) {
        return false;
    }
    let is_scheme =
        |word: &str| ["bearer", "basic", "token"].iter().any(|one| one.eq_ignore_ascii_case(word));
    let after_scheme = value.split_once(' ').filter(|(word, _)| is_scheme(word));
    may_contain_secret(after_scheme.map_or(value, |(_, rest)| rest.trim_start()))
}
