//! Configuration files. Each feature contributes the [`Section`]s for what users configure in it.
//!
//! To add one, create `NAME/config.rs` with a `SECTIONS` list, and name it in the `config` field of the
//! `FEATURE`. With a settings table, [`Exporter::settings`], [`Plan::changed_values`] and
//! [`schema::object`] do nearly everything, and include later settings automatically.

pub mod export;
mod plan;
pub mod schema;
mod secret;
pub mod yaml;

pub use export::Exporter;
pub use plan::{FollowUp, Object, Plan, RenamedModules, take_text};

use crate::feature::Feature;
use crate::http::error::ApiError;
use elpis_access::Permission;
use serde_json::Value;
use std::pin::Pin;

pub type SectionFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + Send + 'a>>;
pub type Planner = for<'a> fn(&'a mut Plan, Value) -> SectionFuture<'a, ()>;

/// A top-level key of a configuration file.
pub struct Section {
    pub key: &'static str,
    /// The description in the OpenAPI document.
    pub help: &'static str,
    /// Sections are written and applied in this order, so a section may refer to objects of those before it.
    pub position: u16,
    /// The permissions to export and to apply it, which the caller needs in all groups.
    pub permissions: (Permission, Permission),
    /// Returns the JSON Schema of the section.
    pub schema: fn() -> Value,
    /// Returns the stored configuration. Applying the result must change nothing.
    pub export: for<'a> fn(&'a mut Exporter) -> SectionFuture<'a, Value>,
    /// Adds the commands that the section's value requires. It must not change anything itself.
    pub plan: Planner,
}

/// Returns the sections of all features, in order.
pub fn sections(features: &[&Feature]) -> Vec<&'static Section> {
    let mut sections: Vec<&Section> = features.iter().flat_map(|feature| feature.config).collect();
    sections.sort_by_key(|section| section.position);
    sections
}
