//! Variables, and the substitution of `{{placeholders}}`.

use crate::document::LIMITS;
use crate::{Template, Values};
use elpis_monitor::check::definition::{OMITTED_TEXT, parse_host_port};
use elpis_monitor::parse_number;
use elpis_monitor::setting::parse_line;
use elpis_monitor::tags::Tags;
use regex::Regex;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::LazyLock;

pub(crate) const CREDENTIAL_PREFIX: &str = "${credential:";
const MAX_VALUE_CHARS: usize = 1000;
const MAX_CREDENTIAL_NAME_BYTES: usize = 64;
/// The characters that delimit or escape the words of a check definition, besides spaces.
const QUOTES: [char; 9] = ['"', '\'', '\\', '‘', '’', '‚', '“', '”', '„'];

/// The variables of every template that uses SNMP: name, type, default, module setting and description.
pub(crate) const SNMP_VARIABLES: [(&str, VariableKind, &str, &str, &str); 9] = {
    use VariableKind::{Credential, Number, Text};
    [
        ("snmp_version", Text, "2c", "snmp_version", "SNMP version: 1, 2c or 3"),
        ("snmp_port", Number, "161", "port", "SNMP port"),
        ("snmp_community", Credential, "", "community", "Credential with the community; empty = public"),
        (
            "snmp_user",
            Text,
            "",
            "snmp_user",
            "SNMPv3 user; empty = the user of the authentication credential",
        ),
        ("snmp_auth_protocol", Text, "", "auth_protocol", "SNMPv3 authentication protocol, such as sha256"),
        (
            "snmp_auth_password",
            Credential,
            "",
            "auth_password",
            "Credential with the authentication password",
        ),
        ("snmp_priv_protocol", Text, "", "priv_protocol", "SNMPv3 privacy protocol, such as aes128"),
        ("snmp_priv_password", Credential, "", "priv_password", "Credential with the privacy password"),
        ("snmp_context", Text, "", "context", "SNMPv3 context"),
    ]
};

/// The type of a variable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub enum VariableKind {
    /// One line of text.
    #[default]
    Text,
    /// A number.
    Number,
    /// The name of a credential.
    Credential,
}

impl TryFrom<String> for VariableKind {
    type Error = String;

    fn try_from(input: String) -> Result<VariableKind, String> {
        [VariableKind::Text, VariableKind::Number, VariableKind::Credential]
            .into_iter()
            .find(|kind| kind.name().eq_ignore_ascii_case(input.trim()))
            .ok_or_else(|| format!("{input:?} is not a type of variable; write text, number or credential"))
    }
}

impl VariableKind {
    /// Returns the type's name in a template.
    pub fn name(self) -> &'static str {
        match self {
            VariableKind::Text => "text",
            VariableKind::Number => "number",
            VariableKind::Credential => "credential",
        }
    }
}

/// A value that a policy supplies to a template.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Variable {
    /// The name in placeholders.
    pub name: String,
    /// What the value means.
    #[serde(default)]
    pub description: String,
    /// The type.
    #[serde(default, rename = "type")]
    pub kind: VariableKind,
    /// The value unless a policy gives one; `None` = it must give one.
    #[serde(default)]
    pub default: Option<String>,
}

impl Variable {
    /// Validates and trims a value. Errors do not quote it, because it may be a misplaced password.
    pub(crate) fn parse_value(&self, input: &str) -> Result<String, String> {
        let invalid = |why: &str| format!("variable {}: {why}", self.name);
        let value = parse_line(input, MAX_VALUE_CHARS).map_err(|why| invalid(&why))?;
        let is_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        match self.kind {
            _ if value == OMITTED_TEXT => Err(invalid("enter the value that … stands for")),
            VariableKind::Number if parse_number(&value).is_none() => Err(invalid("enter a number")),
            VariableKind::Credential
                if value.len() > MAX_CREDENTIAL_NAME_BYTES || !value.chars().all(is_name) =>
            {
                Err(invalid("enter the name of a credential; `elpis credential list` shows them"))
            }
            VariableKind::Text if value.contains(CREDENTIAL_PREFIX) => {
                Err(invalid("only a variable of the type credential can refer to a credential"))
            }
            _ => Ok(value),
        }
    }
}

