//! Network checks.

pub(crate) mod api;
pub(crate) mod page;
pub mod parse;
pub(crate) mod service;

use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, op, operations, required_body};
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/checks/add", &ADD, get(page::show))],
    forms: &[page!("/checks/add", &ADD, post(page::submit))],
    ..Feature::EMPTY
};

operations! {
    LIST = op!("check list", GET "/api/v1/checks", Read, api::list, NO_PARAMS, "List network checks with their targets and intervals");
    ADD = op!("check add", POST "/api/v1/checks", Change, api::add, service::fields, "Add a network check");
    ADD_MANY = op!("check add many", POST "/api/v1/checks/bulk", Change, api::add_many,
        || vec![required_body("checks", FieldType::Text, "List of checks, each with the same fields as a single check")], "Add several network checks at once");
}
