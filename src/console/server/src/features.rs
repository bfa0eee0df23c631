//! The console's features. Routes, menus and the OpenAPI document are built from [`FEATURES`].
//!
//! To add a feature, create `features/NAME.rs` with a `FEATURE` that lists its operations, pages, forms and
//! menu entries, and add it here. Its handlers go in `features/NAME/`: `api.rs`, `page.rs`, and `service.rs`
//! for the logic that they share. A feature may use other features, but shared code must not use any.

pub(crate) mod account;
pub(crate) mod admission;
pub(crate) mod agent_config;
pub(crate) mod agent_contacts;
pub(crate) mod agent_inventory;
pub(crate) mod agents;
pub(crate) mod alerts;
pub(crate) mod api_tokens;
pub(crate) mod audit;
pub(crate) mod audit_integrity;
pub(crate) mod availability;
pub(crate) mod backups;
pub(crate) mod certificate;
pub(crate) mod checklist;
pub(crate) mod checks;
pub(crate) mod cluster;
pub(crate) mod cluster_actions;
pub(crate) mod collections;
pub(crate) mod config;
pub(crate) mod credentials;
pub(crate) mod custom_fields;
pub(crate) mod dashboards;
pub(crate) mod derived;
pub(crate) mod discovery;
pub(crate) mod downtimes;
pub(crate) mod drills;
pub(crate) mod emergency;
pub(crate) mod enrollment;
pub(crate) mod events;
pub(crate) mod export;
pub(crate) mod graphs;
pub(crate) mod groups;
pub(crate) mod history;
pub(crate) mod identity_providers;
pub(crate) mod incidents;
pub(crate) mod jobs;
pub(crate) mod join;
pub(crate) mod manual;
pub(crate) mod maps;
pub(crate) mod menu_links;
pub(crate) mod mibs;
pub(crate) mod module_alerts;
pub(crate) mod modules;
pub(crate) mod news;
pub(crate) mod notifications;
pub(crate) mod on_call;
pub(crate) mod openapi;
pub(crate) mod password_policy;
pub(crate) mod pinning;
pub(crate) mod plugins;
pub(crate) mod policies;
pub(crate) mod problems;
pub(crate) mod remote_access;
pub(crate) mod remote_sessions;
pub(crate) mod remote_viewer;
pub(crate) mod report_schedules;
pub(crate) mod reports;
pub(crate) mod restore;
pub(crate) mod retention;
pub(crate) mod roles;
pub(crate) mod run_history;
pub(crate) mod saved_graphs;
pub(crate) mod search;
pub(crate) mod secrets;
pub(crate) mod servers;
pub(crate) mod sessions;
pub(crate) mod settings;
pub(crate) mod share_links;
pub(crate) mod shared_pages;
pub(crate) mod sign_in;
pub(crate) mod snmp;
pub(crate) mod sql;
pub(crate) mod storage;
pub(crate) mod suggestions;
pub(crate) mod sync;
pub(crate) mod templates;
pub(crate) mod time;
pub(crate) mod traps;
pub(crate) mod update;
pub(crate) mod users;
pub(crate) mod widgets;

use crate::feature::Feature;

