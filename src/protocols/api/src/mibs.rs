//! MIB files, and the names of SNMP object identifiers (OIDs).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An uploaded MIB file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MibFile {
    /// The file's name.
    pub name: String,
    /// The names of its modules.
    pub modules: Vec<String>,
    /// The number of objects that it names.
    pub objects: u32,
    /// The number of notifications and traps that it names.
    pub notifications: u32,
    /// Imported modules that are neither built in nor uploaded.
    pub missing_imports: Vec<String>,
    /// What could not be used, and why.
    pub problems: Vec<String>,
    /// SHA-256 of the content, in hex.
    pub sha256: String,
    /// Size in bytes.
    pub size: u32,
    /// When it was uploaded, in Unix seconds.
    pub uploaded_at: i64,
}

/// The content of a MIB file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MibContent {
    /// The content, in Base64
    pub content: String,
}

/// Selects an OID.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OidQuery {
    /// A name such as IF-MIB::ifDescr.3, or a numeric OID
    pub oid: String,
}

/// What is known about an OID.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OidLookup {
    /// The numeric OID.
    pub oid: String,
    /// Its name, or that of its nearest ancestor followed by numbers; empty = none.
    pub name: String,
    /// The description from its MIB file; empty = none.
    pub description: String,
    /// Its enumerated values, such as `up(1)`.
    pub values: Vec<String>,
}
