//! The `module_alerts` section of configuration files: rules that are disabled or on standby for a module.

use elpis_access::Permission::{EditAlerts, View};
use elpis_console_core::config::{Exporter, Object, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::normalize_name;
use elpis_monitor::setting::FieldType;
use elpis_store::{AlertMode, ConfigAlertMode};
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};

const KEYS: [schema::Key; 4] = [
    ("agent", FieldType::Text, "Agent name"),
    ("module", FieldType::Text, "Module name"),
    ("rule", FieldType::Text, "Rule name"),
    ("mode", FieldType::Choice(AlertMode::NAMES), "How the rule applies to the module"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "module_alerts",
    help: "Rules that are disabled or on standby for single modules",
    position: 55,
    permissions: (View, EditAlerts),
    schema: || schema::list(schema::object(KEYS), &KEYS.map(|key| key.0)),
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_modes(plan, value)),
}];

fn identity(one: &ConfigAlertMode) -> (String, String, String) {
    (one.agent.clone(), normalize_name(&one.module), normalize_name(&one.rule))
}

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let mut modes = exporter.store.all_alert_modes().await?;
    modes.sort_by_cached_key(|(one, _)| identity(one));
    let mut items = Vec::new();
    for (ConfigAlertMode { agent, module, rule, mode }, applies) in modes {
        if applies {
            items.push(json!({ "agent": agent, "module": module, "rule": rule, "mode": mode.name() }));
        } else {
            let why =
                format!("the rule {rule} is set to {}, but no longer applies to this module", mode.name());
            exporter.omit(&["agent", &agent, "module", &module], &why);
        }
    }
    Ok(items.into())
}

fn parse(object: Object) -> Result<ConfigAlertMode, ApiError> {
    let mut values = Plan::texts(object, &KEYS.map(|key| key.0))?;
    let mut take =
        |key: &str| values.remove(key).ok_or_else(|| ApiError::bad_request(format!("{key} is missing")));
    let (agent, module, rule) = (take("agent")?, take("module")?, take("rule")?);
    Ok(ConfigAlertMode { agent, module, rule, mode: AlertMode::parse(&take("mode")?)? })
}

async fn plan_modes(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let stored = plan.store.all_alert_modes().await?;
    let stored: HashMap<_, AlertMode> = stored.iter().map(|(one, _)| (identity(one), one.mode)).collect();
    let mut seen = HashSet::new();
    for (number, object) in (1..).zip(Plan::items(value)?) {
        let subject = format!("module_alerts, item {number}");
        let Some(command) = plan.check(&subject, parse(object)) else { continue };
        if !seen.insert(identity(&command)) {
            plan.errors.push(format!("{subject}: this rule and module appear twice in the file"));
        } else if stored.get(&identity(&command)) != Some(&command.mode) {
            plan.refer_to(&command.agent, &command.module);
            plan.step(&subject, command);
        }
    }
    Ok(())
}
