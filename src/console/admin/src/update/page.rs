//! The Update page: the running versions, the uploaded image, the update plan and the progress of the
//! rollout.

use super::rollback_window;
use super::service::{download_image, request_plan, unknown_action, upload_image};
use crate::cluster::nodes::state_badge;
use axum::body::Body;
use axum::extract::Multipart;
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use elpis_api::cluster::RollbackWindow;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::check_csrf;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::form::{ACTION_FIELD, FormState};
use elpis_console_core::ui::format::with_code;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, count_of, labelled_badge};
use elpis_i18n::{html, localize, tr, tr_in};
use elpis_monitor::SettingValues;
use elpis_node_api::cluster_status::{Status, UpdateStatus};
use maud::Html;
use serde::Deserialize;
use serde_json::json;
use std::io::Error;
use std::time::Duration;
use tokio::sync::mpsc;

/// Maximum number of bytes drained from a rejected form. No image is larger.
const MAX_DRAIN_BYTES: usize = 1 << 30;
/// Number of image chunks buffered between the client and the node daemon.
const BUFFERED_CHUNKS: usize = 4;
/// How long the page waits for the database, without which an update must also work.
const DATABASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The node daemon's plan for an update that could be started.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct UpdatePlan {
    pub(crate) version: String,
    pub(crate) nodes: Vec<String>,
    pub(crate) seconds: u64,
    #[serde(rename = "against")]
    pub(crate) blockers: Vec<String>,
    pub(crate) needs_pause: bool,
}

pub(crate) async fn show(view: View) -> Response {
    render(&view, "").await
}

async fn render(view: &View, error: &str) -> Response {
    let plan = match request_plan(view.app()).await {
        Ok(plan) => serde_json::from_value(plan).map_err(|error| error.to_string()),
        Err(refused) => Err(refused.message),
    };
    let window = rollback_window::load(&view.caller, |at| view.format_time(at, "%Y-%m-%d %H:%M"));
    let window = match tokio::time::timeout(DATABASE_TIMEOUT, window).await {
        Ok(window) => window.map_err(|error| error.message),
        Err(_) => Err("the database did not respond".to_owned()),
    };
    update_page(
        view,
        window.as_ref().map_err(String::as_str),
        plan.as_ref().map_err(String::as_str),
        view.app().config.update_url.as_deref().unwrap_or_default(),
        error,
    )
}

/// Handles the image upload form. The CSRF token must precede the file.
pub(crate) async fn submit_image(view: View, mut form: Multipart) -> Result<Response, ErrorPage> {
    let invalid = |error: axum::extract::multipart::MultipartError| ApiError::bad_request(error.body_text());
    let token = match form.next_field().await.map_err(invalid)? {
        Some(field) if field.name() == Some("csrf") => field.text().await.map_err(invalid)?,
        _ => String::new(),
    };
    if let Err(refused) = check_csrf(&view.person, &token) {
        drain_form(form).await;
        return Err(refused.into());
    }
    let field = form.next_field().await.map_err(invalid)?;
    let Some(mut field) = field.filter(|field| field.name() == Some("image")) else {
        return Ok(render(&view, "Choose an image file first.").await);
    };
    let (sender, mut receiver) = mpsc::channel::<Result<Bytes, Error>>(BUFFERED_CHUNKS);
    let body = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    let reading = async {
        loop {
            let chunk = match field.chunk().await {
                Ok(Some(bytes)) => Ok(bytes),
                Ok(None) => break,
                Err(error) => Err(Error::other(error.body_text())),
            };
            let failed = chunk.is_err();
            if sender.send(chunk).await.is_err() || failed {
                break;
            }
        }
        drop(sender);
    };
    let (result, ()) = tokio::join!(upload_image(&view.caller, Body::from_stream(body)), reading);
    Ok(match result {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, render(&view, &refused.message).await).into_response(),
    })
}

#[derive(Deserialize)]
pub(crate) struct DownloadForm {
    url: String,
}

