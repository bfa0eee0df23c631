//! Interprets the paths in a configuration.

use std::path::PathBuf;

/// On Windows, removes surrounding quotes and expands variables such as `%ProgramFiles%`. Elsewhere, a path is literal.
pub fn from_config(text: &str) -> PathBuf {
    if cfg!(windows) { expand(text, |name| std::env::var(name).ok()).into() } else { text.into() }
}

/// Removes the quotes that Windows users put around names with spaces.
pub(crate) fn unquote(text: &str) -> &str {
    text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text)
}

/// An unknown variable stays as it is, so that it appears in the error message for the path.
fn expand(text: &str, variable: impl Fn(&str) -> Option<String>) -> String {
    let (mut result, mut rest) = (String::new(), unquote(text));
    while let Some((before, after)) = rest.split_once('%') {
        let known = after.split_once('%').and_then(|(name, tail)| Some((variable(name)?, tail)));
        let (value, tail) = known.unwrap_or(("%".to_owned(), after));
        result.extend([before, &value]);
        rest = tail;
    }
    result + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expands_known_variables_once() {
        let expand = |text| expand(text, |name| (name == "Dir").then(|| r"C:\%Dir%".to_owned()));
        assert_eq!(expand(r#""%Dir%\a b.log""#), r"C:\%Dir%\a b.log");
        assert_eq!(expand(r"%Other%\50%\%Dir%%"), r"%Other%\50%\C:\%Dir%%");
    }
}
