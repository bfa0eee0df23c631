//! Availability reports.

pub mod components;
pub mod input;
pub mod report;
pub mod summary;
pub mod uptime;