/// The agent for which a template is expanded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Host<'a> {
    /// The agent's name.
    pub name: &'a str,
    /// Its address; empty = its name is used.
    pub address: &'a str,
}

/// Splits a text at its first placeholder into the text before it, its name, and the text after it.
fn split_at_placeholder(text: &str) -> Option<(&str, &str, &str)> {
    #[allow(clippy::expect_used)] // the pattern is constant
    static PLACEHOLDER: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\{\{\s*[A-Za-z][A-Za-z0-9_.-]*\s*\}\}").expect("the pattern is valid"));
    let found = PLACEHOLDER.find(text)?;
    Some((&text[..found.start()], found.as_str().trim_matches(['{', '}']).trim(), &text[found.end()..]))
}

/// Returns the names of the placeholders in a text.
pub(crate) fn placeholders(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (_, name, after) = split_at_placeholder(text)?;
        text = after;
        Some(name)
    })
}

/// Replaces each placeholder with the result of `value`, which gets the text before it, its name and the text after it.
/// Values are not searched for further placeholders.
pub(crate) fn replace_placeholders(
    mut text: &str,
    value: impl Fn(&str, &str, &str) -> Result<String, String>,
) -> Result<String, String> {
    let mut result = String::new();
    while let Some((before, name, after)) = split_at_placeholder(text) {
        result += before;
        result += &value(&result, name, after)?;
        text = after;
    }
    Ok(result + text)
}

/// The values of the placeholders for one agent, and possibly one row.
#[derive(Clone, Debug)]
pub(crate) struct Bindings {
    pub(crate) values: Values,
    /// The names of the credentials that variables supply.
    pub(crate) credentials: BTreeSet<String>,
}

impl Bindings {
    pub(crate) fn get(&self, name: &str) -> Result<&str, String> {
        let missing = || format!("the variable {name} has no value; set it in the policy");
        self.values.get(name).map(String::as_str).ok_or_else(missing)
    }

    /// Substitutes the placeholders of a name or a setting.
    pub(crate) fn substitute(&self, text: &str) -> Result<String, String> {
        replace_placeholders(text, |before, name, after| self.value_between(before, name, after))
    }

    pub(crate) fn substitute_all(&self, texts: &Values) -> Result<Values, String> {
        let substitute = |(name, text): (&String, &String)| {
            let value = self.substitute(text)?;
            // Permissions are checked for the template's author, so a variable would bypass them.
            if name == "tags" && Tags::alerts_in(&value) != Tags::alerts_in(text) {
                return Err(
                    "tags: an alert tag cannot come from a variable; write it in the template".to_owned()
                );
            }
            Ok((name.clone(), value))
        };
        texts.iter().map(substitute).collect()
    }

    /// Substitutes the placeholders of a check definition, in which a value must not add or remove words.
    pub(crate) fn substitute_words(&self, definition: &str) -> Result<String, String> {
        replace_placeholders(definition, |before, name, after| {
            let value = self.value_between(before, name, after)?;
            let is_boundary = |c: Option<char>| c.is_none_or(char::is_whitespace);
            if value.is_empty()
                && is_boundary(before.chars().next_back())
                && is_boundary(after.chars().next())
            {
                Err(format!("{{{{{name}}}}} is empty, but the check needs a value"))
            } else if value.contains(|c: char| c.is_whitespace() || QUOTES.contains(&c)) {
                Err(format!(
                    "{{{{{name}}}}} contains a space or a quote, which only a separate setting can hold"
                ))
            } else {
                Ok(value)
            }
        })
    }

    fn value_between(&self, before: &str, name: &str, after: &str) -> Result<String, String> {
        let value = self.get(name)?;
        if name != "address" {
            return Ok(value.to_owned());
        }
        // An agent reports its own address, which must not add a port or a path to a URL.
        if !matches!(parse_host_port(value), Ok((host, None)) if host == value) {
            return Err(format!("{value:?} is not a host name or IP address; set the agent's address"));
        }
        let needs_brackets = value.contains(':') && (before.ends_with("://") || after.starts_with(':'));
        Ok(if needs_brackets { format!("[{value}]") } else { value.to_owned() })
    }
}

