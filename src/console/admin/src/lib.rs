//! Console features for users, groups, credentials, the cluster and its database.
#![forbid(unsafe_code)]
#![allow(missing_debug_implementations)] // only the console uses these types

mod account;
mod api_tokens;
mod audit;
mod audit_integrity;
pub mod backups;
mod certificate;
mod cluster;
mod cluster_actions;
mod cluster_certificate;
pub mod credentials;
mod drills;
pub mod emergency;
pub mod groups;
mod history;
mod identity_providers;
mod jobs;
mod join;
mod lookup;
mod machine;
mod menu_links;
pub mod news;
mod node_labels;
mod password_policy;
pub mod pinning;
mod plugins;
pub mod programs;
pub mod restore;
mod retention;
mod roles;
mod secrets;
mod servers;
mod sessions;
pub mod settings;
mod sign_in;
mod sql;
mod storage;
mod time;
pub mod update;
mod users;

use elpis_console_core::feature::Feature;

pub static FEATURES: &[&Feature] = &[
    &account::FEATURE,
    &api_tokens::FEATURE,
    &audit::FEATURE,
    &audit_integrity::FEATURE,
    &backups::FEATURE,
    &certificate::FEATURE,
    &cluster_certificate::FEATURE,
    &cluster::FEATURE,
    &cluster_actions::FEATURE,
    &credentials::FEATURE,
    &drills::FEATURE,
    &emergency::FEATURE,
    &groups::FEATURE,
    &history::FEATURE,
    &identity_providers::FEATURE,
    &jobs::FEATURE,
    &join::FEATURE,
    &lookup::FEATURE,
    &machine::FEATURE,
    &menu_links::FEATURE,
    &news::FEATURE,
    &password_policy::FEATURE,
    &pinning::FEATURE,
    &plugins::FEATURE,
    &programs::FEATURE,
    &restore::FEATURE,
    &retention::FEATURE,
    &roles::FEATURE,
    &secrets::FEATURE,
    &servers::FEATURE,
    &sessions::FEATURE,
    &settings::FEATURE,
    &sign_in::FEATURE,
    &sql::FEATURE,
    &storage::FEATURE,
    &time::FEATURE,
    &update::FEATURE,
    &users::FEATURE,
];
