//! Adds downtimes. Unlike a configuration file, an import replaces none, and includes past ones for availability reports.

use super::PrivateSection;
use elpis_console_core::config::Plan;
use elpis_console_core::http::error::ApiError;
use elpis_store::AddDowntime;
use serde::Deserialize;
use serde_json::Value;

pub(super) const SECTIONS: &[PrivateSection] =
    &[("added_downtimes", |plan, value| Box::pin(std::future::ready(add(plan, value))))];

#[derive(Deserialize)]
struct Entry {
    reason: String,
    agents: String,
    modules: String,
    from: i64,
    duration_s: i64,
    cron: String,
}

fn add(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let entries: Vec<Entry> = serde_json::from_value(value)
        .map_err(|why| ApiError::internal(format!("invalid downtime: {why}")))?;
    for Entry { reason, agents, modules, from, duration_s, cron } in entries {
        let (subject, user) = (format!("downtime {reason}"), plan.caller.name().to_owned());
        let group = String::new();
        plan.step(&subject, AddDowntime { reason, user, modules, agents, group, from, duration_s, cron });
    }
    Ok(())
}
