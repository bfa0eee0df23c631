//! Parses options in POSIX `getopt` syntax, plus long options. Performs no I/O.

use anyhow::{Context as _, Result, bail};
use std::collections::BTreeMap;
use std::ffi::OsString;

/// The options whose absence weakens security.
const SECURITY_KEYS: [&str; 8] = [
    "allow",
    "ca",
    "certificate",
    "password_file",
    "ssl_ca",
    "ssl_cert",
    "upstream_ca",
    "upstream_password_file",
];

/// The definition of an option.
#[derive(Debug)]
pub(crate) struct Definition {
    /// Its spelling, such as `-p` or `--quota`.
    pub(crate) flag: &'static str,
    /// The key under which its value is stored.
    pub(crate) key: &'static str,
    /// The value that it stores; `None` if it takes one from the command line.
    pub(crate) constant: Option<&'static str>,
}

/// Defines an option that takes a value.
pub(crate) const fn value(flag: &'static str, key: &'static str) -> Definition {
    Definition { flag, key, constant: None }
}

/// Defines an option that stores `constant`.
pub(crate) const fn switch(flag: &'static str, key: &'static str, constant: &'static str) -> Definition {
    Definition { flag, key, constant: Some(constant) }
}

/// Option values by key.
#[derive(Default)]
pub(crate) struct Options(pub(crate) BTreeMap<&'static str, String>);

impl Options {
    /// Returns a value. An empty one counts as absent.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn is_on(&self, key: &str) -> bool {
        self.get(key) == Some("1")
    }
}

/// Returns the options and the operands, which start at the first other argument or after `--`. The last of several
/// values wins.
pub(crate) fn parse<'a>(
    definitions: &[Definition],
    mut arguments: &'a [OsString],
) -> Result<(Options, &'a [OsString])> {
    let find = |flag: &str| {
        let definition = definitions.iter().find(|definition| definition.flag == flag);
        definition.with_context(|| format!("unknown option {flag}; -h lists the options"))
    };
    let mut options = Options::default();
    while let Some(argument) =
        arguments.first().filter(|first| first.len() > 1 && first.as_encoded_bytes().starts_with(b"-"))
    {
        arguments = &arguments[1..];
        let argument = argument.to_str().context("an option is not valid UTF-8")?;
        if argument == "--" {
            break;
        }
        if argument.starts_with("--") {
            let (flag, attached) =
                argument.split_once('=').map_or((argument, None), |(flag, text)| (flag, Some(text)));
            let definition = find(flag)?;
            let text = match (definition.constant, attached) {
                (Some(_), Some(_)) => bail!("{flag} takes no value"),
                (Some(text), None) | (None, Some(text)) => text,
                (None, None) => take_value(flag, &mut arguments)?,
            };
            options.0.insert(definition.key, text.to_owned());
            continue;
        }
        let mut letters = argument[1..].chars();
        while let Some(letter) = letters.next() {
            let definition = find(&format!("-{letter}"))?;
            let text = match (definition.constant, letters.as_str()) {
                (Some(text), _) => text,
                (None, "") => take_value(definition.flag, &mut arguments)?,
                (None, attached) => attached,
            };
            options.0.insert(definition.key, text.to_owned());
            if definition.constant.is_none() {
                break;
            }
        }
    }
    // An unset shell variable must not turn authentication off.
    let is_empty = |definition: &&Definition| options.0.get(definition.key).is_some_and(String::is_empty);
    if let Some(empty) =
        definitions.iter().filter(is_empty).find(|definition| SECURITY_KEYS.contains(&definition.key))
    {
        bail!("the value of {} is empty; specify one, or omit the option", empty.flag);
    }
    Ok((options, arguments))
}

fn take_value<'a>(flag: &str, arguments: &mut &'a [OsString]) -> Result<&'a str> {
    let (text, rest) =
        arguments.split_first().with_context(|| format!("{flag} needs a value; -h lists the options"))?;
    *arguments = rest;
    text.to_str().with_context(|| format!("the value of {flag} is not valid UTF-8"))
}
