//! The OpenAPI document.

pub(crate) mod api;

use elpis_access::Permission::SignedIn;
use elpis_api::common::OpenApiDocument;
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};

pub(super) static FEATURE: Feature = Feature { operations: OPERATIONS, ..Feature::EMPTY };

operations! {
    SHOW = op!("openapi", GET "/api/v1/openapi.json", SignedIn, api::show, NO_PARAMS, "Show this OpenAPI document")
        .response::<OpenApiDocument>();
}
