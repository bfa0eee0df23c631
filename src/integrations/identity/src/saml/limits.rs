//! Limits that a response must meet before it reaches the verifier. Exclusive canonicalization repeats a namespace
//! declaration on every element that uses it, and the result is buffered before the signature is checked. These limits
//! bound that result to about 10 MB.

use super::xml::{Node, descendants, find_all};
use crate::sso::quote;

/// Maximum canonical length of a namespace URI or a `PrefixList`, in bytes.
const MAX_NAMESPACE_BYTES: usize = 256;
/// Maximum number of other attribute values that are longer than [`MAX_NAMESPACE_BYTES`].
const MAX_LONG_VALUES: usize = 20;
const MAX_ATTRIBUTES: usize = 20_000;
const MAX_SIGNATURE_ELEMENTS: usize = 50;
/// The verifier panics if adding the clock skew to a time leaves the year 9999.
const MAX_YEAR: u16 = 9_000;
const TIME_ATTRIBUTES: [&str; 3] = ["NotBefore", "NotOnOrAfter", "SessionNotOnOrAfter"];

/// Returns an upper bound for the length of an attribute value after escaping.
fn canonical_length(value: &str) -> usize {
    value.bytes().map(|byte| if b"\"&<\t\n\r".contains(&byte) { "&quot;".len() } else { 1 }).sum()
}

fn has_plausible_year(time: &str) -> bool {
    time.trim().get(..4).and_then(|year| year.parse::<u16>().ok()).is_some_and(|year| year <= MAX_YEAR)
}

/// Checks the document `xml`, whose root element is `root`.
pub(super) fn check(xml: &str, root: &Node) -> Result<(), String> {
    if find_all(root, "Signature").into_iter().any(|node| descendants(node).len() > MAX_SIGNATURE_ELEMENTS) {
        return Err(format!("its signature has more than {MAX_SIGNATURE_ELEMENTS} elements"));
    }
    let attributes: Vec<&(String, String)> =
        descendants(root).into_iter().flat_map(|node| &node.attrs).collect();
    let long: Vec<&str> = attributes
        .iter()
        .filter(|(_, value)| canonical_length(value) > MAX_NAMESPACE_BYTES)
        .map(|(name, _)| name.as_str())
        .collect();
    if attributes.len() > MAX_ATTRIBUTES || long.len() > MAX_LONG_VALUES {
        return Err("it has too many XML attributes; send only the groups that Elpis needs".to_owned());
    }
    // The parser drops prefixes, so only the text shows which attributes declare a namespace.
    if long
        .into_iter()
        .any(|name| matches!(name, "xmlns" | "PrefixList") || xml.contains(&format!("xmlns:{name}")))
    {
        return Err(format!("it has a namespace or a prefix list of more than {MAX_NAMESPACE_BYTES} bytes"));
    }
    let mut times = attributes.into_iter().filter(|(name, _)| TIME_ATTRIBUTES.contains(&name.as_str()));
    match times.find(|(_, time)| !has_plausible_year(time)) {
        Some((name, time)) => Err(format!(
            "its {name} is {}, which is not a plausible time; set a shorter lifetime at the provider",
            quote(time)
        )),
        None => Ok(()),
    }
}
