//! All features. Routes and the OpenAPI document are built from this list.

use crate::{config, manual, openapi};
use elpis_console_core::feature::Feature;
use std::sync::LazyLock;

pub(crate) static FEATURES: LazyLock<Vec<&Feature>> = LazyLock::new(|| {
    [
        elpis_console_admin::FEATURES,
        elpis_console_collection::FEATURES,
        elpis_console_monitoring::FEATURES,
        elpis_console_reporting::FEATURES,
        elpis_console_remote::FEATURES,
        elpis_console_pandora::FEATURES,
        &[&config::FEATURE, &manual::FEATURE, &openapi::FEATURE],
    ]
    .concat()
});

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
        let document = elpis_console_core::http::openapi::document(&FEATURES);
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
        for (stored, _) in elpis_console_core::compat::RENAMED_OPERATIONS {
            assert!(crate::operations::by_name(stored).is_some(), "{stored}");
        }
    }

    #[test]
    fn agent_tabs_link_to_a_page_of_their_feature() {
        for feature in FEATURES.iter() {
            for entry in feature.agent_tabs {
                assert!(feature.all_pages().any(|page| page.path == entry.path), "{}", entry.path);
            }
        }
    }

    #[test]
    fn every_form_action_requires_write_permission() {
        for form in FEATURES.iter().flat_map(|feature| feature.all_forms()) {
            let actions = form.actions.iter().map(|(_, operation)| *operation);
            for operation in actions.chain([form.operation]) {
                assert!(!operation.permission.is_read_only(), "{}: {}", form.path, operation.name);
            }
        }
    }
}
