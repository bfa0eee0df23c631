//! The API handler for an agent's contacts.

use super::service;
use crate::app::App;
use crate::auth::Caller;
use crate::http::json::{ApiResult, json_response};
use crate::http::query::Query;
use crate::lookup::find_agent;
use axum::extract::{Path, State};
use elpis_api::agent_contacts::AgentContactsQuery;
use std::sync::Arc;

pub(super) async fn contacts(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    Query(query): Query<AgentContactsQuery>,
) -> ApiResult {
    let (store, now) = (caller.store(&app)?, app.now());
    let agent = find_agent(&store, &key, now).await?.agent;
    let hours = service::parse_hours(query.period.as_deref())?;
    Ok(json_response(&service::load(&store, &agent, hours, now).await?))
}
