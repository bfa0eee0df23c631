//! The activities that a restore pauses.

pub(crate) mod api;
pub mod page;
pub(crate) mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::common::ChangesWithNotice;
use elpis_api::restore::{RestoreStatus, ResumeRequest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::post;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    forms: &[page!("/restore/resume", &RESUME, post(page::resume))],
    manual: "how-to/restore#after-a-restore",
    ..Feature::EMPTY
};

operations! {
    STATUS = op!("backup paused", GET "/api/v1/restore", ViewSystem, api::status, NO_PARAMS,
        "Show what is still paused since the database was restored from a backup")
        .response::<RestoreStatus>();
    RESUME = op!("backup resume", POST "/api/v1/restore/resume", ManageCluster, api::resume, NO_PARAMS,
        "Resume the heartbeat after a restore, and decide on the notifications that were queued in the backup")
        .body::<ResumeRequest>().response::<ChangesWithNotice>();
}
