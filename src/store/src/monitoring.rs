//! Agents and modules, with their history, alerts, problems and events.

pub mod agent_contacts;
pub(crate) mod agents;
pub(crate) mod alerts;
pub mod availability;
pub(crate) mod checklist;
pub mod custom_fields;
pub mod derived;
pub(crate) mod downtimes;
pub(crate) mod events;
pub(crate) mod graphs;
pub mod incidents;
pub(crate) mod module_alerts;
pub(crate) mod modules;
pub(crate) mod notifications;
pub(crate) mod on_call;
pub(crate) mod problems;
pub(crate) mod queries;
pub mod saved_graphs;
pub(crate) mod scoped;
pub(crate) mod self_monitoring;
pub(crate) mod suggestions;
pub mod traps;
pub(crate) mod undo;
