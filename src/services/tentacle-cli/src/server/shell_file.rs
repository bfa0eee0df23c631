//! Extracts variable assignments from a shell script without executing it. Performs no I/O.

use anyhow::{Result, anyhow};
use std::collections::HashMap;

const MAX_VALUE_BYTES: usize = 16 << 10;
const NEEDS_SHELL: &str =
    "it depends on a command or on a variable that the file does not set; write the value out";
const UNCLOSED: &str = "a quotation mark is not closed";

/// The last value of each variable, or the reason why it is unknown. Control flow is not evaluated.
pub(super) struct Variables<'a>(HashMap<&'a str, Result<String, &'static str>>);

impl<'a> Variables<'a> {
    pub(super) fn parse(mut text: &'a str) -> Variables<'a> {
        let mut variables = Variables(HashMap::new());
        while !text.is_empty() {
            text = text.trim_start();
            text = text.strip_prefix("export ").unwrap_or(text).trim_start();
            let (name, rest) = split_name(text);
            if let Some(rest) = rest.strip_prefix('=') {
                let word = variables.read_word(rest).map(|(word, rest)| {
                    text = rest;
                    word
                });
                variables.0.insert(name, word);
            } else if rest.trim_start_matches([' ', '\t']).starts_with('=') {
                variables.0.insert(name, Err("remove the spaces around the equals sign"));
            }
            text = text.split_once('\n').map_or("", |(_, rest)| rest);
        }
        variables
    }

    pub(super) fn get(&self, name: &str) -> Result<Option<&str>> {
        let value =
            self.0.get(name).map(|value| value.as_deref().map_err(|why| anyhow!("invalid {name}: {why}")));
        value.transpose()
    }

    /// Returns the value at the start of `text`, and the text after it.
    fn read_word(&self, text: &'a str) -> Result<(String, &'a str), &'static str> {
        let (mut word, mut quote, mut characters) = (String::new(), None, text.chars());
        loop {
            let rest = characters.as_str();
            match (quote, characters.next()) {
                _ if word.len() > MAX_VALUE_BYTES => return Err("it is too long"),
                (None, None | Some(' ' | '\t' | '\n' | ';')) => {
                    let after = rest.lines().next().unwrap_or_default().trim_start_matches([' ', '\t', ';']);
                    let is_complete =
                        after.is_empty() || after.starts_with('#') || after.starts_with("export ");
                    return if is_complete {
                        Ok((word, rest))
                    } else {
                        Err("enclose the whole value in quotation marks")
                    };
                }
                (Some(_), None) => return Err(UNCLOSED),
                (None, Some(mark @ ('"' | '\''))) => quote = Some(mark),
                (Some(mark), Some(character)) if character == mark => quote = None,
                (_, Some('\u{fffd}')) => return Err("it is not valid UTF-8"),
                (Some('\''), Some(character)) => word.push(character),
                (_, Some('`')) => return Err(NEEDS_SHELL),
                (_, Some('\\')) => match characters.next().ok_or(UNCLOSED)? {
                    '\n' => {}
                    escaped if quote.is_none() || "$`\"\\".contains(escaped) => word.push(escaped),
                    other => word.extend(['\\', other]),
                },
                (_, Some('$')) => {
                    let (value, rest) = self.expand(characters.as_str())?;
                    word.push_str(value);
                    characters = rest.chars();
                }
                (_, Some(character)) => word.push(character),
            }
        }
    }

    /// Expands the reference that follows a dollar sign, and returns the text after it too.
    fn expand(&self, text: &'a str) -> Result<(&str, &'a str), &'static str> {
        let (name, rest) = match text.strip_prefix('{') {
            Some(braced) => braced.split_once('}').ok_or(NEEDS_SHELL)?,
            None => split_name(text),
        };
        match self.0.get(name) {
            // For example, the anchor of a regular expression.
            _ if name.is_empty() && !rest.starts_with('(') => Ok(("$", rest)),
            Some(Ok(value)) if !name.is_empty() => Ok((value, rest)),
            _ => Err(NEEDS_SHELL),
        }
    }
}

fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}
