//! Plugins: the programs that users upload for checks, and the checks that run each plugin.

mod commands;
mod program;
pub(crate) mod read;
pub(crate) mod usage;

pub use commands::{DeletePlugin, PLUGIN_SETTINGS, SavePlugin};
pub use program::Program;
pub use read::{PluginRow, PluginUse, find_plugin};

use crate::DbRole::Console;
use crate::db::entity::Entity;
use crate::db::scoped::{reads, scoped_reads};
use crate::db::statements::by_role;
use crate::{ScopedStore, StoreError};
use elpis_monitor::plugin::{OutputFormat, PluginDefinition, PluginSource, builtin_plugin};

/// An uploaded or built-in plugin, without its file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plugin {
    /// Unique name, which never changes.
    pub name: String,
    /// What the plugin measures.
    pub description: String,
    /// How it reports its result.
    pub output: OutputFormat,
    /// The argument template; may be empty.
    pub parameters: String,
    /// Maximum run time in seconds; 0 = the check's timeout.
    pub timeout_s: u32,
    /// The uploaded file; `None` = the plugin is built in.
    pub file: Option<PluginFile>,
}

/// The description of an uploaded file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PluginFile {
    /// SHA-256 of the content, in hex.
    pub sha256: String,
    /// Size in bytes.
    pub size: u32,
    /// The user who uploaded it.
    pub uploader: String,
    /// When it was uploaded, in Unix seconds.
    pub uploaded_at: i64,
}

impl Plugin {
    /// Returns what the plugin server needs to run the plugin.
    pub fn definition(&self) -> PluginDefinition {
        let source = match &self.file {
            Some(file) => PluginSource::Uploaded { sha256: file.sha256.clone() },
            None => PluginSource::BuiltIn { file: self.name.clone() },
        };
        let Plugin { name, output, parameters, timeout_s, .. } = self.clone();
        PluginDefinition { name, output, source, parameters, timeout_s }
    }

    /// Returns the name by which the output format is entered and stored.
    pub fn output_name(&self) -> &'static str {
        match self.output {
            OutputFormat::Value => "value",
            OutputFormat::Nagios => "nagios",
        }
    }

    /// Returns the uploaded file.
    ///
    /// # Errors
    /// If the plugin is built in.
    pub fn require_file(&self) -> Result<&PluginFile, StoreError> {
        self.file.as_ref().ok_or_else(|| not_uploaded(&self.name))
    }
}

fn parse_output(input: &str) -> Result<OutputFormat, String> {
    match input.trim().to_ascii_lowercase().as_str() {
        "value" => Ok(OutputFormat::Value),
        "nagios" => Ok(OutputFormat::Nagios),
        _ => Err(format!("{input:?} is not valid; use value or nagios")),
    }
}

/// Returns the error for a name that no uploaded plugin has.
fn not_uploaded(name: &str) -> StoreError {
    match builtin_plugin(name) {
        Some(_) => StoreError::invalid(format!(
            "the plugin {name} is built in, so it cannot be changed, downloaded or deleted; to use another version, \
             add a plugin with this name"
        )),
        None => StoreError::NotFound(format!("plugin {name:?}; `elpis plugin list` shows them")),
    }
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tplugin", &[(Console, "SIUD")]),
        ("tplugin_file", &[(Console, "SID")]),
        ("tplugin_use", &[(Console, "SID")]),
    ],
    statements: by_role! { Console: commands::STATEMENTS, read::STATEMENTS, usage::STATEMENTS; },
    ..Entity::EMPTY
};

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        plugins() -> Result<Vec<PluginRow>, StoreError>;
    }

    reads! {
        Store, |store| store;
        plugin_content(sha256: &str) -> Result<Vec<u8>, StoreError>;
        plugin_contents(hashes: &[&str]) -> Result<std::collections::HashMap<String, Vec<u8>>, StoreError>;
    }
}
