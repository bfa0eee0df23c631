//! Tests of the trap server with real sockets and Net-SNMP's programs.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed step should fail the test

mod delivery;
#[allow(unreachable_pub)] // public in its own crate
#[path = "../../../test-devices/src/ports.rs"]
mod ports;
#[path = "../../../../tests/tests/system/support/snmptrap.rs"]
mod snmptrap;
mod support;
mod versions;
