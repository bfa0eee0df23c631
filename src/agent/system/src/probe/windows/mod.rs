//! The probes that Windows implements differently, or alone.

pub(crate) mod performance;
pub(crate) mod processes;
pub(crate) mod resources;
pub(crate) mod services;
pub(crate) mod wmi;
