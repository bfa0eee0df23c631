//! Users, groups, credentials, settings and the upkeep of the database.

pub mod access;
pub mod api_tokens;
pub mod approval;
pub mod audit_integrity;
pub(crate) mod certificate;
pub mod cluster_certificate;
pub(crate) mod compaction;
pub mod credentials;
pub(crate) mod damaged_blocks;
mod damaged_settings;
pub(crate) mod database;
pub(crate) mod groups;
pub(crate) mod history;
pub mod identity_providers;
pub(crate) mod jobs;
pub(crate) mod lost_samples;
pub mod menu_links;
pub mod news;
pub mod pinning;
pub mod plugins;
pub(crate) mod retention;
pub mod rollback_window;
mod scoped;
pub mod secrets;
pub(crate) mod servers;
pub(crate) mod settings;
pub mod sign_in;
pub mod sites;
pub mod sql;
pub(crate) mod storage;
pub(crate) mod users;

use crate::db::entity::Entity;
use crate::db::statements::by_role;

pub(crate) const ENTITIES: &[Entity] = &[
    access::ENTITY,
    api_tokens::ENTITY,
    approval::ENTITY,
    audit_integrity::ENTITY,
    credentials::ENTITY,
    identity_providers::ENTITY,
    identity_providers::sso_requests::ENTITY,
    menu_links::ENTITY,
    news::ENTITY,
    pinning::ENTITY,
    sites::ENTITY,
    plugins::ENTITY,
    rollback_window::ENTITY,
    secrets::ENTITY,
    sign_in::ENTITY,
    sql::access::ENTITY,
    storage::sample_counts::ENTITY,
    CORE,
];

/// The statements of the modules that have only [core tables](crate::db::grants::CORE_TABLES).
const CORE: Entity = Entity {
    statements: by_role! {
        Data: lost_samples::READ_LOSSES;
        Worker: jobs::STATEMENTS, retention::purge::STATEMENTS, retention::purge::module_ranges::STATEMENTS,
            retention::purge::deleted_modules::STATEMENTS, retention::purge::manual::job::STATEMENTS,
            retention::downsample::STATEMENTS, retention::downsample::settings::READ_SETTINGS,
            retention::purge::partitions::STATEMENTS, crate::db::samples::expiry::STATEMENTS,
            retention::READ_RETENTION, retention::lag::STATEMENTS, history::read::STATEMENTS,
            history::settings::READ_HISTORY_SETTINGS, history::settings::READ_HISTORY_PASSWORD,
            servers::STATEMENTS, history::archiver::test_statements(),
            retention::purge::sql_texts(), servers::sql_texts(), settings::remote::STATEMENTS,
            damaged_blocks::READ_REQUEST, damaged_blocks::NAMES, lost_samples::STATEMENTS;
        Console: settings::STATEMENTS, groups::STATEMENTS, history::settings::STATEMENTS,
            jobs::commands::STATEMENTS, users::commands::STATEMENTS, users::language::STATEMENTS, users::STATEMENTS,
            retention::downsample::settings::READ_SETTINGS, retention::downsample::settings::STATEMENTS,
            retention::downsample::READ_PROGRESS, retention::purge::manual::job::SELECTED_MODULES,
            retention::purge::manual::job::SELECTED_AGENTS, certificate::STATEMENTS, cluster_certificate::STATEMENTS,
            database::diagnostics::STATEMENTS, history::read::STATEMENTS, jobs::ALL_JOBS,
            retention::STATEMENTS, retention::purge::manual::STATEMENTS, servers::SERVERS,
            servers::SERVER_STATES, storage::STATEMENTS, settings::remote::STATEMENTS, damaged_settings::STATEMENTS,
            damaged_blocks::STATEMENTS, lost_samples::READ_LOSSES;
    },
    ..Entity::EMPTY
};
