//! Alert evaluation: from module state, rules, suppression and time to notifications (docs/reference/alerts.md).
//!
//! ```text
//! sample, no data, changed setting, timer ─► Evaluator ─► transition (one rule, one module) ─► Output
//! ```
//!
//! [`transition`] is a pure function. Running it again with the same inputs changes nothing, so callers run
//! it whenever an input may have changed. The [`Evaluator`] tracks which modules are waiting for a timer or
//! for a suppression to end, so that no full scan of the modules is needed.
//!
//! Invariants:
//! - If a condition is met and not suppressed, each channel of its rule has been notified.
//! - Each channel that was sent a trigger is sent one resolve, unless the rule has recovery disabled. Alerts
//!   of deleted modules and rules are no longer evaluated; the outbox resolves them.

mod agent;
mod evaluator;
mod notification;
mod observation;
mod rule_index;
mod state;
mod suppression;
mod transition;

pub use agent::{AgentAlerts, AlertKey, StoredAlerts};
pub use evaluator::{AggregateRequest, AlertingConfig, Evaluator, Output};
pub use notification::{Notification, force};
pub use observation::{Cause, Subject};
pub use rule_index::RuleIndex;
pub use state::{Acknowledgement, AlertDetail, AlertState, NoDataRole, Recipient};
pub use suppression::Suppression;
