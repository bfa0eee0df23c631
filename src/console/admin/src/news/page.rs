//! The list of news, and the forms that post, change and delete an item.

use super::{PAGE, service};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::deletion_dialog::DeletionDialog;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, ellipsize, flash};
use elpis_monitor::SettingValues;
use elpis_monitor::time::zone_name;
use elpis_store::news::{DeleteNews, NewsItem, SaveNews};
use maud::{Markup, html};
use std::sync::Arc;

fn path(id: u32, action: &str) -> String {
    format!("{PAGE}/{id}/{action}")
}

fn list(view: &View) -> List<'_, NewsItem> {
    let expiry = move |item: &NewsItem| {
        html! {
            @if item.expires_at == 0 { "Does not expire" }
            @else { @if item.is_expired(view.now) { "Expired " } @else { "Until " } (view.timestamp(item.expires_at)) }
        }
    };
    let actions = |item: &NewsItem| {
        html! {
            a.button href=(path(item.id, "edit")) { "Edit" span.vh { " " (item.title) } }
            a.button href=(path(item.id, "delete")) data-dialog { "Delete…" span.vh { " " (item.title) } }
        }
    };
    let columns = vec![
        Column::new("title", "Title", |item: &NewsItem| item.title.clone()).primary(),
        Column::new("text", "Text", |item: &NewsItem| item.text.clone())
            .markup(|item| html! { (ellipsize(&item.text, 120)) })
            .class("text"),
        Column::new("posted", "Posted", move |item: &NewsItem| view.export_time(item.posted_at))
            .markup(move |item| view.timestamp(item.posted_at))
            .hide_on_phone(),
        Column::new("expires", "Expiry", move |item: &NewsItem| view.export_time(item.expires_at))
            .markup(expiry),
        Column::actions(actions),
    ];
    List::new("news item", columns).empty(
        html! { strong { "No news" } "Post an item to announce maintenance or a change to all users." },
    )
}

fn item_form(view: &View, form: &FormState, id: Option<u32>) -> Markup {
    let hint = format!("Optional. The item leaves the start page at this time ({}).", zone_name(&view.zone));
    let inputs = html! {
        (form.field("title", "Title").required().text())
        (form.field("text", "Text").hint("Optional. Plain text of up to 1,000 characters and 10 lines.").multiline())
        (form.field("expires", "Expires").hint(&hint).date_time())
    };
    html! {
        form.pad method="post" action=(id.map_or_else(|| PAGE.to_owned(), |id| path(id, "edit"))) {
            (view.csrf())
            (form.version_field())
            (form.with_summary(&inputs))
            div.tools {
                button.button.main disabled[!view.writable] { @if id.is_some() { "Save" } @else { "Post" } }
                @if id.is_some() { a.button.quiet href=(PAGE) { "Cancel" } }
            }
        }
    }
}

async fn render_list(
    view: &View,
    app: &App,
    query: &ListQuery,
    form: &FormState,
) -> Result<Response, ErrorPage> {
    let items = view.caller.store(app)?.news().await?;
    let list = list(view);
    let page = list.paginate(query, items);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let body = html! {
        (breadcrumbs())
        div.head { h1 { "News" } span.sub { "shown to all users on the Problems page" } }
        div.stack {
            section.panel.stacked-list { (list.render(view, query, &page)) }
            section.panel { header { h2 { "Post news" } } (item_form(view, form, None)) }
        }
    };
    Ok(view.render("News", "Settings", &LiveUpdate::Refresh(0), &body))
}

fn render_edit(view: &View, id: u32, form: &FormState) -> Response {
    let body = html! {
        (breadcrumbs())
        div.head { h1 { "Edit news" } }
        section.panel { (item_form(view, form, Some(id))) }
    };
    view.render("Edit news", "Settings", &LiveUpdate::Refresh(0), &body)
}

async fn save(view: &View, app: &App, id: Option<u32>, form: &mut FormState) -> Result<Response, ApiError> {
    let expires_at = form.date_time("expires", view.now, &view.zone);
    if !form.is_valid() {
        // The form already has the message.
        return Err(ApiError::bad_request(""));
    }
    let command = SaveNews {
        id,
        title: Some(form.get("title").to_owned()),
        text: Some(form.get("text").to_owned()),
        expires_at: Some(service::validate_expiry(expires_at, view.now)?),
        expected_version: form.version(),
    };
    Ok(flash::redirect_after_save(PAGE, &view.caller.execute(app, &command).await?))
}

pub(super) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    render_list(&view, &app, &query, &FormState::default()).await
}

pub(super) async fn add(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let mut form = FormState::new(input);
    let error = match save(&view, &app, None, &mut form).await {
        Ok(redirect) => return Ok(redirect),
        Err(error) => error,
    };
    Ok((error.status, render_list(&view, &app, &query, &form.with_errors(&error.message)).await?)
        .into_response())
}

pub(super) async fn edit(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let item = service::find(&view.caller.store(&app)?, &id).await?;
    let mut form = FormState::default();
    form.set_version(item.version());
    form.set("title", item.title);
    form.set("text", item.text);
    if item.expires_at != 0 {
        form.set_date_time("expires", item.expires_at, &view.zone);
    }
    Ok(render_edit(&view, item.id, &form))
}

pub(super) async fn set(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let (id, mut form) = (service::parse_id(&id)?, FormState::new(input));
    let saved = save(&view, &app, Some(id), &mut form).await;
    Ok(saved.unwrap_or_else(|error| {
        (error.status, render_edit(&view, id, &form.with_errors(&error.message))).into_response()
    }))
}

pub(super) async fn confirm_deletion(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let item = service::find(&view.caller.store(&app)?, &id).await?;
    let dialog = DeletionDialog {
        title: &format!("Delete the news item {}?", item.title),
        consequence: "It is removed from the start page of all users.",
        button: "Delete news item",
        action: &path(item.id, "delete"),
        back: PAGE,
    };
    Ok(dialog.render(&view, "Settings"))
}

pub(super) async fn delete(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute_delete(&app, &DeleteNews(service::parse_id(&id)?)).await?;
    Ok(flash::redirect_with(PAGE, "deleted"))
}
