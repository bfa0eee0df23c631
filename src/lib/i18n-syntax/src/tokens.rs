//! Reads Rust tokens without a syntax tree.

use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};

/// Methods that do not say what a value is.
const CONVERSIONS: &[&str] = &[
    "as_deref",
    "as_ref",
    "as_str",
    "clone",
    "display",
    "join",
    "to_string",
    "unwrap_or",
    "unwrap_or_default",
];

/// Returns the value of a string literal.
pub fn string(token: &TokenTree) -> Option<String> {
    match token {
        TokenTree::Literal(literal) => match syn::Lit::new(literal.clone()) {
            syn::Lit::Str(text) => Some(text.value()),
            _ => None,
        },
        _ => None,
    }
}

/// Returns whether a token is one of these punctuation characters.
pub fn is_punct(token: &TokenTree, characters: &str) -> bool {
    matches!(token, TokenTree::Punct(punct) if characters.contains(punct.as_char()))
}

/// Returns whether a token is this identifier or keyword.
pub fn is_ident(token: &TokenTree, name: &str) -> bool {
    matches!(token, TokenTree::Ident(ident) if ident == name)
}

/// Returns a token as a group, if it has this delimiter.
pub fn group(token: &TokenTree, delimiter: Delimiter) -> Option<&Group> {
    match token {
        TokenTree::Group(group) if group.delimiter() == delimiter => Some(group),
        _ => None,
    }
}

/// Splits the arguments of a call.
pub fn arguments(input: TokenStream) -> Vec<Vec<TokenTree>> {
    let tokens: Vec<TokenTree> = input.into_iter().collect();
    tokens.split(|token| is_punct(token, ",")).filter(|one| !one.is_empty()).map(<[_]>::to_vec).collect()
}

/// Names the placeholder of an expression for translators, such as `name` for `agent.name.clone()`.
pub(crate) fn placeholder_name(expression: &[TokenTree]) -> String {
    let is_branch = expression.first().is_some_and(|first| is_ident(first, "if") || is_ident(first, "match"));
    let before_cast = expression.iter().take_while(|token| !is_ident(token, "as"));
    let names = before_cast.filter(|token| matches!(token, TokenTree::Ident(_))).map(ToString::to_string);
    match names.filter(|name| !is_branch && !CONVERSIONS.contains(&name.as_str())).last().as_deref() {
        None | Some("tr" | "trn" | "localize" | "format" | "self") => "text".to_owned(),
        Some("len") => "count".to_owned(),
        Some(name) => name.trim_start_matches("r#").trim_start_matches("format_").to_lowercase(),
    }
}

/// Appends a number to a name if it is taken.
pub(crate) fn unique(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let mut candidate = name.to_owned();
    for number in 2.. {
        if !is_taken(&candidate) {
            break;
        }
        candidate = format!("{name}{number}");
    }
    candidate
}
