//! Users, groups, credentials, settings and the upkeep of the database.

pub mod access;
pub mod api_tokens;
pub mod audit_integrity;
pub(crate) mod certificate;
pub mod credentials;
pub(crate) mod database;
pub(crate) mod groups;
pub(crate) mod history;
pub mod identity_providers;
pub(crate) mod jobs;
pub mod menu_links;
pub mod news;
pub mod pinning;
pub mod plugins;
pub(crate) mod retention;
pub mod secrets;
pub(crate) mod servers;
pub(crate) mod settings;
pub mod sign_in;
pub mod sql;
pub(crate) mod storage;
pub(crate) mod users;
