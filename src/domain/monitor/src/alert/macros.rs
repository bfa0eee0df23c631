//! Expansion of `_macros_` in texts.

use std::collections::BTreeMap;

/// Expands the macros in a text. Unknown names are left unchanged; a known name in the wrong letter case
/// expands to nothing. If the whole text is quoted, like a command-line argument, each value is quoted for
/// the shell.
pub fn expand(text: &str, macros: &BTreeMap<String, String>) -> String {
    let quote = ['"', '\'']
        .into_iter()
        .find(|quote| text.len() > 1 && text.starts_with(*quote) && text.ends_with(*quote));
    expand_with_quote(text, macros, quote)
}

/// Expands macros like [`expand`]. `quote` is the enclosing quote character for which each value is escaped.
pub(super) fn expand_with_quote(
    text: &str,
    macros: &BTreeMap<String, String>,
    quote: Option<char>,
) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find('_') {
        let (before, from) = rest.split_at(at);
        out.push_str(before);
        let starts_here = |name: &&String| {
            from.get(..name.len()).is_some_and(|here| here.eq_ignore_ascii_case(name)) && !name.is_empty()
        };
        let Some(name) = macros.keys().filter(starts_here).max_by_key(|name| name.len()) else {
            out.push('_');
            rest = from.get(1..).unwrap_or_default();
            continue;
        };
        let (found, after) = from.split_at(name.len());
        let value = macros.get(found).map(String::as_str).unwrap_or_default();
        match quote {
            None => out.push_str(value),
            Some(quote) => {
                out.push(quote);
                out.push('\'');
                out.push_str(&value.replace('\'', "'\\''"));
                out.push('\'');
                out.push(quote);
            }
        }
        rest = after;
    }
    out + rest
}
