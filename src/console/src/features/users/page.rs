//! The Users page: lists, adds and deletes console users, and sets their roles.

use super::service;
use super::{ADD, DELETE};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sessions::role;
use crate::http::error::ApiError;
use crate::ui::layout::{LiveUpdate, View, breadcrumbs, error_banner};
use crate::ui::{ErrorPage, flash, relative_time};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_api::users::AddUserRequest;
use elpis_monitor::{Role, SettingValues};
use elpis_store::{ScopedStore, UserRow};
use maud::html;
use std::sync::Arc;

async fn page(
    view: &View,
    store: &ScopedStore,
    input: &SettingValues,
    new_credentials: Option<(&str, &str)>,
    error: &str,
) -> Result<Response, ErrorPage> {
    let users = store.users().await?;
    let get = |name: &str| input.get(name).map_or("", String::as_str);
    let role_options = |selected: Role| {
        html! { @for one in [Role::Viewer, Role::Admin] {
            option value=(one.as_str()) selected[one == selected] { @match one { Role::Viewer => { "Viewer: read-only access" } Role::Admin => { "Administrator: full access" } } }
        } }
    };
    let row = |user: &UserRow| {
        html! { tr {
            td.name { (user.name) @if !user.full_name.is_empty() { small { (user.full_name) } } }
            td { @match role(user.is_admin) { Role::Viewer => { "viewer" } Role::Admin => { "admin" } } }
            td.num.muted { (relative_time(view.now, user.last_connect)) }
            @if view.may_change() { td { form.tools method="post" action="/settings/users" {
                (view.csrf()) input type="hidden" name="name" value=(user.name);
                select name="role" aria-label={"Role of " (user.name)} { (role_options(role(user.is_admin))) }
                button.button name="order" value="set" { "Save role" }
                button.button.danger name="order" value="delete" { "Delete" }
            } } }
        } }
    };
    let body = html! {
        (breadcrumbs()) div.head { h1 { "Users" } span.sub { "accounts that can sign in" } }
        (error_banner(error))
        @if let Some((name, password)) = new_credentials {
            p.note.info role="status" { (name) " can sign in with the password " strong.mono { (password) } ". It is shown only once and must be changed at the first sign-in." }
        }
        div.cols {
            section.panel { div.scroll { table {
                thead { tr { th { "Name" } th { "Role" } th.num { "Last sign-in" } @if view.may_change() { th { span.vh { "Actions" } } } } }
                tbody { @for user in &users { (row(user)) } }
            } } }
            @if view.may_change() { section.panel {
                header { h2 { "Add a user" } }
                form.pad method="post" action="/settings/users" {
                    (view.csrf())
                    div.field { label for="name" { "Username" } input #name name="name" value=(get("name")) maxlength="150" required autocomplete="off" spellcheck="false"; }
                    div.field { label for="role" { "Role" } select #role name="role" { (role_options(Role::from_name(get("role")).unwrap_or_default())) } }
                    button.button.main name="order" value="add" disabled[!view.writable] { "Add user" }
                }
            } }
        }
    };
    Ok(view.render("Users", "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    page(&view, &view.caller.store(&app)?, &SettingValues::new(), None, "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let get = |name: &str| input.get(name).map(|value| value.trim().to_owned()).unwrap_or_default();
    let (name, role) = (get("name"), get("role"));
    let result: Result<(&str, Option<String>), ApiError> = match () {
        () if view.caller.performs(&ADD) => {
            let new_user = AddUserRequest {
                name: name.clone(),
                role: Some(role),
                full_name: String::new(),
                password: None,
            };
            service::add_one(&view.caller, &app, new_user).await.map(|password| ("added", password))
        }
        () if view.caller.performs(&DELETE) => {
            service::delete_one(&view.caller, &app, &name).await.map(|()| ("deleted", None))
        }
        () => service::set_role(&view.caller, &app, &name, &role).await.map(|()| ("saved", None)),
    };
    let store = view.caller.store(&app)?;
    Ok(match result {
        Ok((_, Some(password))) => {
            page(&view, &store, &SettingValues::new(), Some((&name, &password)), "").await?
        }
        Ok((flash_key, None)) => flash::redirect_with("/settings/users", flash_key),
        Err(error) => {
            (error.status, page(&view, &store, &input, None, &error.message).await?).into_response()
        }
    })
}
