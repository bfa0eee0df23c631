//! What trap rules, filters and SNMPv3 users have in common, so that they share their handlers and pages.

use super::prefill;
use crate::alerts::service::is_same_name;
use elpis_api::traps::{self, Trap};
use elpis_console_collection::mibs;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::operation::Operation;
use elpis_mib::{MibIndex, is_name};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::Setting;
use elpis_monitor::setting::compat::current_name;
use elpis_monitor::trap::{
    TRAP_FILTER_SETTINGS, TRAP_RULE_SETTINGS, TRAP_USER_SETTINGS, TrapFilter, TrapRule, TrapUser,
};
use elpis_store::traps::{
    DeleteTrapFilter, DeleteTrapRule, DeleteTrapUser, PutTrapFilter, PutTrapRule, PutTrapUser, TrapRuleRow,
};
use elpis_store::{Command, ScopedStore, Upsert};
use serde::Serialize;

/// The operations and texts of one type of object.
pub(super) struct ObjectType {
    pub(super) noun: &'static str,
    /// The path of its list.
    pub(super) path: &'static str,
    pub(super) title: &'static str,
    pub(super) list: &'static Operation,
    pub(super) set: &'static Operation,
    /// What such an object does.
    pub(super) purpose: &'static str,
    pub(super) name_hint: &'static str,
    /// What deleting one causes.
    pub(super) deletion: &'static str,
    /// The settings that its list shows.
    pub(super) columns: &'static [&'static str],
    /// The settings that its form folds away.
    pub(super) advanced: &'static [&'static str],
}

/// A stored object, with the reasons why it may not work as intended.
pub(super) struct Entry<T> {
    pub(super) object: T,
    pub(super) warnings: Vec<String>,
}

/// A named part of the trap configuration.
pub(super) trait TrapObject: Clone + Default + Send + Sync + 'static {
    type Put: Upsert<Output = u32> + Send + 'static;
    type Delete: Command<Output = ()> + Send;
    type Response: Serialize;

    fn object_type() -> &'static ObjectType;

    fn settings() -> &'static [Setting<Self>];

    fn name(&self) -> &str;

    fn has_name(&self, name: &str) -> bool {
        is_same_name(self.name(), name)
    }

    /// Reads all objects, sorted by name.
    fn load(store: &ScopedStore) -> impl Future<Output = Result<Vec<Entry<Self>>, ApiError>> + Send;

    fn put(name: String, values: SettingValues) -> Self::Put;

    fn delete(name: String) -> Self::Delete;

    fn response(name: String, settings: SettingValues, warnings: Vec<String>) -> Self::Response;

    /// Returns the name and settings of a new object for traps like this one.
    fn prefill(_: &Trap) -> SettingValues {
        SettingValues::new()
    }
}

/// Implements the items of [`TrapObject`] that differ only in their types.
macro_rules! common_items {
    ($type:ident, $settings:ident, $put:ident, $delete:ident, $response:ident) => {
        type Put = $put;
        type Delete = $delete;
        type Response = traps::$response;

        fn object_type() -> &'static ObjectType {
            &$type
        }

        fn settings() -> &'static [Setting<Self>] {
            $settings
        }

        fn name(&self) -> &str {
            &self.name
        }

        fn put(name: String, values: SettingValues) -> $put {
            // Requests are parsed into the released keys, such as `tell`, which trap settings have never had.
            let values = values.into_iter().map(|(key, value)| (current_name(&key).to_owned(), value));
            $put { name, values: values.collect() }
        }

        fn delete(name: String) -> $delete {
            $delete(name)
        }

        fn response(name: String, settings: SettingValues, warnings: Vec<String>) -> Self::Response {
            traps::$response { name, warnings, settings }
        }
    };
}

pub(super) static RULES: ObjectType = ObjectType {
    noun: "trap rule",
    path: "/trap-rules",
    title: "Trap rules",
    list: &super::LIST_RULES,
    set: &super::SET_RULE,
    purpose: "A trap rule raises an alert for matching traps, and clears it at another trap or after a time.",
    name_hint: "The alert's module is named “Trap: NAME”. The name cannot be changed later.",
    deletion: "Its open alerts will be cleared. The stored traps remain.",
    columns: &["oid", "source", "severity", "clear_oid", "notify"],
    advanced: &[
        "trap_type",
        "clear_variables",
        "min_traps",
        "max_firings",
        "window",
        "position",
        "text",
        "description",
    ],
};

