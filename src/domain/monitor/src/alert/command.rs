//! Parses command targets: `command: page-me --urgent "_module_ on _agent_"`.

use super::macros::expand_with_quote;
use crate::channel::strip_prefix;
use crate::format::ellipsize;
use std::collections::BTreeMap;

/// Maximum length of a command name, and maximum number of arguments.
const MAX_NAME_LEN: usize = 64;
const MAX_ARGUMENTS: usize = 50;
/// Maximum characters of a macro value in an argument.
const MAX_VALUE_CHARS: usize = 500;
const SCHEME: &str = "command:";

/// A command that is run for each notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandTarget {
    /// The command's file name in the commands directory.
    pub name: String,
    /// The arguments, with macros not yet expanded.
    pub arguments: Vec<String>,
}

impl CommandTarget {
    /// Parses a command target. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If the name is missing or invalid, a quote is not closed, or there are too many arguments.
    pub fn parse(to: &str) -> Option<Result<CommandTarget, String>> {
        Some(CommandTarget::parse_without_scheme(strip_prefix(to.trim(), SCHEME)?))
    }

    /// Parses `NAME ARGUMENT…`. Quoted text is a single argument.
    pub(super) fn parse_without_scheme(text: &str) -> Result<CommandTarget, String> {
        let mut arguments = split_words(text)?.into_iter();
        let name = arguments.next().ok_or("the command name is missing; use command: NAME ARGUMENT…")?;
        if !is_valid_name(&name) {
            return Err(format!(
                "{name:?} is not a valid command name; use the name of a file in the commands \
                 directory, without a path"
            ));
        }
        let arguments: Vec<String> = arguments.collect();
        match arguments.len() {
            count if count > MAX_ARGUMENTS => {
                Err(format!("too many arguments ({count}); the maximum is {MAX_ARGUMENTS}"))
            }
            _ => Ok(CommandTarget { name, arguments }),
        }
    }

    /// Returns the arguments with their macros expanded. Each remains a single argument, whatever the values
    /// contain.
    pub fn expand_arguments(&self, macros: &BTreeMap<String, String>) -> Vec<String> {
        let macros = macros
            .iter()
            .map(|(name, value)| (name.clone(), ellipsize(&replace_control_chars(value), MAX_VALUE_CHARS)))
            .collect();
        self.arguments.iter().map(|argument| expand_argument(argument, &macros)).collect()
    }
}

/// Returns whether `name` has only letters, digits, `.`, `_` and `-`, and is not an option, a hidden file or
/// a path.
fn is_valid_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= MAX_NAME_LEN
        && name.chars().all(is_plain)
}

/// Replaces line breaks and other control characters with spaces.
fn replace_control_chars(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

fn expand_argument(argument: &str, macros: &BTreeMap<String, String>) -> String {
    let text = expand_with_quote(argument, macros, None);
    // The command would parse `-x` as an option. A leading space prevents that and does not change a number.
    if text.starts_with('-') && !argument.starts_with('-') { format!(" {text}") } else { text }
}

/// Splits text at whitespace. `"…"` and `'…'` may enclose whitespace; no other character is special.
fn split_words(text: &str) -> Result<Vec<String>, String> {
    let (mut split_words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in text.chars() {
        match quote {
            Some(open) if open == c => quote = None,
            None if c == '"' || c == '\'' => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            None if c.is_whitespace() => split_words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    split_words.extend(word);
    match quote {
        Some(open) => Err(format!("a quotation mark ({open}) is not closed")),
        None => Ok(split_words),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded_arguments(to: &str, values: &[(&str, &str)]) -> Vec<String> {
        let macros = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        CommandTarget::parse(to).unwrap().unwrap().expand_arguments(&macros)
    }

    #[test]
    fn macro_value_cannot_inject_arguments_or_options() {
        let to = r#"command: page --to=_agent_ "_module_ on _agent_" _module_ -5 "" '"_agent_"'"#;
        let hostile = "--all; $(reboot)\n`x` \"'\0";
        let values = [("_agent_", "db 2"), ("_module_", hostile)];
        let cleaned = "--all; $(reboot) `x` \"' ";
        let expected = [
            "--to=db 2".to_owned(),
            format!(" {cleaned} on db 2"),
            format!(" {cleaned}"),
            "-5".to_owned(),
            String::new(),
            "\"db 2\"".to_owned(),
        ];
        assert_eq!(expanded_arguments(to, &values), expected);
        assert_eq!(expanded_arguments("command: x _data_", &[("_data_", "-5.3")]), [" -5.3"]);
        assert_eq!(
            expanded_arguments("command: x _data_", &[("_data_", &"x".repeat(9_000))])[0].chars().count(),
            501
        );
    }

    #[test]
    fn rejects_paths_and_invalid_command_names() {
        assert_eq!(CommandTarget::parse("https://example.org"), None);
        let name = |to: &str| CommandTarget::parse(to).unwrap().map(|program| program.name);
        assert_eq!(name("command:page-me.sh"), Ok("page-me.sh".to_owned()));
        for invalid in ["/bin/sh -c x", "../x", "-x", ".x", "a/b", "a;b", "a$b", ""] {
            assert!(name(&format!("command: {invalid}")).is_err(), "{invalid}");
        }
        assert!(name("command: x \"y").unwrap_err().contains("not closed"));
    }
}
