//! Tests of the standalone Tentacle server and the client, as real processes on loopback.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed setup step should fail the test

mod client;
mod package;
mod security;
mod startup;
mod support;
mod transcripts;
