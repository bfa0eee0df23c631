//! The password policy of local users.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;

use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_api::access::PasswordPolicy;
use elpis_api::common::Changes;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, ParamLocation, op, operations, settings};
use elpis_console_core::http::routing::{get, post};
use elpis_store::access::PASSWORD_POLICY_SETTINGS;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[page!("/settings/password-policy", &SHOW, get(page::show))],
    forms: &[page!("/settings/password-policy", &SET, post(page::submit))],
    manual: "how-to/users#password-policy",
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("password-policy show", GET "/api/v1/password-policy", ViewSystem, api::show, NO_PARAMS,
        "Show the password policy")
        .response::<PasswordPolicy>();
    SET = op!("password-policy set", PATCH "/api/v1/password-policy", ManageSecurity, api::set,
        || settings(ParamLocation::Body, PASSWORD_POLICY_SETTINGS).collect(), "Change the password policy")
        .response::<Changes>();
}