impl Template {
    /// Returns the declared variables, followed by those for SNMP access if the template uses SNMP.
    pub fn all_variables(&self) -> Vec<Variable> {
        let is_needed = |name: &str| self.uses_snmp() && self.variables.iter().all(|own| own.name != name);
        let implicit = SNMP_VARIABLES.iter().filter(|(name, ..)| is_needed(name));
        let implicit = implicit.map(|&(name, kind, default, _, description)| Variable {
            name: name.to_owned(),
            description: description.to_owned(),
            kind,
            default: Some(default.to_owned()),
        });
        self.variables.iter().cloned().chain(implicit).collect()
    }

    /// Verifies the names and types of variable values.
    ///
    /// # Errors
    /// If the template has no such variable, or a value is invalid.
    pub fn check_values(&self, values: &Values) -> Result<(), String> {
        let variables = self.all_variables();
        for (name, value) in values {
            let Some(variable) = variables.iter().find(|variable| variable.name == *name) else {
                let known: Vec<&str> = variables.iter().map(|variable| variable.name.as_str()).collect();
                let advice = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(format!("unknown variable {name:?}; the template has {advice}"));
            };
            variable.parse_value(value)?;
        }
        Ok(())
    }

    /// Returns the names of the credentials that the template uses with these values, in lower case.
    pub fn credential_names(&self, values: &Values) -> BTreeSet<String> {
        let variables = self.all_variables();
        let credentials = variables.iter().filter(|variable| variable.kind == VariableKind::Credential);
        let names =
            credentials.filter_map(|variable| values.get(&variable.name).or(variable.default.as_ref()));
        names.map(|name| name.trim().to_ascii_lowercase()).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the values of the placeholders. A variable without a value fails only where it is used.
    pub(crate) fn bind(&self, host: Option<Host<'_>>, given: &Values) -> Result<Bindings, String> {
        let mut bindings = Bindings { values: Values::new(), credentials: BTreeSet::new() };
        for variable in self.all_variables() {
            let Some(input) = given.get(&variable.name).or(variable.default.as_ref()) else { continue };
            let mut value = variable.parse_value(input)?;
            if variable.kind == VariableKind::Credential {
                let mut user = String::new();
                if !value.is_empty() {
                    bindings.credentials.insert(value.clone());
                    user = format!("{CREDENTIAL_PREFIX}{value}:user}}");
                    value = format!("{CREDENTIAL_PREFIX}{value}}}");
                }
                bindings.values.insert(format!("{}.user", variable.name), user);
            }
            bindings.values.insert(variable.name, value);
        }
        if let Some(Host { name, address }) = host {
            let address = if address.trim().is_empty() { name } else { address.trim() };
            bindings.values.extend([("address".into(), address.into()), ("agent".into(), to_one_line(name))]);
        }
        let used =
            self.texts().flat_map(|text| placeholders(text)).filter_map(|name| bindings.values.get(name));
        if used.map(String::len).sum::<usize>() > LIMITS.text_mib << 20 {
            return Err(format!(
                "the placeholders expand to more than {} MiB; use fewer of them, or shorter values",
                LIMITS.text_mib
            ));
        }
        Ok(bindings)
    }
}

/// Replaces each run of spaces and control characters with one space.
pub(crate) fn to_one_line(text: &str) -> String {
    let words = text.split(|c: char| c.is_whitespace() || c.is_control());
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_template_itself_assigns_alert_tags() {
        let source = "name: T\nvariables:\n  - {name: extra, default: web}\nchecks:\n  \
            - {name: Latency, check: \"latency {{address}}\", tags: \"alert:slow, {{extra}}\"}\n";
        let template = Template::parse(source).unwrap();
        assert_eq!(template.alert_tags().as_str(), "alert:slow");
        let expand = |extra: &str| {
            template
                .expand(Host { name: "web-1", address: "" }, &[("extra".to_owned(), extra.to_owned())].into())
        };
        assert_eq!(expand("db").unwrap()[0].module.tags().assigned.as_str(), "alert:slow, db");
        assert!(expand("ALERT:dba").unwrap_err().contains("cannot come from a variable"));
    }

    #[test]
    fn finds_placeholders_among_any_number_of_braces() {
        // A quadratic search would not end within the test's timeout.
        let text = "{".repeat(1 << 20) + " a.b }}} {{1}} {{c d}} {{}} {{é}} {{e}} {{f";
        assert_eq!(Vec::from_iter(placeholders(&text)), ["a.b", "e"]);
    }
}
