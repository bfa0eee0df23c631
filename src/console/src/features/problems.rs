//! Current problems.

pub(crate) mod ack_link_page;
pub(crate) mod api;
pub(crate) mod overview;
pub(crate) mod page;
pub(crate) mod service;

use crate::feature::{Feature, page};
use crate::http::operation::{body, op, operations, path, query};
use crate::ui::menu::{Menu, MenuEntry};
use axum::Router;
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/", &LIST, get(page::show))],
    forms: &[
        page!("/problems/ack", &ACK, post(page::acknowledge)),
        page!("/problems/unack", &UNACK, post(page::unacknowledge)),
    ],
    menu: &[MenuEntry::new(Menu::Main, 10, "/", "Problems")],
    public_routes: || {
        Router::new().route("/p/{token}", get(ack_link_page::show).post(ack_link_page::acknowledge))
    },
    ..Feature::EMPTY
};

operations! {
    LIST = op!("problem list", GET "/api/v1/problems", Read, api::list,
        || vec![query("limit", FieldType::Number, "Maximum number of problems, up to 10,000. The X-Total-Count header holds the total"),
            query("offset", FieldType::Number, "Number of problems to skip")],
        "List current problems, most severe and newest first, with their acknowledgements and \
         notifications");
    ACK = op!("problem ack", POST "/api/v1/problems/{id}/ack", Change, api::acknowledge,
        || vec![path("id", "Problem ID"), body("note", FieldType::Text, "Note for other users"),
            body("until", FieldType::Time, "End of the snooze, as Unix seconds or a time such as tomorrow 08:00; 0 = until it is resolved or gets worse"),
            body("for", FieldType::Duration, "Duration of the snooze, such as 2 h, instead of an end time")],
        "Acknowledge a problem, which stops its notifications");
    UNACK = op!("problem release", DELETE "/api/v1/problems/{id}/ack", Change, api::unacknowledge,
        || vec![path("id", "Problem ID")], "Unacknowledge a problem");
}
