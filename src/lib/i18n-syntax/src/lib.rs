//! Finds the messages in format strings and Maud templates. The macros of `elpis-i18n` and the extraction of the
//! catalogue's template share this code, so they agree on every message ID.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod format;
pub mod markup;
mod node;
pub mod tokens;
