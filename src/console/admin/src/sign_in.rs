//! The sign-in settings: session limits, the notice and lockout thresholds.

mod api;
mod config;
mod page;

use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_api::common::Changes;
use elpis_api::sign_in::SignInSettings;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, ParamLocation, op, operations, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_store::sign_in::SIGN_IN_SETTINGS;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[page!("/settings/sign-in", &SHOW, get(page::show))],
    forms: &[page!("/settings/sign-in", &SET, post(page::submit))],
    manual: "how-to/sign-in",
    ..Feature::EMPTY
};

fn fields() -> Vec<Field> {
    settings(ParamLocation::Body, SIGN_IN_SETTINGS).collect()
}

operations! {
    SHOW = op!("sign-in show", GET "/api/v1/sign-in/settings", ViewSystem, api::show, NO_PARAMS,
        "Show the session timeouts, the lockout thresholds and the sign-in notice")
        .response::<SignInSettings>().response_settings(fields);
    SET = op!("sign-in set", PATCH "/api/v1/sign-in/settings", ManageSecurity, api::set, fields,
        "Change the session timeouts, the lockout thresholds or the sign-in notice")
        .response::<Changes>();
}
