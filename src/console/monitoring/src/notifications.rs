//! The notification log.

pub(crate) mod api;
pub mod page;

use elpis_access::Permission::{EditAlerts, View};
use elpis_api::alerts::{Notification, NotificationQuery};
use elpis_api::common::Changes;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/notifications", &LIST, get(page::show))],
    forms: &[
        page!("/notifications/{id}/resend", &RESEND, post(page::resend)),
        page!("/notifications/{id}/dismiss", &DISMISS, post(page::dismiss)),
    ],
    manual: "how-to/notifications#delivery",
    ..Feature::EMPTY
};

operations! {
    RESEND = op!("alert message resend", POST "/api/v1/alerts/notifications/{id}/resend", EditAlerts, api::resend,
        || vec![path("id", "Notification ID")], "Resend a notification that failed or needs review")
        .response::<Changes>();
    DISMISS = op!("alert message dismiss", POST "/api/v1/alerts/notifications/{id}/dismiss", EditAlerts, api::dismiss,
        || vec![path("id", "Notification ID")], "Dismiss a notification that failed or needs review")
        .response::<Changes>();
    LIST = op!("alert messages", GET "/api/v1/alerts/notifications", View, api::list, NO_PARAMS,
        "List notifications with their recipients and delivery status, newest first")
        .query::<NotificationQuery>().response::<Vec<Notification>>();
}
