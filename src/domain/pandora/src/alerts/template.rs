//! Translates the settings of a template to those of a rule.

use super::{hours, limited};
use crate::{Context, Item, Row};
use elpis_monitor::alert::Condition;
use elpis_monitor::format::ellipsize;
use elpis_monitor::setting::parse_line;
use serde_json::{Value, json};

/// Returns a rule without its name, scope, channels and texts.
pub(super) fn settings(context: Context<'_>, row: &Row, condition: &str, item: &mut Item) -> Value {
    let samples = limited(
        item,
        "The number of consecutive samples",
        row.int("min_alerts").saturating_add(1),
        (1, 1000),
    );
    let repeat_s =
        limited(item, "The repeat interval in seconds", row.int("time_threshold"), (60, i32::MAX.into()));
    let mut rule = json!({
        "when": condition,
        "consecutive_samples": samples,
        "max_notifications": limited(item, "The maximum of notifications", row.int("max_alerts").max(1), (1, 10_000)),
        "repeat_interval": format!("{repeat_s} s"),
        "recovery": row.flag("recovery_notify"),
        "priority": priority(row, item),
        "description": ellipsize(row.text("description").trim(), 999),
        "standby": true,
    });
    match hours::translate(context, row, item).filter(|_| row.int("max_alerts") > 0) {
        Some(window) => {
            rule["days"] = window.format_days().into();
            rule["hours"] = window.format_hours().into();
        }
        None => {
            item.differs(
                "It is disabled, because its template has no active hours, or a maximum of 0 alerts.",
            );
            rule["disabled"] = true.into();
        }
    }
    if samples > 1 && !row.flag("min_alerts_reset_counter") {
        item.differs(format!("It needs {samples} matching samples in a row. The template also counted those with others in between."));
    }
    if row.flag("disable_event") {
        item.differs("It records events, which the template did not.");
    }
    rule
}

/// Returns the nearest priority of a rule.
pub(crate) fn priority(row: &Row, item: &mut Item) -> &'static str {
    let (lacking, nearest) = match row.int("priority") {
        0 => return "maintenance",
        1 => return "informational",
        2 => return "normal",
        3 => return "warning",
        5 => ("minor", "warning"),
        6 => ("major", "critical"),
        _ => return "critical",
    };
    item.differs(format!("Its priority is {nearest} instead of {lacking}."));
    nearest
}

/// Returns the condition, or why Elpis cannot express it.
pub(super) fn condition(row: &Row) -> Result<String, String> {
    let (value, min, max) = (row.raw("value"), row.number("min_value"), row.number("max_value"));
    let choose = |yes, no| if row.flag("matches_value") { yes } else { no };
    // Outer spaces would be trimmed, and a leading "not" would negate the condition.
    let is_ambiguous = value.is_empty() || value.trim() != value || value.to_lowercase().starts_with("not ");
    let literal = || {
        let escape = |c: char| if r"\.+*?()|[]{}^$".contains(c) { format!("\\{c}") } else { c.to_string() };
        value.chars().map(escape).collect::<String>()
    };
    let text = match row.raw("type") {
        status @ ("critical" | "warning" | "unknown" | "not_normal" | "always") => status.to_owned(),
        "max" => format!("above {max}"),
        "min" => format!("below {min}"),
        "equal" if is_ambiguous => format!("matches ^{}$", literal()),
        "equal" => format!("is {value}"),
        "not_equal" if is_ambiguous => format!("matches not ^{}$", literal()),
        "not_equal" => format!("is not {value}"),
        "max_min" if min >= max && row.flag("matches_value") => {
            return Err("no value meets it, so it fires only when forced".to_owned());
        }
        "max_min" if min > max => "always".to_owned(),
        "max_min" if min >= max => format!("is not {min}"),
        "max_min" => format!("{} {min}..{max}", choose("within", "outside")),
        "regex" if is_ambiguous => format!("{} (?:{value})", choose("matches", "matches not")),
        "regex" => format!("{} {value}", choose("matches", "matches not")),
        "onchange" => choose("changed", "unchanged").to_owned(),
        "complex" => aggregate(row)?,
        other => return Err(format!("the type {other:?} is unknown")),
    };
    Ok(Condition::parse(&parse_line(&text, 500)?)?.format())
}

fn aggregate(row: &Row) -> Result<String, String> {
    let period = match row.raw("time_window") {
        "thirty_days" => "last 30 d".to_owned(),
        "seven_days" => "last 7 d".to_owned(),
        "one_day" => "last 1 d".to_owned(),
        other => other.replace('_', " "),
    };
    let comparison = match row.raw("condition") {
        "lower" => "below",
        "greater" => "above",
        "equal" => "equals",
        other => return Err(format!("the comparison {other:?} is unknown")),
    };
    Ok(match row.raw("math_function") {
        "avg" => format!("{comparison} avg of {period}"),
        function => format!("{function} of {period} {comparison} {}", row.raw("value")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::alerts::test_row;

    #[test]
    fn conditions_keep_their_meaning() {
        for (kind, matches, value, expected) in [
            ("not_normal", "0", "", Some("not normal")),
            ("max", "0", "", Some("above 8.5")),
            ("min", "0", "", Some("below -2")),
            ("max_min", "0", "", Some("outside -2..8.5")),
            ("max_min", "1", "", Some("within -2..8.5")),
            ("equal", "0", "a&amp;b", Some("is a&amp;b")),
            ("equal", "0", "Not ok.", Some(r"matches ^Not ok\.$")),
            ("not_equal", "0", "", Some("matches not ^$")),
            ("regex", "1", "not found", Some("matches (?:not found)")),
            ("regex", "0", "^ok", Some("matches not ^ok")),
            ("regex", "1", "(", None),
            ("onchange", "0", "", Some("unchanged")),
            ("complex", "0", "7", Some("sum of this week below 7")),
            ("other", "0", "", None),
        ] {
            let row = test_row(&[
                ("type", kind),
                ("matches_value", matches),
                ("value", value),
                ("min_value", "-2.00"),
                ("max_value", "8.50"),
                ("math_function", "sum"),
                ("condition", "lower"),
                ("time_window", "this_week"),
            ]);
            assert_eq!(condition(&row).ok().as_deref(), expected, "{kind} {value}");
        }
    }
}
