//! The alert rules of a single module.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;

use elpis_access::Permission::{EditAlerts, View};
use elpis_api::alerts::{ForcedAlert, ModeRequest, ModuleAlert};
use elpis_api::common::Changes;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{MODULE_ID, op, operations, path};
use elpis_console_core::http::routing::post;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    forms: &[
        page!("/modules/{id}/alerts/mode", &SET_MODE, post(page::set_mode)),
        page!("/modules/{id}/alerts/force", &FORCE, post(page::force)),
    ],
    manual: "how-to/alerts#control-a-rule-for-one-module",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("alert status", GET "/api/v1/modules/{id}/alerts", View, api::list, || vec![MODULE_ID],
        "List the rules that apply to a module, and whether each has fired")
        .response::<Vec<ModuleAlert>>();
    SET_MODE = op!("alert mode", PATCH "/api/v1/modules/{id}/alerts/{rule}", EditAlerts, api::set_mode,
        || vec![MODULE_ID, path("rule", "Rule name")],
        "Enable or disable a rule for one module, or put it on standby")
        .body::<ModeRequest>().response::<Changes>();
    FORCE = op!("alert force", POST "/api/v1/modules/{id}/alerts/{rule}/force", EditAlerts, api::force,
        || vec![MODULE_ID, path("rule", "Rule name")],
        "Fire a rule for a module once, regardless of its state: all of the rule's channels receive a \
         trigger and then a resolve")
        .response::<ForcedAlert>();
}
