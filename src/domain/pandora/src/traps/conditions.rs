//! Translates the conditions of a trap alert. None is ever dropped, because the rule would then match more traps.

use crate::{Item, Row};
use elpis_monitor::SettingValues;

const GENERIC_TYPES: [&str; 5] =
    ["cold-start", "warm-start", "link-down", "link-up", "authentication-failure"];
/// The types whose values both products write alike.
const VALUE_TYPES: [&str; 6] = ["STRING:", "INTEGER:", "Counter32:", "Counter64:", "Gauge32:", "IpAddress:"];

pub(super) fn translate(row: &Row, item: &mut Item) -> Result<SettingValues, String> {
    let condition = |column: &str| Some(row.text(column).trim().to_owned()).filter(|text| !matches_all(text));
    let mut oid = condition("oid").unwrap_or_default();
    if let Some(specific) = condition("single_value") {
        let number = specific.trim_start_matches(['\\', '.']).parse::<u32>().ok();
        let (enterprise, number) = literal_oid(oid.trim_end_matches('$'))
            .zip(number)
            .ok_or("a specific-trap value must be one number, with a numeric OID")?;
        oid = format!("{enterprise}.0.{number}$");
        item.differs(format!(
            "Its OID and specific-trap value became {oid}. Check this against a received trap."
        ));
    }
    let mut variables = Vec::new();
    for number in 1..=20 {
        let position = Some(row.int(&format!("order_{number}"))).filter(|order| *order > 0).unwrap_or(number);
        variables
            .extend(condition(&format!("_snmp_f{number}_")).map(|pattern| (position.to_string(), pattern)));
    }
    if let Some(all) = condition("custom_oid") {
        let part = all.strip_prefix(".*").and_then(|rest| rest.strip_suffix(".*"));
        variables.push((
            "*".to_owned(),
            part.ok_or("it has one pattern for the whole list of variables")?.to_owned(),
        ));
        item.differs("Its pattern for all variables must now be found within one value. Check this against a received trap.");
    }
    let variables = variables.iter().map(|(selector, pattern)| {
        variable(selector, pattern)
            .ok_or_else(|| format!("the pattern {pattern:?} is about more than a variable's value"))
    });
    let trap_type = match row.raw("trap_type").parse::<usize>() {
        Ok(number) => GENERIC_TYPES.get(number).copied().unwrap_or("other"),
        Err(_) => "any",
    };
    let values = [
        ("oid", oid),
        ("source", condition("agent").unwrap_or_default()),
        ("trap_type", trap_type.to_owned()),
        ("variables", variables.collect::<Result<Vec<_>, _>>()?.join("\n")),
    ];
    Ok(values.map(|(key, value)| (key.to_owned(), value)).into())
}

fn matches_all(pattern: &str) -> bool {
    matches!(pattern, "" | ".*" | "(.*)" | "^.*" | "^.*$")
}

fn literal_oid(pattern: &str) -> Option<String> {
    let oid = pattern.replace("\\.", ".").trim_start_matches('^').trim_matches('.').to_owned();
    (oid.contains('.') && oid.split('.').all(|arc| arc.parse::<u32>().is_ok())).then_some(oid)
}

/// Converts a pattern for `OID = TYPE: "value"` to a condition on the value.
fn variable(selector: &str, pattern: &str) -> Option<String> {
    let is_value = |text: &str| {
        let others = ["\"", " =", "\n", "1.3.6.1", r"1\.3\.6\.1", "OID:", "Timeticks:"];
        !text.starts_with(['^', '=']) && !VALUE_TYPES.iter().chain(&others).any(|part| text.contains(part))
    };
    let Some((before, value)) = VALUE_TYPES.iter().find_map(|name| pattern.split_once(name)) else {
        return is_value(pattern).then(|| format!("{selector} {pattern}"));
    };
    let selector = match before.trim_end_matches([' ', '=']) {
        before if matches_all(before) => selector.to_owned(),
        before => literal_oid(before.trim_end_matches(".*"))?,
    };
    let value = value.replace("\\\"", "\"");
    let value = [r"\s*", r"\s+", r"\s", " ", "\"?", "\""]
        .iter()
        .fold(value.as_str(), |rest, start| rest.strip_prefix(start).unwrap_or(rest));
    let (value, end) = match ["\"?$", "\"$", "\""].iter().find_map(|end| value.strip_suffix(end)) {
        Some(value) => (value, "$"),
        None => (value.trim_end_matches("\"?"), ""),
    };
    is_value(value).then(|| format!("{selector} ^{value}{end}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_apply_to_the_value_or_are_refused() {
        for (pattern, expected) in [
            ("fan [12]", Some("2 fan [12]")),
            (r#"STRING: "?eth\d"#, Some(r"2 ^eth\d")),
            (r#".* = STRING: \"(.*)\""#, Some("2 ^(.*)$")),
            (r"\.1\.3\.6\.1\.4.* = INTEGER:\s3$", Some("1.3.6.1.4 ^3$")),
            ("INTEGER: 1|INTEGER: 2", None),
            ("Hex-STRING: 0A", None),
            (".1.3.6.1.4.1.9", None),
        ] {
            assert_eq!(variable("2", pattern).as_deref(), expected, "{pattern}");
        }
    }
}
