//! Widgets, in three layers: a validated [`definition`], [`load`]ing into plain [`data`], and [`html`] rendering.

pub(crate) mod data;
pub(crate) mod definition;
pub(crate) mod form;
pub(crate) mod html;
pub(crate) mod input;
pub(crate) mod load;
pub(crate) mod select;
pub(crate) mod summarize;
