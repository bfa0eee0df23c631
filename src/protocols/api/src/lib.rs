//! The request and response types of the HTTP API, shared by the console and the CLI. Their doc comments become the
//! descriptions in the OpenAPI document.
//!
//! - The JSON is a released interface: add fields, but never rename or remove one. Where a Rust name differs from
//!   the released name, `serde(rename)` keeps the latter.
//! - An `Option` in a response is sent as `null`, unless it has `skip_serializing_if`.
//! - Responses use `serde(default)` and carry states as strings or as enums of `elpis_monitor::state`, so that a
//!   client can read those of other releases.
//! - Requests keep values such as times and settings unparsed, so that the console can report a precise error.
//! - Bodies that consist only of settings have no type here. They are maps, described by the settings tables.

#![warn(missing_docs)]

pub mod access;
pub mod admission;
pub mod agent_config;
pub mod agent_contacts;
pub mod agent_inventory;
pub mod agents;
pub mod alerts;
pub mod api_tokens;
pub mod approval;
pub mod audit;
pub mod audit_integrity;
pub mod availability;
pub mod certificates;
pub mod checks;
pub mod cluster;
pub mod collections;
pub mod common;
pub mod config;
pub mod coverage;
pub mod credentials;
pub mod custom_fields;
pub mod dashboards;
pub mod database;
pub mod derived;
pub mod discovery;
pub mod downtimes;
pub mod drills;
pub mod emergency;
pub mod enrollment;
pub mod events;
pub mod export;
pub mod groups;
pub mod history;
pub mod identity_providers;
pub mod import;
pub mod import_comparison;
pub mod incidents;
pub mod jobs;
pub mod machine;
pub mod maps;
pub mod menu_links;
pub mod mibs;
pub mod modules;
pub mod news;
pub mod node_documents;
pub mod on_call;
pub mod pandora_api;
pub mod pinning;
pub mod plugins;
pub mod policies;
pub mod problems;
pub mod push;
pub mod remote_access;
pub mod remote_sessions;
pub mod report_schedules;
pub mod reports;
pub mod restore;
pub mod saved_graphs;
pub mod schema;
mod secret;
pub mod secrets;
pub mod settings;
pub mod share_links;
pub mod sign_in;
pub mod sites;
pub mod snmp;
pub mod sql;
pub mod status_pages;
pub mod sync;
pub mod templates;
pub mod time;
pub mod traps;
pub mod updates;
mod url;
pub mod users;

pub use secret::SecretString;
pub use url::url_encode;
