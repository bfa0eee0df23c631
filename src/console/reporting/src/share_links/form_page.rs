//! The page that shares a dashboard or map, and the parts of their pages that lead to it.

use super::list_page::link_list;
use super::{CREATE, service};
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use elpis_access::Permission;
use elpis_api::share_links::NewShareLink;
use elpis_api::time::TimeInput;
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{FormState, Picker};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::ListQuery;
use elpis_console_core::ui::{ErrorPage, count_of};
use elpis_monitor::{GroupId, SettingValues};
use elpis_store::share_links::SharedObject;
use maud::{Markup, html};
use std::sync::Arc;

type PageResult = Result<Response, ErrorPage>;

const NAV_ENTRY: &str = "Dashboards";
const LIFETIMES: [(&str, &str); 6] = [
    ("never", "Never"),
    ("1d", "After a day"),
    ("7d", "After 7 days"),
    ("30d", "After 30 days"),
    ("90d", "After 90 days"),
    ("365d", "After a year"),
];

fn share_path(object: SharedObject) -> String {
    format!("{}/share", service::object_path(object))
}

/// Renders the Share button of an object in `group`, if the user may share it.
pub(crate) fn share_button(view: &View, object: SharedObject, group: GroupId) -> Markup {
    html! { @if view.may_in(&CREATE, group) { a.button href=(share_path(object)) { "Share" } } }
}

/// Renders the warning that an object's changes are visible through links, if it has any that work.
pub(crate) async fn editor_notice(view: &View, app: &App, object: SharedObject) -> Result<Markup, ApiError> {
    let links = service::list(&view.caller, app).await?;
    let count = links.iter().filter(|link| link.object == object && link.state.is_usable()).count();
    let change = match object {
        SharedObject::Dashboard(_) => "add a widget, or change what one shows or the time range",
        SharedObject::Map(_) => "add a nested map",
    };
    Ok(html! { @if count > 0 { p.note.info {
        "This " (object.kind()) " has " a href=(share_path(object)) { (count_of(count, "share link")) }
        ", so your changes are visible without a sign-in."
        @if !view.caller.access().has_everywhere(Permission::View) {
            " If you " (change) ", its links will show only your groups from then on."
        }
    } } })
}

/// Returns the name of an object that the user may share.
async fn find_name(view: &View, app: &App, object: SharedObject) -> Result<String, ApiError> {
    let store = view.caller.store(app)?;
    let found = match object {
        SharedObject::Dashboard(id) => {
            let all = store.dashboard_summaries().await?.unwrap_or_default();
            all.into_iter().find(|one| one.id == id).map(|one| (one.name, one.group_id))
        }
        SharedObject::Map(id) => store
            .map_headers()
            .await?
            .into_iter()
            .find(|one| one.id == id)
            .map(|one| (one.name, one.group_id)),
    };
    let (name, group) = found.ok_or_else(|| object.not_found())?;
    view.require_in(&CREATE, group)?;
    Ok(name)
}

fn heading(object: SharedObject, name: &str) -> Markup {
    html! {
        nav.crumbs.dashboard-crumbs aria-label="Breadcrumb" { a href=(service::object_path(object)) { (name) } }
        div.head.map-title { h1 { "Share " (name) } }
    }
}

async fn render(
    view: &View,
    app: &App,
    object: SharedObject,
    query: &ListQuery,
    mut form: FormState,
) -> PageResult {
    let name = find_name(view, app, object).await?;
    let mut links = service::list(&view.caller, app).await?;
    links.retain(|link| link.object == object);
    let (list, has_links) = (link_list(view, false), !links.is_empty());
    let page = list.paginate(query, links);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    form.set_default("user", view.caller.name());
    let may_choose_user = service::may_choose_user(&view.caller);
    let fields = html! {
        (form.field("label", "Label").hint("What the link is for, such as Lobby screen. Visitors do not see it.").required().text())
        @if may_choose_user {
            (form.field("user", "User").hint("The link shows only this user's groups, and ends when the user is deleted.").picker(Picker::User))
        }
        (form.field("expires", "Expires").select(LIFETIMES))
    };
    let body = html! {
        (heading(object, &name))
        div.stack {
            section.panel {
                header { h2 { "Create a link" } }
                form.pad method="post" action=(share_path(object)) {
                    (view.csrf())
                    p {
                        "Anyone who has the link can see this " (object.kind()) ", including later changes, without signing in. "
                        @if !may_choose_user { "It shows the groups that you can view. " }
                        "It gives no access to anything else."
                    }
                    (form.with_summary(&fields))
                    div.tools {
                        button.button.main disabled[!view.writable] { "Create link" }
                        a.button.quiet href=(service::object_path(object)) { "Cancel" }
                    }
                }
            }
            @if has_links { section.panel.stacked-list { header { h2 { "Existing links" } } (list.render(view, query, &page)) } }
        }
    };
    Ok(view.render(&format!("Share {name}"), NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

async fn submit(
    view: &View,
    app: &App,
    object: SharedObject,
    headers: &HeaderMap,
    input: SettingValues,
) -> PageResult {
    let (name, form) = (find_name(view, app, object).await?, FormState::new(input));
    let is_map = matches!(object, SharedObject::Map(_));
    let request = NewShareLink {
        label: form.get("label").to_owned(),
        dashboard: (!is_map).then(|| object.id()),
        map: is_map.then(|| object.id()),
        user: form.get("user").to_owned(),
        expires: TimeInput(form.get("expires").to_owned()),
    };
    let created = match Box::pin(service::create(&view.caller, app, headers, request)).await {
        Ok(created) => created,
        Err(error) => {
            let query = ListQuery::new(&share_path(object), SettingValues::new())?;
            let page = Box::pin(render(view, app, object, &query, form.with_errors(&error))).await?;
            return Ok(error.annotate((error.status, page).into_response()));
        }
    };
    let body = html! {
        (heading(object, &name))
        section.panel { div.pad {
            p { "Click the link to select it, and copy it now. It cannot be shown again." }
            p { code.command #share-link { (created.url.0) } }
            p { "Treat it like a password. If it reaches the wrong people, revoke it." }
            div.tools {
                a.button.main href=(share_path(object)) { "Done" }
                a.button href=(created.url.0) target="_blank" rel="noopener noreferrer" { "Open in a new tab" }
            }
        } }
    };
    Ok(view.render(&format!("Share {name}"), NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn show_for_dashboard(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u32>,
    query: ListQuery,
) -> PageResult {
    render(&view, &app, SharedObject::Dashboard(id), &query, FormState::default()).await
}

pub(super) async fn show_for_map(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u32>,
    query: ListQuery,
) -> PageResult {
    render(&view, &app, SharedObject::Map(id), &query, FormState::default()).await
}

pub(super) async fn submit_for_dashboard(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u32>,
    headers: HeaderMap,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> PageResult {
    submit(&view, &app, SharedObject::Dashboard(id), &headers, input).await
}

pub(super) async fn submit_for_map(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u32>,
    headers: HeaderMap,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> PageResult {
    submit(&view, &app, SharedObject::Map(id), &headers, input).await
}
