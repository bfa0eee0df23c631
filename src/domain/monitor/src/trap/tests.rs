//! Tests of trap rules, filters and settings.

use super::alerts::MAX_INSTANCES;
use super::*;
use crate::setting::apply_changes;
use crate::{AgentId, Status};

const DOWN: u8 = 2;
const UP: u8 = 3;

struct Names;

impl OidNames for Names {
    fn name_of(&self, oid: &str) -> Option<String> {
        let known = [
            ("1.3.6.1.6.3.1.1.5.3", "linkDown"),
            ("1.3.6.1.6.3.1.1.5.4", "linkUp"),
            ("1.3.6.1.2.1.2.2.1.1", "ifIndex"),
            ("1.3.6.1.2.1.2.2.1.8", "ifOperStatus"),
        ];
        known.iter().find_map(|(prefix, name)| Some(format!("IF-MIB::{name}{}", oid.strip_prefix(prefix)?)))
    }

    fn enum_label(&self, oid: &str, value: i64) -> Option<&str> {
        oid.starts_with("1.3.6.1.2.1.2.2.1.8.").then_some(if value == 1 { "up" } else { "down" })
    }
}

fn configure<T: Default>(settings: &'static [Setting<T>], list: &[(&str, &str)]) -> Result<T, String> {
    let values = list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let mut object = T::default();
    apply_changes(settings, &mut object, &values).map(|_| object).map_err(String::from)
}

fn rule(id: u32, list: &[(&str, &str)]) -> TrapRule {
    TrapRule { id, name: format!("r{id}"), ..configure(TRAP_RULE_SETTINGS, list).unwrap() }
}

fn link_rule() -> TrapRule {
    rule(1, &[("oid", "linkDown"), ("clear_oid", "IF-MIB::linkUp$"), ("instance", "ifIndex")])
}

fn link(generic: u8, index: usize, time: i64) -> Trap {
    let variable = |column: u8, value: String| TrapVariable {
        oid: format!("1.3.6.1.2.1.2.2.1.{column}.{index}"),
        value_type: "INTEGER".into(),
        value,
        bytes: String::new(),
    };
    let variables = vec![variable(1, index.to_string()), variable(8, (4 - generic).to_string())];
    Trap {
        source: "10.0.0.5".into(),
        received_ms: time * 1000,
        ..Trap::from_v1("1.3", generic, 0, variables)
    }
}

fn summarize(changes: AlertChanges) -> Vec<String> {
    changes.updates.into_iter().map(|one| format!("{} {}", one.module, one.status.as_str())).collect()
}

fn send(alerts: &mut TrapAlerts, agent: u32, trap: &Trap) -> Vec<String> {
    let mut changes = AlertChanges::default();
    alerts.evaluate(TrapOrigin { trap, agent: AgentId(agent), site: "" }, &Names, &mut changes);
    summarize(changes)
}

fn expire(alerts: &mut TrapAlerts, now: i64) -> Vec<String> {
    let mut changes = AlertChanges::default();
    alerts.expire(now, &mut changes);
    summarize(changes)
}

#[test]
fn clearing_trap_clears_only_its_device_and_instance_and_the_next_occurrence_fires_again() {
    let alerts = &mut TrapAlerts::new(vec![link_rule()], []);
    assert_eq!(send(alerts, 1, &link(DOWN, 3, 100)), ["Trap: r1 [3] critical"]);
    assert_eq!(send(alerts, 1, &link(DOWN, 4, 100)), ["Trap: r1 [4] critical"]);
    let from_another = Trap { source: "10.0.0.6".into(), ..link(DOWN, 3, 100) };
    assert_eq!(send(alerts, 0, &from_another), ["Trap: r1 [10.0.0.6 3] critical"]);
    assert!(send(alerts, 1, &link(DOWN, 3, 101)).is_empty());
    assert!(send(alerts, 2, &link(UP, 3, 101)).is_empty());
    assert_eq!(send(alerts, 1, &link(UP, 3, 101)), ["Trap: r1 [3] normal"]);
    assert_eq!(send(alerts, 1, &link(DOWN, 3, 101)), ["Trap: r1 [3] critical"]);
    assert!(expire(alerts, i64::MAX).is_empty(), "only a trap clears these alerts");
    alerts.set_rules(vec![TrapRule { disabled: true, ..link_rule() }]);
    assert_eq!(expire(alerts, 102).len(), 3);
    assert!(!alerts.has_open());
}

