//! Export targets: other servers to which the cluster sends the samples of selected modules.

mod api;
mod config;
mod detail_page;
mod form_page;
mod list_page;
mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::export::{ExportTarget, ExportTest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, ParamLocation, op, operations, path, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::menu::{Menu, MenuEntry, Topic};
use elpis_store::EXPORT_SETTINGS;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/export", &LIST, get(list_page::show)),
        page!("/export/new", &ADD, get(form_page::show_new)),
        page!("/export/{name}", &SHOW, get(detail_page::show)),
        page!("/export/{name}/edit", &SET, get(form_page::show_existing)),
        page!("/export/{name}/delete", &DELETE, get(detail_page::confirm_deletion)),
    ],
    forms: &[
        page!("/export/new", &ADD, post(form_page::submit_new)),
        page!("/export/{name}/edit", &SET, post(form_page::submit_existing)),
        page!("/export/{name}/test", &TEST, post(detail_page::test)),
        page!("/export/{name}/pause", &PAUSE, post(detail_page::set_paused::<true>)),
        page!("/export/{name}/resume", &RESUME, post(detail_page::set_paused::<false>)),
        page!("/export/{name}/delete", &DELETE, post(detail_page::delete)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Data), 40, "/export", "Export")
        .with_summary("send samples to Prometheus, InfluxDB or another cluster")],
    manual: "how-to/export",
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Name of the target")]
}

operations! {
    LIST = op!("export list", GET "/api/v1/export/targets", ViewSystem, api::list, NO_PARAMS, "List the export targets with their status")
        .query::<PageQuery>().response::<Vec<ExportTarget>>();
    SHOW = op!("export show", GET "/api/v1/export/targets/{name}", ViewSystem, api::show, name_in_path,
        "Show an export target's status, counters and settings")
        .response::<ExportTarget>();
    ADD = op!("export add", POST "/api/v1/export/targets", ManageCluster, api::add,
        || name_in_path().into_iter().map(|name| Field { location: ParamLocation::Body, ..name })
            .chain(settings(ParamLocation::Body, EXPORT_SETTINGS).map(|field| Field { required: ["protocol", "address"].contains(&field.name), ..field })).collect(),
        "Add an export target, which gets the samples that arrive from then on")
        .response::<Changes>();
    SET = op!("export set", PATCH "/api/v1/export/targets/{name}", ManageCluster, api::set,
        || name_in_path().into_iter().chain(settings(ParamLocation::Body, EXPORT_SETTINGS).filter(|field| field.name != "protocol")).collect(),
        "Change the settings of an export target")
        .response::<Changes>();
    TEST = op!("export test", POST "/api/v1/export/targets/{name}/test", ManageCluster, api::test, name_in_path,
        "Check that an export target accepts requests, without sending samples")
        .response::<ExportTest>();
    PAUSE = op!("export pause", POST "/api/v1/export/targets/{name}/pause", ManageCluster, api::set_paused::<true>, name_in_path,
        "Stop sending to an export target; its samples are still queued")
        .response::<Changes>();
    RESUME = op!("export resume", POST "/api/v1/export/targets/{name}/resume", ManageCluster, api::set_paused::<false>, name_in_path,
        "Send to a paused export target again, starting with its queue")
        .response::<Changes>();
    DELETE = op!("export delete", DELETE "/api/v1/export/targets/{name}", ManageCluster, api::delete, name_in_path,
        "Delete an export target and its queue")
        .response::<Deleted>();
}
