//! Sync remotes: collection points in isolated networks, from which the cluster fetches reports.

mod api;
mod config;
mod form_page;
mod list_page;
mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::sync::{SyncRemote, SyncTest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, ParamLocation, op, operations, path, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::menu::{Menu, MenuEntry, Topic};
use elpis_store::SYNC_SETTINGS;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/sync", &LIST, get(list_page::show)),
        page!("/sync/new", &ADD, get(form_page::show_new)),
        page!("/sync/{name}/edit", &SET, get(form_page::show_existing)),
        page!("/sync/{name}/delete", &DELETE, get(list_page::confirm_deletion)),
    ],
    forms: &[
        page!("/sync/new", &ADD, post(form_page::submit_new)),
        page!("/sync/{name}/edit", &SET, post(form_page::submit_existing)),
        page!("/sync/{name}/test", &TEST, post(list_page::test)),
        page!("/sync/{name}/delete", &DELETE, post(list_page::delete)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Monitoring), 30, "/sync", "Sync remotes")
        .with_summary("fetch reports from isolated networks")],
    manual: "how-to/isolated-networks",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the remote")]
}

operations! {
    LIST = op!("sync list", GET "/api/v1/sync/remotes", ViewSystem, api::list, NO_PARAMS, "List the sync remotes with their status")
        .query::<PageQuery>().response::<Vec<SyncRemote>>();
    ADD = op!("sync add", POST "/api/v1/sync/remotes", ManageCluster, api::add,
        || name_in_path().into_iter().map(|name| Field { location: ParamLocation::Body, ..name })
            .chain(settings(ParamLocation::Body, SYNC_SETTINGS).map(|field| Field { required: field.name == "address", ..field })).collect(),
        "Add a sync remote, which is polled from then on")
        .response::<Changes>();
    SET = op!("sync set", PATCH "/api/v1/sync/remotes/{name}", ManageCluster, api::set,
        || name_in_path().into_iter().chain(settings(ParamLocation::Body, SYNC_SETTINGS)).collect(),
        "Change the settings of a sync remote")
        .response::<Changes>();
    TEST = op!("sync test", POST "/api/v1/sync/remotes/{name}/test", ManageCluster, api::test, name_in_path,
        "Connect to a sync remote and count its reports, without fetching any")
        .response::<SyncTest>();
    DELETE = op!("sync delete", DELETE "/api/v1/sync/remotes/{name}", ManageCluster, api::delete, name_in_path,
        "Delete a sync remote; its agents and their data remain")
        .response::<Deleted>();
}
