//! The form that adds a credential, or edits one and replaces its secret.

use super::service;
use crate::app::App;
use crate::auth::CsrfForm;
use crate::ui::form::{self, FormState, Picker};
use crate::ui::layout::{LiveUpdate, View, breadcrumbs};
use crate::ui::{ErrorPage, flash};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_monitor::{GroupId, SettingValues};
use elpis_store::credentials::{CREDENTIAL_SETTINGS, Credential, SaveCredential, SaveMode};
use maud::html;
use std::sync::Arc;

fn render(view: &View, credential: &Credential, form: &FormState) -> Response {
    let (is_new, name) = (credential.id == 0, &credential.name);
    let (title, action) = match is_new {
        true => ("Add a credential".to_owned(), "/credentials/new".to_owned()),
        false => (format!("Credential {name}"), format!("/credentials/{name}/edit")),
    };
    let fields = html! {
        @if is_new {
            (form.field("name", "Name").hint("Checks refer to it as ${credential:NAME}. It cannot be changed later.").required().text())
        }
        @for setting in CREDENTIAL_SETTINGS {
            @match setting.name {
                "secret" => @if is_new {
                    (form.setting_with(setting, "", |field| field.required().secret()))
                } @else {
                    (form.setting_with(setting, "", |field| {
                        field.hint("Leave this empty to keep the stored secret. It is required if you allow more targets.").secret()
                    }))
                },
                "targets" => (form.setting_with(setting, &credential.targets.to_string(), |field| field.required().text())),
                "group" => (form.setting_with(setting, &credential.owner.name, |field| field.picker(Picker::Group))),
                _ => (form.setting(setting, credential)),
            }
        }
    };
    let body = html! {
        (breadcrumbs())
        div.head { h1 { (title) } }
        section.panel { form.pad method="post" action=(action) {
            (view.csrf())
            @if !is_new { p { "Checks refer to it as " code { "${credential:" (name) "}" } "." } }
            (form.with_summary(&fields))
            div.tools {
                button.button.main disabled[!view.writable] { (if is_new { "Add credential" } else { "Save credential" }) }
                a.button.quiet href="/credentials" { "Cancel" }
            }
        } }
    };
    view.render(&title, "Settings", &LiveUpdate::Refresh(0), &body)
}

pub(super) async fn show_new(view: View) -> Response {
    render(&view, &Credential::default(), &FormState::default())
}

pub(super) async fn show_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    let credential = service::find(&view.caller, &app, &name).await?.credential;
    view.require_in(&super::SET, GroupId(credential.owner.id))?;
    Ok(render(&view, &credential, &FormState::default()))
}

pub(super) async fn submit_new(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Response {
    let name = input.get("name").map_or("", String::as_str);
    submit(&view, &app, name, &Credential::default(), &input).await
}

pub(super) async fn submit_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let credential = service::find(&view.caller, &app, &name).await?.credential;
    Ok(submit(&view, &app, &name, &credential, &input).await)
}

async fn submit(
    view: &View,
    app: &App,
    name: &str,
    credential: &Credential,
    input: &SettingValues,
) -> Response {
    let (values, expected) = form::changed_values(input);
    let mode = if credential.id == 0 { SaveMode::Add } else { SaveMode::Change };
    let mut command = SaveCredential::new(name, values.clone(), mode);
    command.update.expected = expected;
    match service::save(&view.caller, app, &command).await {
        Ok(_) => flash::redirect_with_text(view, "/credentials", "Saved. Checks use it within seconds."),
        Err(error) => {
            let mut form = FormState::new(values).with_errors(&error.message);
            form.set("name", name);
            form.discard_secrets(&["secret"]);
            (error.status, render(view, credential, &form)).into_response()
        }
    }
}
