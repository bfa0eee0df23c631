//! Integration tests of the data server and the network server, with a real database and a fake node daemon.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed step should fail the test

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
