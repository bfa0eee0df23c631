//! The activities that a restore pauses.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, body, op, operations};
use axum::routing::post;
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    forms: &[page!("/restore/resume", &RESUME, post(page::resume))],
    ..Feature::EMPTY
};

operations! {
    STATUS = op!("backup paused", GET "/api/v1/restore", Read, api::status, NO_PARAMS,
        "Show what is still paused since the database was restored from a backup");
    RESUME = op!("backup resume", POST "/api/v1/restore/resume", Change, api::resume,
        || vec![body("notifications", FieldType::Choice(&["keep", "resend", "dismiss"]), "What to do with the notifications that were queued in the backup")],
        "Resume the heartbeat after a restore, and decide on the notifications that were queued in the backup");
}
