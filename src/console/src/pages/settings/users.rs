//! The Users page: lists, adds and deletes console users, and sets their roles.

use super::{crumbs, wrong};
use crate::access::Filled;
use crate::access::sessions::role;
use crate::api::users;
use crate::app::App;
use crate::error::Refused;
use crate::pages::layout::{Live, View};
use crate::pages::{Oops, flash, when};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::{Role, Wanted};
use elpis_store::{Store, UserRow};
use maud::html;
use std::sync::Arc;

async fn page(
    view: &View,
    store: &Store,
    typed: &Wanted,
    made: Option<(&str, &str)>,
    error: &str,
) -> Result<Response, Oops> {
    let users = store.users().await?;
    let get = |name: &str| typed.get(name).map_or("", String::as_str);
    let roles = |chosen: Role| {
        html! { @for one in [Role::Reader, Role::Admin] {
            option value=(one.word()) selected[one == chosen] { @match one { Role::Reader => { "Viewer: read-only access" } Role::Admin => { "Administrator: full access" } } }
        } }
    };
    let row = |user: &UserRow| {
        html! { tr {
            td.name { (user.name) @if !user.full_name.is_empty() { small { (user.full_name) } } }
            td { (role(user.is_admin).word()) }
            td.num.muted { (when(view.now, user.last_connect)) }
            @if view.may_change() { td { form.tools method="post" action="/settings/users" {
                (view.csrf()) input type="hidden" name="name" value=(user.name);
                select name="role" aria-label={"Role of " (user.name)} { (roles(role(user.is_admin))) }
                button.button name="order" value="set" { "Save role" }
                button.button.danger name="order" value="delete" { "Delete" }
            } } }
        } }
    };
    let body = html! {
        (crumbs()) div.head { h1 { "Users" } span.sub { "accounts that can sign in" } }
        (wrong(error))
        @if let Some((name, password)) = made {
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
                    div.field { label for="role" { "Role" } select #role name="role" { (roles(Role::from_word(get("role")).unwrap_or_default())) } }
                    button.button.main name="order" value="add" disabled[!view.writable] { "Add user" }
                }
            } }
        }
    };
    Ok(view.show("Users", "Settings", &Live::Refresh(0), &body))
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    page(&view, &view.caller.store(&app)?, &Wanted::new(), None, "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let get = |name: &str| typed.get(name).map(|value| value.trim().to_owned()).unwrap_or_default();
    let (name, role) = (get("name"), get("role"));
    let ordered: Result<(&str, Option<String>), Refused> = match get("order").as_str() {
        "add" => {
            let new =
                users::New { name: name.clone(), role: Some(role), full_name: String::new(), password: None };
            users::add_one(&view.caller, &app, new).await.map(|made| ("added", made))
        }
        "delete" => users::delete_one(&view.caller, &app, &name).await.map(|()| ("deleted", None)),
        _ => users::set_role(&view.caller, &app, &name, &role).await.map(|()| ("saved", None)),
    };
    let store = view.caller.store(&app)?;
    Ok(match ordered {
        Ok((_, Some(made))) => page(&view, &store, &Wanted::new(), Some((&name, &made)), "").await?,
        Ok((said, None)) => flash::with("/settings/users", said),
        Err(refused) => {
            (refused.status, page(&view, &store, &typed, None, &refused.text).await?).into_response()
        }
    })
}
