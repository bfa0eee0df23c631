//! Integration tests for the console against a real MariaDB: the API and the pages, also in a real browser.
#![allow(clippy::unwrap_used, clippy::expect_used)] // tests may panic on unexpected results

mod alerts;
mod api;
mod browser;
mod changes;
mod history;
mod input_limits;
mod jobs;
mod looks;
mod maintenance;
mod orders;
mod pages;
mod past;
mod released;
mod support;
