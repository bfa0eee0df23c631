//! The transports against a real SMTP server, and against recorders that enforce each service's documented limits.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed step ends the test

mod email;
mod languages;
mod outbound;
mod services;
mod sms;
mod support;
mod syslog;
mod traps;
