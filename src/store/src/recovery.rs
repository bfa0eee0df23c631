//! Commands that span all areas, after a restore or the loss of a key.

pub(crate) mod discard_secrets;
pub(crate) mod restore;

use crate::db::entity::Entity;
use crate::db::statements::by_role;

pub(crate) const ENTITY: Entity = Entity {
    statements: by_role! {
        Worker: restore::HEARTBEATS, restore::COUNT_RESTORED, restore::NOTIFICATION_ORIGINS;
        Console: restore::STATEMENTS, discard_secrets::STATEMENTS;
    },
    ..Entity::EMPTY
};
