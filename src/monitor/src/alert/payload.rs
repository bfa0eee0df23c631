//! The payload of a notification: a snapshot taken when the alert fired.

use super::{Fields, Rule, Subject, expand, texts};
use crate::{Status, shown_value};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The content of a notification. Stored as JSON (`tmessage.news`): fields may be added but never changed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct News {
    /// The agent's display name.
    pub agent: String,
    /// The module's name.
    pub module: String,
    /// The module's status.
    pub status: Status,
    /// The formatted value, with its unit.
    pub value: String,
    /// The unformatted value.
    pub data: String,
    /// The threshold that caused the status, such as `critical at ≥ 90 %`; empty = none.
    pub limit: String,
    /// Time of the last status change, in Unix seconds.
    pub since: i64,
    /// The rule's name.
    pub rule: String,
    /// Number of firings so far.
    pub fired: u32,
    /// The rule's custom text, with macros expanded; empty = the default text.
    pub text: String,
    /// When the problem began, in Unix seconds; the same in its trigger and its resolve. 0 in rows written by
    /// earlier releases.
    pub began: i64,
    /// Why the last check or sample failed, as the console shows it; empty if it did not.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The rule's condition if it tests the value rather than the status, such as `above 90`. The status may
    /// then be normal.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub condition: String,
    /// The rule's priority: `critical`, `warning`, `normal`, `informational` or `maintenance`. Empty in rows of earlier
    /// releases.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub priority: String,
    /// The rule's description.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// In a resolve: why the problem ended if the module did not recover, such as `the module was deleted`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub resolution: String,
    /// Whether an operator forced the alert. No problem exists, and the resolve follows immediately.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forced: bool,
    /// Whether the module is (in a resolve: was) unknown because its whole agent stopped reporting.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub agent_silent: bool,
    /// Macro values that are not stored in another field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub more: BTreeMap<String, String>,
}

/// Maximum characters of the value, the reason and each custom text.
const LONGEST: usize = 2_000;
/// Maximum characters of each other macro value.
const SHORT: usize = 200;
/// Decimal places of a value in a macro.
const DECIMALS: usize = 3;

impl News {
    /// Builds the payload of a rule's notification about a module. `previous` is the previous value, if
    /// known.
    pub(super) fn of(
        rule: &Rule,
        subject: &Subject<'_>,
        previous: Option<&str>,
        fired: u32,
        is_resolve: bool,
    ) -> News {
        let Subject { agent, module, state, .. } = subject;
        let condition = &rule.template.condition;
        let cut = |text: &str, max: usize| text.chars().take(max).collect::<String>();
        let mut macros = macros(rule, subject, previous, fired);
        macros.values_mut().filter(|value| value.len() > SHORT).for_each(|value| *value = cut(value, SHORT));
        macros.insert("_alert_description_".to_owned(), rule.description.clone());
        let fields = texts(&Fields::default(), &rule.template.fields, is_resolve).into_iter().zip(1..=3);
        let fields = fields.map(|(text, n)| (format!("_field{n}_"), cut(&expand(&text, &macros), LONGEST)));
        let fields: Vec<(String, String)> = fields.collect();
        macros.extend(fields);
        let reason = condition.error_for(&state.data).unwrap_or_else(|| state.last_error.clone());
        let mut news = News {
            agent: agent.alias.clone(),
            module: module.name.clone(),
            status: state.status,
            value: module.value_in_words(&state.data),
            data: cut(&state.data, LONGEST),
            limit: module.limit_in_words(state.status),
            since: state.last_status_change,
            rule: rule.template.name.clone(),
            fired,
            text: cut(&expand(if is_resolve { &rule.recovery_text } else { &rule.text }, &macros), LONGEST),
            reason: cut(&reason, LONGEST),
            condition: if condition.tests_status() { String::new() } else { condition.shown() },
            priority: rule.priority_name().to_owned(),
            description: rule.description.clone(),
            ..News::default()
        };
        for (name, _) in news.own() {
            macros.remove(name);
        }
        news.more = macros;
        news
    }

    /// Returns the bounds of the threshold, for drawing it. Empty for percentage-change and text thresholds.
    pub fn bounds(&self) -> Vec<f64> {
        let state = self.status.word();
        let end =
            |end: &str| -> Option<f64> { self.more.get(&format!("_{state}_threshold_{end}_"))?.parse().ok() };
        match (end("min"), end("max")) {
            _ if self.limit.is_empty()
                || self.limit.contains("at once")
                || self.limit.contains("contains") =>
            {
                Vec::new()
            }
            (Some(min), Some(max)) if max > min => {
                [min, max].into_iter().filter(|bound| bound.is_finite()).collect()
            }
            (Some(min), _) if min.is_finite() => vec![min],
            _ => Vec::new(),
        }
    }

