//! Data server and network server against a real database and a fake node agent.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed step ends the test

mod alerts;
mod bad_input;
mod changes;
mod data;
mod expensive_reports;
mod fake;
mod network;
mod numbers;
mod outage;
mod requests;
mod snmp;
mod sources;
mod values;
mod vectors;
