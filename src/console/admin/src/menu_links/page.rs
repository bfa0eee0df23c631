//! The list of menu links, with the forms that set and delete one.

use super::{PAGE, service};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::ui::deletion_dialog::DeletionDialog;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, ellipsize, flash, url_encode};
use elpis_monitor::SettingValues;
use elpis_store::menu_links::{MenuLink, not_found};
use maud::{Markup, html};
use std::sync::Arc;

fn path(name: &str, action: &str) -> String {
    format!("{PAGE}/{}/{action}", url_encode(name))
}

fn list() -> List<'static, MenuLink> {
    let url = |link: &MenuLink| {
        html! { (ellipsize(&link.url, 120)) @if !link.is_valid() { span.under-line { "Not valid, and not shown in the menu." } } }
    };
    let actions = |link: &MenuLink| {
        html! {
            a.button href=(path(&link.name, "edit")) { "Edit" span.vh { " " (link.name) } }
            a.button href=(path(&link.name, "delete")) data-dialog { "Delete…" span.vh { " " (link.name) } }
        }
    };
    let columns = vec![
        Column::new("name", "Name", |link: &MenuLink| link.name.clone()).primary(),
        Column::new("url", "URL", |link: &MenuLink| link.url.clone()).markup(url).class("text"),
        Column::actions(actions),
    ];
    List::new("link", columns).empty(
        html! { strong { "No menu links" } "Add a link to your wiki, ticket system or another website." },
    )
}

/// Renders the form around the input for the name.
fn link_form(view: &View, form: &FormState, name: &Markup) -> Markup {
    let inputs = html! { (name) (form.field("url", "URL").placeholder("https://").required().typed("url")) };
    html! {
        form.pad method="post" action=(PAGE) {
            (view.csrf())
            (form.with_summary(&inputs))
            div.tools { button.button.main disabled[!view.writable] { "Save link" } }
        }
    }
}

async fn render(view: &View, app: &App, query: &ListQuery, form: &FormState) -> Result<Response, ErrorPage> {
    let links = view.caller.store(app)?.menu_links().await?;
    let list = list();
    let page = list.paginate(query, links);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let hint = "The label in the menu. An existing link with this name gets the new URL.";
    let name = form.field("name", "Name").hint(hint).required().text();
    let body = html! {
        (breadcrumbs())
        div.head { h1 { "Menu links" } span.sub { "shown to all users" } }
        div.stack {
            section.panel.stacked-list { (list.render(view, query, &page)) }
            section.panel { header { h2 { "Add a link" } } (link_form(view, form, &name)) }
        }
    };
    Ok(view.render("Menu links", "Settings", &LiveUpdate::Refresh(0), &body))
}

async fn find(view: &View, app: &App, name: &str) -> Result<MenuLink, ErrorPage> {
    let links = view.caller.store(app)?.menu_links().await?;
    links.into_iter().find(|link| link.has_name(name)).ok_or_else(|| not_found(name).into())
}

pub(super) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    render(&view, &app, &query, &FormState::default()).await
}

pub(super) async fn edit(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    let link = find(&view, &app, &name).await?;
    let (title, mut form) = (format!("Edit the link {}", link.name), FormState::default());
    form.set("url", link.url);
    let name = html! { input type="hidden" name="name" value=(link.name); };
    let body = html! { (breadcrumbs()) div.head { h1 { (title) } } section.panel { (link_form(&view, &form, &name)) } };
    Ok(view.render(&title, "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn set(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let form = FormState::new(input);
    let error = match service::set(&view.caller, &app, form.get("name"), form.get("url")).await {
        Ok(result) => return Ok(flash::redirect_after_save(PAGE, &result)),
        Err(error) => error,
    };
    Ok((error.status, render(&view, &app, &query, &form.with_errors(&error.message)).await?).into_response())
}

pub(super) async fn confirm_deletion(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    let link = find(&view, &app, &name).await?;
    let dialog = DeletionDialog {
        title: &format!("Delete the link {}?", link.name),
        consequence: "It is removed from the menu of all users.",
        button: "Delete link",
        action: &path(&link.name, "delete"),
        back: PAGE,
    };
    Ok(dialog.render(&view, "Settings"))
}

pub(super) async fn delete(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    service::delete(&view.caller, &app, &name).await?;
    Ok(flash::redirect_with(PAGE, "deleted"))
}
