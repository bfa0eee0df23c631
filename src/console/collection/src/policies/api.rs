//! API handlers for policies.

use super::{origin, service, spec};
use axum::extract::{Path, State};
use bytes::Bytes;
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::policies::{DeletePolicyQuery, ResetOverridesRequest, RestoreChecksRequest};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_console_core::lookup::parse_module_id;
use elpis_store::policies::{DeletePolicy, RefreshPolicy, RestorePolicyItems};
use std::sync::Arc;

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let rows = caller.store(&app)?.policies().await?;
    Ok(page_response(&rows.iter().map(service::summarize).collect::<Vec<_>>(), page))
}

pub(super) async fn show(caller: Caller, State(app): State<Arc<App>>, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&service::detail(&caller.store(&app)?, &name).await?))
}

pub(super) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    Ok(json_response(&service::save(&app, &caller, None, parse_body(&body)?).await?))
}

pub(super) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> ApiResult {
    let stored = caller.store(&app)?.policy(&name).await?.spec;
    Ok(json_response(&service::save(&app, &caller, Some(&stored), parse_body(&body)?).await?))
}

pub(super) async fn refresh(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(&app, &RefreshPolicy(name)).await?)))
}

pub(super) async fn restore(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(policy): Path<String>,
    body: Bytes,
) -> ApiResult {
    let RestoreChecksRequest { agent, check } = parse_body(&body)?;
    let command = RestorePolicyItems { policy, agent, item: check };
    Ok(json_response(&command_changes(&caller.execute(&app, &command).await?)))
}

pub(super) async fn reset(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    body: Bytes,
) -> ApiResult {
    let ResetOverridesRequest { names } = parse_body(&body)?;
    let command = origin::reset_command(parse_module_id(&id)?, &names);
    Ok(json_response(&command_changes(&caller.execute(&app, &command).await?)))
}

pub(super) async fn delete(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    Query(query): Query<DeletePolicyQuery>,
) -> ApiResult {
    let removal = spec::parse_removal("modules", &query.modules)?;
    caller.execute_delete(&app, &DeletePolicy { name: name.clone(), removal }).await?;
    Ok(json_response(&Deleted { deleted: name }))
}
