//! Integration tests of the data server and the network server, with a real database and a fake node daemon.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed step should fail the test

mod admission;
mod alerts;
mod bad_input;
mod changes;
mod check_types;
mod compression;
mod confirmation;
mod contacts;
mod counters;
mod credentials;
mod expensive_reports;
mod fake_node;
mod fake_snmp_agent;
mod handover;
mod imported_states;
mod ingest;
mod late_samples;
mod minimal_source;
mod network;
mod outage;
mod overload;
mod performance_data;
mod pinning;
mod problem_records;
mod snmp_batching;
mod sources;
mod status_history;
mod storage_format;
mod task_errors;
mod vectors;
