//! Widgets: a validated [`definition`] [`select`]s objects, which are [`summarize`]d into plain [`data`].

pub(crate) mod data;
pub(crate) mod definition;
pub(crate) mod select;
pub(crate) mod summarize;
