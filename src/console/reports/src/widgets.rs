//! Widgets: a validated [`definition`] [`select`]s objects, which are [`summarize`]d into plain [`data`].

pub mod data;
pub mod definition;
pub mod layout;
pub mod select;
pub mod series;
pub mod summarize;
pub mod uptime;
pub mod variables;
