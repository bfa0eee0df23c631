//! Issues the URLs of push checks.

pub(crate) use super::delivery::require_support;
use crate::enrollment::default_server;
use axum::extract::{Path, State};
use elpis_api::push::PushUrl;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::auth::push_urls::{PATH_PREFIX, generate};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::lookup::parse_module_id;
use elpis_monitor::ModuleId;
use elpis_store::push_urls::IssuePushToken;
use std::sync::Arc;

/// Returns a check's URL, which is created if it has none or `replaces` is set.
pub(crate) async fn issue(
    caller: &Caller,
    app: &App,
    module: ModuleId,
    replaces: bool,
) -> Result<String, ApiError> {
    require_support(app)?;
    // A user of only some groups may not read the notification settings.
    let configured = match caller.may_in_all_groups(&super::SHOW_URL) {
        true => caller.delivery(app).await?.console_url,
        false => String::new(),
    };
    let base = match configured.trim_end_matches('/') {
        "" => format!("https://{}", default_server(app)),
        configured => configured.to_owned(),
    };
    let token =
        caller.execute(app, &IssuePushToken { module, candidate: generate()?, replaces }).await?.output;
    Ok(format!("{base}{PATH_PREFIX}{}", token.expose()))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    Ok(json_response(&PushUrl { url: issue(&caller, &app, parse_module_id(&id)?, false).await? }))
}

pub(super) async fn rotate(caller: Caller, State(app): State<Arc<App>>, Path(id): Path<String>) -> ApiResult {
    Ok(json_response(&PushUrl { url: issue(&caller, &app, parse_module_id(&id)?, true).await? }))
}
