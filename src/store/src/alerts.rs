//! Alert storage: the rules and states that the data server reads and writes, and the resulting
//! notifications. The tables were added in schema 6. During a rolling update, a new version may find a
//! database without them and then sends no alerts.

mod aggregates;
mod cascade;
mod compound;
mod notifications;
mod on_call;
mod outbox;
mod resolves;
mod rules;
mod sparklines;
mod state;

pub use aggregates::AGGREGATE_MODULES;
pub use compound::Compound;
pub(crate) use compound::all as compounds;
pub use elpis_monitor::alert::Alerting;
pub use notifications::{MessageFilter, MessageRow, Undelivered};
pub use on_call::Turn;
pub use outbox::{Fate, Handed, Outgoing, Way};
pub(crate) use outbox::{limits, way};
pub(crate) use rules::{read, renewed};
pub use state::{Alerts, Message, MessageKind};
pub(crate) use state::{load, tell, write};
#[cfg(feature = "testdb")]
pub(crate) use {outbox::LIMITS, outbox::WAYS, rules::RAISE};

#[cfg(feature = "testdb")]
pub(crate) mod texts {
    use super::{cascade, compound, notifications, outbox, resolves, rules, sparklines, state};

    type Texts = &'static [(&'static str, &'static str)];
    pub(crate) const CASCADE: Texts = cascade::STATEMENTS;
    pub(crate) const COMPOUND: Texts = compound::STATEMENTS;
    pub(crate) const RESOLVES: Texts = resolves::STATEMENTS;
    pub(crate) const RULES: Texts = rules::STATEMENTS;
    pub(crate) const OUTBOX: Texts = outbox::STATEMENTS;
    pub(crate) const MESSAGES: Texts = notifications::STATEMENTS;
    pub(crate) use state::{of_operators, of_results};
    pub(crate) fn of_letters() -> Vec<String> {
        vec![sparklines::text()]
    }
}
