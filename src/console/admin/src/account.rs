//! The signed-in user's account.

pub(crate) mod api;
mod factors;
pub(crate) mod page;
mod passkey;
pub(crate) mod service;
mod sessions;
mod totp;

use elpis_access::Permission::{ChangeOwn, SignedIn};
use elpis_api::users::{AccountLanguage, AccountTimeZone, ChangePasswordRequest, ChangedPassword};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, Operation, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/account", &SHOW, get(page::show)),
        page!("/account/factors/totp", &ADD_FACTOR, get(totp::show)).manual(FACTOR_MANUAL),
        page!("/account/factors/passkey", &ADD_FACTOR, get(passkey::show)).manual(FACTOR_MANUAL),
        page!("/account/factors/recovery-codes", &REPLACE_CODES, get(factors::confirm_replacement))
            .manual(FACTOR_MANUAL),
        page!("/account/factors/{id}/remove", &REMOVE_FACTOR, get(factors::confirm_removal))
            .manual(FACTOR_MANUAL),
    ],
    forms: &[
        page!("/account", &CHANGE_PASSWORD, post(page::submit)),
        page!("/account/language", &SET_LANGUAGE, post(page::submit_language)),
        page!("/account/timezone", &SET_TIME_ZONE, post(page::submit_time_zone)),
        page!("/account/factors/totp", &ADD_FACTOR, post(totp::submit)),
        page!("/account/factors/passkey", &ADD_FACTOR, post(passkey::submit)),
        page!("/account/factors/passkey/challenge", &ADD_FACTOR, post(passkey::challenge)),
        page!("/account/factors/recovery-codes", &REPLACE_CODES, post(factors::replace_codes)),
        page!("/account/factors/{id}/remove", &REMOVE_FACTOR, post(factors::remove)),
        page!("/account/sessions/end", &END_SESSION, post(sessions::submit)),
    ],
    manual: "getting-started/console#time-zone",
    ..Feature::EMPTY
};

operations! {
    CHANGE_PASSWORD = op!("password", POST "/api/v1/password", ChangeOwn, api::change_password, NO_PARAMS,
        "Change your own password")
        .body::<ChangePasswordRequest>().response::<ChangedPassword>();
    SET_TIME_ZONE = op!("account timezone", PUT "/api/v1/account/timezone", ChangeOwn, api::set_time_zone, NO_PARAMS,
        "Set the time zone in which the console shows times to you")
        .body::<AccountTimeZone>().response::<AccountTimeZone>();
    SET_LANGUAGE = op!("account language", PUT "/api/v1/account/language", ChangeOwn, api::set_language, NO_PARAMS,
        "Set your language in the console")
        .body::<AccountLanguage>().response::<AccountLanguage>();
}

static SHOW: Operation = Operation::without_api("account", SignedIn);
static ADD_FACTOR: Operation = Operation::without_api("account factor add", ChangeOwn);
static REMOVE_FACTOR: Operation = Operation::without_api("account factor remove", ChangeOwn);
static REPLACE_CODES: Operation = Operation::without_api("account recovery codes", ChangeOwn);
static END_SESSION: Operation = Operation::without_api("account session end", ChangeOwn);

const FACTOR_MANUAL: &str = "how-to/sign-in#second-factors";