pub(crate) async fn submit_download(
    view: View,
    CsrfForm(form): CsrfForm<DownloadForm>,
) -> Result<Response, ErrorPage> {
    Ok(match download_image(&view.caller, &form.url).await {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, render(&view, &refused.message).await).into_response(),
    })
}

/// Reads and discards the rest of a form. Otherwise a browser that is still uploading would show a broken
/// connection instead of the error.
async fn drain_form(mut form: Multipart) {
    let mut bytes = 0;
    while let Ok(Some(mut field)) = form.next_field().await {
        while let Ok(Some(chunk)) = field.chunk().await {
            bytes += chunk.len();
            if bytes > MAX_DRAIN_BYTES {
                return;
            }
        }
    }
}

pub(crate) async fn submit_action(
    view: View,
    CsrfForm(form): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let action = form.get(ACTION_FIELD).map_or("", String::as_str);
    let with_pause = form.get("with_pause").is_some_and(|value| value != "no");
    let (path, body) = match action {
        "start" => ("/v1/update/start", json!({ "with_pause": with_pause })),
        "stop" => ("/v1/update/stop", json!({})),
        other => {
            let refused = unknown_action(other);
            return Ok((refused.status, render(&view, &refused.message).await).into_response());
        }
    };
    Ok(match view.caller.cluster_command(path, &body, &format!("update {action}")).await {
        Ok(_) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, render(&view, &refused.message).await).into_response(),
    })
}

pub(crate) async fn submit_finish(view: View, CsrfForm(form): CsrfForm<SettingValues>) -> Response {
    let is_confirmed = form.get("confirm").is_some_and(|text| text.trim().eq_ignore_ascii_case("finish"));
    match rollback_window::finish(&view.caller, is_confirmed).await {
        Ok(()) => Redirect::to("/cluster/update").into_response(),
        Err(refused) => (refused.status, render(&view, &refused.message).await).into_response(),
    }
}

/// Renders the Update page. `image_url` is this machine's configured download URL for images, or empty.
/// `error` is the reason why the last action failed, or empty.
pub(crate) fn update_page(
    view: &View,
    window: Result<&RollbackWindow, &str>,
    plan: Result<&UpdatePlan, &str>,
    image_url: &str,
    error: &str,
) -> Response {
    let status = view.cluster.as_deref();
    let active_rollout =
        status.and_then(|status| status.update.as_ref()).filter(|update| update.state == "going");
    let body = html! {
        div.head { h1 { (tr_in("noun", "Update")) } a href="/cluster" { "Back to cluster" } }
        @if !error.is_empty() { p.note.bad role="alert" { (with_code(&localize(error))) } }
        div.stack {
            @if let Some(status) = status {
                section.panel { header { h2 { "Nodes" } } (version_table(status)) }
                @if let Some(update) = &status.update { section.panel { (rollout_progress(view, update)) } }
            }
            @if active_rollout.is_some() {
                form.pad method="post" action="/cluster/update/order" {
                    (view.csrf())
                    button.button name="order" value="stop" { "Stop update" }
                }
            } @else {
                section.panel.account { header { h2 { "Rollback window" } } (window_form(view, window)) }
                (image_forms(view, image_url))
                section.panel.account { header { h2 { "Rolling update" } } (start_form(view, plan)) }
            }
        }
        p.muted { "API: " code { "curl -T elpis.iso https://…/api/v1/update/image" } " or " code { "POST /api/v1/update/fetch" } ", then " code { "POST /api/v1/update/start" } "." }
    };
    // Refresh only during a rollout; at other times it would clear the selected file.
    view.render(
        tr_in("noun", "Update"),
        &LiveUpdate::Refresh(if active_rollout.is_some() { 2 } else { 0 }),
        &body,
    )
}

