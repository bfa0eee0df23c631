//! Commands: the changes that users and API clients request. Each command is a plain type. It is written
//! atomically, in one transaction with its audit log entry. It also records what changed for the services
//! (`tchange`) and which checks are due for the run history (`trun_schedule`).

/// Defines a setting that applies to every object of its type: name, label, field type, help text, getter and
/// setter.
macro_rules! setting {
    // An integer within a range.
    ($name:literal, $label:literal, $min:literal..=$max:expr, $help:literal, |$object:ident| $number:expr) => {
        setting!($name, $label, FieldType::Number, $help, |$object| $number.to_string(), |$object, input| {
            $number = parse_u32(input, $min, $max)?
        })
    };
    // A duration that is stored as an integer in the given unit.
    ($name:literal, $label:literal, $unit:ident $min:literal..=$max:expr, $help:literal, |$object:ident| $number:expr) => {
        setting!(
            $name,
            $label,
            FieldType::Duration,
            $help,
            |$object| $number.to_string(),
            |$object, input| $number =
                elpis_monitor::time::parse_duration_in(input, elpis_monitor::time::Unit::$unit, $min..=$max)?
        )
    };
    // A single line of text with a maximum length in characters.
    ($name:expr, $label:literal, ..=$max:literal, $help:literal, |$object:ident| $text:expr) => {
        setting!($name, $label, FieldType::Text, $help, |$object| $text.clone(), |$object, input| $text =
            parse_line(input, $max)?)
    };
    ($name:expr, $label:literal, $field_type:expr, $help:literal, |$get:ident| $value:expr, |$set:ident, $text:ident| $change:expr) => {
        Setting {
            name: $name,
            label: $label,
            help: $help,
            field_type: $field_type,
            applies_to: |_| true,
            get: |$get| $value,
            set: |$set, $text| {
                $change;
                Ok(())
            },
        }
    };
}
pub(crate) use setting;

pub(crate) mod agent_scope;
mod any;
mod execute;
pub(crate) mod lookup;
pub(crate) mod scope;

pub use any::AnyCommand;
pub use execute::DynCommand;
pub(crate) use lookup::{
    DEFAULT_GROUP, agent as writable_agent, group as find_group, top_group, with_default_group,
    writable_group,
};
pub use scope::GroupTargets;
pub(crate) use scope::{CommandScope, denied, name_unavailable};

use crate::StoreError;
use crate::db::audit;
use crate::db::transaction::TxAbort;
use async_trait::async_trait;
use elpis_monitor::SettingValues;
use elpis_monitor::plugin::secrets::Plugin;
use elpis_monitor::secret_url::UrlSecrets;
use elpis_monitor::setting::{Setting, SettingChange};
use serde::{Deserialize, Serialize};
use sqlx::mysql::MySqlConnection;

/// A change that the store can execute.
#[async_trait]
pub trait Command: Sync {
    /// The command's return value.
    type Output: Send;
    /// Description for the log when the database stalls, such as `adding checks`.
    const DESCRIPTION: &'static str;

    /// Validates the command's values. Performs no I/O.
    ///
    /// # Errors
    /// If the values are invalid regardless of the database's content.
    fn check(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Returns what must be within the scope of a caller whose permission is limited to some groups.
    fn group_targets(&self) -> GroupTargets {
        GroupTargets::AllGroups
    }

    /// Applies the command within a transaction. `now` is the server clock.
    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<Self::Output>, TxAbort>;
}

/// What a command did to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuditAction {
    /// The object was created.
    Added,
    /// The object's settings were changed.
    Changed,
    /// The object was deleted.
    Deleted,
    /// A run of the object was requested.
    Run,
}

/// The audit record of one object that a command affected. Stored as JSON (`taudit.detail`), so fields may be
/// added but never changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditChange {
    /// Object type: `module`, `agent`, `group`, `user`, `job`, `rule`, `alert`, `way`, `compound`,
    /// `downtime`, `override`, `sync remote`, `problem`, `event`, `message` or `data`.
    pub kind: String,
    /// Object ID; 0 = it has none.
    #[serde(default)]
    pub id: u32,
    /// Object name.
    pub name: String,
    /// Name of the agent that the object belongs to.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[serde(rename = "of")]
    pub agent_name: String,
    /// What the command did to the object.
    #[serde(rename = "act")]
    pub action: AuditAction,
    /// Changed settings: name, old value, new value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<(String, String, String)>,
    /// Settings that the command turned into overrides, which the agent's reports no longer change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "kept")]
    pub overrides: Vec<String>,
    /// Human-readable description of how the object's times and schedules were interpreted, or of the
    /// consequences of its new name; empty = there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub summary: String,
    /// The settings of a created or deleted object, or what its new name has affected: name and value. Only for the
    /// audit log, because they can name other groups.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub values: Vec<(String, String)>,
}

impl AuditChange {
    pub(crate) fn new(action: AuditAction, kind: &str, id: u32, name: &str) -> AuditChange {
        let (kind, name) = (kind.to_owned(), name.to_owned());
        AuditChange {
            kind,
            id,
            name,
            agent_name: String::new(),
            action,
            changes: Vec::new(),
            overrides: Vec::new(),
            summary: String::new(),
            values: Vec::new(),
        }
    }

    pub(crate) fn with_agent(self, agent: &str) -> AuditChange {
        AuditChange { agent_name: agent.to_owned(), ..self }
    }

    pub(crate) fn with_values(self, values: audit::values::Values) -> AuditChange {
        AuditChange { values, ..self }
    }

    pub(crate) fn with_summary(self, summary: String) -> AuditChange {
        AuditChange { summary, ..self }
    }

