//! Integration tests for the store against a real database server: MariaDB, or MySQL in `make test-mysql`.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed setup step should fail the test

mod agents;
mod alerts;
mod audit_chain;
mod availability;
mod bulk;
mod clock;
mod command;
mod command_scope;
mod credentials;
mod db_accounts;
mod downsampling;
mod fence;
mod history;
mod lists;
mod lost_samples;
mod operations;
mod plugins;
mod policies;
mod pool;
mod portability;
mod purge;
mod relocation;
mod remote;
mod reporting;
mod revision;
mod rollback_window;
mod samples;
mod schema;
mod schema_doc;
mod schema_state;
mod secrets;
mod singletons;
mod traps;
mod writers;
