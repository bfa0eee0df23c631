//! API handlers for pending agents.

use axum::extract::State;
use bytes::Bytes;
use elpis_api::admission::{ApproveAgentsRequest, PendingAgent, PendingAgentsRequest};
use elpis_api::common::PageQuery;
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body};
use elpis_console_core::http::paging::page_response;
use elpis_console_core::http::query::Query;
use elpis_store::agent_review::{Decision, PendingAgentRow, ReviewAgents};
use std::sync::Arc;

fn describe(row: PendingAgentRow) -> PendingAgent {
    PendingAgent {
        name: row.name,
        state: row.state.name().to_owned(),
        alias: row.alias,
        address: row.address,
        group: row.reported_group,
        approved_group: row.approved_group,
        os: row.os,
        agent_version: row.agent_version,
        first_contact: row.first_seen,
        last_contact: row.last_seen,
        held_reports: row.reports,
        held_bytes: row.bytes,
    }
}

pub(super) async fn list(
    caller: Caller,
    State(app): State<Arc<App>>,
    Query(page): Query<PageQuery>,
) -> ApiResult {
    let rows = caller.store(&app)?.agents_in_review().await?;
    Ok(page_response(&rows.into_iter().map(describe).collect::<Vec<_>>(), page))
}

async fn decide(caller: &Caller, app: &App, names: Vec<String>, decision: Decision) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(app, &ReviewAgents { names, decision }).await?)))
}

pub(super) async fn approve(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let ApproveAgentsRequest { names, group } = parse_body(&body)?;
    decide(&caller, &app, names, Decision::Approve { group: group.unwrap_or_default() }).await
}

pub(super) async fn reject(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let PendingAgentsRequest { names } = parse_body(&body)?;
    decide(&caller, &app, names, Decision::Reject).await
}

pub(super) async fn forget(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> ApiResult {
    let PendingAgentsRequest { names } = parse_body(&body)?;
    decide(&caller, &app, names, Decision::Forget).await
}
