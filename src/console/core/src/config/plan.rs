//! The commands that a configuration file requires, and the parsing that all sections share.

use super::{Planner, SectionFuture, secret};
use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::json::parse_settings;
use axum::http::StatusCode;
use elpis_api::config::SecretReference;
use elpis_monitor::setting::Setting;
use elpis_monitor::setting::compat::released_key;
use elpis_monitor::time::{Direction, parse_time};
use elpis_monitor::{SettingValues, normalize_name};
use elpis_store::{AnyCommand, AuditChange, Config, ConfigStep, ScopedStore, Selector};
use jiff::tz::TimeZone;
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

pub type Object = Map<String, Value>;
/// The current names of modules, by their agents and their former names.
pub type RenamedModules = HashMap<String, HashMap<String, String>>;

/// Maximum number of items in a list other than the agents, because they are all applied in one transaction.
const MAX_ITEMS: usize = 10_000;

/// Work outside the main database, which runs after the commit.
pub struct FollowUp {
    /// What it is expected to change, for a dry run.
    pub preview: Vec<AuditChange>,
    pub run: SectionFuture<'static, Vec<AuditChange>>,
}

/// What applying a file will do. The sections add to it in order.
pub struct Plan {
    pub caller: Caller,
    pub app: Arc<App>,
    pub store: ScopedStore,
    pub dry_run: bool,
    /// The sections that have not been planned yet.
    pub remaining: Object,
    /// The credentials, plugins, groups and agents. They are applied before the steps, in batches if there are many.
    pub inventory: Config,
    /// The sites, which precede the inventory in every transaction, because its groups and agents refer to them.
    pub sites: Vec<elpis_store::sites::SaveSite>,
    /// The time zone that the file sets for the cluster.
    pub zone: Option<TimeZone>,
    /// The password policy that the file sets.
    pub password_policy: Option<elpis_access::PasswordPolicy>,
    /// The OID names after the file is applied; `None` = it changes no MIB file.
    pub mib_index: Option<Arc<elpis_mib::MibIndex>>,
    pub steps: Vec<ConfigStep>,
    /// Steps that refer to objects of later sections.
    pub late_steps: Vec<ConfigStep>,
    pub follow_ups: Vec<FollowUp>,
    /// The modules that steps refer to: normalized names by agent.
    pub referenced_modules: HashMap<String, HashSet<String>>,
    /// The file's checks whose names showed a secret in earlier releases.
    pub renamed_modules: RenamedModules,
    /// Remarks for the user, such as what was skipped.
    pub notices: Vec<String>,
    /// The file is applied only if there are none.
    pub errors: Vec<String>,
}

impl Plan {
    pub fn new(caller: &Caller, sections: Object, dry_run: bool) -> Result<Plan, ApiError> {
        Ok(Plan {
            caller: caller.clone(),
            app: caller.app().clone(),
            store: caller.store()?,
            dry_run,
            remaining: sections,
            inventory: Config::default(),
            sites: Vec::new(),
            zone: None,
            password_policy: None,
            mib_index: None,
            steps: Vec::new(),
            late_steps: Vec::new(),
            follow_ups: Vec::new(),
            referenced_modules: HashMap::new(),
            renamed_modules: RenamedModules::new(),
            notices: Vec::new(),
            errors: Vec::new(),
        })
    }

    /// Plans a section, if the file has it. Mistakes in it are recorded, so that the other sections are still checked.
    pub async fn add_section(&mut self, key: &str, planner: Planner) -> Result<(), ApiError> {
        let Some(value) = self.remaining.remove(key).filter(|value| !value.is_null()) else { return Ok(()) };
        match planner(self, value).await {
            Err(error) if error.status == StatusCode::BAD_REQUEST => {
                self.errors.push(format!("{key}: {}", error.message));
                Ok(())
            }
            other => other,
        }
    }

