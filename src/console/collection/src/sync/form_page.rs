//! The form that adds or edits a sync remote.

use super::service;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::ui::form::{self, FormState};
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::{ErrorPage, flash, url_encode};
use elpis_monitor::SettingValues;
use elpis_store::{SYNC_SETTINGS, SaveSyncRemote, SyncRemote};
use maud::html;
use std::sync::Arc;

fn render(view: &View, remote: &SyncRemote, form: &FormState) -> Response {
    let is_new = remote.id == 0;
    let (title, action) = match is_new {
        true => ("Add a sync remote".to_owned(), "/sync/new".to_owned()),
        false => (format!("Sync remote {}", remote.name), format!("/sync/{}/edit", url_encode(&remote.name))),
    };
    let fields = |names: &[&str]| {
        html! { @for setting in names.iter().filter_map(|name| SYNC_SETTINGS.iter().find(|one| one.name == *name)) {
            @match setting.name {
                "address" => (form.setting_with(setting, &remote.address, |field| field.required().text())),
                "key" => (form.setting_with(setting, remote.key.expose(), |field| field.multiline_secret())),
                _ => (form.setting(setting, remote)),
            }
        } }
    };
    let body = html! {
        (breadcrumbs())
        div.head { h1 { (title) } span.sub { "The cluster connects to it, never the reverse" } }
        section.panel { form.pad method="post" action=(action) {
            (view.csrf())
            @if is_new { p { "First start a collection point in the isolated network: " code { "elpis-tentacle server -s DIR -I -o" } } }
            (form.with_summary(&html! {
                @if is_new { (form.field("name", "Name").hint("Such as the site or the network.").required().text()) }
                (fields(&["address", "port", "password", "tls"]))
                (form::advanced("Certificates", &fields(&["ca", "cert", "key", "server_name"])))
                (form::advanced("Polling", &fields(&["interval", "retries", "timeout", "disabled"])))
            }))
            div.tools {
                button.button.main disabled[!view.writable] { (if is_new { "Add remote" } else { "Save remote" }) }
                a.button.quiet href="/sync" { "Cancel" }
            }
        } }
    };
    view.render(&title, "Settings", &LiveUpdate::Refresh(0), &body)
}

pub(super) async fn show_new(view: View) -> Response {
    render(&view, &SyncRemote::default(), &FormState::default())
}

pub(super) async fn show_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    Ok(render(&view, &service::find(&view.caller, &app, &name).await?.remote, &FormState::default()))
}

pub(super) async fn submit_new(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Response {
    let name = input.get("name").cloned().unwrap_or_default();
    submit(&view, &app, &SyncRemote { name, ..SyncRemote::default() }, &input).await
}

pub(super) async fn submit_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    Ok(submit(&view, &app, &service::find(&view.caller, &app, &name).await?.remote, &input).await)
}

async fn submit(view: &View, app: &App, remote: &SyncRemote, input: &SettingValues) -> Response {
    let (values, expected) = form::changed_values(input);
    let mut command = SaveSyncRemote::new(&remote.name, values.clone(), remote.id == 0);
    command.update.expected = expected;
    match service::save(&view.caller, app, &command).await {
        Ok(_) => flash::redirect_with_text(view, "/sync", "Saved. The status follows within seconds."),
        Err(error) => {
            let mut form = FormState::new(values).with_errors(&error.message);
            form.set("name", &remote.name);
            form.discard_secrets(&["password", "key"]);
            (error.status, render(view, remote, &form)).into_response()
        }
    }
}
