//! The history database.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;
pub(crate) mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::common::ChangesWithNotice;
use elpis_api::history::{HistoryFlags, HistoryOffQuery, HistoryStatus, HistoryTest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, NO_PARAMS, ParamLocation, op, operations, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_store::{HISTORY_RETENTION_SETTINGS, HISTORY_SETTINGS};

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[page!("/settings/history", &STATUS, get(page::show))],
    forms: &[
        page!("/settings/history", &SET, post(page::submit), actions: [("test", &TEST)]),
        page!("/settings/history/off", &OFF, post(page::disable)),
        page!("/settings/history/release-hold", &RELEASE_HOLD, post(page::release_hold)),
    ],
    manual: "how-to/history",
    ..Feature::EMPTY
};

operations! {
    STATUS = op!("history status", GET "/api/v1/history", ViewSystem, api::status, NO_PARAMS,
        "Show whether the history database is reachable, and the progress of archiving samples and \
         events")
        .response::<HistoryStatus>();
    SET = op!("history set", PATCH "/api/v1/history", ManageCluster, api::set,
        || settings(ParamLocation::Body, HISTORY_SETTINGS).chain(settings(ParamLocation::Body, HISTORY_RETENTION_SETTINGS)).collect(),
        "Archive old samples and events to a history database, or change the archiving settings")
        .query::<HistoryFlags>().response::<ChangesWithNotice>();
    TEST = op!("history test", POST "/api/v1/history/test", ManageCluster, api::test,
        || settings(ParamLocation::Body, HISTORY_SETTINGS).collect(),
        "Test whether a history database is usable and list any missing privileges, without changing \
         anything")
        .response::<HistoryTest>();
    OFF = op!("history off", DELETE "/api/v1/history", ManageCluster, api::off, NO_PARAMS,
        "Stop archiving; samples that are already archived remain visible")
        .query::<HistoryOffQuery>().response::<ChangesWithNotice>();
    RELEASE_HOLD = op!("history release-hold", DELETE "/api/v1/history/hold", ManageCluster, api::release_hold, NO_PARAMS,
        "Let retention delete data that was waiting to be archived when archiving stopped")
        .response::<ChangesWithNotice>()
        .cli(Cli::CHANGES);
}