    /// Fails with all recorded mistakes, one per line.
    pub fn validated(self) -> Result<Plan, ApiError> {
        if self.errors.is_empty() { Ok(self) } else { Err(ApiError::bad_request(self.errors.join("\n"))) }
    }

    /// Adds a command. `subject` locates its errors in the file, such as `rule Disks`.
    pub fn step(&mut self, subject: &str, command: impl Into<AnyCommand>) {
        self.steps.push(ConfigStep::new(subject, command));
    }

    /// Like [`Plan::step`], for an object that applies to what `selector` matches. There is a warning if that is nothing.
    pub fn selecting_step(&mut self, subject: &str, command: impl Into<AnyCommand>, selector: Selector) {
        self.steps.push(ConfigStep::new(subject, command).selecting(selector));
    }

    /// Records that a step refers to an agent's module, which the file may create.
    pub fn refer_to(&mut self, agent: &str, module: &str) {
        self.referenced_modules.entry(agent.to_owned()).or_default().insert(normalize_name(module));
    }

    /// Returns the value, or records the error so that the rest of the file is still checked.
    pub fn check<T>(&mut self, subject: &str, result: Result<T, ApiError>) -> Option<T> {
        result.map_err(|error| self.errors.push(format!("{subject}: {}", error.message))).ok()
    }

    /// Returns the cluster's time zone as it will be after the file is applied.
    pub async fn time_zone(&mut self) -> Result<TimeZone, ApiError> {
        match &self.zone {
            Some(zone) => Ok(zone.clone()),
            None => Ok(self.store.time_zone().await?),
        }
    }

    /// Returns the names of the groups as they will be after the file is applied.
    pub async fn group_names(&mut self) -> Result<Vec<String>, ApiError> {
        let stored = self.store.groups().await?.into_iter().map(|group| group.name);
        Ok(stored.chain(self.inventory.groups.iter().map(|group| group.name.clone())).collect())
    }

    /// Parses a time into Unix seconds. It must mean the same whenever the file is applied.
    pub fn fixed_time(&self, key: &str, text: &str, zone: &TimeZone) -> Result<i64, ApiError> {
        let now = self.app.now();
        let why = match [now, now + 1000 * 86_400].map(|now| parse_time(text, now, zone, Direction::Either)) {
            [Ok(time), Ok(later)] if time == later && time > 0 => return Ok(time),
            [Err(why), _] if !text.is_empty() => why,
            _ => "give a full date and time, such as 2027-01-30 22:00, so that applying the file again changes nothing"
                .to_owned(),
        };
        Err(ApiError::field(key, why))
    }

    /// Returns the keys of a section or an item.
    pub fn object(value: Value) -> Result<Object, ApiError> {
        match value {
            Value::Object(object) => Ok(object),
            _ => Err(ApiError::bad_request("expected keys with values, such as `name: web-1`")),
        }
    }

    /// Returns the items of a list.
    pub fn list(value: Value) -> Result<Vec<Value>, ApiError> {
        match value {
            Value::Array(list) => Ok(list),
            Value::Null => Ok(Vec::new()),
            _ => Err(ApiError::bad_request("expected a list; begin each item with a dash")),
        }
    }

    /// Returns the items of a section that is a list of objects.
    pub fn items(value: Value) -> Result<Vec<Object>, ApiError> {
        let list = Plan::list(value)?;
        if list.len() > MAX_ITEMS {
            let text = format!("{} items exceed the limit of {MAX_ITEMS}; split the file", list.len());
            return Err(ApiError::bad_request(text));
        }
        list.into_iter().map(Plan::object).collect()
    }

    /// Returns the items of a section with their names, which must be unique.
    pub fn named_items(value: Value) -> Result<Vec<(String, Object)>, ApiError> {
        Plan::items_named_by("name", value)
    }

