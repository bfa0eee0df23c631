//! The move from Pandora FMS: import, comparison and the compatible API.

pub mod agents;
pub mod alerts;
pub mod api;
pub mod compare;
pub mod history;
pub mod objects;
pub mod runs;

use crate::db::entity::Entity;

pub(crate) const ENTITIES: &[Entity] = &[
    agents::ENTITY,
    alerts::ENTITY,
    api::ENTITY,
    compare::ENTITY,
    history::ENTITY,
    objects::ENTITY,
    runs::ENTITY,
];
