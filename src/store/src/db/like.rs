//! Patterns for LIKE.

/// Builds a LIKE pattern that matches any text containing `text`. Wildcards in `text` are escaped.
pub(crate) fn contains_pattern(text: &str) -> String {
    format!("%{}%", text.replace('\\', "\\\\").replace('%', "\\%").replace('_', "\\_"))
}

/// Converts a glob such as `disk*` to a LIKE pattern. All other wildcards are escaped.
pub(crate) fn glob_pattern(text: &str) -> String {
    text.replace('\\', "\\\\").replace('%', "\\%").replace('_', "\\_").replace('*', "%")
}
