//! The probes that Windows implements differently.

pub(crate) mod processes;
pub(crate) mod resources;
pub(crate) mod services;