#[test]
fn clearing_trap_clears_an_alert_from_before_its_source_had_an_agent() {
    let alerts = &mut TrapAlerts::new(vec![link_rule()], []);
    assert_eq!(send(alerts, 0, &link(DOWN, 3, 100)), ["Trap: r1 [10.0.0.5 3] critical"]);
    assert!(send(alerts, 1, &link(UP, 4, 101)).is_empty());
    assert_eq!(send(alerts, 1, &link(UP, 3, 101)), ["Trap: r1 [10.0.0.5 3] normal"]);
}

#[test]
fn a_delayed_clearing_trap_does_not_clear_a_later_alert() {
    let alerts = &mut TrapAlerts::new(vec![link_rule()], []);
    assert_eq!(send(alerts, 1, &link(DOWN, 3, 100)), ["Trap: r1 [3] critical"]);
    assert!(send(alerts, 1, &link(UP, 3, 90)).is_empty());
    assert_eq!(send(alerts, 1, &link(UP, 3, 99)), ["Trap: r1 [3] normal"]);
}

#[test]
fn alert_expires_after_its_last_trap() {
    let alerts = &mut TrapAlerts::new(vec![rule(1, &[("clear_after", "30 s"), ("severity", "warning")])], []);
    assert_eq!(send(alerts, 1, &link(DOWN, 3, 100)), ["Trap: r1 warning"]);
    assert!(send(alerts, 1, &link(DOWN, 3, 120)).is_empty() && expire(alerts, 149).is_empty());
    assert_eq!(expire(alerts, 150), ["Trap: r1 normal"]);
    assert_eq!(send(alerts, 1, &link(DOWN, 3, 151)), ["Trap: r1 warning"]);
    assert_eq!(rule(1, &[]).lifetime_s(), Some(3600));
}

#[test]
fn only_the_lowest_matching_position_applies_but_every_rule_clears() {
    let first = |id| rule(id, &[("variables", "ifIndex ^4$")]);
    let alerts = &mut TrapAlerts::new(vec![TrapRule { position: 1, ..link_rule() }, first(2), first(3)], []);
    assert_eq!(send(alerts, 1, &link(DOWN, 3, 100)), ["Trap: r1 [3] critical"]);
    assert_eq!(send(alerts, 1, &link(DOWN, 4, 100)), ["Trap: r2 critical", "Trap: r3 critical"]);
    alerts.set_rules(vec![TrapRule { position: 1, ..link_rule() }, rule(4, &[])]);
    assert_eq!(send(alerts, 1, &link(UP, 3, 100)), ["Trap: r4 critical", "Trap: r1 [3] normal"]);
}

#[test]
fn spoofed_sources_share_one_module_beyond_the_limit() {
    let alerts = &mut TrapAlerts::new(vec![link_rule()], []);
    let from = |n: usize| Trap { source: format!("2001:db8::{n:x}"), ..link(DOWN, 3, 100) };
    let updates: Vec<String> = (0..2 * MAX_INSTANCES).flat_map(|n| send(alerts, 0, &from(n))).collect();
    assert_eq!(
        (updates.len(), updates[MAX_INSTANCES].as_str()),
        (MAX_INSTANCES + 1, "Trap: r1 [other] critical")
    );
    let recovery = Trap { source: from(MAX_INSTANCES).source, ..link(UP, 3, 100) };
    assert!(send(alerts, 0, &recovery).is_empty(), "the other devices have not recovered");
    assert_eq!(send(alerts, 1, &link(DOWN, 3, 100)), ["Trap: r1 [3] critical"]);
}

