//! Agents.

pub(crate) mod commands;
pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod info;
pub(crate) mod list;
pub(crate) mod states;