    pub(crate) fn with_changes(self, changes: Vec<SettingChange>) -> AuditChange {
        let to_tuple = |changed: SettingChange| (changed.name.to_owned(), changed.values.0, changed.values.1);
        AuditChange { changes: changes.into_iter().map(to_tuple).collect(), ..self }
    }
}

/// The result of a command that has been applied but not yet committed.
#[derive(Debug)]
pub struct Applied<T> {
    /// The command's return value.
    pub output: T,
    /// The affected objects; empty = nothing needed to change.
    pub affected: Vec<AuditChange>,
}

impl<T> Applied<T> {
    pub(crate) fn single(output: T, affected: AuditChange) -> Applied<T> {
        Applied { output, affected: vec![affected] }
    }
}

/// The result of a committed command.
#[derive(Debug)]
pub struct CommandResult<T> {
    /// The command's return value.
    pub output: T,
    /// The affected objects; empty = nothing needed to change.
    pub affected: Vec<AuditChange>,
    /// ID of the command's audit log entry.
    pub audit_id: Option<u64>,
}

impl<T> CommandResult<T> {
    /// Returns how the times and schedules of the first affected object were interpreted; empty = it has
    /// none.
    pub fn summary(&self) -> &str {
        self.affected.first().map_or("", |affected| &affected.summary)
    }

    /// Returns the ID of the audit log entry with which the command can be undone, if it can be.
    pub fn undo_id(&self) -> Option<u64> {
        self.audit_id.filter(|_| can_undo(&self.affected))
    }
}

/// A settings update for one module or agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingsUpdate<Id> {
    /// ID of the module or agent.
    pub id: Id,
    /// New values by setting name, as entered. The value `file` clears an override, so that the agent's
    /// reports control the setting again.
    pub values: SettingValues,
    /// Expected current values; the update fails if they differ.
    pub expected: SettingValues,
    /// Overrides to clear, so that the agent's reports control these settings again.
    pub clear_overrides: Vec<String>,
}

impl<Id> SettingsUpdate<Id> {
    /// Creates an unconditional update of these settings.
    pub fn new(id: Id, values: SettingValues) -> SettingsUpdate<Id> {
        SettingsUpdate { id, values, expected: SettingValues::new(), clear_overrides: Vec::new() }
    }

    /// Splits the update into the overrides to clear and the settings that get a value.
    pub(crate) fn split(&self, reported_settings: &[&str]) -> (Vec<String>, SettingValues) {
        let clears_override =
            |name: &str, value: &str| value.trim() == "file" && reported_settings.contains(&name);
        let mut to_clear = self.clear_overrides.clone();
        to_clear.extend(
            self.values
                .iter()
                .filter(|(name, value)| clears_override(name, value))
                .map(|(name, _)| name.clone()),
        );
        let values = self.values.iter().filter(|(name, value)| !clears_override(name, value));
        (to_clear, values.map(|(name, value)| (name.clone(), value.clone())).collect())
    }

    /// Calls [`ensure_unchanged`] with this update's expected values.
    pub(crate) fn ensure_unchanged<T>(
        &self,
        subject: &str,
        settings: &[Setting<T>],
        stored: &T,
    ) -> Result<(), StoreError> {
        ensure_unchanged(subject, &self.expected, settings, stored)
    }
}

/// Fails if a setting no longer has its expected value, which means that it was changed concurrently. A stored secret is
/// neither compared nor quoted. Forms expect a value only if there was no secret, so it is always a conflict.
pub fn ensure_unchanged<T>(
    subject: &str,
    expected: &SettingValues,
    settings: &[Setting<T>],
    stored: &T,
) -> Result<(), StoreError> {
    for (setting, expected) in settings.iter().filter_map(|one| Some((one, expected.get(one.name)?))) {
        let field_type = setting.type_for(stored);
        let value = audit::values::displayed(field_type, &(setting.get)(stored));
        if value != field_type.mask(expected) {
            return Err(concurrent_change(subject, setting.name, &value));
        }
    }
    Ok(())
}

fn concurrent_change(subject: &str, setting: &str, value: &str) -> StoreError {
    StoreError::Conflict(format!(
        "{subject} changed in the meantime: {setting} is now {value:?}; nothing was saved, review the current values \
         and try again"
    ))
}

/// Formats IDs as a JSON array for `JSON_TABLE`. They are sorted, because rows are locked in key order.
pub(crate) fn json_ids(ids: impl Iterator<Item = u32>) -> String {
    let mut ids: Vec<u32> = ids.collect();
    ids.sort_unstable();
    ids.dedup();
    serde_json::Value::from(ids).to_string()
}

/// Returns whether an audited change has the whole previous value. The audit log has no secrets.
pub(crate) fn is_restorable((name, before, after): &(String, String, String)) -> bool {
    let is_masked = match name.as_str() {
        "url" => UrlSecrets::Parameters.is_masked(before),
        audit::arguments::SETTING => UrlSecrets::Arguments(Plugin::Other).is_masked(before),
        _ => false,
    };
    before != after && !is_masked
}

/// Returns whether a command changed only module and agent settings, and not just secrets.
pub(crate) fn can_undo(affected: &[AuditChange]) -> bool {
    let is_setting = |one: &AuditChange| {
        one.action == AuditAction::Changed
            && matches!(one.kind.as_str(), "module" | "agent")
            && one.changes.iter().any(is_restorable)
    };
    !affected.is_empty() && affected.iter().all(is_setting)
}

/// Whether a command may add an object, change one, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaveMode {
    /// Fail if the object exists.
    Add,
    /// Fail if it does not exist.
    Change,
    /// Accept both.
    AddOrChange,
}
