//! Reads the settings that apply to all agents.

use crate::db::pool::read;
use crate::{Store, StoreError, boxed};
use elpis_monitor::alert::parse_calendar;
use elpis_monitor::{GlobalSettings, NewAgentPolicy};
use std::collections::HashMap;

/// The tokens in `tconfig` that hold the settings.
macro_rules! setting_tokens {
    () => {
        "'unknown_interval', 'unknown_events', 'async_recovery', 'event_auto_validation', 'dataserver_lifo', 'graph_precision', \
        'text_going_down_normal', 'text_going_up_critical', 'text_going_up_warning', 'text_going_down_warning', \
        'text_going_unknown', 'timezone', 'special_days', 'max_modules_per_agent', 'max_new_agents_per_hour', 'new_agents', \
        'agentaccess', 'event_purge'"
    };
}
pub(crate) use setting_tokens;

pub(crate) const SETTINGS: &str =
    concat!("SELECT token, value FROM tconfig WHERE token IN (", setting_tokens!(), ")");

pub(crate) fn settings(rows: Vec<(String, String)>) -> GlobalSettings {
    let rows: HashMap<String, String> = rows.into_iter().collect();
    let defaults = GlobalSettings::default();
    let number = |token: &str| rows.get(token).and_then(|value| value.trim().parse::<u32>().ok());
    let flag = |token: &str, default: bool| number(token).map_or(default, |n| n != 0);
    let text = |token: &str, default: &str| {
        rows.get(token).filter(|value| !value.is_empty()).cloned().unwrap_or_else(|| default.to_owned())
    };
    GlobalSettings {
        timezone: text("timezone", ""),
        calendar: parse_calendar(&text("special_days", "")).unwrap_or_default(),
        unknown_interval: number("unknown_interval").filter(|n| *n > 0).unwrap_or(defaults.unknown_interval),
        unknown_events: flag("unknown_events", defaults.unknown_events),
        async_recovery: flag("async_recovery", defaults.async_recovery),
        event_auto_validation: flag("event_auto_validation", defaults.event_auto_validation),
        event_retention_days: rows
            .get("event_purge")
            .map_or(defaults.event_retention_days, |days| days.trim().parse().unwrap_or(0)),
        lifo: flag("dataserver_lifo", defaults.lifo),
        record_contacts: flag("agentaccess", defaults.record_contacts),
        max_modules_per_agent: number("max_modules_per_agent").unwrap_or(defaults.max_modules_per_agent),
        max_new_agents_per_hour: number("max_new_agents_per_hour")
            .unwrap_or(defaults.max_new_agents_per_hour),
        new_agents: NewAgentPolicy::from_name(&text("new_agents", defaults.new_agents.name()))
            .unwrap_or(NewAgentPolicy::Hold),
        graph_precision: number("graph_precision").map_or(defaults.graph_precision, |n| n.min(10) as usize),
        text_normal: text("text_going_down_normal", &defaults.text_normal),
        text_critical: text("text_going_up_critical", &defaults.text_critical),
        text_up_warning: text("text_going_up_warning", &defaults.text_up_warning),
        text_down_warning: text("text_going_down_warning", &defaults.text_down_warning),
        text_unknown: text("text_going_unknown", &defaults.text_unknown),
    }
}

impl Store {
    /// Returns the cluster-wide monitoring settings. Missing or invalid values in `tconfig` fall back to
    /// their defaults, unless that would admit agents or discard events. See [`Store::damaged_settings`].
    #[boxed]
    pub async fn settings(&self) -> Result<GlobalSettings, StoreError> {
        let rows: Vec<(String, String)> =
            read!(self, "reading settings", |c| Ok(sqlx::query_as(SETTINGS).fetch_all(&mut *c).await?))?;
        Ok(settings(rows))
    }
}
