//! Data retention and manual purges.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;
mod purge_page;
pub(crate) mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::database::{PurgeRequest, PurgeSummary, Retention, RetentionRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/retention", &SHOW, get(page::show)),
        page!("/cluster/retention", &SHOW, get(page::show)),
    ],
    forms: &[
        page!("/settings/retention", &SET, post(page::submit)),
        page!("/settings/purge", &PURGE, post(purge_page::submit)),
        page!("/cluster/retention", &SET, post(page::submit)),
    ],
    manual: "how-to/retention",
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("database keep show", GET "/api/v1/retention", ViewSystem, api::show, NO_PARAMS, "Show the data retention periods, in days")
        .response::<Retention>();
    SET = op!("database keep", POST "/api/v1/retention", ManageCluster, api::set, NO_PARAMS,
        "Set the data retention periods, in days")
        .body::<RetentionRequest>().response::<Retention>();
    PURGE = op!("database purge", POST "/api/v1/database/purge", ManageCluster, api::purge, NO_PARAMS,
        "Delete old samples and events of the selected modules, in small batches")
        .body::<PurgeRequest>().response::<PurgeSummary>();
}
