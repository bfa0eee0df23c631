//! Tests of the trap server with real sockets and Net-SNMP's programs.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed step should fail the test

mod delivery;
mod relays;
#[path = "../../../../../tests/tests/system/support/snmptrap.rs"]
mod snmptrap;
mod support;
mod versions;
