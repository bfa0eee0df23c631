//! Builds a plugin's command line without a shell. Macros are expanded after splitting, so a value is never split or
//! interpreted.

use super::MAX_ARGUMENT_BYTES;
use std::collections::BTreeMap;

/// The macros that stand for the check's target.
pub const ADDRESS_MACROS: [&str; 2] = ["_address_", "_target_ip_"];
/// The macros that describe the agent and the module.
pub(crate) const MODULE_MACROS: [&str; 5] =
    ["_agent_", "_agentname_", "_id_agent_", "_module_", "_interval_"];
/// The macro that stands for the check's user.
pub(crate) const USER_MACRO: &str = "_plugin_user_";
/// The highest N in `_fieldN_`.
const MAX_FIELD: usize = 99;

/// Returns whether a word is one of a check's macros.
pub(super) fn is_macro(word: &str) -> bool {
    ADDRESS_MACROS.contains(&word) || MODULE_MACROS.contains(&word) || word == USER_MACRO
}

/// Splits a text at white space. Single and double quotes group words; there are no escapes, so a backslash is literal.
///
/// # Errors
/// If the text is too long, has an unclosed quote or a control character, or refers to a secret.
pub fn split(text: &str) -> Result<Vec<String>, String> {
    if text.len() > MAX_ARGUMENT_BYTES {
        return Err(format!("the arguments are longer than {MAX_ARGUMENT_BYTES} bytes"));
    }
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in text.chars() {
        match c {
            _ if quote == Some(c) => quote = None,
            '"' | '\'' if quote.is_none() => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            _ if c.is_whitespace() && quote.is_none() => words.extend(word.take()),
            _ if c.is_control() => return Err("an argument must not contain control characters".to_owned()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err("a quote in the arguments is not closed".to_owned());
    }
    words.extend(word);
    words.iter().try_for_each(|word| refuse_secrets(word))?;
    Ok(words)
}

/// Fails if an argument refers to a secret, which the process list would show.
pub(crate) fn refuse_secrets(argument: &str) -> Result<(), String> {
    if ["${credential:", "_plugin_pass_"].iter().any(|reference| argument.contains(reference)) {
        return Err("arguments are visible in the process list, so they cannot contain a credential or _plugin_pass_; \
             set the check's plugin_password, which the plugin reads from ELPIS_PLUGIN_PASSWORD, or plugin_input for \
             its standard input"
            .to_owned());
    }
    Ok(())
}

/// Verifies the final arguments of a built-in plugin.
///
/// # Errors
/// If they name a file with further options. The plugin would repeat parts of that file in its error messages.
pub fn refuse_option_files(arguments: &[String]) -> Result<(), String> {
    let is_standard_input = |value: &str| {
        let location = value.strip_prefix('=').and_then(|location| location.split_once('@'));
        location.is_some_and(|(_, file)| file == "/dev/stdin")
    };
    if arguments.iter().filter_map(|word| word.strip_prefix("--extra-opts")).all(is_standard_input) {
        return Ok(());
    }
    Err("a built-in plugin must not read a node's files; write --extra-opts=@/dev/stdin, and put the options in \
         the check's plugin_input"
        .to_owned())
}

/// Returns the text that [`split`] turns into these words.
pub fn join(words: &[&str]) -> String {
    let quote = |word: &&str| match *word {
        word if !word.is_empty() && !word.contains(|c: char| c.is_whitespace() || "\"'".contains(c)) => {
            word.to_owned()
        }
        word if word.contains('"') && !word.contains('\'') => format!("'{word}'"),
        word => format!("\"{}\"", word.replace('"', r#""'"'""#)),
    };
    words.iter().map(quote).collect::<Vec<_>>().join(" ")
}

/// Returns a plugin's arguments: its template, in which `_fieldN_` is the check's Nth argument, followed by the check's
/// arguments after the last one that the template uses.
///
/// # Errors
/// If the template is invalid, or a macro has no usable value.
pub fn build(
    template: &str,
    arguments: &[String],
    macros: &BTreeMap<String, String>,
) -> Result<Vec<String>, String> {
    let arguments: Vec<String> =
        arguments.iter().map(|word| expand(word, macros)).collect::<Result<_, _>>()?;
    let (template, mut macros, mut used) = (split(template)?, macros.clone(), 0);
    for number in 1..=MAX_FIELD {
        let name = format!("_field{number}_");
        if template.iter().any(|word| word.contains(&name)) {
            let value = arguments.get(number - 1).ok_or_else(|| {
                format!("the plugin uses {name}, but the check has no argument {number}; add it, or \"\" for an empty one")
            })?;
            macros.insert(name, value.clone());
            used = number;
        }
    }
    let rest = arguments.into_iter().skip(used).map(Ok);
    template.iter().map(|word| expand(word, &macros)).chain(rest).collect()
}

/// Replaces the macros in one pass, so that macros in their values remain text.
fn expand(word: &str, macros: &BTreeMap<String, String>) -> Result<String, String> {
    let (mut expanded, mut rest) = (String::new(), word);
    while let Some(first) = rest.chars().next() {
        let Some((name, value)) = macros.iter().find(|(name, _)| !name.is_empty() && rest.starts_with(*name))
        else {
            expanded.push(first);
            rest = &rest[first.len_utf8()..];
            continue;
        };
        if ADDRESS_MACROS.contains(&name.as_str()) && value.is_empty() {
            return Err(format!("{name} has no value; set the agent's address or the check's target"));
        }
        // An agent chooses its own name and address, so they must not become options.
        if expanded.is_empty() && value.starts_with('-') && !name.starts_with("_field") {
            return Err(format!(
                "the value of {name} starts with a hyphen and would be read as an option; change it"
            ));
        }
        expanded.push_str(value);
        rest = &rest[name.len()..];
    }
    Ok(expanded)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn built(template: &str, arguments: &str, address: &str) -> Result<Vec<String>, String> {
        let macros = [("_address_", address), ("_agent_", "a b; $(id) _address_")];
        build(template, &split(arguments)?, &macros.map(|(name, value)| (name.into(), value.into())).into())
    }

    #[test]
    fn splits_at_spaces_outside_quotes() {
        assert_eq!(
            split(r#" -a "b c"d '' 'e"f' C:\x $y "#).unwrap(),
            ["-a", "b cd", "", "e\"f", r"C:\x", "$y"]
        );
        for (text, part) in
            [("'a", "not closed"), ("-p ${credential:db}", "plugin_password"), ("a\0", "control")]
        {
            assert!(split(text).unwrap_err().contains(part), "{text}");
        }
    }

    #[test]
    fn further_options_come_only_from_standard_input() {
        let verify = |text| refuse_option_files(&split(text).unwrap());
        assert_eq!(verify("-H a --extra-opts=@/dev/stdin --extra-opts=web@/dev/stdin"), Ok(()));
        for text in ["--extra-opts", "--extra-opts @a.ini", "--extra-opts=web", "--extra-opts=@a@/dev/stdin"]
        {
            assert!(verify(text).is_err(), "{text}");
        }
    }

    #[test]
    fn joined_words_split_again() {
        let words = ["a", "", "b c", "\"", "it's", "'\"x\"", r"\"];
        assert_eq!(split(&join(&words)).unwrap(), words);
    }

    #[test]
    fn a_macro_value_stays_one_literal_argument() {
        assert_eq!(
            built("-H _address_ -w=_field2_ _field1_", "_agent_ -5 -v _other_", "h").unwrap(),
            ["-H", "h", "-w=-5", "a b; $(id) _address_", "-v", "_other_"]
        );
    }

    #[test]
    fn refuses_unusable_macros() {
        for (template, address, part) in [
            ("_address_", "", "has no value"),
            ("_address_", "-x", "as an option"),
            ("_field2_", "h", "no argument 2"),
            ("_plugin_pass_", "h", "ELPIS_PLUGIN_PASSWORD"),
        ] {
            assert!(built(template, "one", address).unwrap_err().contains(part), "{template}");
        }
    }
}
