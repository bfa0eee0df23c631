//! Text patterns with Perl semantics, compiled on first use and then cached.

use elpis_regex::{Error, Regex, escape};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};

/// The database truncates a pattern to this many characters, which would change its meaning.
const TRUNCATED_CHARS: usize = 16_000;

/// A regular expression; empty = off. Most patterns are off and allocate nothing. Clones share the compiled
/// expression.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Pattern(Option<Arc<Expression>>);

#[derive(Debug)]
struct Expression {
    text: String,
    ignore_case: bool,
    compiled: OnceLock<Result<Regex, String>>,
}

impl Pattern {
    /// Creates a case-insensitive pattern.
    pub fn case_insensitive(text: String) -> Pattern {
        Pattern::new(text, true)
    }

    fn new(text: String, ignore_case: bool) -> Pattern {
        if text.is_empty() {
            return Pattern(None);
        }
        Pattern(Some(Arc::new(Expression { text, ignore_case, compiled: OnceLock::new() })))
    }

    /// Returns the pattern's source text.
    pub fn as_str(&self) -> &str {
        self.0.as_ref().map_or("", |expression| &expression.text)
    }

    /// Returns whether the text contains the pattern, or `None` if the pattern is off or cannot be evaluated.
    pub fn is_match(&self, text: &str) -> Option<bool> {
        self.find(text).ok().flatten()
    }

    /// Returns whether the text contains the pattern, or `None` if the pattern is off.
    ///
    /// # Errors
    /// If the pattern is invalid, or exceeds the step limit for this text.
    pub fn find(&self, text: &str) -> Result<Option<bool>, String> {
        let Some(expression) = &self.0 else { return Ok(None) };
        let compiled = expression.compiled().map_err(|error| expression.not_evaluated(&error))?;
        let found = compiled.as_ref().map_err(Clone::clone)?.is_match(text);
        found.map(Some).map_err(|error| expression.not_evaluated(&error))
    }

    /// Returns why the pattern cannot be used now: it is invalid, or the step budget does not allow compiling
    /// it. Returns `None` if it is valid or off.
    pub fn compile_error(&self) -> Option<&str> {
        match self.0.as_ref()?.compiled() {
            Ok(compiled) => compiled.as_ref().err().map(String::as_str),
            Err(_) => Some("too many complex patterns at once; simplify them, or send fewer in one request"),
        }
    }

    /// Returns why the pattern is invalid, regardless of the step budget.
    pub fn syntax_error(&self) -> Option<&str> {
        self.0.as_ref()?.compiled().ok()?.as_ref().err().map(String::as_str)
    }
}

impl Expression {
    /// Returns the cached compilation result, compiling on first use. The outer error is transient and is not
    /// cached.
    fn compiled(&self) -> Result<&Result<Regex, String>, Error> {
        if let Some(compiled) = self.compiled.get() {
            return Ok(compiled);
        }
        let compiled = match self.compile() {
            Ok(regex) => Ok(regex),
            Err(Error::Invalid(why)) => Err(format!("pattern {:?} is invalid: {why}", self.excerpt())),
            Err(transient) => return Err(transient),
        };
        Ok(self.compiled.get_or_init(|| compiled))
    }

    fn compile(&self) -> Result<Regex, Error> {
        if self.text.chars().nth(TRUNCATED_CHARS - 1).is_some() {
            return Err(Error::Invalid(format!("it must have fewer than {TRUNCATED_CHARS} characters")));
        }
        // A regular expression cannot begin with `*`, so such a pattern is treated as a wildcard.
        let text = if self.text.starts_with('*') {
            translate_wildcard(&self.text)
        } else {
            translate_perl(&self.text)
        };
        Regex::new(&text, self.ignore_case)
    }

    fn not_evaluated(&self, error: &Error) -> String {
        format!("pattern {:?} was not evaluated: {error}", self.excerpt())
    }

    fn excerpt(&self) -> String {
        self.text.chars().take(80).collect()
    }
}

/// Converts a wildcard pattern such as `*failed*` to a regular expression.
fn translate_wildcard(text: &str) -> String {
    let mut out = "(?s)\\A".to_owned();
    for c in text.chars() {
        match c {
            '*' => out.push_str(".*"),
            '?' => out.push('.'),
            c => out.push_str(&escape(c.encode_utf8(&mut [0; 4]))),
        }
    }
    out + "\\Z"
}

