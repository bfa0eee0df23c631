//! API handlers that list and add network checks.

use super::service::{add_one, insert_checks, parse_and_warn, parse_requests, target};
use axum::Json;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_api::checks::{AddedChecks, BulkAddRequest, Check};
use elpis_api::common::PageQuery;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_monitor::effective_interval;
use elpis_store::{AddChecks, Command, ModuleFilter, ModuleRow, ServerKind};
use std::collections::HashMap;

/// Maximum number of checks in one bulk request.
const MAX_BULK_CHECKS: usize = 10_000;

pub(crate) async fn list(caller: Caller, Query(page): Query<PageQuery>) -> ApiResult {
    let store = caller.store()?;
    let agents = store.agents(caller.now()).await?;
    let agents: HashMap<_, _> = agents.into_iter().map(|row| (row.agent.id, row.agent)).collect();
    let filter = ModuleFilter { kind: Some(ServerKind::Network), ..ModuleFilter::default() };
    let rows = store.modules(&filter).await?;
    let cluster = caller.app().node.get().await.ok();
    let check = |row: &ModuleRow| {
        let interval = agents
            .get(&row.module.agent)
            .map_or(row.module.interval_s, |agent| effective_interval(agent, &row.module));
        Check {
            id: row.module.id.0,
            agent: row.agent.clone(),
            name: row.module.name.clone(),
            module_type: row.module.module_type.name().to_owned(),
            target: target(row),
            interval,
            status: row.state.status.as_str().to_owned(),
            delayed: elpis_console_core::ui::delay::is_delayed(row, cluster.as_deref(), caller.now()),
        }
    };
    Ok(page_response(&rows.iter().map(check).collect::<Vec<_>>(), page))
}

pub(crate) async fn add(caller: Caller, body: Bytes) -> ApiResult {
    Ok((StatusCode::CREATED, Json(add_one(&caller, parse_body(&body)?).await?)).into_response())
}

pub(crate) async fn add_many(caller: Caller, body: Bytes) -> ApiResult {
    let request: BulkAddRequest = parse_body(&body)?;
    if request.checks.len() > MAX_BULK_CHECKS {
        return Err(ApiError::bad_request(format!(
            "a request may contain at most {MAX_BULK_CHECKS} checks; split them into several requests"
        )));
    }
    let site = request.checks.first().and_then(|check| check.site.as_deref());
    if request.checks.iter().any(|check| check.site.as_deref() != site) {
        return Err(ApiError::bad_request(
            "all checks of a request must have the same site; send one request per site",
        ));
    }
    let site = crate::sites::vantage::parse(site)?;
    if request.validate_only {
        AddChecks(&parse_requests(&caller.store()?, request.checks).await?.0).check()?;
        return Ok(json_response(&AddedChecks::default()));
    }
    let (checks, missing) = parse_and_warn(&caller, request.checks).await?;
    AddChecks(&checks).check()?;
    let stored = insert_checks(&caller, &checks, &site).await?;
    let new = stored.iter().filter(|(_, new)| *new).count();
    Ok(json_response(&AddedChecks {
        added: stored.len(),
        new,
        created_agents: missing.into_keys().collect(),
    }))
}

pub(crate) async fn test(caller: Caller, body: Bytes) -> ApiResult {
    Ok(json_response(&super::test_run::run(&caller, parse_body(&body)?).await?))
}