/// All features.
pub(crate) static FEATURES: &[&Feature] = &[
    &agents::FEATURE,
    &admission::FEATURE,
    &agent_config::FEATURE,
    &agent_contacts::FEATURE,
    &agent_inventory::FEATURE,
    &collections::FEATURE,
    &mibs::FEATURE,
    &enrollment::FEATURE,
    &modules::FEATURE,
    &graphs::FEATURE,
    &checks::FEATURE,
    &snmp::FEATURE,
    &templates::FEATURE,
    &policies::FEATURE,
    &credentials::FEATURE,
    &custom_fields::FEATURE,
    &plugins::FEATURE,
    &identity_providers::FEATURE,
    &groups::FEATURE,
    &problems::FEATURE,
    &discovery::FEATURE,
    &downtimes::FEATURE,
    &on_call::FEATURE,
    &pinning::FEATURE,
    &sync::FEATURE,
    &export::FEATURE,
    &alerts::FEATURE,
    &notifications::FEATURE,
    &module_alerts::FEATURE,
    &events::FEATURE,
    &incidents::FEATURE,
    &traps::FEATURE,
    &settings::FEATURE,
    &config::FEATURE,
    &users::FEATURE,
    &sessions::FEATURE,
    &sign_in::FEATURE,
    &roles::FEATURE,
    &password_policy::FEATURE,
    &sql::FEATURE,
    &api_tokens::FEATURE,
    &account::FEATURE,
    &audit::FEATURE,
    &audit_integrity::FEATURE,
    &run_history::FEATURE,
    &time::FEATURE,
    &storage::FEATURE,
    &retention::FEATURE,
    &history::FEATURE,
    &remote_access::FEATURE,
    &remote_sessions::FEATURE,
    &remote_viewer::FEATURE,
    &restore::FEATURE,
    &jobs::FEATURE,
    &availability::FEATURE,
    &reports::FEATURE,
    &report_schedules::FEATURE,
    &backups::FEATURE,
    &cluster::FEATURE,
    &cluster_actions::FEATURE,
    &servers::FEATURE,
    &drills::FEATURE,
    &join::FEATURE,
    &update::FEATURE,
    &certificate::FEATURE,
    &secrets::FEATURE,
    &emergency::FEATURE,
    &menu_links::FEATURE,
    &news::FEATURE,
    &saved_graphs::FEATURE,
    &dashboards::FEATURE,
    &derived::FEATURE,
    &maps::FEATURE,
    &share_links::FEATURE,
    &shared_pages::FEATURE,
    &search::FEATURE,
    &suggestions::FEATURE,
    &openapi::FEATURE,
    &manual::FEATURE,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::{OPERATIONS, ParamLocation};
    use std::collections::HashSet;

    #[test]
    fn operations_are_unique_and_declare_their_path_parameters() {
        let mut seen = HashSet::new();
        for operation in OPERATIONS.iter() {
            assert!(
                seen.insert(operation.name) && seen.insert(operation.help),
                "{} has a duplicate name or summary",
                operation.name
            );
            let in_path: Vec<&str> = operation
                .path
                .split('/')
                .filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'))
                .collect();
            let declared: Vec<&str> = operation
                .fields()
                .iter()
                .filter(|field| field.location == ParamLocation::Path)
                .map(|field| field.name)
                .collect();
            assert_eq!(in_path, declared, "{}", operation.name);
            assert!(operation.method == "GET" || !operation.permission.is_read_only(), "{}", operation.name);
        }
    }

    #[test]
    fn openapi_keeps_released_routes_with_their_operation_ids() {
        let document = crate::http::openapi::document(FEATURES);
        let paths = &document["paths"];
        let (released, current) =
            (&paths["/api/v1/alerts/ways/{name}"]["put"], &paths["/api/v1/alerts/channels/{name}"]["put"]);
        assert_eq!(released["operationId"], "alert_way_set");
        assert_eq!(released["deprecated"], true);
        assert_eq!(current["operationId"], "alert_channel_set");
        assert!(current["deprecated"].is_null());
        assert_eq!(released["requestBody"], current["requestBody"]);
        let mut ids = HashSet::new();
        for operation in
            paths.as_object().unwrap().values().flat_map(|path| path.as_object().unwrap().values())
        {
            assert!(ids.insert(operation["operationId"].as_str().unwrap()), "duplicate ID: {operation}");
        }
    }

    #[test]
    fn renamed_operations_exist() {
        for (stored, _) in crate::compat::RENAMED_OPERATIONS {
            assert!(crate::operations::by_name(stored).is_some(), "{stored}");
        }
    }

    #[test]
    fn menu_entries_link_to_a_page_of_their_feature() {
        for feature in FEATURES {
            for entry in feature.menu {
                assert!(feature.pages.iter().any(|page| page.path == entry.path), "{}", entry.path);
            }
        }
    }

    #[test]
    fn every_form_action_requires_write_permission() {
        for form in FEATURES.iter().flat_map(|feature| feature.forms) {
            let actions = form.actions.iter().map(|(_, operation)| *operation);
            for operation in actions.chain([form.operation]) {
                assert!(!operation.permission.is_read_only(), "{}: {}", form.path, operation.name);
            }
        }
    }
}
