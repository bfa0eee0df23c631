//! Translates the rules of an SLA.

use crate::unsupported::zones_differ;
use crate::{Context, Item, Row};
use serde_json::{Value, json};

const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// Returns the settings of an SLA with the days and hours of a report item.
pub(super) fn with_business_hours(context: Context<'_>, row: &Row, item: &mut Item) -> Value {
    let mut settings = json!({ "type": "sla" });
    let days: Vec<&str> = WEEKDAYS.iter().filter(|day| row.flag(day)).map(|day| &day[..3]).collect();
    let has_days = (1..WEEKDAYS.len()).contains(&days.len());
    if has_days {
        settings["days"] = days.join(",").into();
    } else if days.is_empty() {
        item.differs("It has no weekday selected, and now covers all of them.");
    }
    let [from, to] = ["time_from", "time_to"].map(|column| match row.raw(column) {
        "23:59:59" | "24:00:00" => "00:00",
        time => time.get(..5).unwrap_or("00:00"),
    });
    if from != to {
        settings["hours"] = format!("{from}-{to}").into();
    }
    if has_days && to < from && to != "00:00" {
        item.differs("Its hours after midnight belong to the day on which they begin.");
    }
    if (has_days || from != to) && zones_differ(context) {
        item.differs("Its days and hours are in the cluster's time zone, which differs from the source's.");
    }
    settings
}

/// Adds the target and the good range from a row of `treport_content_sla_combined`.
pub(super) fn add_objective(row: &Row, settings: &mut Value, item: &mut Item) {
    let [target, min, max] = ["sla_limit", "sla_min", "sla_max"].map(|column| row.number(column));
    if (1.0..=100.0).contains(&target) {
        settings["target"] = ((target * 1e4).round() / 1e4).into();
    } else if target != 0.0 {
        item.differs(format!("Its target of {target} % is left out, because it is out of range."));
    }
    if max == 0.0 && min > 0.0 {
        settings["min"] = min.into();
        item.differs(format!("It has no maximum, so values of at least {min} count as up."));
    } else if min > max {
        item.skip(format!(
            "It counts values outside {max} to {min} as up, which an SLA cannot. Make that range the module's critical \
             threshold, and add an SLA without a range."
        ));
    } else if min != 0.0 || max != 0.0 {
        settings["min"] = min.into();
        settings["max"] = max.into();
    }
}
