//! API handlers for plugins.

use super::service;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use elpis_api::common::{ChangesWithNotice, PageQuery};
use elpis_api::plugins::PluginContent;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body, parse_settings};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_monitor::SettingValues;
use elpis_store::plugins::SavePlugin;
use elpis_store::{SaveMode, SettingsUpdate};
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let rows = caller.store(&app)?.plugins().await?;
    Ok(page_response(&rows.iter().map(service::describe).collect::<Vec<_>>(), page))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&service::describe(&service::find(&caller, &app, &name).await?)))
}

async fn save(
    caller: &Caller,
    app: &App,
    name: String,
    mut values: SettingValues,
    mode: SaveMode,
) -> Result<ChangesWithNotice, ApiError> {
    let decode = |content: String| {
        let invalid =
            |_| ApiError::bad_request("content: expected Base64 with padding and without line breaks");
        service::parse_program(STANDARD.decode(content).map_err(invalid)?)
    };
    let program = values.remove("content").map(decode).transpose()?;
    let notices = program.as_ref().map(service::notices).unwrap_or_default();
    let (update, uploader) = (SettingsUpdate::new(name, values), caller.name().to_owned());
    let saved = caller.execute(app, &SavePlugin { update, program, uploader, mode }).await?;
    let notice = (!notices.is_empty()).then(|| notices.join("\n"));
    Ok(ChangesWithNotice { changes: command_changes(&saved), notice })
}

pub(super) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let mut values = parse_settings(&parse_body(&body)?)?;
    let name = values.remove("name").unwrap_or_default();
    let added = save(&caller, &app, name, values, SaveMode::Add).await?;
    Ok((StatusCode::CREATED, json_response(&added)).into_response())
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let values = parse_settings(&parse_body(&body)?)?;
    Ok(json_response(&save(&caller, &app, name, values, SaveMode::Change).await?))
}

pub(super) async fn download(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    let (sha256, content) = service::download(&caller, &app, &name).await?;
    Ok(json_response(&PluginContent { sha256, content: STANDARD.encode(content) }))
}
