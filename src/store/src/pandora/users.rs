//! Imported password hashes and API tokens.

use crate::db::entity::Entity;

pub(crate) const ENTITY: Entity = Entity::EMPTY;
