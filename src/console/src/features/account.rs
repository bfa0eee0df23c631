//! The signed-in user's account.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::app::App;
use crate::auth::Caller;
use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, Operation, op, operations};
use crate::ui::menu::{Menu, MenuEntry, SummaryFuture, Topic};
use axum::routing::{get, post};
use elpis_access::Permission::{ChangeOwn, SignedIn};
use elpis_api::users::{AccountTimeZone, ChangePasswordRequest, ChangedPassword};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/account", &SHOW, get(page::show))],
    forms: &[
        page!("/account", &CHANGE_PASSWORD, post(page::submit)),
        page!("/account/timezone", &SET_TIME_ZONE, post(page::submit_time_zone)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Access), 30, "/account", "Account").with_loader(summary)],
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
}

static SHOW: Operation = Operation::without_api("account", SignedIn);

fn summary<'a>(caller: &'a Caller, _: &'a App) -> SummaryFuture<'a> {
    Box::pin(async move { Ok(Some(format!("password and time zone of {}", caller.name()))) })
}
