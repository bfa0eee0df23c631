//! Module types: their ids, their names, and the properties derived from the names (docs/reference/monitoring.md,
//! "Module types").

use crate::check::{CHECK_TYPES, CheckType};
use std::sync::LazyLock;

/// The id of a module type (`ttype_module`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct ModuleType(u16);

/// How the values of a module type are parsed, evaluated and stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    /// A plain number.
    Numeric,
    /// A number whose default critical range is `[0, 1)`.
    Boolean,
    /// Text.
    Text,
    /// The per-second rate of a counter.
    Rate,
    /// The difference between two consecutive readings of a counter.
    Difference,
    /// The severity of a log line.
    Log,
}

/// All types as (ID, name, description), sorted by ID.
static TYPES: LazyLock<Vec<(u16, &str, &str)>> = LazyLock::new(|| {
    let variants = CHECK_TYPES.iter().flat_map(|check_type| check_type.variants);
    let mut all: Vec<_> = variants.map(|one| (one.id, one.name, one.description)).collect();
    all.extend(OTHER_TYPES);
    all.sort_unstable();
    all
});

/// What follows from a type's name. Every value needs it several times.
#[derive(Clone, Copy)]
struct Traits {
    name: &'static str,
    kind: ValueKind,
    is_async: bool,
    check_type: Option<&'static CheckType>,
}

impl Traits {
    fn new(id: u16) -> Traits {
        let name = TYPES.iter().find(|t| t.0 == id).map_or("generic_data", |t| t.1);
        let kind = match name {
            "log4x" => ValueKind::Log,
            "web_analysis" | "keep_alive" => ValueKind::Boolean,
            _ if name.ends_with("_string") => ValueKind::Text,
            _ if name.ends_with("_inc_abs") => ValueKind::Difference,
            _ if name.ends_with("_inc") => ValueKind::Rate,
            _ if name.ends_with("_proc") => ValueKind::Boolean,
            _ => ValueKind::Numeric,
        };
        let has_type = |one: &&CheckType| one.variants.iter().any(|variant| variant.id == id);
        let check_type = CHECK_TYPES.iter().copied().find(has_type);
        Traits { name, kind, is_async: name.starts_with("async"), check_type }
    }
}

/// The traits by ID.
static TRAITS: LazyLock<Vec<Traits>> =
    LazyLock::new(|| (0..=TYPES.last().map_or(0, |t| t.0)).map(Traits::new).collect());

/// The types that belong to no check type.
const OTHER_TYPES: &[(u16, &str, &str)] = &[
    (1, "generic_data", "Generic numeric"),
    (2, "generic_proc", "Generic boolean"),
    (3, "generic_data_string", "Generic text"),
    (4, "generic_data_inc", "Generic rate of a counter"),
    (5, "generic_data_inc_abs", "Generic difference of a counter"),
    (21, "async_proc", "Asynchronous boolean"),
    (22, "async_data", "Asynchronous numeric"),
    (23, "async_string", "Asynchronous text"),
    (24, "log4x", "Log severity"),
    (25, "web_analysis", "Web analysis"),
    (34, "remote_cmd", "Remote command, numeric"),
    (35, "remote_cmd_proc", "Remote command, boolean"),
    (36, "remote_cmd_string", "Remote command, text"),
    (37, "remote_cmd_inc", "Remote command, rate"),
    (82, "exporter_data", "Series of a Prometheus exporter"),
    (100, "keep_alive", "Keep-alive"),
];

impl ModuleType {
    /// `generic_data`, the default type.
    pub const GENERIC_DATA: ModuleType = ModuleType(1);
    /// `async_string`: text that arrives at any time.
    pub const ASYNC_STRING: ModuleType = ModuleType(23);
    /// `generic_proc`: 0 is critical.
    pub const GENERIC_PROC: ModuleType = ModuleType(2);
    /// `async_data`: a number that arrives at any time.
    pub const ASYNC_DATA: ModuleType = ModuleType(22);
    /// `async_push_proc`: a [push check](crate::check::push).
    pub const PUSH: ModuleType = ModuleType(80);
    /// `exporter_data`: a series that a [metrics check](crate::check::metrics) feeds. Its values are not rounded.
    pub const SERIES: ModuleType = ModuleType(82);
    /// `keep_alive`, whose values the server generates.
    pub const KEEP_ALIVE: ModuleType = ModuleType(100);

    /// Returns all known types as (type, name, description).
    pub fn all() -> impl Iterator<Item = (ModuleType, &'static str, &'static str)> {
        TYPES.iter().map(|(id, name, description)| (ModuleType(*id), *name, *description))
    }

    /// Returns the type with this id.
    pub fn from_id(id: u16) -> Option<ModuleType> {
        TYPES.iter().any(|t| t.0 == id).then_some(ModuleType(id))
    }

    /// Returns the type with this name, ignoring letter case and surrounding whitespace.
    pub fn from_name(name: &str) -> Option<ModuleType> {
        TYPES.iter().find(|t| t.1.eq_ignore_ascii_case(name.trim())).map(|t| ModuleType(t.0))
    }

    /// Returns the id in `ttype_module`.
    pub fn id(self) -> u16 {
        self.0
    }

    /// Returns the name used in agent reports.
    pub fn name(self) -> &'static str {
        self.traits().name
    }

    /// Returns the name that users see, such as `Generic numeric`.
    pub fn label(self) -> &'static str {
        TYPES.iter().find(|t| t.0 == self.0).map_or_else(|| self.name(), |t| t.2)
    }

    /// Returns the kind of values, which is derived from the type's name.
    pub fn kind(self) -> ValueKind {
        self.traits().kind
    }

    /// Returns whether values arrive at irregular times. Such modules have no unknown detection, and every
    /// sample is stored.
    pub fn is_async(self) -> bool {
        self.traits().is_async
    }

    /// Returns whether this is a network check type. Modules fed by a script may also have such a type: see
    /// [`crate::Module::is_check`].
    pub fn is_network(self) -> bool {
        self.check_type().is_some()
    }

    /// Returns whether a plugin writes the remarks of this type's modules.
    pub fn runs_plugin(self) -> bool {
        self.check_type().is_some_and(CheckType::uses_plugin_server)
    }

    /// Returns the check type that measures values of this type.
    pub fn check_type(self) -> Option<&'static CheckType> {
        self.traits().check_type
    }

    fn traits(self) -> Traits {
        TRAITS.get(usize::from(self.0)).copied().unwrap_or_else(|| Traits::new(self.0))
    }
}
