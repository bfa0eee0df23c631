//! Alert storage: the rules and states that the data server reads and writes, and the resulting
//! notifications. The tables were added in schema 6. During a rolling update, a new version may find a
//! database without them and then sends no alerts.

pub(crate) mod activity;
mod aggregates;
pub(crate) mod cascade;
pub(crate) mod channel_access;
mod channel_types;
pub(crate) mod channels;
pub(crate) mod compound;
pub(crate) mod create_only;
pub(crate) mod delivery;
pub(crate) mod outbox;
mod renames;
pub(crate) mod resolves;
pub(crate) mod rules;
pub(crate) mod scope_coverage;
mod scoped;
pub(crate) mod sparklines;
pub(crate) mod state;
pub(crate) mod tag_access;

use crate::db::entity::{Cascade, Entity};
use crate::db::statements::by_role;
use crate::db::transaction::TxAbort;
use sqlx::mysql::MySqlConnection;

pub use aggregates::MAX_AGGREGATE_MODULES;
pub use compound::CompoundAlert;
pub(crate) use compound::read_all as compounds;
pub use elpis_monitor::alert::AlertingConfig;
pub(crate) use outbox::read_channels;
pub use outbox::{DeliveryResult, DeliveryState, NotificationChannel, QueuedNotification};
#[cfg(feature = "testdb")]
pub(crate) use rules::BUMP_REVISION;
pub(crate) use rules::{GROUP_TREE, bump_revision, load_alerting, subtree, with_descendants};
pub use state::{AlertChanges, NewNotification, NotificationKind};
pub(crate) use state::{enqueue_notifications, load, write};

pub(crate) const ENTITY: Entity = Entity {
    statements: by_role! {
        Data: activity::STATEMENTS, cascade::STATEMENTS, compound::STATEMENTS, rules::STATEMENTS, state::for_results(),
            rules::inherited_gaps::READ;
        Worker: delivery::READ_DELIVERY, outbox::STATEMENTS, resolves::STATEMENTS, rules::STATEMENTS,
            rules::inherited_gaps::READ;
        Console: compound::commands::STATEMENTS, delivery::STATEMENTS, rules::commands::STATEMENTS,
            channels::STATEMENTS, rules::STATEMENTS, compound::STATEMENTS, rules::BUMP_REVISION,
            outbox::CHANNELS, outbox::CHANNEL_LIMITS, cascade::STATEMENTS, scope_coverage::STATEMENTS,
            state::for_operators(), compound::commands::INSERT_ELEMENTS, channel_types::STATEMENTS,
            renames::STATEMENTS, rules::inherited_gaps::STATEMENTS;
    },
    cascade: Some(|c, change| Box::pin(cascade(c, change))),
    ..Entity::EMPTY
};

async fn cascade(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    match change {
        Cascade::AlertCommandDeleted(name) => channels::require_unused_command(c, name).await?,
        // Rules and downtimes for a group also apply to its subgroups.
        Cascade::GroupMoved => bump_revision(c).await?,
        Cascade::Renamed(renamed) => renames::follow(c, renamed).await?,
        _ => {}
    }
    Ok(())
}
