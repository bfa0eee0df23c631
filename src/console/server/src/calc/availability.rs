//! Availability reports.

pub(crate) mod input;
pub(crate) mod report;
pub(crate) mod summary;
