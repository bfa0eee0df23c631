//! Reads and writes configuration files in YAML. Every value is read as a literal string, so the agent `0042`
//! keeps its name. Names are written first and lists last.

use anyhow::{Context, Result, bail};
use elpis_monitor::setting::parse_bool;
use serde::de::{self, Deserialize, Deserializer, MapAccess, Visitor};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, Value, json};
use serde_saphyr::granit_parser::Parser;
use std::collections::BTreeMap;
use std::fmt;

/// Keys that are written first in each object, in this order.
const LEADING_KEYS: [&str; 5] = ["version", "name", "type", "check", "group"];

/// Maximum number of YAML nodes and parser events in a file. The largest export has about half a million.
const MAX_NODES: usize = 4_000_000;

type Group = BTreeMap<String, Option<String>>;

/// A configuration file. At every level, a key without a value is `None` and means an empty string or list.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    version: Option<String>,
    groups: Option<Vec<Option<Group>>>,
    agents: Option<Vec<Option<Agent>>>,
    /// Values that an export omitted. Ignored when reading.
    #[serde(rename = "omitted")]
    _omitted: Option<de::IgnoredAny>,
}

/// Returns the items of a list, skipping empty ones (a bare dash).
fn items<T>(list: Option<Vec<Option<T>>>) -> impl Iterator<Item = T> {
    list.into_iter().flatten().flatten()
}

/// An agent's settings, with its lists of checks and modules.
struct Agent(Map<String, Value>);

impl<'de> Deserialize<'de> for Agent {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Agent, D::Error> {
        struct Read;
        impl<'de> Visitor<'de> for Read {
            type Value = Agent;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an agent with its name and settings")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Agent, A::Error> {
                let mut agent = Map::new();
                while let Some(name) = map.next_key::<String>()? {
                    let value = match name.as_str() {
                        "checks" | "modules" => {
                            items::<Module>(map.next_value()?).map(|module| module.0).collect()
                        }
                        _ => Value::from(map.next_value::<Option<String>>()?.unwrap_or_default()),
                    };
                    if agent.insert(name.clone(), value).is_some() {
                        return Err(de::Error::custom(format!("duplicate key {name}")));
                    }
                }
                Ok(Agent(agent))
            }
        }
        deserializer.deserialize_map(Read)
    }
}

/// A check given as a string, or a module or check given as a map of settings.
struct Module(Value);

impl<'de> Deserialize<'de> for Module {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Module, D::Error> {
        struct Read;
        impl<'de> Visitor<'de> for Read {
            type Value = Module;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a check such as `ping 10.0.0.1`, or a module with its name and settings")
            }

            fn visit_str<E: de::Error>(self, check: &str) -> Result<Module, E> {
                Ok(Module(check.into()))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Module, A::Error> {
                let mut module = Map::new();
                while let Some((name, text)) = map.next_entry::<String, Option<String>>()? {
                    let text = text.unwrap_or_default();
                    // `check` may be a boolean that marks the module as a check, which its other settings
                    // then define.
                    let is_check = parse_bool(&text).ok().filter(|_| name == "check" && !text.is_empty());
                    let value = is_check.map_or_else(|| Value::from(text), Value::from);
                    if module.insert(name.clone(), value).is_some() {
                        return Err(de::Error::custom(format!("duplicate key {name}")));
                    }
                }
                Ok(Module(module.into()))
            }
        }
        deserializer.deserialize_any(Read)
    }
}

/// Parses a configuration file into the JSON that the API accepts.
pub(super) fn read(text: &str) -> Result<Value> {
    reject_tags(text)?;
    let options = serde_saphyr::options! { budget: serde_saphyr::budget! { max_nodes: MAX_NODES, max_events: MAX_NODES } };
    let document: Document =
        serde_saphyr::from_str_with_options(text, options).context("invalid configuration")?;
    let version = document.version.context("the file must contain `version: 1`")?;
    let version = version.parse::<u64>().map_or_else(|_| Value::from(version), Value::from);
    let group =
        |group: Group| group.into_iter().map(|(name, text)| (name, text.unwrap_or_default())).collect();
    let groups: Vec<Value> = items(document.groups).map(group).collect();
    let agents: Vec<Value> = items(document.agents).map(|agent| agent.0.into()).collect();
    Ok(json!({ "version": version, "groups": groups, "agents": agents }))
}

/// Rejects custom tags. YAML reads an unquoted `!10..20` as a tag without a value, which would silently clear
/// a threshold.
fn reject_tags(text: &str) -> Result<()> {
    // Syntax errors are reported, with their context, when the text is deserialized.
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        if event.tag().is_some_and(|tag| !tag.is_yaml_core_schema()) {
            let number = span.tag_start().unwrap_or(span.start).line();
            let line = text.lines().nth(number.saturating_sub(1)).unwrap_or_default().trim();
            bail!(
                "line {number}: `{line}`: YAML treats a value that starts with ! as a tag, so put it in \
                 quotes: '!10..20'"
            );
        }
    }
    Ok(())
}

