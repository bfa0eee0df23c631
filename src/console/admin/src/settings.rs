//! The general settings.

pub(crate) mod api;
pub(crate) mod config;
mod index_page;
pub(crate) mod page;
pub(crate) mod service;

use elpis_access::Permission::{ManageCluster, SignedIn, ViewSystem};
use elpis_api::common::Changes;
use elpis_api::settings::GeneralSettings;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, Operation, ParamLocation, op, operations, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_store::GENERAL_SETTINGS;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings", &INDEX, get(index_page::index)),
        page!("/settings/general", &SHOW, get(page::show)),
    ],
    forms: &[page!("/settings/general", &SET, post(page::submit))],
    manual: "how-to/settings",
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("settings show", GET "/api/v1/settings", ViewSystem, api::show, NO_PARAMS, "Show the general settings, which apply to all agents and nodes")
        .response::<GeneralSettings>()
        .response_settings(|| settings(ParamLocation::Body, GENERAL_SETTINGS).collect());
    SET = op!("settings set", PATCH "/api/v1/settings", ManageCluster, api::set, || settings(ParamLocation::Body, GENERAL_SETTINGS).collect(),
        "Change the general settings, which apply to all agents and nodes")
        .response::<Changes>();
}

static INDEX: Operation = Operation::without_api("settings", SignedIn);
