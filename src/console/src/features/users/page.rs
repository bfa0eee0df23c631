//! The Users page: lists, adds and deletes console users.

use super::access_page::{self, grant_fields, selected_group};
use super::{ADD, DELETE, SET, report, service};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::ui::form::{ACTION_FIELD, FormState};
use crate::ui::layout::{LiveUpdate, View, breadcrumbs, error_banner};
use crate::ui::list::{Column, List, ListQuery};
use crate::ui::{ErrorPage, flash, url_encode};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_access::Preset;
use elpis_api::users::{AddUserRequest, SetUserRequest};
use elpis_monitor::SettingValues;
use elpis_store::access::{Account, Catalog, Directory};
use maud::{Markup, html};
use std::sync::Arc;

pub(super) const PAGE_PATH: &str = "/settings/users";

/// Renders the button that switches a plain viewer to administrator, or back.
fn switch_button(view: &View, user: &Account) -> Markup {
    let (role, label) = match user.legacy_preset().filter(|_| view.caller.access().is_administrator()) {
        Some(Preset::Administrator) => (Preset::Viewer, "Make viewer"),
        Some(_) => (Preset::Administrator, "Make admin"),
        None => return html! {},
    };
    html! {
        form method="post" action=(PAGE_PATH) {
            (view.csrf()) input type="hidden" name="name" value=(user.name);
            button.button name="role" value=(role.name()) disabled[!view.writable] { (label) span.vh { ": " (user.name) } }
        }
    }
}

fn user_list<'a>(view: &'a View, catalog: &'a Catalog) -> List<'a, Account> {
    let sign_in_method =
        |user: &Account| if user.provider.is_empty() { "Password".to_owned() } else { user.provider.clone() };
    let mut columns = vec![
        Column::new("name", "Name", |user: &Account| user.name.clone())
            .markup(|user| html! { a href=(access_page::url(&user.name)) { (user.name) } })
            .primary(),
        Column::new("full_name", "Full name", |user: &Account| user.full_name.clone()).hide_on_phone(),
        Column::new("role", "Roles", |user: &Account| catalog.describe(user)),
        Column::new("provider", "Signs in with", sign_in_method).hide_when_narrow(),
        Column::new("sign_in", "Last sign-in", |user: &Account| match user.last_sign_in {
            0 => String::new(),
            at => view.format_time(at, "%Y-%m-%d %H:%M:%S"),
        })
        .markup(|user| view.relative_time(user.last_sign_in))
        .numeric()
        .hide_on_phone(),
    ];
    columns.extend(view.caller.may(&SET).then(|| Column::actions(|user: &Account| html! {
        (switch_button(view, user))
        @if catalog.is_manageable(user, view.caller.access()) {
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
    let Directory { catalog, accounts } = report::directory(&view.caller, app).await?;
    let list = user_list(view, &catalog);
    let page = list.paginate(query, accounts);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let subtitle = match view.may_view_system() {
        true => "accounts that can sign in",
        false => "your account, and those that you manage",
    };
    let body = html! {
        (breadcrumbs()) div.head { h1 { "Users" } span.sub { (subtitle) } }
        (notice)
        div.cols {
            section.panel { (list.render(view, query, &page)) }
            @if view.caller.may(&ADD) { section.panel {
                header { h2 { "Add a user" } }
                form.pad method="post" action=(PAGE_PATH) {
                    (view.csrf())
                    (form.with_summary(&html! {
                        (form.field("name", "Username").hint("A password is generated and shown once.").required().text())
                        (form.field("full_name", "Full name (optional)").text())
                        (grant_fields(view, &catalog, form))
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
    let directory = report::directory(&view.caller, &app).await?;
    let name = &directory.account(query.get("name"))?.name;
    let body = html! {
        form.panel.sheet method="post" action=(PAGE_PATH) {
            header { h1 #delete-user { "Delete the user " (name) "?" } }
            div.pad {
                (view.csrf()) input type="hidden" name="name" value=(name);
                p { @if *name == view.person.name { strong { "This is your own account. " } }
                    "The user will be signed out everywhere and lose all roles and API tokens. Their audit log entries remain." }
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
    let (name, role) = (form.get("name").to_owned(), Some(form.get("role").to_owned()));
    if view.caller.performs(&ADD) {
        let (group, full_name) = (selected_group(&form), form.get("full_name").to_owned());
        let request = AddUserRequest { name: name.clone(), role, group, full_name, password: None };
        return match service::add(&view.caller, &app, request).await {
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
        true => service::delete(&view.caller, &app, &name).await.map(|()| "deleted"),
        false => {
            let request = SetUserRequest { role, ..SetUserRequest::default() };
            service::set(&view.caller, &app, &name, request).await.map(|()| "saved")
        }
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
