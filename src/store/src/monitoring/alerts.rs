//! Alert storage: the rules and states that the data server reads and writes, and the resulting
//! notifications. The tables were added in schema 6. During a rolling update, a new version may find a
//! database without them and then sends no alerts.

mod aggregates;
pub(crate) mod cascade;
pub(crate) mod channel_access;
pub(crate) mod channels;
pub(crate) mod compound;
pub(crate) mod create_only;
pub(crate) mod delivery;
pub(crate) mod outbox;
pub(crate) mod resolves;
pub(crate) mod rules;
pub(crate) mod scope_coverage;
mod scoped;
pub(crate) mod sparklines;
pub(crate) mod state;

pub use aggregates::MAX_AGGREGATE_MODULES;
pub use compound::CompoundAlert;
pub(crate) use compound::read_all as compounds;
pub use elpis_monitor::alert::AlertingConfig;
pub(crate) use outbox::read_channels;
pub use outbox::{DeliveryResult, DeliveryState, NotificationChannel, QueuedNotification};
pub(crate) use rules::{GROUP_TREE, bump_revision, load_alerting, subtree, with_descendants};
pub use state::{AlertChanges, NewNotification, NotificationKind};
pub(crate) use state::{enqueue_notifications, load, write};
#[cfg(feature = "testdb")]
pub(crate) use {outbox::CHANNEL_LIMITS, outbox::CHANNELS, rules::BUMP_REVISION};
