//! What every area uses: connections, transactions, commands, scopes, audit records, encryption, and the rows of agents
//! and modules.

pub(crate) mod agent_overrides;
pub(crate) mod audit;
pub(crate) mod bulk;
pub(crate) mod changes;
pub(crate) mod check_parameters;
pub(crate) mod columns;
pub(crate) mod command;
pub(crate) mod dialect;
pub(crate) mod encryption;
pub(crate) mod endpoint;
pub(crate) mod error;
pub(crate) mod events;
pub(crate) mod fence;
pub(crate) mod grants;
pub(crate) mod keep_alive;
pub(crate) mod named_object;
pub(crate) mod owner;
pub(crate) mod pool;
pub(crate) mod revision;
pub(crate) mod schema_state;
pub(crate) mod scoped;
pub(crate) mod statements;
pub(crate) mod states;
pub(crate) mod timezone;
pub(crate) mod transaction;