/// Wrapper that serializes names first and lists last.
struct Ordered<'a>(&'a Value);

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(list) => serializer.collect_seq(list.iter().map(Ordered)),
            Value::Object(object) => {
                let rank =
                    |name: &str, value: &Value| match LEADING_KEYS.iter().position(|first| *first == name) {
                        Some(at) => at,
                        None => LEADING_KEYS.len() + usize::from(value.is_array()),
                    };
                let mut fields: Vec<(&String, &Value)> = object.iter().collect();
                fields.sort_by_key(|(name, value)| rank(name, value));
                let mut map = serializer.serialize_map(Some(fields.len()))?;
                for (name, value) in fields {
                    map.serialize_entry(name, &Ordered(value))?;
                }
                map.end()
            }
            // Control characters are escaped on output, and only a double-quoted string restores them when it
            // is read.
            Value::String(text) if text.contains(|c| c != '\n' && crate::escape::is_unsafe(c)) => {
                serde_saphyr::DoubleQuoted(text).serialize(serializer)
            }
            plain => plain.serialize(serializer),
        }
    }
}

/// Formats the configuration returned by the API as YAML.
pub(super) fn write(document: &Value) -> Result<String> {
    let mut document = document.clone();
    let omitted =
        document.as_object_mut().and_then(|document| document.remove("omitted")).unwrap_or_default();
    let mut text =
        serde_saphyr::to_string(&Ordered(&document)).context("cannot format the response as YAML")?;
    for line in omitted.as_array().into_iter().flatten().filter_map(Value::as_str) {
        text.push_str(&format!("# not exported: {}\n", crate::output::sanitize(line)));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_are_read_as_literal_strings() {
        let text = "version: 1\ngroups:\n  - name: 007\nagents:\n  - name: 0042\n    description: yes\n    interval: 60\n    \
                    checks:\n      - ping 10.0.0.1\n      - check: tcp 10.0.0.1:25\n        critical: '!10..20'\n    modules:\n      \
                    - name: 1.10\n        check: true\n";
        let document = read(text).unwrap();
        let expected = json!({
            "version": 1, "groups": [{"name": "007"}],
            "agents": [{"name": "0042", "description": "yes", "interval": "60",
                "checks": ["ping 10.0.0.1", {"check": "tcp 10.0.0.1:25", "critical": "!10..20"}],
                "modules": [{"name": "1.10", "check": true}]}],
        });
        assert_eq!(document, expected);
        let written = write(&document).unwrap();
        assert_eq!(read(&written).unwrap(), document, "{written}");
        assert!(written.starts_with("version: 1\n"), "{written}");
        let name = written.find("0042").unwrap();
        assert!(
            name < written.find("checks").unwrap() && name < written.find("description").unwrap(),
            "{written}"
        );
    }

    #[test]
    fn ordinary_variations_are_accepted() {
        let text = "version: \"1\"\ngroups:\n# hint: !10..20\nagents:\n  - name: a\n    alias:\n    description: |\n      note: !important\n    \
                    checks:\n    # - none for now\n    modules:\n      -\n      - name: m\n        check: Yes\n        unit: ~\n";
        let agent = json!({
            "name": "a", "alias": "", "description": "note: !important\n", "checks": [],
            "modules": [{ "name": "m", "check": true, "unit": "" }],
        });
        assert_eq!(read(text).unwrap(), json!({ "version": 1, "groups": [], "agents": [agent] }));
    }

    #[test]
    fn any_string_round_trips() {
        let long = "a word  and two spaces ".repeat(20);
        let texts = [
            "null",
            "~",
            "",
            " lead",
            "trail ",
            "a: !b",
            "!x",
            "- a",
            "#c",
            "a #c",
            "<<",
            "1e3",
            "0x1f",
            "no",
            "*a",
            "'\"",
            "a\n b\n\n",
            " a\nb",
            "a\r\nb",
            "\t",
            "\u{1b}\u{85}\u{9b}\u{2028}\u{feff}",
            "---\n...",
            &long,
        ];
        for text in texts {
            let agent = json!({ "name": text, "modules": [{ "name": text, "description": text }] });
            let document = json!({ "version": 1, "groups": [{ "name": text }], "agents": [agent] });
            let written = write(&document).unwrap();
            assert_eq!(read(&written).unwrap(), document, "{written}");
        }
    }

    #[test]
    fn rejects_invalid_or_lossy_yaml() {
        for (text, part) in [
            (
                "version: 1\nagents:\n  - name: a\n    modules:\n      - name: m\n        critical: !10..20\n",
                "line 6: `critical: !10..20`",
            ),
            ("version: 1\nagents:\n  - name: a\n    name: b\n", "name"),
            ("version: 1\nagent:\n  - name: a\n", "agent"),
            ("version: 1\nagents: [{name: a, modules: [{name: m, critical: ! 10..20}]}]\n", "line 2: "),
            ("agents: []\n", "version"),
            ("version: 1\nagents:\n  - name:\n      - x\n", ""),
        ] {
            let error = format!("{:#}", read(text).unwrap_err());
            assert!(error.contains(part), "{error}");
        }
    }
}
