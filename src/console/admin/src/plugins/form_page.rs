//! The form that uploads a plugin, or edits one and replaces its file.

use super::list_page::check_links;
use super::{PAGE, service};
use axum::extract::multipart::MultipartError;
use axum::extract::{Multipart, Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::sign_in::check_csrf;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{self, FormState};
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_monitor::SettingValues;
use elpis_monitor::plugin::MAX_FILE_BYTES;
use elpis_store::plugins::{PLUGIN_SETTINGS, Plugin, PluginRow, SavePlugin};
use elpis_store::{SaveMode, SettingsUpdate};
use maud::html;
use std::sync::Arc;

/// The form has fewer fields than this.
const MAX_FIELDS: usize = 20;

fn render(view: &View, stored: Option<&PluginRow>, form: &FormState) -> Response {
    let new = Plugin::default();
    let plugin = stored.map_or(&new, |row| &row.plugin);
    let (title, action, button) = match stored {
        None => ("Upload a plugin".to_owned(), format!("{PAGE}/new"), "Upload plugin"),
        Some(_) => (format!("Plugin {}", plugin.name), format!("{PAGE}/{}/edit", plugin.name), "Save plugin"),
    };
    let keep = if stored.is_some() { " Leave this empty to keep the stored file." } else { "" };
    let hint = format!(
        "A script that starts with #!, or a Linux executable, of up to {} MiB.{keep}",
        MAX_FILE_BYTES >> 20
    );
    let file = form.field("file", "File").hint(&hint);
    let fields = html! {
        @if stored.is_none() {
            (file.required().typed("file"))
            (form.field("name", "Name (optional)").hint("Defaults to the file's name. It cannot be changed later.").text())
        } @else {
            (file.typed("file"))
        }
        @for setting in PLUGIN_SETTINGS { (form.setting(setting, plugin)) }
    };
    let body = html! {
        (breadcrumbs())
        div.head { h1 { (title) } }
        section.panel { form.pad method="post" action=(action) enctype="multipart/form-data" {
            (view.csrf())
            @if let Some(row) = stored { p { "Used by " (check_links(&service::describe(row), usize::MAX)) "." } }
            (form.with_summary(&fields))
            div.tools {
                button.button.main disabled[!view.writable] { (button) }
                a.button.quiet href=(PAGE) { "Cancel" }
            }
        } }
    };
    view.render(&title, "Settings", &LiveUpdate::Refresh(0), &body)
}

pub(super) async fn show_new(view: View) -> Result<Response, ErrorPage> {
    service::require_manager(&view.caller)?;
    Ok(render(&view, None, &FormState::default()))
}

pub(super) async fn show_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    let row = service::find_uploaded(&view.caller, &app, &name).await?;
    Ok(render(&view, Some(&row), &FormState::default()))
}

pub(super) async fn submit_new(
    view: View,
    State(app): State<Arc<App>>,
    form: Multipart,
) -> Result<Response, ErrorPage> {
    service::require_manager(&view.caller)?;
    submit(&view, &app, None, form).await
}

pub(super) async fn submit_existing(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    form: Multipart,
) -> Result<Response, ErrorPage> {
    let row = service::find_uploaded(&view.caller, &app, &name).await?;
    submit(&view, &app, Some(&row), form).await
}

/// The submitted form.
#[derive(Default)]
struct Submission {
    texts: SettingValues,
    /// The name and content of the chosen file.
    file: Option<(String, Vec<u8>)>,
}

async fn read_submission(mut form: Multipart) -> Result<Submission, ApiError> {
    let invalid = |error: MultipartError| {
        let text = format!(
            "cannot read the upload ({error}); choose a file of at most {} MiB",
            MAX_FILE_BYTES >> 20
        );
        ApiError::new(error.status(), text)
    };
    let mut submission = Submission::default();
    for _ in 0..MAX_FIELDS {
        let Some(field) = form.next_field().await.map_err(invalid)? else { return Ok(submission) };
        let name = field.name().unwrap_or_default().to_owned();
        if name != "file" {
            submission.texts.insert(name, field.text().await.map_err(invalid)?);
        } else if let Some(file_name) = field.file_name().filter(|name| !name.is_empty()).map(str::to_owned) {
            submission.file = Some((file_name, field.bytes().await.map_err(invalid)?.to_vec()));
        }
    }
    Err(ApiError::bad_request("the form has too many fields; reload the page"))
}

async fn submit(
    view: &View,
    app: &App,
    stored: Option<&PluginRow>,
    form: Multipart,
) -> Result<Response, ErrorPage> {
    let Submission { texts, file } = read_submission(form).await?;
    let text = |name: &str| texts.get(name).map_or("", |text| text.trim());
    check_csrf(&view.person, text("csrf"))?;
    let (name, mode) = match (stored, &file) {
        (Some(row), _) => (row.plugin.name.clone(), SaveMode::Change),
        (None, Some((file_name, _))) if text("name").is_empty() => (file_name.clone(), SaveMode::Add),
        (None, _) => (text("name").to_owned(), SaveMode::Add),
    };
    let (values, mut expected) = form::changed_values(&texts);
    expected.retain(|_, _| stored.is_some());
    let update = SettingsUpdate { expected, ..SettingsUpdate::new(name, values.clone()) };
    match save(view, app, update, file.map(|(_, content)| content), mode).await {
        Ok(confirmation) => Ok(flash::redirect_with_text(view, PAGE, &confirmation)),
        Err(error) => {
            let mut form = FormState::new(values).with_errors(&error);
            form.set("name", text("name"));
            Ok((error.status, render(view, stored, &form)).into_response())
        }
    }
}

/// Saves the plugin, and returns the confirmation.
async fn save(
    view: &View,
    app: &App,
    update: SettingsUpdate<String>,
    content: Option<Vec<u8>>,
    mode: SaveMode,
) -> Result<String, ApiError> {
    let program = content.map(service::parse_program).transpose()?;
    let mut sentences = vec![format!("The plugin {} was saved.", update.id)];
    sentences.extend(program.iter().flat_map(service::notices));
    view.caller
        .execute(app, &SavePlugin { update, program, uploader: view.caller.name().to_owned(), mode })
        .await?;
    Ok(sentences.join(" "))
}
