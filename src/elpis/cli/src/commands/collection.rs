//! The commands for enrollment, checks, SNMP, discovery, templates, policies, sync and export.

pub(crate) mod admission;
pub(crate) mod agent_config;
pub(crate) mod check_test;
pub(crate) mod checks;
pub(crate) mod collections;
pub(crate) mod discovery;
pub(crate) mod enrollment;
pub(crate) mod export;
pub(crate) mod mibs;
pub(crate) mod policies;
pub(crate) mod run_history;
pub(crate) mod sites;
pub(crate) mod snmp;
pub(crate) mod sync;
pub(crate) mod templates;
pub(crate) mod tentacle;

use crate::commands::generated::Spec;

pub(crate) fn specs() -> Vec<Spec> {
    let all = [
        admission::specs(),
        agent_config::specs(),
        checks::specs(),
        collections::specs(),
        discovery::specs(),
        enrollment::specs(),
        export::specs(),
        mibs::specs(),
        policies::specs(),
        sites::specs(),
        sync::specs(),
        templates::specs(),
    ];
    all.into_iter().flatten().collect()
}
