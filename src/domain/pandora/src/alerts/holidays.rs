//! Translates special days. Each template chooses its calendar, but Elpis has one for all rules.

use super::HOLIDAYS_SECTION;
use super::hours::WEEKDAYS;
use crate::{Context, Item, Kind, Row};
use elpis_monitor::time::parse_weekday;
use jiff::civil::Date;
use serde_json::json;

const KIND: Kind = Kind("special day");

fn observes(template: &Row, day: &Row) -> bool {
    template.flag("special_day")
        && (!day.has("id_calendar") || day.int("id_calendar") == template.int("special_day"))
        && [0, template.int("id_group")].contains(&day.int("id_group"))
}

/// Returns whether a day was imported that a template does not observe.
pub(super) fn has_foreign(context: Context<'_>, template: &Row) -> bool {
    let mut days = context.source.table("talert_special_days").rows();
    days.any(|day| !observes(template, day) && context.catalog.get(KIND, day.int("id")).is_some())
}

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let affected = super::own_items(context, Kind::RULE, "rules").into_iter().find(|rule| {
        ["days", "hours"]
            .iter()
            .any(|key| rule[*key].as_str().is_some_and(|text| text.contains(char::is_alphabetic)))
    });
    let affected = affected.and_then(|rule| rule["name"].as_str());
    context.source.table("talert_special_days").rows().map(|row| holiday(context, row, affected)).collect()
}

/// `affected` is one of Elpis's own rules that depends on the weekday.
fn holiday(context: Context<'_>, row: &Row, affected: Option<&str>) -> Item {
    let name = format!("{} {}", row.raw("date"), row.text("description"));
    let mut item = Item::new(KIND, row.int("id"), super::line(&name, 100));
    let Ok(date) = row.raw("date").parse::<Date>() else {
        return item
            .skipped("Its date is invalid. Add it to the holidays in the general settings if you need it.");
    };
    let is_yearly = date.year() < 1970;
    let today = jiff::Timestamp::from_second(context.now).map(|now| context.zone.to_datetime(now).date());
    if !is_yearly
        && today.is_ok_and(|today| date < today)
        && context.catalog.record(KIND, row.int("id")).is_none()
    {
        return item.skipped("It is in the past. No action is needed.");
    }
    if !context.source.table("talert_templates").rows().any(|template| observes(template, row)) {
        return item.skipped(
            "No template observes it, but in Elpis every rule would. Add it to the holidays in the general settings if you want that.",
        );
    }
    let code = usize::try_from(row.int("day_code").saturating_sub(1)).ok();
    let weekday = code.or_else(|| parse_weekday(row.raw("same_day"))).and_then(|index| WEEKDAYS.get(index));
    if weekday.is_none() {
        item.differs("It counts as a Sunday, because Elpis has no separate hours for holidays.");
    }
    if let Some(rule) = affected.filter(|_| context.catalog.record(KIND, row.int("id")).is_none()) {
        return item.skipped(format!(
            "It would also change the active days of the rule {rule:?}. Add it to the holidays in the general settings if you want that."
        ));
    }
    let date = date.strftime(if is_yearly { "%m-%d" } else { "%Y-%m-%d" });
    item.add(HOLIDAYS_SECTION, json!({ "holiday": format!("{date} {}", weekday.unwrap_or(&"sunday")) }));
    item
}
