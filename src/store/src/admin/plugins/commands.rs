//! Commands that add, change and delete plugins.

use super::{Plugin, PluginFile, Program, not_uploaded, parse_output, read};
use crate::db::command::SaveMode;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, Scope, SettingsUpdate, StoreError};
use async_trait::async_trait;
use elpis_monitor::format::count_of;
use elpis_monitor::plugin::{
    MAX_ARGUMENT_BYTES, MAX_TIMEOUT_S, builtin_plugin, validate_name, validate_parameters,
};
use elpis_monitor::setting::{FieldType, Setting, SettingChange, apply_changes, parse_line};
use elpis_monitor::time::{Unit, parse_duration_in};
use sqlx::mysql::MySqlConnection;

const KIND: &str = "plugin";
const MAX_PLUGINS: usize = 200;
const MAX_TOTAL_BYTES: u64 = 128 << 20;

statements! {
    SAVE = "INSERT INTO tplugin (name, description, output, parameters, timeout, sha256, size, uploader, utimestamp) \
        VALUES (?,?,?,?,?,?,?,?,?) ON DUPLICATE KEY UPDATE description=VALUES(description), output=VALUES(output), \
        parameters=VALUES(parameters), timeout=VALUES(timeout), sha256=VALUES(sha256), size=VALUES(size), \
        uploader=VALUES(uploader), utimestamp=VALUES(utimestamp)";
    DELETE = "DELETE FROM tplugin WHERE name=?";
    ADD_FILE = "INSERT IGNORE INTO tplugin_file (sha256, content) VALUES (?,?)";
    DELETE_UNUSED_FILES = "DELETE FROM tplugin_file WHERE sha256 NOT IN (SELECT sha256 FROM tplugin)";
}

/// The settings of an uploaded plugin.
pub static PLUGIN_SETTINGS: &[Setting<Plugin>] = &[
    Setting {
        name: "description",
        label: "Description",
        help: "What the plugin measures",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |plugin| plugin.description.clone(),
        set: |plugin, input| parse_line(input, 255).map(|text| plugin.description = text),
    },
    Setting {
        name: "output",
        label: "Output format",
        help: "value = the plugin prints its value; nagios = its exit code is the status, and it prints performance data",
        field_type: FieldType::Choice(&["value", "nagios"]),
        applies_to: |_| true,
        get: |plugin| plugin.output_name().to_owned(),
        set: |plugin, input| parse_output(input).map(|output| plugin.output = output),
    },
    Setting {
        name: "parameters",
        label: "Argument template",
        help: "Arguments for every run, with macros such as _address_ and _field1_. Do not enter secrets here",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |plugin| plugin.parameters.clone(),
        set: |plugin, input| {
            plugin.parameters = parse_line(input, MAX_ARGUMENT_BYTES)?;
            validate_parameters(&plugin.parameters)
        },
    },
    Setting {
        name: "timeout",
        label: "Timeout",
        help: "Maximum run time in seconds; 0 = the check's timeout, or else 15",
        field_type: FieldType::Duration,
        applies_to: |_| true,
        get: |plugin| plugin.timeout_s.to_string(),
        set: |plugin, input| {
            parse_duration_in(input, Unit::Seconds, 0..=MAX_TIMEOUT_S)
                .map(|seconds| plugin.timeout_s = seconds)
        },
    },
];

/// Adds a plugin, or changes its settings and replaces its file. Adding an identical plugin again changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavePlugin {
    /// The plugin's name and the settings to change.
    pub update: SettingsUpdate<String>,
    /// The new file; `None` = the stored one stays.
    pub program: Option<Program>,
    /// The name of the user.
    pub uploader: String,
    /// Whether the plugin must be new.
    pub mode: SaveMode,
}

impl SavePlugin {
    /// Returns the plugin as it will be saved, and what changes. Each line of an error begins with a field's name.
    fn preview(&self, stored: Option<&Plugin>, now: i64) -> Result<(Plugin, Vec<SettingChange>), StoreError> {
        let name = &self.update.id;
        let mut plugin = match stored {
            None if self.mode == SaveMode::Change => return Err(not_uploaded(name)),
            None => Plugin { name: name.clone(), ..Plugin::default() },
            Some(stored) => stored.clone(),
        };
        self.update.ensure_unchanged(&format!("the plugin {name}"), PLUGIN_SETTINGS, &plugin)?;
        let changes = apply_changes(PLUGIN_SETTINGS, &mut plugin, &self.update.values);
        let errors = [
            validate_name(name).err().map(|why| format!("name: {why}")),
            (stored.is_none() && self.program.is_none())
                .then(|| "file: choose a script or an executable".to_owned()),
            changes.as_ref().err().map(ToString::to_string),
        ];
        let errors: Vec<String> = errors.into_iter().flatten().collect();
        let (Ok(mut changes), true) = (changes, errors.is_empty()) else {
            return Err(StoreError::invalid(errors.join("\n")));
        };
        let old_hash = plugin.file.as_ref().map(|file| file.sha256.clone()).unwrap_or_default();
        if let Some(program) = self.program.as_ref().filter(|program| program.sha256() != old_hash) {
            let (sha256, size) =
                (program.sha256().to_owned(), program.content().len().try_into().unwrap_or(u32::MAX));
            changes.push(SettingChange { name: "sha256", values: (old_hash, sha256.clone()) });
            plugin.file =
                Some(PluginFile { sha256, size, uploader: self.uploader.clone(), uploaded_at: now });
        }
        if self.mode == SaveMode::Add && stored.is_some() && !changes.is_empty() {
            return Err(StoreError::Conflict(format!(
                "name: the plugin {name} already exists; edit it, or run `elpis plugin set {name} --file FILE`"
            )));
        }
        Ok((plugin, changes))
    }
}

