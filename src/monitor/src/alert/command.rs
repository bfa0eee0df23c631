//! Parses command targets: `command: page-me --urgent "_module_ on _agent_"`.

use super::macros::replaced;
use crate::channel::strip_prefix;
use crate::format::short;
use std::collections::BTreeMap;

/// Maximum length of a command name, and maximum number of arguments.
const NAME: usize = 64;
const ARGUMENTS: usize = 50;
/// Maximum characters of a macro value in an argument.
const VALUE: usize = 500;
const SCHEME: &str = "command:";

/// A command that is run for each notification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Program {
    /// The command's file name in the commands directory.
    pub name: String,
    /// The arguments, with macros not yet expanded.
    pub arguments: Vec<String>,
}

impl Program {
    /// Parses a command target. Returns `None` if `to` is another type of target.
    ///
    /// # Errors
    /// If the name is missing or invalid, a quote is not closed, or there are too many arguments.
    pub fn typed(to: &str) -> Option<Result<Program, String>> {
        Some(Program::read(strip_prefix(to.trim(), SCHEME)?))
    }

    /// Parses `NAME ARGUMENT…`. Quoted text is a single argument.
    pub(super) fn read(text: &str) -> Result<Program, String> {
        let mut arguments = words(text)?.into_iter();
        let name = arguments.next().ok_or("the command name is missing; use command: NAME ARGUMENT…")?;
        if !is_name(&name) {
            return Err(format!(
                "{name:?} is not a valid command name; use the name of a file in the commands \
                 directory, without a path"
            ));
        }
        let arguments: Vec<String> = arguments.collect();
        match arguments.len() {
            some if some > ARGUMENTS => {
                Err(format!("too many arguments ({some}); the maximum is {ARGUMENTS}"))
            }
            _ => Ok(Program { name, arguments }),
        }
    }

    /// Returns the arguments with their macros expanded. Each remains a single argument, whatever the values
    /// contain.
    pub fn filled(&self, macros: &BTreeMap<String, String>) -> Vec<String> {
        let macros = macros.iter().map(|(name, value)| (name.clone(), short(&plain(value), VALUE))).collect();
        self.arguments.iter().map(|argument| filled(argument, &macros)).collect()
    }
}

/// Returns whether `name` has only letters, digits, `.`, `_` and `-`, and is not an option, a hidden file or
/// a path.
fn is_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.len() <= NAME && name.chars().all(is_plain)
}

/// Replaces line breaks and other control characters with spaces.
fn plain(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

fn filled(argument: &str, macros: &BTreeMap<String, String>) -> String {
    let text = replaced(argument, macros, None);
    // The command would parse `-x` as an option. A leading space prevents that and does not change a number.
    if text.starts_with('-') && !argument.starts_with('-') { format!(" {text}") } else { text }
}

/// Splits text at whitespace. `"…"` and `'…'` may enclose whitespace; no other character is special.
fn words(text: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in text.chars() {
        match quote {
            Some(open) if open == c => quote = None,
            None if c == '"' || c == '\'' => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            None if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    match quote {
        Some(open) => Err(format!("a quotation mark ({open}) is not closed")),
        None => Ok(words),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(to: &str, values: &[(&str, &str)]) -> Vec<String> {
        let macros = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Program::typed(to).unwrap().unwrap().filled(&macros)
    }

    #[test]
    fn a_value_stays_one_argument_and_no_option() {
        let to = r#"command: page --to=_agent_ "_module_ on _agent_" _module_ -5 "" '"_agent_"'"#;
        let odd = "--all; $(reboot)\n`x` \"'\0";
        let values = [("_agent_", "db 2"), ("_module_", odd)];
        let cleaned = "--all; $(reboot) `x` \"' ";
        let whole = [
            "--to=db 2".to_owned(),
            format!(" {cleaned} on db 2"),
            format!(" {cleaned}"),
            "-5".to_owned(),
            String::new(),
            "\"db 2\"".to_owned(),
        ];
        assert_eq!(given(to, &values), whole);
        assert_eq!(given("command: x _data_", &[("_data_", "-5.3")]), [" -5.3"]);
        assert_eq!(given("command: x _data_", &[("_data_", &"x".repeat(9_000))])[0].chars().count(), 501);
    }

    #[test]
    fn a_program_has_a_name_and_no_path() {
        assert_eq!(Program::typed("https://example.org"), None);
        let name = |to: &str| Program::typed(to).unwrap().map(|program| program.name);
        assert_eq!(name("command:page-me.sh"), Ok("page-me.sh".to_owned()));
        for odd in ["/bin/sh -c x", "../x", "-x", ".x", "a/b", "a;b", "a$b", ""] {
            assert!(name(&format!("command: {odd}")).is_err(), "{odd}");
        }
        assert!(name("command: x \"y").unwrap_err().contains("not closed"));
    }
}
