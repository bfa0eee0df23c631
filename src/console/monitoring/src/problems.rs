//! Current problems.

pub(crate) mod ack_link_page;
pub(crate) mod api;
pub mod connect;
mod forms;
mod notified;
pub(crate) mod overview;
pub(crate) mod page;
pub(crate) mod service;
mod table;

use axum::Router;
use elpis_access::Permission::{Acknowledge, View};
use elpis_api::problems::{AckRequest, Acknowledged, Problem, ProblemListQuery, Unacknowledged};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::menu::{Menu, MenuEntry};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/", &LIST, get(page::show))],
    forms: &[
        page!("/problems/ack", &ACK, post(forms::acknowledge)),
        page!("/problems/unack", &UNACK, post(forms::unacknowledge)),
    ],
    menu: &[MenuEntry::new(Menu::Main, 10, "/", "Problems")],
    public_routes: || {
        Router::new().route("/p/{token}", get(ack_link_page::show).post(ack_link_page::acknowledge))
    },
    manual: "how-to/alerts#find-a-problem",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("problem list", GET "/api/v1/problems", View, api::list, NO_PARAMS,
        "List current problems, most severe and newest first, with their acknowledgements and \
         notifications")
        .query::<ProblemListQuery>().response::<Vec<Problem>>();
    ACK = op!("problem ack", POST "/api/v1/problems/{id}/ack", Acknowledge, api::acknowledge,
        || vec![path("id", "Problem ID")],
        "Acknowledge a problem, which stops its notifications")
        .body::<AckRequest>().response::<Acknowledged>();
    UNACK = op!("problem release", DELETE "/api/v1/problems/{id}/ack", Acknowledge, api::unacknowledge,
        || vec![path("id", "Problem ID")], "Unacknowledge a problem")
        .response::<Unacknowledged>();
}