/// Translates the syntax in which Perl and the regex engine differ: `$` also matches before a final newline;
/// `\<`, `\>` and a bracket inside a class are literals; `\h` matches a space or tab.
fn translate_perl(text: &str) -> String {
    let is_multiline = text.contains("(?m") || text.contains("(?sm") || text.contains("(?im");
    let mut out = String::with_capacity(text.len() + 8);
    // Inside a character class: the number of characters since its start.
    let mut class: Option<usize> = None;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let at = class;
        class = class.map(|n| n + 1);
        match (c, at) {
            ('\\', _) => match chars.next() {
                Some(literal @ ('<' | '>')) => out.push(literal),
                Some('h') => out.push_str(if at.is_some() { " \\t" } else { "[ \\t]" }),
                Some(next) => out.extend(['\\', next]),
                None => out.push('\\'),
            },
            ('[', None) => {
                class = Some(0);
                out.push('[');
                if chars.next_if_eq(&'^').is_some() {
                    out.push('^');
                }
            }
            ('[', Some(_)) if chars.peek() != Some(&':') => out.push_str("\\["),
            // As the first character of a class, `]` is a literal.
            (']', Some(0)) => out.push_str("\\]"),
            (']', Some(_)) => {
                class = None;
                out.push(']');
            }
            (':', Some(_)) if chars.peek() == Some(&']') => {
                // Either the end of `[:name:]`, or a literal colon before the end of the class.
                out.push(':');
                let before = out.trim_end_matches(|c: char| c.is_ascii_alphabetic() || c == ':' || c == '^');
                if before.ends_with('[') && out[before.len()..].starts_with(':') {
                    chars.next();
                    out.push(']');
                }
            }
            ('$', None) if !is_multiline => out.push_str("\\Z"),
            (c, _) => out.push(c),
        }
    }
    out
}

impl From<String> for Pattern {
    fn from(text: String) -> Pattern {
        Pattern::new(text, false)
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> String {
        pattern.as_str().to_owned()
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.as_str() == other.as_str()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(pattern: &str, text: &str) -> Result<Option<bool>, String> {
        Pattern::from(pattern.to_owned()).find(text)
    }

    #[test]
    fn patterns_follow_perl_semantics() {
        for (pattern, text, found) in [
            ("^a+$", "aaa", true),
            ("^a+$", "ab", false),
            ("^(?!OK)", "FAILED: tape full", true),
            ("^(?!OK)", "OK, 3 files", false),
            ("(?<=code )5\\d\\d", "code 503", true),
            ("^ERROR$", "ERROR\n", true),
            ("^ERROR$", "ERROR 5", false),
            ("(?m)^ERROR$", "fine\nERROR\nfine", true),
            (r#"{"state":"down"}"#, r#"{"state":"down"}"#, true),
            ("a{2}", "aa", true),
            ("*failed*", "job 7 failed at noon", true),
            ("*failed*", "job 7 done", false),
            ("*.log", "a.log", true),
            ("[[]x[]]", "[x]", true),
            ("[[:digit:]]+ errors", "12 errors", true),
            (r"\<none\>", "<none>", true),
            (r"(\w)\1", "book", true),
            (r"5\$", "5$", true),
        ] {
            assert_eq!(find(pattern, text), Ok(Some(found)), "{pattern} in {text:?}");
        }
    }

    #[test]
    fn invalid_pattern_reports_error_and_never_matches() {
        assert_eq!(find("", "a"), Ok(None));
        for bad in ["(", "[abc", "a{1000000}", "+a"] {
            let why = find(bad, "a").unwrap_err();
            assert!(why.contains("is invalid") && why.contains(bad), "{why}");
            let pattern = Pattern::from(bad.to_owned());
            assert_eq!((pattern.is_match("a"), pattern.compile_error()), (None, Some(why.as_str())));
        }
    }

    #[test]
    fn a_pattern_over_a_limit_is_an_error() {
        let why = find(r"(x+x+)+\1y", &"x".repeat(40)).unwrap_err();
        assert!(why.contains("too many steps"), "{why}");
        let why = find(&"a".repeat(TRUNCATED_CHARS), "a").unwrap_err();
        assert!(why.contains("fewer than 16000 characters"), "{why}");
    }

    #[test]
    fn case_is_ignored_in_every_alternative() {
        assert_eq!(Pattern::case_insensitive("ready|busy".to_owned()).is_match("BUSY"), Some(true));
    }

    #[test]
    fn clones_share_compiled_expression() {
        let original = Pattern::from("x".to_owned());
        assert_eq!(original.clone().is_match("x"), Some(true));
        assert!(original.0.unwrap().compiled.get().is_some());
    }

    #[test]
    fn equality_ignores_compilation_state() {
        let used = Pattern::from("x".to_owned());
        let fresh = Pattern::from("x".to_owned());
        assert_eq!(used.is_match("x"), Some(true));
        assert_eq!(used, fresh);
        assert_eq!(serde_json::to_string(&used).unwrap(), "\"x\"");
    }
}
