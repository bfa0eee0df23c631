//! Regular expressions of bounded size.

use std::str::FromStr;

use regex::{Regex, RegexBuilder};

pub(crate) const MAX_PATTERN_BYTES: usize = 1024;
const MAX_COMPILED_BYTES: usize = 1024 * 1024;
const MAX_CACHE_BYTES: usize = 256 * 1024;

/// A compiled regular expression, which matches in linear time.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

impl Pattern {
    /// Whether the expression matches anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text)
    }

    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    pub fn regex(&self) -> &Regex {
        &self.0
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl FromStr for Pattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.len() > MAX_PATTERN_BYTES {
            return Err(format!(
                "the regular expression is longer than {MAX_PATTERN_BYTES} bytes; shorten it"
            ));
        }
        let built =
            RegexBuilder::new(text).size_limit(MAX_COMPILED_BYTES).dfa_size_limit(MAX_CACHE_BYTES).build();
        built.map(Self).map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => {
                "the regular expression is too complex; use smaller repetition counts".to_owned()
            }
            // The last line of a syntax error is the reason; the others draw the pattern.
            other => {
                let message = other.to_string();
                let reason = message.lines().last().unwrap_or_default().trim_start_matches("error: ");
                format!("invalid regular expression: {reason}")
            }
        })
    }
}
