//! Reads and writes configuration files in YAML. Every value is read as a literal string, so the agent `0042`
//! keeps its name. Names are written first and lists last.

use elpis_monitor::format::ellipsize;
use elpis_monitor::setting::parse_bool;
use elpis_yaml::{Limits, Yaml};
use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor,
};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::{Map, Value};
use std::fmt;

/// Keys that are written first in each object, in this order.
const LEADING_KEYS: [&str; 10] =
    ["version", "name", "title", "env", "type", "check", "agent", "module", "group", "to"];

/// The largest export has about half a million values, and 4 MiB.
const LIMITS: Limits = Limits { values: 1_000_000, text_mib: 16 };

/// The structure of a value. The parser returns a scalar's literal text only if asked for a string, so a first
/// pass finds out where the scalars are.
enum Shape {
    Scalar,
    List(Vec<Shape>),
    Map(Vec<Shape>),
}

struct ShapeVisitor;

macro_rules! scalars {
    ($($method:ident($($value:ty)?)),+) => {$(
        fn $method<E: de::Error>(self $(, _: $value)?) -> Result<Shape, E> {
            Ok(Shape::Scalar)
        }
    )+};
}

impl<'de> Visitor<'de> for ShapeVisitor {
    type Value = Shape;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    scalars!(visit_unit(), visit_none(), visit_bool(bool), visit_str(&str), visit_f64(f64));
    scalars!(visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128));

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Shape, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = list.next_element()? {
            items.push(item);
        }
        Ok(Shape::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Shape, A::Error> {
        let mut values = Vec::new();
        while let Some((_, value)) = map.next_entry::<String, Shape>()? {
            values.push(value);
        }
        Ok(Shape::Map(values))
    }
}

impl<'de> Deserialize<'de> for Shape {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Shape, D::Error> {
        deserializer.deserialize_any(ShapeVisitor)
    }
}

impl<'de> DeserializeSeed<'de> for &Shape {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self {
            Shape::Scalar => {
                Ok(Option::<String>::deserialize(deserializer)?.map_or(Value::Null, Value::from))
            }
            Shape::List(items) => deserializer.deserialize_seq(Children(items)),
            Shape::Map(values) => deserializer.deserialize_map(Children(values)),
        }
    }
}

/// Reads a list or a map whose children have these shapes.
struct Children<'a>(&'a [Shape]);

impl<'de> Visitor<'de> for Children<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or a map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        for shape in self.0 {
            // A bare dash is skipped.
            items.extend(list.next_element_seed(shape)?.filter(|item| !item.is_null()));
        }
        // The parser consumes the end of the list when it is asked for one more item.
        list.next_element::<IgnoredAny>()?;
        Ok(items.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let (mut object, mut shapes) = (Map::new(), self.0.iter());
        while let Some(key) = map.next_key::<String>()? {
            let value = map.next_value_seed(shapes.next().unwrap_or(&Shape::Scalar))?;
            // `check` may be a boolean that marks a module as a check, which its other settings then define.
            let flag = value.as_str().filter(|text| key == "check" && !text.is_empty());
            let value = flag.and_then(|text| parse_bool(text).ok()).map_or(value, Value::from);
            if object.insert(key.clone(), value).is_some() {
                return Err(de::Error::custom(format!("duplicate key {key}")));
            }
        }
        Ok(object.into())
    }
}

/// Parses a configuration file into the JSON that the API accepts. A key without a value is `null`.
///
/// # Errors
/// If the text is not valid YAML or has no version.
pub fn read(text: &str) -> Result<Value, String> {
    let invalid = |error: elpis_yaml::Error| format!("invalid configuration: {error}");
    let yaml = Yaml::new(text, LIMITS).map_err(invalid)?;
    // YAML reads an unquoted `!10..20` as a tag without a value, which would silently clear a threshold.
    if let Some(number) = yaml.custom_tag_line {
        let line = ellipsize(text.lines().nth(number.saturating_sub(1)).unwrap_or_default().trim(), 200);
        return Err(format!(
            "line {number}: `{line}`: YAML treats a value that starts with ! as a tag, so put it in quotes: '!10..20'"
        ));
    }
    let shape: Shape = yaml.read().map_err(invalid)?;
    let mut document = yaml.read_with(&shape).map_err(invalid)?;
    let version = document["version"]
        .as_str()
        .ok_or_else(|| format!("the file must contain `version: 1`{}", yaml.advice()))?;
    if let Ok(number) = version.parse::<u64>() {
        document["version"] = number.into();
    }
    Ok(document)
}

/// Returns whether a character may be invisible, or may control a terminal.
fn may_need_escape(c: char) -> bool {
    c.is_control() || !(c.is_ascii() || c.is_alphanumeric() || c == '…')
}

/// Wrapper that serializes the given keys first and lists last.
struct Ordered<'a>(&'a Value, &'a [&'a str]);

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Array(list) => {
                serializer.collect_seq(list.iter().map(|item| Ordered(item, &LEADING_KEYS)))
            }
            Value::Object(object) => {
                let rank = |name: &str, value: &Value| {
                    let position = self.1.iter().position(|first| *first == name);
                    position.unwrap_or(self.1.len() + usize::from(value.is_array()))
                };
                let mut fields: Vec<(&String, &Value)> = object.iter().collect();
                fields.sort_by_key(|(name, value)| rank(name, value));
                let mut map = serializer.serialize_map(Some(fields.len()))?;
                for (name, value) in fields {
                    map.serialize_entry(name, &Ordered(value, &LEADING_KEYS))?;
                }
                map.end()
            }
            // Control characters are escaped on output, and only a double-quoted string restores them when it
            // is read.
            Value::String(text) if text.contains(|c| c != '\n' && may_need_escape(c)) => {
                serde_saphyr::DoubleQuoted(text).serialize(serializer)
            }
            plain => plain.serialize(serializer),
        }
    }
}

/// Formats an exported configuration as YAML, with its sections in the order of `section_keys`.
pub fn write(document: &Value, section_keys: &[&str]) -> Result<String, String> {
    let mut document = document.clone();
    let omitted =
        document.as_object_mut().and_then(|document| document.remove("omitted")).unwrap_or_default();
    let mut text = serde_saphyr::to_string(&Ordered(&document, &[&["version"], section_keys].concat()))
        .map_err(|error| format!("cannot format the configuration as YAML: {error}"))?;
    for line in omitted.as_array().into_iter().flatten().filter_map(Value::as_str) {
        text.push_str("# not exported: ");
        for c in line.chars() {
            if may_need_escape(c) { text.extend(c.escape_debug()) } else { text.push(c) }
        }
        text.push('\n');
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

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
        let written = write(&document, &[]).unwrap();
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
            "name": "a", "alias": null, "description": "note: !important\n", "checks": null,
            "modules": [{ "name": "m", "check": true, "unit": null }],
        });
        assert_eq!(read(text).unwrap(), json!({ "version": 1, "groups": null, "agents": [agent] }));
    }

    #[test]
    fn anchors_and_merge_keys_are_expanded() {
        let text = "version: 1\nagents:\n  - &a {name: a, checks: [ping h], interval: 060}\n  - <<: *a\n    name: b\n";
        assert_eq!(
            read(text).unwrap()["agents"][1],
            json!({ "name": "b", "checks": ["ping h"], "interval": "060" })
        );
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
            ".nan",
            "1e999",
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
            let written = write(&document, &[]).unwrap();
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
            ("version: 1\nagents: [{name: a, modules: [{name: m, critical: ! 10..20}]}]\n", "line 2: "),
            ("agents: []\n", "version"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
