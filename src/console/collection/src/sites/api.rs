//! API handlers for sites, and the creation of their tokens.

use super::gateway::hex_pin;
use crate::enrollment::{default_server, parse_server};
use axum::Json;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_api::sites::SiteToken;
use elpis_console_core::auth::enrollment::{agent_authorities, install_endpoint_certificate};
use elpis_console_core::auth::{Caller, secrets};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::{ApiResult, command_changes, json_response, parse_body, parse_settings};
use elpis_source_api::poller::Token;
use elpis_store::sites::{IssueSiteToken, RevokePoller, SaveSite, SiteOrigin};
use elpis_store::{SaveMode, Secret};

const DATA_DIRECTORY: &str = "/var/lib/elpis-poller";

/// Generates a token for this cluster, without storing it.
async fn generate(caller: &Caller) -> Result<(Token, String), ApiError> {
    let app = caller.app();
    let (authority, _) = agent_authorities(app).await?;
    install_endpoint_certificate(app, &authority).await?;
    let secret = secrets::random_hex().map_err(|error| ApiError::internal(error.to_string()))?;
    // Without a known address, the user fills it in.
    let server = parse_server(&default_server(app)).unwrap_or_else(|_| "HOST:443".to_owned());
    Ok((Token { secret, pin: hex_pin(&authority)? }, server))
}

async fn store(
    caller: &Caller,
    site: String,
    (token, server): (Token, String),
) -> Result<SiteToken, ApiError> {
    let (name, expires_at) =
        caller.execute(&IssueSiteToken { site, secret: Secret::new(token.secret.clone()) }).await?.output;
    let token = token.expose();
    let command = format!(
        "echo {token} | elpis poller --server '{server}' --enroll-token-file - --data {DATA_DIRECTORY}"
    );
    Ok(SiteToken { name, token, expires_at, server, command, notice: String::new() })
}

/// Replaces a site's token.
pub(super) async fn issue_token(caller: &Caller, site: String) -> Result<SiteToken, ApiError> {
    store(caller, site, generate(caller).await?).await
}

pub(super) async fn add(caller: Caller, body: Bytes) -> ApiResult {
    let mut values = parse_settings(&parse_body(&body)?)?;
    let (name, token) = (values.remove("name").unwrap_or_default(), generate(&caller).await?);
    let command = SaveSite { name: name.clone(), values, mode: SaveMode::Add, origin: SiteOrigin::Operator };
    let added = caller.execute(&command).await?;
    let group = added.affected.iter().find(|change| change.kind == "group");
    let notice = group.map(|group| format!("The checks of the group {} run in this site.", group.name));
    let token = SiteToken { notice: notice.unwrap_or_default(), ..store(&caller, name, token).await? };
    Ok((StatusCode::CREATED, Json(token)).into_response())
}

pub(super) async fn create_token(caller: Caller, Path(name): Path<String>) -> ApiResult {
    Ok(json_response(&issue_token(&caller, name).await?))
}

pub(super) async fn revoke(caller: Caller, Path((site, poller)): Path<(String, String)>) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(&RevokePoller { site, poller }).await?)))
}
