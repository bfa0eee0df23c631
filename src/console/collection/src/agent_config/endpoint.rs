//! The routes from which enrolled agents fetch their configuration and its files.

use crate::updates::offers;
use axum::Router;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use elpis_agent_protocol::messages::{CONFIG_PATH, ConfigOffer, ConfigStatus, FILES_PREFIX};
use elpis_console_core::app::App;
use elpis_console_core::auth::EnrolledAgent;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, json_response};
use elpis_console_core::http::routing::{get, post};
use std::sync::Arc;

const MAX_FAILURE_CHARS: usize = 1000;
const SHA256_HEX_CHARS: usize = 64;

pub(super) fn routes() -> Router<Arc<App>> {
    Router::new().route(CONFIG_PATH, post(offer)).route(&format!("{FILES_PREFIX}{{sha256}}"), get(file))
}

/// Limits the texts that the agent controls.
fn bounded(status: ConfigStatus) -> ConfigStatus {
    let limit = |text: String, max: usize| -> String {
        text.chars().take(max).map(|one| if one.is_control() { ' ' } else { one }).collect()
    };
    ConfigStatus {
        received_sha256: status.received_sha256.map(|hash| limit(hash, SHA256_HEX_CHARS)),
        failure: status.failure.map(|failure| limit(failure, MAX_FAILURE_CHARS)),
        updates: status.updates.map(offers::bounded),
        ..status
    }
}

/// Records the agent's status if it has changed, and offers a configuration that the agent has not received yet, or else an update.
async fn offer(State(app): State<Arc<App>>, agent: EnrolledAgent) -> ApiResult {
    let (name, status, now) = (agent.identity.name.as_str(), &bounded(agent.request.json()?), app.now());
    let mut row = agent.store().agent_config(name).await?;
    let nothing_new = match (row.status.instance, status.instance) {
        (Some(previous), Some(current)) if previous != current => ConfigOffer::OtherInstance,
        _ => ConfigOffer::Unchanged,
    };
    if row.status != *status {
        agent
            .write(&app, |store, writer| async move {
                store.save_agent_config_status(&writer, name, status, now).await
            })
            .await?;
        row.status = status.clone();
    }
    let encrypted = match row.is_offer_new() && !status.is_disabled_locally {
        true => agent.store().encrypted_agent_config(name).await?,
        false => None,
    };
    Ok(json_response(&match (encrypted, &status.updates) {
        (Some(encrypted), _) => ConfigOffer::Update { encrypted },
        (None, Some(updates)) => {
            offers::for_agent(&app, &agent, updates).await?.map_or(nothing_new, ConfigOffer::UpdateProgram)
        }
        (None, None) => nothing_new,
    }))
}

async fn file(Path(sha256): Path<String>, agent: EnrolledAgent) -> ApiResult {
    let content = agent.store().agent_collection_content(&agent.identity.name, &sha256).await?;
    let content = content.ok_or_else(|| {
        ApiError::not_found(
            "the file is not in this agent's collections; it may have been replaced in the meantime",
        )
    })?;
    Ok(([(CONTENT_TYPE, "application/octet-stream")], content).into_response())
}
