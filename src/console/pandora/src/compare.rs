//! Running beside Pandora FMS: compares the two systems, and enables the imported checks and rules.

mod alerts;
mod api;
mod enable;
mod enable_page;
mod lists;
mod modules;
mod page;
mod service;

use elpis_access::Permission::ManageCluster;
use elpis_api::import_comparison::{ImportComparison, ImportComparisonQuery, ImportEnabled, ImportWaiting};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/import/compare", &COMPARE, get(page::show)),
        page!("/import/enable/checks", &ENABLE_CHECKS, get(enable_page::show)),
        page!("/import/enable/rules", &ENABLE_RULES, get(enable_page::show)),
    ],
    forms: &[
        page!("/import/enable/checks", &ENABLE_CHECKS, post(enable_page::submit)),
        page!("/import/enable/rules", &ENABLE_RULES, post(enable_page::submit)),
    ],
    manual: "how-to/migrate-from-pandora",
    ..Feature::EMPTY
};

operations! {
    COMPARE = op!("import compare", GET "/api/v1/import/comparison", ManageCluster, api::compare, NO_PARAMS,
        "List the modules and alerts that differ between Pandora FMS and Elpis")
        .administrators_only().query::<ImportComparisonQuery>().response::<ImportComparison>();
    WAITING = op!("import waiting", GET "/api/v1/import/waiting", ManageCluster, api::waiting, NO_PARAMS,
        "Count the imported checks that are still paused, and the imported rules that are still on standby")
        .administrators_only().response::<ImportWaiting>();
    ENABLE_CHECKS = op!("import enable checks", POST "/api/v1/import/enable/checks", ManageCluster, api::enable, NO_PARAMS,
        "Start the imported checks that are still paused")
        .administrators_only().response::<ImportEnabled>();
    ENABLE_RULES = op!("import enable rules", POST "/api/v1/import/enable/rules", ManageCluster, api::enable, NO_PARAMS,
        "End the standby of the imported rules for modules and traps, so that they notify")
        .administrators_only().response::<ImportEnabled>();
}
