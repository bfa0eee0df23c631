//! What distinguishes trap rules, filters and SNMPv3 users.

use super::prefill;
use crate::alerts::service::is_same_name;
use elpis_api::traps::Trap;
use elpis_console_collection::mibs;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::resource::{Description, Operations, Routes};
use elpis_i18n::countable;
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
use elpis_store::{AnyCommand, ScopedStore, Upsert};

/// A stored object, with the reasons why it may not work as intended.
pub(super) struct Entry<T> {
    pub(super) object: T,
    pub(super) warnings: Vec<String>,
}

/// A named part of the trap configuration. Most items are those of [`Resource`](elpis_console_core::resource::Resource).
pub(super) trait TrapObject: Clone + Default + Send + Sync + 'static {
    const DESCRIPTION: Description;
    const OPERATIONS: Operations;
    const ROUTES: Routes;
    const SETTINGS: &'static [Setting<Self>];
    /// The settings that its list shows.
    const COLUMNS: &[&str];
    /// The settings that its form folds away.
    const ADVANCED: &[&str] = &[];

    fn name(&self) -> &str;

    fn is_same(a: &str, b: &str) -> bool {
        is_same_name(a, b)
    }

    /// Reads all objects, sorted by name.
    fn load(store: &ScopedStore) -> impl Future<Output = Result<Vec<Entry<Self>>, ApiError>> + Send;

    fn put(name: String, values: SettingValues) -> impl Upsert + Send + 'static;

    fn delete(name: String) -> AnyCommand;

    /// Returns the name and settings of a new object for traps like this one.
    fn prefill(_: &Trap) -> SettingValues {
        SettingValues::new()
    }
}

/// Implements the items of [`TrapObject`] that differ only in their names.
macro_rules! common_items {
    ($path:literal, $settings:ident, $list:ident, $set:ident, $remove:ident, $put:ident, $delete:ident) => {
        const OPERATIONS: Operations =
            Operations { list: &super::$list, add: &super::$set, set: &super::$set, delete: &super::$remove };
        const ROUTES: Routes =
            Routes::new($path, concat!($path, "/edit"), concat!($path, "/edit"), concat!($path, "/delete"));
        const SETTINGS: &'static [Setting<Self>] = $settings;

        fn name(&self) -> &str {
            &self.name
        }

        fn put(name: String, values: SettingValues) -> impl Upsert + Send + 'static {
            // Requests are parsed into the released keys, such as `tell`, which trap settings have never had.
            let values = values.into_iter().map(|(key, value)| (current_name(&key).to_owned(), value));
            $put { name, values: values.collect() }
        }

        fn delete(name: String) -> AnyCommand {
            $delete(name).into()
        }
    };
}

const fn description(noun: &'static str, title: &'static str) -> Description {
    Description { saved: "Saved. It takes effect within seconds.", ..Description::new(noun, title) }
}

impl TrapObject for TrapRule {
    const DESCRIPTION: Description = Description {
        purpose: "A trap rule raises an alert for matching traps, and clears it at another trap or after a time.",
        name_hint: "The alert's module is named “Trap: NAME”. The name cannot be changed later.",
        deletion: "Its open alerts will be cleared. The stored traps remain.",
        ..description(countable("trap rule"), "Trap rules")
    };
    const COLUMNS: &[&str] = &["oid", "source", "severity", "clear_oid", "notify"];
    const ADVANCED: &[&str] = &[
        "trap_type",
        "clear_variables",
        "min_traps",
        "max_firings",
        "window",
        "position",
        "text",
        "description",
    ];

    common_items! { "/trap-rules", TRAP_RULE_SETTINGS, LIST_RULES, SET_RULE, DELETE_RULE, PutTrapRule, DeleteTrapRule }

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
    const DESCRIPTION: Description = Description {
        purpose: "A trap filter discards matching traps on arrival. They are not stored, and raise or clear no alert.",
        deletion: "Matching traps will be stored again. If it belongs to a filter set, the rest of the set will discard more.",
        ..description(countable("trap filter"), "Trap filters")
    };
    const COLUMNS: &[&str] = &["pattern", "set", "description"];

    common_items! { "/trap-filters", TRAP_FILTER_SETTINGS, LIST_FILTERS, SET_FILTER, DELETE_FILTER, PutTrapFilter, DeleteTrapFilter }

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
    const DESCRIPTION: Description = Description {
        purpose: "SNMPv3 traps and informs are accepted only from these users.",
        name_hint: "The security name that the devices send. It is case-sensitive and cannot be changed later.",
        deletion: "Traps from this user will be rejected. Its passwords will be deleted permanently.",
        ..description(countable("SNMPv3 user"), "SNMPv3 users")
    };
    const COLUMNS: &[&str] = &["auth_protocol", "priv_protocol"];

    common_items! { "/trap-users", TRAP_USER_SETTINGS, LIST_USERS, SET_USER, DELETE_USER, PutTrapUser, DeleteTrapUser }

    fn is_same(a: &str, b: &str) -> bool {
        a.trim() == b.trim()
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
