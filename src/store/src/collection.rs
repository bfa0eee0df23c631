//! How data gets in and out: enrollment, checks, discovery, policies, sync and export.

pub mod admission;
pub mod agent_config;
pub mod agent_files;
pub mod agent_review;
pub(crate) mod checks;
pub mod discovery;
pub mod enrollment;
pub mod export;
pub(crate) mod host_import;
pub mod mibs;
pub mod policies;
pub mod push_urls;
pub(crate) mod run_history;
mod scoped;
pub(crate) mod site_checks;
pub(crate) mod sync;
pub mod templates;
pub mod updates;

use crate::db::entity::Entity;
use crate::db::statements::by_role;

pub(crate) const ENTITIES: &[Entity] = &[
    admission::ENTITY,
    agent_review::ENTITY,
    agent_config::ENTITY,
    agent_files::ENTITY,
    discovery::ENTITY,
    enrollment::ENTITY,
    export::ENTITY,
    mibs::ENTITY,
    policies::ENTITY,
    push_urls::ENTITY,
    updates::ENTITY,
    CORE,
];

/// The statements of the modules that have only [core tables](crate::db::grants::CORE_TABLES).
const CORE: Entity = Entity {
    statements: by_role! {
        Data: run_history::FLUSH_EXISTS;
        Worker: sync::STATEMENTS;
        Console: checks::STATEMENTS, sync::commands::STATEMENTS, run_history::STATEMENTS, sync::REMOTES;
    },
    ..Entity::EMPTY
};