    /// Like [`Plan::named_items`], with the name under another key.
    pub(crate) fn items_named_by(key: &str, value: Value) -> Result<Vec<(String, Object)>, ApiError> {
        let (mut seen, mut items) = (HashSet::new(), Vec::new());
        for (number, mut object) in (1..).zip(Plan::items(value)?) {
            let name = take_text(&mut object, key).filter(|name| !name.trim().is_empty());
            let name = name.ok_or_else(|| ApiError::bad_request(format!("item {number} needs a {key}")))?;
            if !seen.insert(normalize_name(&name)) {
                return Err(ApiError::bad_request(format!("{name} appears twice in the file")));
            }
            items.push((name, object));
        }
        Ok(items)
    }

    /// Indexes stored objects by their normalized names.
    pub fn by_name<T>(stored: &[T], name: fn(&T) -> &str) -> HashMap<String, &T> {
        stored.iter().rev().map(|one| (normalize_name(name(one)), one)).collect()
    }

    /// Replaces the reference under `key`, if there is one, by the secret that the client has resolved it to. An
    /// unresolved reference is removed, and is an error unless a secret is stored already.
    pub fn resolve(&mut self, subject: &str, object: &mut Object, key: &str, is_stored: bool) {
        let Some(reference) = object.get(key).filter(|value| value.is_object()).cloned() else { return };
        object.remove(key);
        let advice = match serde_json::from_value::<SecretReference>(reference) {
            Ok(SecretReference { value: Some(secret), .. }) => {
                object.insert(key.to_owned(), secret.0.into());
                return;
            }
            Ok(SecretReference { env: Some(name), file: None, .. }) => {
                format!("set the environment variable {name}")
            }
            Ok(SecretReference { env: None, file: Some(path), .. }) => format!("create the file {path}"),
            _ => {
                return self
                    .errors
                    .push(format!("{subject}: {key}: a reference is {{env: NAME}} or {{file: PATH}}"));
            }
        };
        if !is_stored {
            self.errors.push(format!(
                "{subject}: {key}: this secret is not stored yet; {advice} for `elpis config apply`, or replace the \
                 reference with the value"
            ));
        }
    }

    /// Converts an object's keys to setting values, and resolves its references. `stored` is the existing object.
    pub fn values<T>(
        &mut self,
        subject: &str,
        table: &'static [Setting<T>],
        stored: Option<&T>,
        mut object: Object,
    ) -> SettingValues {
        let references: Vec<String> =
            object.iter().filter(|(_, value)| value.is_object()).map(|(key, _)| key.clone()).collect();
        for key in references {
            let setting = table.iter().find(|one| one.name == released_key(&key));
            if let Some(setting) = setting.filter(|one| secret::accepts_reference(one.field_type)) {
                let is_stored = stored.is_some_and(|stored| !(setting.get)(stored).is_empty());
                self.resolve(subject, &mut object, &key, is_stored);
            }
        }
        self.check(subject, parse_settings(&Value::Object(object))).unwrap_or_default()
    }

    /// Like [`Plan::values`], without the values that are stored already.
    pub fn changed_values<T>(
        &mut self,
        subject: &str,
        table: &'static [Setting<T>],
        stored: Option<&T>,
        object: Object,
    ) -> SettingValues {
        let mut values = self.values(subject, table, stored, object);
        if let Some(stored) = stored {
            values.retain(|name, value| {
                !table.iter().any(|one| one.name == name && (one.get)(stored) == *value)
            });
        }
        values
    }

    /// Converts the keys of an object that has no settings table to text. All keys must be `known`.
    pub fn texts(object: Object, known: &[&str]) -> Result<SettingValues, ApiError> {
        match object.keys().find(|key| !known.contains(&key.as_str())) {
            Some(key) => Err(ApiError::bad_request(format!(
                "unknown key {key:?}; valid keys are {}",
                known.join(", ")
            ))),
            None => parse_settings(&Value::Object(object)),
        }
    }
}

/// Removes a key and returns its value, if that is a text or a number.
pub fn take_text(object: &mut Object, key: &str) -> Option<String> {
    match object.remove(key)? {
        Value::String(text) => Some(text),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}
