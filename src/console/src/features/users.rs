//! Console users.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::app::App;
use crate::auth::Caller;
use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, body, op, operations, path, required_body};
use crate::ui::menu::{Menu, MenuEntry, SummaryFuture, Topic};
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/settings/users", &LIST, get(page::show))],
    forms: &[
        page!("/settings/users", &SET, post(page::submit), actions: [("add", &ADD), ("delete", &DELETE)]),
    ],
    menu: &[
        MenuEntry::new(Menu::Settings(Topic::Access), 10, "/settings/users", "Users").with_loader(summary)
    ],
    ..Feature::EMPTY
};

operations! {
    LIST = op!("user list", GET "/api/v1/users", Read, api::list, NO_PARAMS, "List users");
    ADD = op!("user add", POST "/api/v1/users", Change, api::add, service::fields, "Add a user");
    SET = op!("user set", PATCH "/api/v1/users/{name}", Change, api::set,
        || vec![path("name", "User name"), required_body("role", service::ROLES, "viewer (or reader) = read-only access; admin = full access")],
        "Change a user's role");
    DELETE = op!("user delete", DELETE "/api/v1/users/{name}", Change, api::delete, || vec![path("name", "User name")],
        "Delete a user and end all of their sessions");
    RESET_PASSWORD = op!("user reset-password", POST "/api/v1/users/{name}/password", Change, api::reset_password,
        || vec![path("name", "User name"), body("password", FieldType::Secret, "New password. If omitted, one is generated")],
        "Reset a lost password", true, |route| route);
}

fn summary<'a>(caller: &'a Caller, app: &'a App) -> SummaryFuture<'a> {
    Box::pin(async move {
        let users = caller.store(app)?.users().await?;
        let admins = users.iter().filter(|user| user.is_admin).count();
        Ok(Some(format!("administrators: {admins}, viewers: {}", users.len() - admins)))
    })
}
