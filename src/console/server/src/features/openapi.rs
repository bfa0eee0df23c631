//! The OpenAPI document.

pub(crate) mod api;

use crate::feature::Feature;
use crate::http::operation::{NO_PARAMS, op, operations};
use elpis_access::Permission::SignedIn;
use elpis_api::common::OpenApiDocument;

pub(super) static FEATURE: Feature = Feature { operations: OPERATIONS, ..Feature::EMPTY };

operations! {
    SHOW = op!("openapi", GET "/api/v1/openapi.json", SignedIn, api::show, NO_PARAMS, "Show this OpenAPI document")
        .response::<OpenApiDocument>();
}
