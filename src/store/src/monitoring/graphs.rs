//! The samples and events that graphs show.

pub(crate) mod module_events;
pub(crate) mod module_history;
pub(crate) mod samples;
pub(crate) mod unknown_periods;
