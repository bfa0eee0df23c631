//! Alert storage: the rules and states that the data server reads and writes, and the resulting
//! notifications. The tables were added in schema 6. During a rolling update, a new version may find a
//! database without them and then sends no alerts.

mod aggregates;
mod cascade;
mod compound;
mod curves;
mod messages;
mod outbox;
mod resolves;
mod rules;
mod turns;
mod watches;

pub use aggregates::AGGREGATE_MODULES;
pub use compound::Compound;
pub(crate) use compound::all as compounds;
pub use elpis_monitor::alert::Alerting;
pub use messages::{MessageFilter, MessageRow, Undelivered};
pub use outbox::{Fate, Handed, Outgoing, Way};
pub(crate) use outbox::{limits, way};
pub(crate) use rules::{read, renewed};
pub use turns::Turn;
pub use watches::{Alerts, Message, MessageKind};
pub(crate) use watches::{load, tell, write};
#[cfg(feature = "testdb")]
pub(crate) use {outbox::LIMITS, outbox::WAYS, rules::RAISE};

#[cfg(feature = "testdb")]
pub(crate) mod texts {
    use super::{cascade, compound, curves, messages, outbox, resolves, rules, watches};

    type Texts = &'static [(&'static str, &'static str)];
    pub(crate) const CASCADE: Texts = cascade::STATEMENTS;
    pub(crate) const COMPOUND: Texts = compound::STATEMENTS;
    pub(crate) const RESOLVES: Texts = resolves::STATEMENTS;
    pub(crate) const RULES: Texts = rules::STATEMENTS;
    pub(crate) const OUTBOX: Texts = outbox::STATEMENTS;
    pub(crate) const MESSAGES: Texts = messages::STATEMENTS;
    pub(crate) use watches::{of_operators, of_results};
    pub(crate) fn of_letters() -> Vec<String> {
        vec![curves::text()]
    }
}
