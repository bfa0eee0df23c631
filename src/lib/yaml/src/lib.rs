//! Reads YAML from untrusted sources. A document is measured as if its aliases were expanded, before any value is built.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod measure;

use serde::de::{DeserializeOwned, DeserializeSeed};
use serde_saphyr::NonFiniteFloatPolicy;
use std::marker::PhantomData;

/// The most that a document may contain after its aliases are expanded.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of keys and values. A list or a map counts twice.
    pub values: usize,
    /// Their total length, in MiB.
    pub text_mib: usize,
}

/// Why a document cannot be read. It does not quote the surrounding lines, which may contain secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    message: String,
    /// The line that the message names, counted from 1.
    pub line: Option<usize>,
}

/// A document that is within its limits.
#[derive(Clone, Copy, Debug)]
pub struct Yaml<'a> {
    text: &'a str,
    limits: Limits,
    /// The line of the first tag that YAML does not define, counted from 1.
    pub custom_tag_line: Option<usize>,
}

impl<'a> Yaml<'a> {
    /// Measures a document, in time that is linear in its text.
    ///
    /// # Errors
    /// If it exceeds a limit. Syntax errors are reported when it is read.
    pub fn new(text: &'a str, limits: Limits) -> Result<Yaml<'a>, Error> {
        let text = text.trim_start_matches('\u{feff}');
        Ok(Yaml { text, limits, custom_tag_line: measure::check(text, limits)? })
    }

    /// Deserializes the document.
    ///
    /// # Errors
    /// If it is invalid, or does not fit the type.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Error> {
        self.read_with(PhantomData)
    }

    /// Like [`Yaml::read`], with a seed.
    ///
    /// # Errors
    /// If the document is invalid, or the seed refuses it.
    pub fn read_with<S: DeserializeSeed<'a>>(&self, seed: S) -> Result<S::Value, Error> {
        // The library reports its own limits as debug text, so they are set beyond the measured ones.
        let count = 3 * self.limits.values;
        let options = serde_saphyr::options! {
            budget: serde_saphyr::budget! {
                max_events: count, max_nodes: count, max_aliases: count, max_anchors: count, max_merge_keys: count,
                max_recorded_anchor_events: count, enforce_alias_anchor_ratio: false
            },
            non_finite_float_policy: NonFiniteFloatPolicy::AsString
        };
        serde_saphyr::with_deserializer_from_str_with_options(self.text, options, |parser| {
            seed.deserialize(parser)
        })
        .map_err(|error| Error {
            message: error.without_snippet().to_string() + &self.advice(),
            line: error.location().and_then(|at| usize::try_from(at.line()).ok()),
        })
    }

    /// Returns a text to append to an error if the document has an invisible likely cause: a no-break space or a similar
    /// character where YAML needs a space, as text from a web page often does.
    pub fn advice(&self) -> String {
        let is_false_space = |c: char| (c.is_whitespace() && !c.is_ascii()) || c == '\u{200b}';
        let find = |(index, line): (usize, &str)| {
            let rest = line.trim_start_matches([' ', '-']);
            let (key, value) = rest.split_once(':').unwrap_or((rest, ""));
            let edges = [key.chars().next(), key.chars().next_back(), value.chars().next()];
            let found = edges.into_iter().flatten().find(|c| is_false_space(*c) && !rest.starts_with('#'))?;
            Some(format!(
                "; line {} has a no-break or other special space (U+{:04X}); replace it with an ordinary space",
                index + 1,
                u32::from(found)
            ))
        };
        self.text.lines().enumerate().find_map(find).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { values: 1000, text_mib: 1 };

    /// Returns lists of which each has `copies` aliases of the one before.
    fn chain(length: usize, copies: usize) -> String {
        let list = |n| format!("- &a{} [{}]\n", n + 1, format!("*a{n},").repeat(copies));
        format!("- &a0 x\n{}", (0..length).map(list).collect::<String>())
    }

    #[test]
    fn limits_apply_to_the_expanded_document() {
        let long = "x".repeat(20_000);
        for (text, part) in [
            (chain(20, 10), "line 4: the document has more than 1000 keys and values"),
            (format!("[&a {long}{}]", ", *a".repeat(60)), "more than 1 MiB"),
            (format!("[&a !{long} x{}]", ", *a".repeat(60)), "more than 1 MiB"),
            (format!("{}x", "- ".repeat(33)), "more than 32 levels"),
            (
                format!("a: &a\n  {0}x\nb:\n  {0}*a", "- ".repeat(20)),
                "line 4: the document has more than 32 levels",
            ),
            (format!("&a [&b [&c [{}]]]", "x,".repeat(900)), "nested anchors"),
        ] {
            let error = Yaml::new(&text, LIMITS).map(drop).expect_err(part).to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn an_anchor_can_be_used_up_to_the_limit() {
        let read =
            |count| Yaml::new(&format!("[&a x{}]", ", *a".repeat(count)), LIMITS)?.read::<Vec<String>>();
        assert_eq!(read(997).unwrap(), ["x"; 998]);
        assert!(read(998).is_err());
    }

    #[test]
    fn invalid_documents_fail_when_they_are_read() {
        for text in ["- [a]\n- ]", "- [a]\n- *b", "- [a]\n- &b [*b]", "- [a]\n--- [[b]]"] {
            let error = Yaml::new(text, LIMITS).unwrap().read::<Vec<Vec<String>>>().unwrap_err();
            assert_eq!(error.line, Some(2), "{error}");
        }
    }
}