#[test]
fn conditions_match() {
    for (setting, value, expected) in [
        ("oid", ".1.3.6.1.6.3.1.1.5", true),
        ("oid", "6.3.1.1.5.3$", false),
        ("oid", "linkdown$", true),
        ("source", "10.0.0.0/29", true),
        ("source", "10.0.0.0/30", false),
        ("source", "::/0", false),
        ("source", r"10\.0\.0\.[4-6]|x", true),
        ("source", "10.0.0", false),
        ("variables", "ifOperStatus ^down$\n1.3.6.1.2.1.2.2.1.1 3", true),
        ("variables", "* ^2$", true),
        ("variables", "1 ^2$", false),
        ("variables", "ifOper down", false),
        ("trap_type", "link-up", false),
    ] {
        let alerts = &mut TrapAlerts::new(vec![rule(1, &[(setting, value)])], []);
        assert_eq!(!send(alerts, 1, &link(DOWN, 3, 100)).is_empty(), expected, "{setting} {value}");
    }
    assert!(!OidPattern::parse("9.1").unwrap().matches("1.19.1.9.10", ""));
}

#[test]
fn text_is_one_line_and_values_are_not_expanded() {
    let mut trap = link(DOWN, 3, 100);
    assert_eq!(
        rule(1, &[]).alert_text(&trap, &Names),
        "linkDown from 10.0.0.5: ifIndex.3 = 3, ifOperStatus.3 = down(2)"
    );
    trap.variables[0].value = "_address_\nx".into();
    let text =
        rule(1, &[("text", "a_b _snmp_f1_ _snmp_f2_ _snmp_f9_of _address_")]).alert_text(&trap, &Names);
    assert_eq!(text, "a_b _address_ x down(2) of 10.0.0.5");
    assert_eq!(TrapSeverity::default().status(), Status::Critical);
}

#[test]
fn filters_of_a_set_must_all_match() {
    let filter =
        |pattern, set| configure(TRAP_FILTER_SETTINGS, &[("pattern", pattern), ("set", set)]).unwrap();
    let (down, up) = (link(DOWN, 3, 1), link(UP, 3, 1));
    let mut filters = vec![filter(r"^10\.0\.0\.5\t", "a"), filter("integer: 2$", "a"), filter("other", "")];
    assert!(is_filtered(&filters, &down) && !is_filtered(&filters, &up));
    filters[1].disabled = true;
    assert!(!is_filtered(&filters, &down) && !is_filtered(&filters, &up));
}

#[test]
fn settings_round_trip_and_invalid_ones_are_explained() {
    let full = rule(
        1,
        &[("variables", "* a b\n2"), ("source", "::1"), ("clear_after", "90"), ("trap_type", "other")],
    );
    let values = TRAP_RULE_SETTINGS.iter().map(|one| (one.name.to_owned(), (one.get)(&full))).collect();
    assert_eq!(restore(TRAP_RULE_SETTINGS, rule(1, &[]), &values), Ok(full));
    for (setting, value) in
        [("oid", "1.3.*"), ("source", "a)(b"), ("source", "10.0.0.0/33"), ("variables", "1 = x")]
    {
        assert!(configure(TRAP_RULE_SETTINGS, &[(setting, value)]).unwrap_err().starts_with(setting));
    }
    assert!(
        rule(1, &[("oid", "1.3"), ("clear_oid", ".1.3")])
            .validate()
            .unwrap_err()
            .to_string()
            .contains("distinguishes them")
    );
    let user = configure(TRAP_USER_SETTINGS, &[("auth_password", "hush-hush")]).unwrap();
    assert!(
        user.validate().unwrap_err().0[0].field == "auth_protocol" && !format!("{user:?}").contains("hush")
    );
}

