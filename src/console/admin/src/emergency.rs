//! Emergency login.

pub(crate) mod api;
pub(crate) mod page;
pub mod service;

use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_api::emergency::EmergencyLogin;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/cluster/emergency", &REVOKE, get(page::show))],
    forms: &[page!("/cluster/emergency", &CREATE, post(page::submit), actions: [("take-back", &REVOKE)])],
    manual: "how-to/emergency-access#emergency-shell",
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("emergency-login show", GET "/api/v1/emergency-login", ViewSystem, api::show, NO_PARAMS,
        "Show whether an emergency login code exists for this machine's screen")
        .response::<EmergencyLogin>();
    CREATE = op!("emergency-login make", POST "/api/v1/emergency-login", ManageSecurity, api::create, NO_PARAMS, "Create a single-use emergency login code")
        .response::<EmergencyLogin>().administrators_only().without_tokens();
    REVOKE = op!("emergency-login remove", DELETE "/api/v1/emergency-login", ManageSecurity, api::revoke, NO_PARAMS,
        "Revoke the emergency login code")
        .response::<EmergencyLogin>();
}
