//! Integration tests for the store against a real MariaDB.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed setup step should fail the test

mod access;
mod agents;
mod alerts;
mod command;
mod compact;
mod fence;
mod history;
mod operate;
mod past;
mod purge;
mod schema;
mod schema_doc;
mod writers;