#[test]
fn a_hexadecimal_condition_matches_the_bytes_of_a_text() {
    let variable = TrapVariable::new("1.3.9", "STRING", "31 °C…");
    let trap = Trap::from_v1("1.3", ENTERPRISE_SPECIFIC, 1, vec![variable]);
    for (condition, matches) in [
        ("1 °C", true),
        ("1 ^33 31 20 B0 43 85$", true),
        ("1 85 00 00$", true),
        ("1 20 B0 46", false),
        ("1 20", false),
    ] {
        assert_eq!(
            VariableCondition::parse_list(condition).unwrap()[0].matches(&trap, &()),
            matches,
            "{condition}"
        );
    }
}

#[test]
fn a_condition_matches_the_text_and_the_received_bytes() {
    for (value, bytes, pattern, matches) in [
        ("0", "30 00 00", "^30 00", true),
        ("0", "30 00 00", "^30", true),
        ("0", "30 00 00", "^0$", true),
        ("0", "", "^30 00", false),
        ("café", "63 61 66 E9", "E9", true),
        ("café", "63 61 66 E9", r"\bE9$", true),
        ("café", "63 61 66 E9", "^café$", true),
        ("café", "63 61 66 E9", "E8", false),
        ("café", "63 61 66 E9", r"\d", false),
        ("café", "63 61 66 E9", "^(?!ca)", false),
        ("port 3", "", "20", false),
    ] {
        let variable = TrapVariable { bytes: bytes.into(), ..TrapVariable::new("1.3.9", "STRING", value) };
        let trap = Trap::from_v1("1.3", ENTERPRISE_SPECIFIC, 1, vec![variable]);
        let conditions = VariableCondition::parse_list(&format!("1 {pattern}")).unwrap();
        assert_eq!(conditions[0].matches(&trap, &()), matches, "{pattern} in {value}");
    }
}

#[test]
fn hexadecimal_filters_and_conditions_match_decoded_values() {
    for (value_type, value, pattern, matches) in [
        ("STRING", "31 °C", "B0 43", true),
        ("STRING", "Fan", "46 61 6E 00 00", true),
        ("STRING", "31 °C", "33 31", false),
        ("STRING", "Fan", "interface 12|46", false),
        ("STRING", "on 10 20 30", "^(?!.*10 20 30)", false),
        ("Opaque", "23.5", "9F 78 04 41 BC 00 00$", true),
        ("Opaque", "-5", "9F 7A 01 FB$", true),
        ("Opaque", "128", "9F 76 02 00 80$", true),
        ("Opaque", "24.5", "9F 78 04 41 BC", false),
    ] {
        let variable = TrapVariable::new("1.3.9", value_type, value);
        let trap = Trap::from_v1("1.3", ENTERPRISE_SPECIFIC, 1, vec![variable]);
        let conditions = VariableCondition::parse_list(&format!("1 {pattern}")).unwrap();
        assert_eq!(conditions[0].matches(&trap, &()), matches, "{pattern}");
        let filter = TrapFilter {
            pattern: crate::Pattern::case_insensitive(pattern.to_owned()),
            ..TrapFilter::default()
        };
        assert_eq!(is_filtered(&[filter], &trap), matches, "{pattern}");
    }
}

fn naming(device: &str, mut trap: Trap) -> Trap {
    let oid = "1.3.6.1.6.3.18.1.3.0".to_owned();
    trap.variables.push(TrapVariable::new(oid, "IpAddress", device));
    trap
}

