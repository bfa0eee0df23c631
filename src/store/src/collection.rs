//! How data gets in and out: enrollment, checks, discovery, policies, sync and export.

pub mod admission;
pub mod agent_config;
pub mod agent_files;
pub mod agent_review;
pub(crate) mod checks;
pub mod discovery;
pub mod enrollment;
pub mod export;
pub mod mibs;
pub mod policies;
pub(crate) mod run_history;
pub(crate) mod sync;
pub mod templates;
