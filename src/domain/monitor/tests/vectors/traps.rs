//! Runs the vectors for traps. Their traps are lines of `snmptrapd`'s log, which Elpis does not read, so they are first
//! converted to the fields that the trap server decodes from a datagram.

use super::input::Input;
use elpis_monitor::setting::apply_changes;
use elpis_monitor::trap::*;
use elpis_monitor::{AgentId, SettingValues, Status};
use serde_json::{Map, Value as Json, json};
use std::collections::BTreeMap;

fn oid(text: &str) -> String {
    text.trim_start_matches('.').to_owned()
}

/// Parses variables in the form `.OID = TYPE: VALUE`, separated by tabs.
fn variables(text: &str) -> Vec<TrapVariable> {
    let parse = |one: &str| {
        let (name, rest) = one.split_once(" = ").unwrap();
        let (value_type, value) = rest.split_once(": ").unwrap();
        TrapVariable {
            oid: oid(name),
            value_type: value_type.to_owned(),
            value: value.trim_matches('"').to_owned(),
            bytes: String::new(),
        }
    };
    text.split('\t').filter(|one| !one.is_empty()).map(parse).collect()
}

pub(super) fn line(inputs: &Input<'_>) -> Result<Json, String> {
    let line = inputs.text("line");
    let (source, trap) = match line.split("[**]").collect::<Vec<_>>()[..] {
        ["SNMPv1", _, _, source, enterprise, generic, _, specific, list] => {
            let (generic, specific) = (generic.parse().unwrap(), oid(specific).parse().unwrap());
            (source, Trap::from_v1(&oid(enterprise), generic, specific, variables(list)))
        }
        ["SNMPv2", _, _, transport, list] => (
            transport.split(['[', ']']).nth(1).unwrap(),
            Trap::from_bindings(SnmpVersion::V2c, variables(list)).ok_or("the trap has no OID")?,
        ),
        _ => return Err(format!("unknown line {line:?}")),
    };
    let trap = Trap { source: source.to_owned(), ..trap };
    let line = trap.line();
    let fields: Vec<&str> = line.splitn(3, '\t').collect();
    let value = if trap.version == SnmpVersion::V1 { trap.specific.to_string() } else { String::new() };
    let stored = json!({
        "source": fields[0], "oid": fields[1], "type": trap.generic, "value": value, "oid_custom": fields.get(2),
    });
    Ok(json!({ "stored": stored }))
}

pub(super) fn filter(inputs: &Input<'_>) -> Result<Json, String> {
    let mut filters = Vec::new();
    for input in inputs.list("filters") {
        let values = [("pattern", input.text("filter")), ("set", input.int("group", 0_u32).to_string())];
        let mut filter = TrapFilter::default();
        apply_changes(
            TRAP_FILTER_SETTINGS,
            &mut filter,
            &values.map(|(name, text)| (name.to_owned(), text)).into(),
        )?;
        filters.push(filter);
    }
    let line = inputs.text("line");
    let [_, _, source, name] = line.split("[**]").collect::<Vec<_>>()[..] else { return Err(line.clone()) };
    let trap = Trap { source: source.to_owned(), oid: oid(name), ..Trap::default() };
    Ok(json!({"filtered": is_filtered(&filters, &trap)}))
}

fn rule(id: u32, input: &Input<'_>) -> Result<TrapRule, String> {
    let mut values = SettingValues::new();
    for (key, setting) in [("oid", "oid"), ("agent", "source"), ("al_field2", "text")] {
        values.insert(setting.to_owned(), input.text(key));
    }
    // The vectors' default window is 0, in which no firing counts against the next.
    let numbers = [("position", "position", 0), ("time_threshold", "window", 1)];
    for (key, setting, minimum) in
        numbers.into_iter().chain([("min_alerts", "min_traps", 1), ("max_alerts", "max_firings", 1)])
    {
        values.insert(setting.to_owned(), input.int(key, 0_u32).max(minimum).to_string());
    }
    let types =
        ["any", "cold-start", "warm-start", "link-down", "link-up", "authentication-failure", "other"];
    let trap_type = usize::try_from(input.int("trap_type", -1_i64).min(5) + 1).unwrap();
    values.insert("trap_type".to_owned(), types[trap_type].to_owned());
    let severity = if input.int("priority", 4_u8) == 3 { "warning" } else { "critical" };
    values.insert("severity".to_owned(), severity.to_owned());
    let conditions =
        (1..=20).filter_map(|n| Some(format!("{n} {}\n", input.optional_text(&format!("_snmp_f{n}_"))?)));
    values.insert("variables".to_owned(), conditions.collect());
    let mut rule = TrapRule { id, name: input.text("name"), ..TrapRule::default() };
    apply_changes(TRAP_RULE_SETTINGS, &mut rule, &values)?;
    Ok(rule)
}

/// A firing is an update of the alert's module. The vectors show it as the command that an alert rule then runs, with
/// the rule's text or else its name, and as that alert rule's event.
pub(super) fn alerts(inputs: &Input<'_>) -> Result<Json, String> {
    let rules = (1..).zip(inputs.list("snmp_alerts")).map(|(id, input)| rule(id, &input));
    let rules: Vec<TrapRule> = rules.collect::<Result<_, _>>()?;
    let (mut alerts, mut steps) = (TrapAlerts::new(rules.clone(), []), Vec::new());
    let by_module: BTreeMap<String, &TrapRule> =
        rules.iter().map(|rule| (rule.module_name(), rule)).collect();
    for input in inputs.list("traps") {
        let trap = Trap {
            received_ms: input.int("t", 0_i64) * 1000,
            source: input.text("source"),
            oid: oid(&input.text("oid")),
            generic: input.int("type", 6),
            specific: input.text("value").parse().unwrap_or(0),
            variables: variables(&input.text("vars")),
            ..Trap::default()
        };
        let mut changes = AlertChanges::default();
        let alerted =
            alerts.evaluate(TrapOrigin { trap: &trap, agent: AgentId(1), site: "" }, &(), &mut changes);
        let (mut commands, mut events, mut counters) = (Vec::new(), Vec::new(), Map::new());
        for update in &changes.updates {
            let rule = by_module[&update.module];
            commands
                .push(format!("RUN act|{}", if rule.text.is_empty() { &rule.name } else { &update.text }));
            events.push(json!({"severity": if update.status == Status::Warning { 3 } else { 4 }}));
        }
        for alert in changes.alerts.values() {
            let values =
                json!({"times_fired": alert.counters.fired, "internal_counter": alert.counters.matches});
            counters.insert(by_module[&alert.module].name.clone(), values);
        }
        let alerted = u8::from(alerted.is_some());
        steps.push(
            json!({"commands": commands, "alerted": alerted, "alerts": counters, "new_events": events}),
        );
    }
    Ok(json!({ "steps": steps }))
}

/// Changes the expectations from which Elpis deliberately differs.
pub(super) fn adjust(id: &str, expected: &mut Json) {
    match id {
        // A standard version 1 trap gets its OID from RFC 3584, so that one rule matches it in every version.
        "trap-005" => expected["stored"]["oid"] = json!(".1.3.6.1.6.3.1.1.5.1"),
        // The vector notes that its `_snmp_argc_` is too low by one.
        "snmpalert-008" => expected["steps"][0]["commands"][0] = json!("RUN act|got disk full of 2"),
        // The event is the usual one of the alert rule that fires for the module, with its type and text.
        "snmpalert-009" => {
            expected["steps"][0]["new_events"][0].as_object_mut().unwrap().retain(|key, _| key == "severity");
        }
        _ => {}
    }
}
