//! Agents and modules, with their history, alerts, problems and events.

pub mod agent_contacts;
pub(crate) mod agents;
pub(crate) mod alerts;
pub mod availability;
pub(crate) mod cache;
pub(crate) mod checklist;
pub mod coverage;
pub mod custom_fields;
pub mod derived;
pub(crate) mod downtimes;
pub(crate) mod events;
pub(crate) mod expiring;
pub mod exposed_secrets;
pub(crate) mod graphs;
pub mod incidents;
pub(crate) mod module_alerts;
pub(crate) mod modules;
pub(crate) mod notifications;
pub(crate) mod on_call;
pub(crate) mod overview;
pub mod problem_records;
pub(crate) mod problems;
pub(crate) mod queries;
pub mod saved_graphs;
pub(crate) mod scoped;
mod secret_traces;
pub(crate) mod self_monitoring;
pub(crate) mod suggestions;
pub mod traps;
pub(crate) mod undo;

use crate::db::entity::Entity;
use crate::db::statements::by_role;

pub(crate) const ENTITIES: &[Entity] = &[
    agent_contacts::ENTITY,
    availability::ENTITY,
    coverage::ENTITY,
    custom_fields::ENTITY,
    derived::ENTITY,
    exposed_secrets::ENTITY,
    incidents::ENTITY,
    problem_records::ENTITY,
    saved_graphs::ENTITY,
    secret_traces::ENTITY,
    traps::ENTITY,
    alerts::ENTITY,
    CORE,
];

/// The statements of the modules that have only [core tables](crate::db::grants::CORE_TABLES).
const CORE: Entity = Entity {
    statements: by_role! {
        Data: agents::create::STATEMENTS, queries::GROUPS, agents::create::sql_texts(),
            modules::retired_series::STATEMENTS, agents::delete::MARK_LISTED_DELETED, modules::commands::AGENTS,
            modules::commands::REQUEST_RECOUNT;
        Worker: modules::retired_series::RETIRED_BEFORE, on_call::overrides::STATEMENTS, self_monitoring::STATEMENTS, expiring::STATEMENTS;
        Console: agents::commands::STATEMENTS, downtimes::STATEMENTS, downtimes::edit::STATEMENTS,
            on_call::commands::STATEMENTS, events::commands::STATEMENTS, problems::ack_link::STATEMENTS,
            notifications::commands::STATEMENTS, module_alerts::commands::STATEMENTS,
            modules::commands::STATEMENTS, problems::commands::STATEMENTS, agents::delete::STATEMENTS,
            undo::STATEMENTS, on_call::overrides::STATEMENTS, notifications::STATEMENTS,
            agents::create::STATEMENTS, graphs::module_events::STATEMENTS, graphs::module_history::STATEMENTS,
            graphs::unknown_periods::STATEMENTS, agents::info::STATEMENTS, graphs::samples::list::STATEMENTS,
            events::STATEMENTS, module_alerts::STATEMENTS, problems::STATEMENTS,
            problems::collect::STATEMENTS, problems::deliveries::STATEMENTS, checklist::STATEMENTS,
            queries::STATEMENTS, agents::list::STATEMENTS, modules::list::STATEMENTS,
            agents::states::STATEMENTS, cache::STATEMENTS, problems::modules::STATEMENTS,
            modules::names::STATEMENTS, suggestions::STATEMENTS, scoped::STATEMENTS,
            self_monitoring::OTHER_MODULES, notifications::log::STATEMENTS, agents::create::sql_texts(),
            events::summary::STATEMENTS, events::sql_texts(), modules::commands::UPDATE, modules::renames::STATEMENTS;
    },
    ..Entity::EMPTY
};