#[test]
fn devices_behind_an_untrusted_relay_have_separate_alerts() {
    for (agent, prefix) in [(1, ""), (0, "10.0.0.5 ")] {
        let alerts = &mut TrapAlerts::new(vec![link_rule()], []);
        let mut relay =
            |device, generic| send(alerts, agent, &naming(device, link(generic, 3, 100))).concat();
        assert_eq!(relay("10.1.0.1", DOWN), format!("Trap: r1 [{prefix}3] critical"));
        assert_eq!([relay("10.1.0.2", UP), relay("10.0.0.5", UP)], ["", ""]);
        assert_eq!(relay("10.1.0.2", DOWN), format!("Trap: r1 [{prefix}10.1.0.2 3] critical"));
        assert_eq!(relay("0.0.0.0", DOWN), format!("Trap: r1 [{prefix}direct 3] critical"));
        assert_eq!(relay("10.1.0.1", UP), format!("Trap: r1 [{prefix}3] normal"));
        assert_eq!(relay("10.1.0.2", UP), format!("Trap: r1 [{prefix}10.1.0.2 3] normal"));
        assert_eq!(relay("127.0.1.1", UP), format!("Trap: r1 [{prefix}direct 3] normal"));
    }
}

#[test]
fn an_alert_that_was_stored_without_its_device_can_be_cleared() {
    let alert: TrapAlert =
        serde_json::from_str(r#"{"rule":1,"module":"Trap: r1 [3]","is_open":true}"#).unwrap();
    let key = AlertKey { agent: AgentId(1), module: crate::normalize_name(&alert.module) };
    let alerts = &mut TrapAlerts::new(vec![link_rule()], [(key, alert)]);
    assert_eq!(send(alerts, 1, &naming("10.1.0.1", link(UP, 3, 100))), ["Trap: r1 [3] normal"]);
}

#[test]
fn the_source_of_a_rule_matches_the_device_or_its_relay() {
    let mut trap = naming("10.1.0.1", link(DOWN, 3, 100));
    trap.attribute_to(trap.named_device().unwrap());
    let matches = |source| rule(1, &[("source", source)]).is_raised_by(&trap, "", &Names);
    assert_eq!(["10.1.0.1", "10.0.0.5", "10.1.0.2"].map(matches), [true, true, false]);
}

#[test]
fn trusted_relays_are_addresses_or_networks() {
    let parse = |text: &str| TrustedRelays::try_from(text.to_owned()).map(String::from);
    for text in ["", "none", "10.0.0.0/24, 2001:db8::1"] {
        assert_eq!(parse(text).unwrap(), text);
    }
    for text in ["relay.example", ".*", "10.0.0.0/33", "none, 10.0.0.1"] {
        assert!(parse(text).unwrap_err().contains("write IP addresses"), "{text}");
    }
}

#[test]
fn a_missing_instance_is_taken_from_another_column_or_reported() {
    let only = |generic, oid: &str| {
        let variable = TrapVariable::new(oid, "STRING", "port");
        Trap { variables: vec![variable], ..link(generic, 0, 100) }
    };
    let alerts = &mut TrapAlerts::new(vec![link_rule()], []);
    assert_eq!(send(alerts, 1, &only(DOWN, "1.3.6.1.2.1.2.2.1.2.7")), ["Trap: r1 [7] critical"]);
    assert!(send(alerts, 1, &only(UP, "1.3.6.1.2.1.2.2.1.2.8")).is_empty());
    assert_eq!(send(alerts, 1, &only(UP, "1.3.6.1.2.1.31.1.1.1.1.7")), ["Trap: r1 [7] normal"]);
    assert!(link_rule().alert_text(&only(DOWN, "1.3.9.2.7"), &Names).contains("ifIndex is missing"));
}

#[test]
fn a_forwarded_version_1_trap_leads_through_its_sender_to_its_agent_address() {
    let mut trap = naming("192.168.0.2", naming("10.1.0.1", link(DOWN, 3, 100)));
    for source in ["10.1.0.1", "192.168.0.2"] {
        trap.attribute_to(trap.named_device().unwrap());
        assert_eq!(trap.source, source);
    }
    assert_eq!(trap.named_device(), None);
}