    fn own(&self) -> [(&'static str, String); 8] {
        [
            ("_agent_", self.agent.clone()),
            ("_agentalias_", self.agent.clone()),
            ("_module_", self.module.clone()),
            ("_modulestatus_", self.status.word().to_owned()),
            ("_data_", shown_value(&self.data, DECIMALS)),
            ("_alert_name_", self.rule.clone()),
            ("_alert_description_", self.description.clone()),
            ("_alert_times_fired_", self.fired.to_string()),
        ]
    }

    /// Returns all macro values, for expansion when the notification is sent.
    pub fn macros(&self) -> BTreeMap<String, String> {
        let own = self.own().into_iter().map(|(name, value)| (name.to_owned(), value));
        self.more.clone().into_iter().chain(own).collect()
    }
}

/// Returns the macros of the agent, the module and the rule.
fn macros(rule: &Rule, subject: &Subject<'_>, before: Option<&str>, fired: u32) -> BTreeMap<String, String> {
    let Subject { agent, id, module, state } = subject;
    let check = module.check.as_ref();
    let priority = rule.template.priority;
    let list = [
        ("_agent_", agent.alias.clone()),
        ("_agentname_", agent.name.clone()),
        ("_agentalias_", agent.alias.clone()),
        ("_agentcustomid_", agent.custom_id.clone()),
        ("_agentdescription_", agent.comments.clone()),
        ("_address_", agent.address.clone()),
        ("_id_agent_", agent.id.to_string()),
        ("_id_group_", agent.group.to_string()),
        ("_module_", module.name.clone()),
        ("_modulecustomid_", module.custom_id.clone()),
        ("_moduledescription_", module.description.clone()),
        ("_modulestatus_", state.status.word().to_owned()),
        ("_id_module_", id.to_string()),
        ("_data_", shown_value(&state.data, DECIMALS)),
        ("_dataunit_", module.unit.clone()),
        ("_prevdata_", before.map_or_else(String::new, |data| shown_value(data, DECIMALS))),
        ("_timestamp_", state.timestamp.to_string()),
        ("_interval_", crate::interval_of(agent, module).to_string()),
        ("_target_ip_", check.map_or_else(String::new, |check| check.target.clone())),
        ("_target_port_", check.map_or_else(String::new, |check| check.port.to_string())),
        ("_alert_name_", rule.template.name.clone()),
        ("_alert_threshold_", rule.template.limits.period_s.to_string()),
        ("_alert_times_fired_", fired.to_string()),
        ("_alert_priority_", (priority as u8).to_string()),
        ("_alert_text_severity_", format!("{priority:?}")),
        ("_warning_threshold_min_", module.warning.min.to_string()),
        ("_warning_threshold_max_", module.warning.max.to_string()),
        ("_critical_threshold_min_", module.critical.min.to_string()),
        ("_critical_threshold_max_", module.critical.max.to_string()),
    ];
    list.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Agent, AgentId, Module, ModuleId, ModuleState, ModuleType};

    #[test]
    fn the_stored_payload_has_all_macros_and_the_rules_fields() {
        let agent = Agent { alias: "db-2".into(), address: "10.0.0.2".into(), ..Agent::default() };
        let module = Module::with_defaults(AgentId(1), "disk /", ModuleType::GENERIC_DATA);
        let state = ModuleState { data: "95.50000".into(), ..ModuleState::default() };
        let subject = Subject { agent: &agent, id: ModuleId(7), module: &module, state: &state };
        let mut rule =
            Rule { description: "Free some space".into(), text: "_field2_!".into(), ..Rule::default() };
        rule.template.fields.fired = vec!["storage".into(), "_module_ is at _data_".into()];

        let stored = serde_json::to_string(&News::of(&rule, &subject, None, 2, false)).unwrap();
        let news: News = serde_json::from_str(&stored).unwrap();
        assert_eq!((news.text.as_str(), news.priority.as_str()), ("disk / is at 95.5!", "critical"));
        let later = news.macros();
        assert!(macros(&rule, &subject, None, 2).iter().all(|(name, value)| later[name] == *value));
        let expanded = expand("_field1_, _field3_, _id_module_, _alert_description_", &later);
        assert_eq!(expanded, "storage, , 7, Free some space");
    }
}