/// Fails if `new` does not fit beside the other plugins.
fn require_fit(plugins: &[Plugin], new: &Plugin) -> Result<(), StoreError> {
    let others = || plugins.iter().filter(|other| other.name != new.name);
    let total: u64 =
        others().chain([new]).filter_map(|one| one.file.as_ref()).map(|file| u64::from(file.size)).sum();
    let problem = if let Some(other) = others().find(|other| other.name.eq_ignore_ascii_case(&new.name)) {
        format!("name: the plugin {} differs only in case; use its spelling, or another name", other.name)
    } else if others().count() >= MAX_PLUGINS || total > MAX_TOTAL_BYTES {
        let mib = MAX_TOTAL_BYTES >> 20;
        format!(
            "a cluster can have at most {MAX_PLUGINS} uploaded plugins with {mib} MiB in total; delete unused ones"
        )
    } else {
        return Ok(());
    };
    Err(StoreError::invalid(problem))
}

#[async_trait]
impl Command for SavePlugin {
    /// The plugin as it is stored.
    type Output = Plugin;
    const DESCRIPTION: &'static str = "saving a plugin";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Plugin>, TxAbort> {
        let plugins = read::lock(c, read::LOCK_ALL).await?;
        let stored = plugins.iter().find(|one| one.name == self.update.id);
        let checked = self.preview(stored, now).and_then(|new| require_fit(&plugins, &new.0).map(|()| new));
        let (plugin, changes) = checked.map_err(|error| match error {
            // A configuration file has several plugins.
            StoreError::Invalid(why) if self.mode == SaveMode::AddOrChange => {
                StoreError::invalid_in(&format!("plugin {}", self.update.id), why)
            }
            other => other,
        })?;
        if changes.is_empty() {
            return Ok(Applied { output: plugin, affected: Vec::new() });
        }
        let file = plugin.require_file()?;
        let save = sqlx::query(SAVE).bind(&plugin.name).bind(&plugin.description).bind(plugin.output_name());
        let save = save.bind(&plugin.parameters).bind(plugin.timeout_s).bind(&file.sha256).bind(file.size);
        save.bind(&file.uploader).bind(file.uploaded_at).execute(&mut *c).await?;
        if let Some(program) =
            self.program.as_ref().filter(|_| stored.is_none_or(|old| old.file != plugin.file))
        {
            sqlx::query(ADD_FILE).bind(program.sha256()).bind(program.content()).execute(&mut *c).await?;
            sqlx::query(DELETE_UNUSED_FILES).execute(&mut *c).await?;
        }
        let action = if stored.is_none() { AuditAction::Added } else { AuditAction::Changed };
        let change = AuditChange::new(action, KIND, 0, &plugin.name).with_changes(changes);
        Ok(Applied::single(plugin, change))
    }
}

/// Deletes the uploaded plugin with this name, unless checks would be left without a plugin.
#[derive(Clone, Debug)]
pub struct DeletePlugin(pub String);

#[async_trait]
impl Command for DeletePlugin {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a plugin";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let (name, plugins) = (&self.0, read::lock(c, read::LOCK_ALL).await?);
        let plugin = plugins.iter().find(|one| one.name == *name).ok_or_else(|| not_uploaded(name))?;
        let uses = read::uses(c, &Scope::All).await?.remove(name);
        if let Some((count, checks)) = uses.filter(|_| builtin_plugin(name).is_none()) {
            let names: Vec<String> =
                checks.iter().map(|one| format!("{} on {}", one.name, one.agent)).collect();
            let more = if count > names.len() as u64 { ", …" } else { "" };
            return Err(StoreError::Conflict(format!(
                "the plugin {name} was not deleted, because it is in use; first change or delete {}: {}{more}",
                count_of(count, "check"),
                names.join(", ")
            ))
            .into());
        }
        sqlx::query(DELETE).bind(name).execute(&mut *c).await?;
        sqlx::query(DELETE_UNUSED_FILES).execute(&mut *c).await?;
        let mut values = crate::db::audit::values::of(PLUGIN_SETTINGS, plugin);
        values.push(("sha256".to_owned(), plugin.require_file()?.sha256.clone()));
        Ok(Applied::single((), AuditChange::new(AuditAction::Deleted, KIND, 0, name).with_values(values)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_does_not_count_twice_toward_the_limits() {
        let plugin = |number: usize, size: u32| Plugin {
            name: format!("p{number}"),
            file: Some(PluginFile { size, ..PluginFile::default() }),
            ..Plugin::default()
        };
        for (count, size) in [(MAX_PLUGINS, 1), (16, 8 << 20)] {
            let full: Vec<Plugin> = (0..count).map(|number| plugin(number, size)).collect();
            assert!(require_fit(&full, &plugin(0, size)).is_ok());
            assert!(require_fit(&full, &plugin(count, 1)).is_err());
        }
    }
}
