//! The signed-in user's account.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::app::App;
use crate::auth::Caller;
use crate::feature::{Feature, page};
use crate::http::operation::{Operation, op, operations, required_body};
use crate::ui::menu::{Menu, MenuEntry, SummaryFuture, Topic};
use axum::routing::{get, post};
use elpis_monitor::Permission::{ChangeOwn, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/account", &SHOW, get(page::show))],
    forms: &[page!("/account", &CHANGE_PASSWORD, post(page::submit))],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Access), 30, "/account", "Account").with_loader(summary)],
    ..Feature::EMPTY
};

operations! {
    CHANGE_PASSWORD = op!("password", POST "/api/v1/password", ChangeOwn, api::change_password,
        || vec![required_body("current", FieldType::Secret, "Current password"), required_body("new", FieldType::Secret, "New password")],
        "Change your own password");
}

static SHOW: Operation = Operation::without_api("account", Read);

fn summary<'a>(caller: &'a Caller, _: &'a App) -> SummaryFuture<'a> {
    Box::pin(async move { Ok(Some(format!("password for {}", caller.name()))) })
}
