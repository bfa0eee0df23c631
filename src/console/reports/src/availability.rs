//! Availability reports.

pub mod input;
pub mod report;
pub mod summary;
