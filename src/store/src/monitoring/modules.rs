//! Modules.

pub(crate) mod commands;
pub(crate) mod list;
pub(crate) mod names;
pub(crate) mod renames;
pub(crate) mod retired_series;