pub(super) static FILTERS: ObjectType = ObjectType {
    noun: "trap filter",
    path: "/trap-filters",
    title: "Trap filters",
    list: &super::LIST_FILTERS,
    set: &super::SET_FILTER,
    purpose: "A trap filter discards matching traps on arrival. They are not stored, and raise or clear no alert.",
    name_hint: "It cannot be changed later.",
    deletion: "Matching traps will be stored again. If it belongs to a filter set, the rest of the set will discard more.",
    columns: &["pattern", "set", "description"],
    advanced: &[],
};

pub(super) static USERS: ObjectType = ObjectType {
    noun: "SNMPv3 user",
    path: "/trap-users",
    title: "SNMPv3 users",
    list: &super::LIST_USERS,
    set: &super::SET_USER,
    purpose: "SNMPv3 traps and informs are accepted only from these users.",
    name_hint: "The security name that the devices send. It is case-sensitive and cannot be changed later.",
    deletion: "Traps from this user will be rejected. Its passwords will be deleted permanently.",
    columns: &["auth_protocol", "priv_protocol"],
    advanced: &[],
};

impl TrapObject for TrapRule {
    common_items!(RULES, TRAP_RULE_SETTINGS, PutTrapRule, DeleteTrapRule, TrapRule);

    async fn load(store: &ScopedStore) -> Result<Vec<Entry<Self>>, ApiError> {
        let rows = store.trap_rules().await?;
        let index = Box::pin(mibs::index_of(store)).await?;
        Ok(rows
            .into_iter()
            .map(|row| Entry { warnings: rule_warnings(&row, &index), object: row.rule })
            .collect())
    }

    fn prefill(trap: &Trap) -> SettingValues {
        prefill::rule(trap)
    }
}

fn rule_warnings(TrapRuleRow { rule, notified_by }: &TrapRuleRow, index: &MibIndex) -> Vec<String> {
    if rule.disabled {
        return Vec::new();
    }
    let instance = rule.instance.as_ref().map_or("", |selector| selector.as_str());
    let names = [rule.oid.as_str(), rule.clear_oid.as_str(), instance].map(|text| text.trim_end_matches('$'));
    let unknown = names.into_iter().filter(|name| is_name(name) && index.resolve(name).is_err());
    let unknown = unknown.map(|name| {
        format!("{name} is not a complete, known OID name. Check its spelling, or upload its MIB file.")
    });
    let is_muted = notified_by.is_empty() && rule.notify.is_empty();
    let muted =
        "No alert rule covers its alerts on all agents, so they may notify nobody. Add channels to notify.";
    unknown.chain(is_muted.then(|| muted.to_owned())).collect()
}

impl TrapObject for TrapFilter {
    common_items!(FILTERS, TRAP_FILTER_SETTINGS, PutTrapFilter, DeleteTrapFilter, TrapFilter);

    async fn load(store: &ScopedStore) -> Result<Vec<Entry<Self>>, ApiError> {
        Ok(store
            .trap_filters()
            .await?
            .into_iter()
            .map(|object| Entry { object, warnings: Vec::new() })
            .collect())
    }

    fn prefill(trap: &Trap) -> SettingValues {
        prefill::filter(trap)
    }
}

impl TrapObject for TrapUser {
    common_items!(USERS, TRAP_USER_SETTINGS, PutTrapUser, DeleteTrapUser, TrapUser);

    fn has_name(&self, name: &str) -> bool {
        self.name == name.trim()
    }

    async fn load(store: &ScopedStore) -> Result<Vec<Entry<Self>>, ApiError> {
        let entry = |object: TrapUser| {
            let unreadable =
                "Its passwords cannot be decrypted, so its traps are rejected. Enter them again.";
            Entry {
                warnings: object.validate().err().map(|_| unreadable.to_owned()).into_iter().collect(),
                object,
            }
        };
        Ok(store.trap_users().await?.into_iter().map(entry).collect())
    }
}

pub(super) async fn find<T: TrapObject>(
    caller: &Caller,
    app: &App,
    name: &str,
) -> Result<Entry<T>, ApiError> {
    let entries = T::load(&caller.store(app)?).await?;
    let missing = || ApiError::not_found(format!("there is no {} {name:?}", T::object_type().noun));
    entries.into_iter().find(|entry| entry.object.has_name(name)).ok_or_else(missing)
}

/// Returns the warnings about an object that has just been saved. It cannot fail, because the change is committed.
pub(super) async fn notice_after_save<T: TrapObject>(
    caller: &Caller,
    app: &App,
    name: &str,
) -> Option<String> {
    match find::<T>(caller, app, name).await {
        Ok(entry) => Some(entry.warnings.join("\n")).filter(|notice| !notice.is_empty()),
        Err(error) => Some(format!("It was saved, but could not be checked for mistakes: {}", error.message)),
    }
}
