//! Configuration files. Each feature contributes the [`Section`]s for what users configure in it.
//!
//! To add one, create `features/NAME/config.rs` with a `SECTIONS` list, and name it in the `config` field of the
//! `FEATURE`. With a settings table, [`Exporter::settings`], [`Plan::changed_values`] and
//! [`schema::object`] do nearly everything, and include later settings automatically.

pub(crate) mod export;
mod plan;
pub(crate) mod schema;
mod secret;
pub(crate) mod yaml;

pub(crate) use export::Exporter;
pub(crate) use plan::{FollowUp, Object, Plan, take_text};

use crate::feature::Feature;
use crate::http::error::ApiError;
use serde_json::Value;
use std::pin::Pin;

pub(crate) type SectionFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + Send + 'a>>;

/// A top-level key of a configuration file.
pub(crate) struct Section {
    pub(crate) key: &'static str,
    /// The description in the OpenAPI document.
    pub(crate) help: &'static str,
    /// Sections are written and applied in this order, so a section may refer to objects of those before it.
    pub(crate) position: u16,
    /// Returns the JSON Schema of the section.
    pub(crate) schema: fn() -> Value,
    /// Returns the stored configuration. Applying the result must change nothing.
    pub(crate) export: for<'a> fn(&'a mut Exporter) -> SectionFuture<'a, Value>,
    /// Adds the commands that the section's value requires. It must not change anything itself.
    pub(crate) plan: for<'a> fn(&'a mut Plan, Value) -> SectionFuture<'a, ()>,
}

/// Returns the sections of all features, in order.
pub(crate) fn sections(features: &[&Feature]) -> Vec<&'static Section> {
    let mut sections: Vec<&Section> = features.iter().flat_map(|feature| feature.config).collect();
    sections.sort_by_key(|section| section.position);
    sections
}
