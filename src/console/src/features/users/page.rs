//! The Users page: lists, adds and deletes console users, and sets their roles.

use super::service;
use super::service::Role;
use super::service::role;
use super::{ADD, DELETE};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::http::error::ApiError;
use crate::ui::form::{ACTION_FIELD, FormState};
use crate::ui::layout::{LiveUpdate, View, breadcrumbs, error_banner};
use crate::ui::list::{Column, List, ListQuery};
use crate::ui::{ErrorPage, flash, url_encode};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_api::users::AddUserRequest;
use elpis_monitor::SettingValues;
use elpis_store::UserRow;
use maud::{Markup, html};
use std::sync::Arc;

const PAGE_PATH: &str = "/settings/users";

fn role_label(user: &UserRow) -> &'static str {
    if user.is_admin { "Administrator" } else { "Viewer" }
}

fn user_list(view: &View) -> List<'_, UserRow> {
    let mut columns = vec![
        Column::new("name", "Name", |user: &UserRow| user.name.clone()).primary(),
        Column::new("full_name", "Full name", |user: &UserRow| user.full_name.clone()).hide_on_phone(),
        Column::new("role", "Role", |user| role_label(user).to_owned()),
        Column::new("sign_in", "Last sign-in", |user: &UserRow| match user.last_connect {
            0 => String::new(),
            at => view.format_time(at, "%Y-%m-%d %H:%M:%S"),
        })
        .markup(|user| view.relative_time(user.last_connect))
        .numeric()
        .hide_on_phone(),
    ];
    columns.extend(view.may_change().then(|| Column::actions(|user: &UserRow| {
        let other = if user.is_admin { "Make viewer" } else { "Make admin" };
        html! {
            form method="post" action=(PAGE_PATH) {
                (view.csrf()) input type="hidden" name="name" value=(user.name);
                button.button name="role" value=(role(!user.is_admin).as_str()) disabled[!view.writable] { (other) span.vh { ": " (user.name) } }
            }
            a.button.quiet href={(PAGE_PATH) "/delete?name=" (url_encode(&user.name))} data-dialog { "Delete…" span.vh { " " (user.name) } }
        }
    })));
    List::new("user", columns)
}

/// Renders the page. `notice` reports the result of the previous action.
async fn render_page(
    view: &View,
    app: &App,
    query: &ListQuery,
    form: &FormState,
    notice: &Markup,
) -> Result<Response, ErrorPage> {
    let users = view.caller.store(app)?.users().await?;
    let list = user_list(view);
    let page = list.paginate(query, users);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let roles = [
        (Role::Viewer.as_str(), "Viewer: read-only access"),
        (Role::Admin.as_str(), "Administrator: full access"),
    ];
    let body = html! {
        (breadcrumbs()) div.head { h1 { "Users" } span.sub { "accounts that can sign in" } }
        (notice)
        div.cols {
            section.panel { (list.render(view, query, &page)) }
            @if view.may_change() { section.panel {
                header { h2 { "Add a user" } }
                form.pad method="post" action=(PAGE_PATH) {
                    (view.csrf())
                    (form.with_summary(&html! {
                        (form.field("name", "Username").hint("A password is generated and shown once.").required().text())
                        (form.field("full_name", "Full name (optional)").text())
                        (form.field("role", "Role").default(Role::Viewer.as_str()).radios(roles))
                    }))
                    button.button.main name=(ACTION_FIELD) value="add" disabled[!view.writable] { "Add user" }
                }
            } }
        }
    };
    Ok(view.render("Users", "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    render_page(&view, &app, &query, &FormState::default(), &html! {}).await
}

pub(crate) async fn confirm_delete(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    let user = view.caller.store(&app)?.user(query.get("name")).await?;
    let name = user.ok_or_else(|| ApiError::not_found("This user does not exist."))?.name;
    let body = html! {
        form.panel.sheet method="post" action=(PAGE_PATH) {
            header { h1 #delete-user { "Delete the user " (name) "?" } }
            div.pad {
                (view.csrf()) input type="hidden" name="name" value=(name);
                p { @if name == view.person.name { strong { "This is your own account. " } }
                    "The user will be signed out everywhere and cannot sign in again. Their audit log entries remain." }
                div.tools {
                    button.button.danger name=(ACTION_FIELD) value="delete" disabled[!view.writable] { "Delete user" }
                    a.button.quiet href=(PAGE_PATH) data-close { "Cancel" }
                }
            }
        }
    };
    Ok(view.render("Delete user", "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let (form, query) = (FormState::new(input), ListQuery::new(PAGE_PATH, SettingValues::new())?);
    let (name, role) = (form.get("name").to_owned(), form.get("role").to_owned());
    if view.caller.performs(&ADD) {
        let request = AddUserRequest {
            name: name.clone(),
            role: Some(role),
            full_name: form.get("full_name").to_owned(),
            password: None,
        };
        return match service::add_one(&view.caller, &app, request).await {
            Ok(password) => {
                let notice = html! { p.note.info role="status" {
                    (name) " can sign in with the password " strong.mono { (password.unwrap_or_default()) }
                    ". It is shown only once and must be changed at the first sign-in."
                } };
                render_page(&view, &app, &query, &FormState::default(), &notice).await
            }
            Err(error) => {
                let page =
                    render_page(&view, &app, &query, &form.with_errors(&error.message), &html! {}).await?;
                Ok((error.status, page).into_response())
            }
        };
    }
    let result = match view.caller.performs(&DELETE) {
        true => service::delete_one(&view.caller, &app, &name).await.map(|()| "deleted"),
        false => service::set_role(&view.caller, &app, &name, &role).await.map(|()| "saved"),
    };
    Ok(match result {
        Ok(flash_key) => flash::redirect_with(PAGE_PATH, flash_key),
        Err(error) => {
            let page = render_page(&view, &app, &query, &FormState::default(), &error_banner(&error.message))
                .await?;
            (error.status, page).into_response()
        }
    })
}
