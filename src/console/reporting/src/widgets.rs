//! Widgets, in three layers: a validated definition, [`load`]ing into plain data, and [`html`] rendering.

pub(crate) mod form;
pub(crate) mod gallery;
pub(crate) mod html;
pub(crate) mod load;
mod uptime;
