//! The form that adds a credential, or edits one and replaces its secret.

use super::service;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{self, FormState, Picker};
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_monitor::{GroupId, SettingValues};
use elpis_store::credentials::{CREDENTIAL_SETTINGS, Credential, SaveCredential, SaveMode, is_private_key};
use maud::html;
use std::sync::Arc;

/// The field for a secret with several lines, which a password input cannot hold.
const PRIVATE_KEY: &str = "private_key";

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
                "secret" => {
                    (form.setting_with(setting, "", |field| match is_new {
                        true => field.hint("The password, token or SNMP community. It is never shown again.").secret(),
                        false => field.hint("Leave this empty to keep the stored secret. It is required if you allow more targets.").secret(),
                    }))
                    (form::advanced("Use an SSH private key instead", &form.field(PRIVATE_KEY, "Private key").hint(
                        "In OpenSSH, PEM or PuTTY format, for remote sessions only. If it has a passphrase, each session asks for it."
                    ).multiline_secret()))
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
            @if credential.is_private_key() { p { "It holds a private key, which only remote sessions can use." } }
            @else if !is_new { p { "Checks refer to it as " code { "${credential:" (name) "}" } "." } }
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
    let key = input.get(PRIVATE_KEY).map_or("", |key| key.trim());
    let result = match key {
        "" => service::save(&view.caller, app, &command).await,
        _ if !is_private_key(key) => Err(ApiError::bad_request(
            "secret: this is not a private key; paste the whole file, not the .pub file",
        )),
        _ if values.contains_key("secret") => {
            Err(ApiError::bad_request("secret: enter either a secret or a private key"))
        }
        _ => {
            command.update.values.insert("secret".to_owned(), key.to_owned());
            service::save(&view.caller, app, &command).await
        }
    };
    match result {
        Ok(_) => flash::redirect_with_text(
            view,
            "/credentials",
            "Saved. Checks use it within seconds, and new remote sessions at once.",
        ),
        Err(error) => {
            let errors = error.message.lines().map(|line| match line.strip_prefix("secret: ") {
                Some(why) if !key.is_empty() => format!("{PRIVATE_KEY}: {why}\n"),
                _ => format!("{line}\n"),
            });
            let mut form = FormState::new(values).with_errors(&errors.collect::<String>());
            form.set("name", name);
            form.set(PRIVATE_KEY, key);
            form.discard_secrets(&["secret", PRIVATE_KEY]);
            (error.status, render(view, credential, &form)).into_response()
        }
    }
}
