//! Integration tests for the store against a real MariaDB.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed setup step should fail the test

mod agents;
mod alerts;
mod audit_chain;
mod availability;
mod command;
mod command_scope;
mod credentials;
mod db_accounts;
mod downsampling;
mod fence;
mod history;
mod operations;
mod plugins;
mod policies;
mod purge;
mod remote;
mod samples;
mod schema;
mod schema_doc;
mod secrets;
mod traps;
mod writers;
