//! The macros of `elpis-i18n`, which exports them.
#![forbid(unsafe_code)]

use elpis_i18n_syntax::{format, markup};
use proc_macro::TokenStream;

/// Maud's `html!`, with its literal text in the current language.
///
/// A sentence is one message, together with the values and inline elements in it:
/// `"Ask " (user.name) " to " a href=(url) { "sign in" } "."` is `Ask {name} to {a}sign in{/a}.`. Values are never
/// translated, and neither is the content of `code`, `kbd`, `pre` or an element with `translate="no"`.
#[proc_macro]
pub fn html(input: TokenStream) -> TokenStream {
    markup::expand(input.into(), &mut |_| ()).into()
}

/// `format!` in the current language. A number with a precision gets the language's decimal separator.
#[proc_macro]
pub fn tr(input: TokenStream) -> TokenStream {
    format::expand(input.into()).into()
}

/// Like [`tr!`] for a text that depends on a count: `trn!(n, "{count} node is down", "{count} nodes are down")`.
#[proc_macro]
pub fn trn(input: TokenStream) -> TokenStream {
    format::expand_plural(input.into()).into()
}
