//! Translates trap alerts and filters. A trap alert becomes a trap rule, and the alert rule that notifies of it.

mod conditions;
mod filters;

use crate::alerts::actions::{Actions, Owner};
use crate::alerts::recipients::{Recipients, Step};
use crate::alerts::{limited, line, or_else, own_items, template};
use crate::{Context, Item, Kind, Outcome, Row, Stage};
use elpis_monitor::setting::apply_changes;
use elpis_monitor::trap::{TRAP_RULE_SETTINGS, TrapRule};
use serde_json::json;

pub(crate) const TABLES: &[&str] = &["talert_snmp", "talert_snmp_action", "tsnmp_filter"];
pub(crate) const STAGES: &[Stage] = &[Stage::Tables(filters::translate), Stage::Tables(translate)];

const MAX_NAME_CHARS: usize = 90;

fn translate(context: Context<'_>) -> Vec<Item> {
    let (actions, mut items) = (Actions::new(context), Vec::new());
    let attached = context.source.table("talert_snmp_action").grouped("id_alert_snmp");
    let mut namer = context.catalog.namer(Kind::TRAP_RULE, "trap_rules", MAX_NAME_CHARS);
    let own = own_items(context, Kind::TRAP_RULE, "trap_rules");
    let own: Vec<i64> = own.iter().map(|rule| rule["position"].as_i64().unwrap_or(0)).collect();
    // Only the matching rules with the lowest position apply. Later imports use the same offset, to keep the source's order.
    let earlier = context.catalog.all(Kind::TRAP_RULE).find_map(|(_, rule)| rule.detail.parse::<i64>().ok());
    let offset = earlier.or(own.iter().copied().max()).unwrap_or(0);
    for row in context.source.table("talert_snmp").rows() {
        let id = row.int("id_as");
        let name = line(&row.text("description").replace([',', '*', '[', ']'], " "), MAX_NAME_CHARS);
        let mut item = Item::new(
            Kind::TRAP_RULE,
            id,
            namer(&id.to_string(), &or_else(name, format!("Trap alert {id}"))),
        );
        let mut recipients = Recipients::default();
        recipients.add(context, &actions, Step::always(row.int("id_alert")), Owner::TrapAlert(row));
        for more in attached.get(&id).into_iter().flatten().copied() {
            recipients.add(context, &actions, Step::always(more.int("alert_type")), Owner::TrapAlert(more));
        }
        if let Some(warning) = recipients.silence() {
            item.differs(warning);
        }
        item.detail = offset.to_string();
        let position = limited(
            &mut item,
            "The position",
            row.int("position").max(0).saturating_add(offset),
            (0, 1_000_000),
        );
        if own.iter().any(|other| *other != position) {
            item.differs(format!(
                "Its position is {position}. If one of Elpis's own trap rules matches the same trap, only the lower position applies."
            ));
        }
        if let Err(why) = add_trap_rule(row, position, &mut item) {
            item.skip(format!("NOBODY IS NOTIFIED of its traps until you create a trap rule. Its conditions cannot be used: {why}."));
        }
        let rule = (item.outcome != Outcome::Skipped).then(|| alert_rule(context, row, &item, &recipients));
        items.push(item);
        items.extend(rule);
    }
    items
}

fn add_trap_rule(row: &Row, position: i64, item: &mut Item) -> Result<(), String> {
    let mut values = conditions::translate(row, item)?;
    let mut number = |what, column, min: i64, max| limited(item, what, row.int(column).max(min), (min, max));
    let window_s = number("The counting window in seconds", "time_threshold", 1, 365 * 86_400);
    let severity = if matches!(row.int("priority"), 4 | 6) { "critical" } else { "warning" };
    let others = [
        ("min_traps", number("The minimum of traps", "min_alerts", 1, 1_000_000).to_string()),
        ("max_firings", number("The maximum of alerts", "max_alerts", 1, 1000).to_string()),
        ("position", position.to_string()),
        ("window", format!("{window_s} s")),
        // The source notifies again after the window, which requires that the alert has been cleared.
        ("clear_after", format!("{} s", window_s.max(60))),
        ("severity", severity.to_owned()),
        (
            "description",
            Some(line(&row.text("description"), 500)).filter(|text| *text != item.name).unwrap_or_default(),
        ),
    ];
    values.extend(others.map(|(key, value)| (key.to_owned(), value)));
    apply_changes(TRAP_RULE_SETTINGS, &mut TrapRule::default(), &values).map_err(|why| why.to_string())?;
    if !matches!(row.int("priority"), 3 | 4) {
        item.differs(format!(
            "Its alerts have the status {severity}, because a trap alert is either warning or critical."
        ));
    }
    if row.int("max_alerts") > 1 {
        item.differs("It notifies once for each device, until no trap has arrived for the counting window.");
    }
    values.insert("name".to_owned(), item.name.clone());
    item.add("trap_rules", json!(values));
    Ok(())
}

/// Returns the trap rule's own alert rule. The setting `notify` would create it too, but not on standby.
fn alert_rule(context: Context<'_>, row: &Row, trap: &Item, recipients: &Recipients<'_>) -> Item {
    let names = TrapRule { name: trap.name.clone(), ..TrapRule::default() };
    let mut item = Item::new(Kind::RULE, format!("trap:{}", trap.key.1), names.module_name());
    let mut existing =
        context.catalog.existing_items("rules").iter().filter_map(|rule| rule["name"].as_str());
    if context.catalog.record(Kind::RULE, &item.key.1).is_none()
        && existing.any(|name| name.to_lowercase() == item.name.to_lowercase())
    {
        return item
            .skipped("Elpis already has a rule with this name. Check that it notifies the right channels.");
    }
    item.requires.push(trap.key.clone());
    let priority = template::priority(row, &mut item);
    let mut rule = json!({ "modules": names.module_patterns(), "when": "not normal", "priority": priority, "recovery": false, "standby": true });
    if row.int("max_alerts") < 1 {
        item.differs("It is disabled, because its trap alert has a maximum of 0 alerts.");
        rule["disabled"] = true.into();
    }
    recipients.add_rule(rule, &mut item);
    item
}
