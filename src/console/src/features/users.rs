//! Console users.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;
pub(crate) mod service;

use crate::app::App;
use crate::auth::Caller;
use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, op, operations, path};
use crate::ui::menu::{Menu, MenuEntry, SummaryFuture, Topic};
use axum::routing::{get, post};
use elpis_access::Permission::{ManageUsers, ViewSystem};
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::users::{
    AddUserRequest, AddedUser, ResetPassword, ResetPasswordRequest, SetUserRequest, User, UserRole,
};

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/users", &LIST, get(page::show)),
        page!("/settings/users/delete", &DELETE, get(page::confirm_delete)),
    ],
    forms: &[
        page!("/settings/users", &SET, post(page::submit), actions: [("add", &ADD), ("delete", &DELETE)]),
    ],
    menu: &[
        MenuEntry::new(Menu::Settings(Topic::Access), 10, "/settings/users", "Users").with_loader(summary)
    ],
    manual: "how-to/settings#manage-users",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("user list", GET "/api/v1/users", ViewSystem, api::list, NO_PARAMS, "List users")
        .query::<PageQuery>().response::<Vec<User>>();
    ADD = op!("user add", POST "/api/v1/users", ManageUsers, api::add, NO_PARAMS,
        "Add a user")
        .body::<AddUserRequest>().response::<AddedUser>();
    SET = op!("user set", PATCH "/api/v1/users/{name}", ManageUsers, api::set,
        || vec![path("name", "User name")],
        "Change a user's role or time zone")
        .body::<SetUserRequest>().response::<UserRole>();
    DELETE = op!("user delete", DELETE "/api/v1/users/{name}", ManageUsers, api::delete, || vec![path("name", "User name")],
        "Delete a user and end all of their sessions")
        .response::<Deleted>();
    RESET_PASSWORD = op!("user reset-password", POST "/api/v1/users/{name}/password", ManageUsers, api::reset_password,
        || vec![path("name", "User name")],
        "Reset a lost password", true, |route| route)
        .body::<ResetPasswordRequest>().response::<ResetPassword>();
}

fn summary<'a>(caller: &'a Caller, app: &'a App) -> SummaryFuture<'a> {
    Box::pin(async move {
        let users = caller.store(app)?.users().await?;
        let admins = users.iter().filter(|user| user.is_admin).count();
        Ok(Some(format!("administrators: {admins}, viewers: {}", users.len() - admins)))
    })
}
