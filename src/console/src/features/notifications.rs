//! The notification log.

pub(crate) mod api;
pub(crate) mod page;

use crate::feature::{Feature, page};
use crate::http::operation::{op, operations, path, query};
use crate::ui::menu::{Menu, MenuEntry, Topic};
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/notifications", &LIST, get(page::show))],
    forms: &[
        page!("/notifications/{id}/resend", &RESEND, post(page::resend)),
        page!("/notifications/{id}/dismiss", &DISMISS, post(page::dismiss)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Alerts), 30, "/notifications", "Notifications")
        .with_summary("sent notifications and their delivery status")],
    ..Feature::EMPTY
};

operations! {
    RESEND = op!("alert message resend", POST "/api/v1/alerts/notifications/{id}/resend", Change, api::resend,
        || vec![path("id", "Notification ID")], "Resend a notification that failed or needs review");
    DISMISS = op!("alert message dismiss", POST "/api/v1/alerts/notifications/{id}/dismiss", Change, api::dismiss,
        || vec![path("id", "Notification ID")], "Dismiss a notification that failed or needs review");
    LIST = op!("alert messages", GET "/api/v1/alerts/notifications", Read, api::list,
        || vec![query("state", FieldType::Text, "Filter by state: queued, claimed, handing, sent, failed, held or dropped"),
            query("module", FieldType::Number, "Filter by module ID"), query("before", FieldType::Number, "Only notifications older than the one with this ID"),
            query("limit", FieldType::Number, "Maximum number of notifications")],
        "List notifications with their recipients and delivery status, newest first");
}