fn window_form(view: &View, window: Result<&RollbackWindow, &str>) -> Html {
    let window = match window {
        Ok(window) => window,
        Err(why) => return html! { p.pad.muted { "Unknown: " (with_code(&localize(why))) } },
    };
    html! {
        @if let Some(warning) = &window.warning { p.note.bad { (with_code(&localize(warning))) } }
        @if window.ends_at.is_some() {
            form.pad method="post" action="/cluster/update/finish" {
                (view.csrf())
                p { (with_code(&localize(&window.summary))) }
                @if let Some(text) = &window.mariadb { p { (with_code(&localize(text))) } }
                (FormState::default().field("confirm", tr("Type \"finish\" to end the window now")).hint(tr("This cannot be undone. Take a backup first.")).required().text())
                button.button.danger disabled[!view.writable] { "Finish update" }
            }
        } @else {
            p.pad { (with_code(&localize(&window.summary))) @if let Some(text) = &window.mariadb { " " (with_code(&localize(text))) } }
        }
    }
}

fn image_forms(view: &View, image_url: &str) -> Html {
    let form = FormState::default();
    html! {
        section.panel.account {
            header { h2 { "Image" } span.muted { "must be signed by the publisher of the installed image" } }
            form.pad method="post" action="/cluster/update/image" enctype="multipart/form-data" {
                (view.csrf())
                div.field { label for="f-image" { "Image file (elpis-VERSION.iso)" } input #f-image type="file" name="image" accept=".iso" required; }
                button.button.main { "Upload to this node" }
            }
            form.pad method="post" action="/cluster/update/fetch" {
                (view.csrf())
                (form.field("url", tr("Image URL")).default(image_url).placeholder("https://").required()
                    .hint(tr("Instead of an upload, this node downloads the image.")).typed("url"))
                button.button { "Download image" }
            }
        }
    }
}

fn start_form(view: &View, plan: Result<&UpdatePlan, &str>) -> Html {
    let plan = match plan {
        Ok(plan) => plan,
        Err(why) => return html! { p.pad.muted { (with_code(&localize(why))) } },
    };

    html! {
        form.pad method="post" action="/cluster/update/order" {
            (view.csrf())
            p { "Version " strong { (plan.version) } ": " (plan.nodes.join(", ")) ", about " (count_of(plan.seconds / 60, "minute")) ". Each node "
                "is drained, restarted and monitored for a minute before the next one is updated." }
            @if !plan.blockers.is_empty() { ul.note { @for text in &plan.blockers { li { (with_code(&localize(text))) } } } }
            @if plan.needs_pause { (FormState::default().field("with_pause", tr("Allow monitoring to pause during the update")).checkbox()) }
            button.button.main name="order" value="start" { "Update all nodes" }
        }
    }
}

fn version_table(status: &Status) -> Html {
    html! {
        table {
            thead { tr { th { "Node" } th { "State" } th { "Version" } th { "Image" } } }
            tbody {
                @for node in &status.nodes {
                    tr { td { (node.name) } td { (state_badge(node)) } td { (node.version) } td { (node.image) } }
                }
            }
        }
    }
}

fn rollout_progress(view: &View, update: &UpdateStatus) -> Html {
    let (state, label) = match update.state.as_str() {
        "going" => ("unknown", tr("in progress")),
        "done" => ("normal", tr_in("update", "done")),
        _ => ("critical", tr_in("update", "stopped")),
    };
    html! {
        header { h2 { "Update to version " (update.version) } (labelled_badge(state, label))
            span.muted { "started " (view.timestamp(update.begun_ms / 1000)) } }
        @if let Some(why) = &update.why { p.note.bad { (with_code(&localize(why))) } }
        table {
            thead { tr { th { "Node" } th { "Previous version" } th { "Status" } } }
            tbody {
                @for node in &update.nodes { tr { td { (node.name) } td { (node.from) } td { (with_code(&step_label(&node.text))) } } }
            }
        }
    }
}

fn step_label(step: &str) -> String {
    match step {
        "waiting" => tr_in("update step", "waiting").to_owned(),
        "draining" => tr("draining").to_owned(),
        "restarting" => tr_in("update step", "restarting").to_owned(),
        "done" => tr_in("update step", "done").to_owned(),
        other => localize(other),
    }
}
