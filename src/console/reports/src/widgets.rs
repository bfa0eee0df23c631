//! Widgets: a validated [`definition`] [`select`]s objects, which are [`summarize`]d into plain [`data`].

pub mod data;
pub mod definition;
pub mod select;
pub mod summarize;
