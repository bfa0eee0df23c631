//! Loads an agent's contacts per hour.

use crate::modules::agent_list;
use elpis_api::agent_contacts::{AgentContacts, ContactHour};
use elpis_availability::contacts::ContactHistory;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::Agent;
use elpis_monitor::time::{Unit, parse_duration_in};
use elpis_store::agent_contacts::CONTACT_RETENTION_DAYS;
use elpis_store::{ModuleRow, ScopedStore};

pub(super) const DEFAULT_HOURS: u32 = 24;
pub(super) const MAX_HOURS: u32 = CONTACT_RETENTION_DAYS * 24;

/// Parses a period into hours.
pub(super) fn parse_hours(period: Option<&str>) -> Result<u32, ApiError> {
    let Some(period) = period.filter(|period| !period.trim().is_empty()) else { return Ok(DEFAULT_HOURS) };
    parse_duration_in(period, Unit::Hours, 1..=MAX_HOURS)
        .map_err(|why| ApiError::bad_request(format!("invalid period: {why}")))
}

pub(super) async fn load(
    store: &ScopedStore,
    agent: &Agent,
    hours: u32,
    now: i64,
) -> Result<AgentContacts, ApiError> {
    let modules = agent_list::load(store, agent.id).await?;
    load_with_modules(store, agent, &modules, hours, now).await
}

/// Like [`load`], for a caller that already has the agent's modules.
pub(super) async fn load_with_modules(
    store: &ScopedStore,
    agent: &Agent,
    modules: &[ModuleRow],
    hours: u32,
    now: i64,
) -> Result<AgentContacts, ApiError> {
    let stored = store.agent_contacts(agent.id, now).await?;
    let history = ContactHistory {
        agent,
        modules: &modules.iter().map(|row| &row.module).collect::<Vec<_>>(),
        reports: &stored.reports,
        checks: &stored.checks,
        recorded: &stored.recorded,
        disabled: &stored.disabled,
    };
    let rate = history.rate(hours, now);
    let hours = rate.hours.iter().map(|hour| ContactHour {
        timestamp: hour.start,
        contacts: hour.contacts,
        expected: hour.expected.map(|expected| (expected * 100.0).round() / 100.0),
        dip: hour.is_dip,
    });
    Ok(AgentContacts {
        enabled: stored.is_enabled,
        source: if rate.counts_checks { "checks" } else { "reports" }.to_owned(),
        interval_s: rate.interval_s,
        hours: hours.collect(),
    })
}
