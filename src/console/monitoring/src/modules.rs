//! Modules.

pub(crate) mod agent_list;
pub(crate) mod api;
pub(crate) mod columns;
pub(crate) mod edit_page;
pub(crate) mod list_page;
pub(crate) mod page;
pub(crate) mod service;
mod thresholds;

use axum::extract::DefaultBodyLimit;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{
    MODULE_ID, NO_PARAMS, ParamLocation, op, operations, query, settings,
};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::edit::MAX_SETTINGS_FORM_BYTES;

use elpis_access::Permission::{Acknowledge, EditChecks, View};
use elpis_api::common::{BulkChanges, Changes};
use elpis_api::modules::{
    AgentQuery, BulkSetRequest, DeletedModule, HistoryQuery, Module, ModuleDetail, ModuleRun, Sample,
    ThresholdPreview,
};
use elpis_monitor::setting::{FieldType, module_settings};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/modules", &LIST, get(list_page::list)).manual("how-to/find-agents#find-agents-and-modules"),
        page!("/modules/change", &SET_MANY, get(edit_page::show_bulk)),
        page!("/modules/{id}", &SHOW, get(page::show)),
        page!("/modules/{id}/settings", &SET, get(edit_page::show)),
    ],
    forms: &[
        page!(
            "/modules/change",
            &SET_MANY,
            post(edit_page::submit_bulk).layer(DefaultBodyLimit::max(MAX_SETTINGS_FORM_BYTES))
        ),
        page!(
            "/modules/{id}/settings",
            &SET,
            post(edit_page::submit).layer(DefaultBodyLimit::max(MAX_SETTINGS_FORM_BYTES))
        ),
        page!("/modules/{id}", &SET, post(thresholds::submit)),
        page!("/modules/{id}/run", &RUN, post(page::run)),
        page!("/modules/{id}/delete", &DELETE, post(edit_page::delete)),
    ],
    manual: "how-to/settings#set-thresholds",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("module list", GET "/api/v1/modules", View, api::list, NO_PARAMS,
        "List modules and their states")
        .query::<AgentQuery>().response::<Vec<Module>>();
    SHOW = op!("module show", GET "/api/v1/modules/{id}", View, api::show, || vec![MODULE_ID],
        "Show a module and its settings")
        .response::<ModuleDetail>()
        .response_settings(|| settings(ParamLocation::Settings, module_settings()).collect());
    HISTORY = op!("module history", GET "/api/v1/modules/{id}/history", View, api::history, || vec![MODULE_ID],
        "List a module's stored samples, newest first")
        .query::<HistoryQuery>().response::<Vec<Sample>>();
    PREVIEW = op!("module try", GET "/api/v1/modules/{id}/try", View, api::preview,
        || vec![MODULE_ID, query("warning", FieldType::Range, "Warning threshold to preview"), query("critical", FieldType::Range, "Critical threshold to preview")],
        "Preview thresholds: show how often a module would have been warning or critical in the last \
         day")
        .response::<ThresholdPreview>();
    SET = op!("module set", PATCH "/api/v1/modules/{id}", EditChecks, api::set,
        || std::iter::once(MODULE_ID).chain(settings(ParamLocation::Body, module_settings())).collect(),
        "Change the settings and thresholds of a module or check")
        .response::<Changes>();
    SET_MANY = op!("module set many", POST "/api/v1/modules/set", EditChecks, api::set_many,
        || settings(ParamLocation::Settings, module_settings()).collect(),
        "Change the settings of several modules at once")
        .body::<BulkSetRequest>().response::<BulkChanges>();
    RUN = op!("module run", POST "/api/v1/modules/{id}/run", Acknowledge, api::run, || vec![MODULE_ID], "Run a network check now")
        .response::<ModuleRun>();
    DELETE = op!("module delete", DELETE "/api/v1/modules/{id}", EditChecks, api::delete, || vec![MODULE_ID], "Delete a module")
        .response::<DeletedModule>();
}
