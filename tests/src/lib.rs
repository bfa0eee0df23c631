//! Empty library for the system tests, which check crate dependencies and run real processes, network links
//! and a browser.
