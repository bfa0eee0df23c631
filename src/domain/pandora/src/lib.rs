//! Translates the database of Pandora FMS into the model of Elpis's configuration file. Pure.
//!
//! An import runs the [`STAGES`] in order. Each returns an [`Item`] for every object of its kind. What Elpis accepts is added
//! to the [`Catalog`], so later stages refer only to objects that exist, and by their current names.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod alerts;
mod catalog;
pub mod compare;
pub mod downtimes;
pub mod history;
pub mod inventory;
mod item;
mod reports;
mod source;
pub mod text;
mod traps;
pub mod unsupported;
pub mod users;

pub use catalog::{Catalog, Imported};
pub use item::{Entry, Item, Key, Kind, Outcome};
pub use source::{Columns, Row, Source, Table};

use elpis_i18n::mark;
use jiff::tz::TimeZone;

/// What a stage knows.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The source's configuration.
    pub source: &'a Source,
    /// What exists in Elpis.
    pub catalog: &'a Catalog,
    /// The current Unix time.
    pub now: i64,
    /// The time zone of the source's local times.
    pub source_zone: &'a TimeZone,
    /// The cluster's time zone.
    pub zone: &'a TimeZone,
}

/// One step of the translation.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    /// Translates tables of the [`Source`]. An item may require those before it.
    Tables(fn(Context<'_>) -> Vec<Item>),
    /// Translates a page of `tagente_modulo`, in the order of its IDs. That table is too large to hold in memory.
    Modules(fn(Context<'_>, &[Row]) -> Vec<Item>),
}

/// The stages, by subject.
pub const STAGES: &[(&str, &[Stage])] = &[
    ("agents and modules", inventory::STAGES),
    (mark("alerts"), alerts::STAGES),
    ("trap rules", traps::STAGES),
    (mark("downtimes"), downtimes::STAGES),
    ("graphs and reports", reports::STAGES),
    (mark("users"), users::STAGES),
    ("other objects", unsupported::STAGES),
];

/// Returns the tables that a [`Source`] must hold, if they exist.
pub fn tables() -> std::collections::BTreeSet<&'static str> {
    [
        &["tconfig"],
        inventory::TABLES,
        alerts::TABLES,
        traps::TABLES,
        downtimes::TABLES,
        reports::TABLES,
        users::TABLES,
        unsupported::TABLES,
    ]
    .concat()
    .into_iter()
    .collect()
}
