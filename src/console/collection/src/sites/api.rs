//! API handlers for sites, and the creation of their tokens.

use super::gateway::hex_pin;
use crate::enrollment::{default_server, parse_server, poller_command};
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
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct TokenRequest {
    server: String,
}

/// A token that is not stored yet.
struct NewToken {
    token: Token,
    server: String,
    command: String,
}

/// Generates a token for this cluster. `server` is the address at which pollers reach it; empty = the default.
async fn generate(caller: &Caller, server: &str) -> Result<NewToken, ApiError> {
    let app = caller.app();
    let server = match server.trim() {
        // Without a known address, the user fills it in.
        "" => parse_server(&default_server(app)).unwrap_or_else(|_| "HOST:443".to_owned()),
        server => parse_server(server)?,
    };
    let (authority, _) = agent_authorities(app).await?;
    install_endpoint_certificate(app, &authority).await?;
    let secret = secrets::random_hex().map_err(|error| ApiError::internal(error.to_string()))?;
    let token = Token { secret, pin: hex_pin(&authority)? };
    let command = poller_command(&server, &authority.pin, &token.expose());
    Ok(NewToken { token, server, command })
}

async fn store(caller: &Caller, site: String, new: NewToken) -> Result<SiteToken, ApiError> {
    let NewToken { token, server, command } = new;
    let (name, expires_at) =
        caller.execute(&IssueSiteToken { site, secret: Secret::new(token.secret.clone()) }).await?.output;
    Ok(SiteToken { name, token: token.expose(), expires_at, server, command, notice: String::new() })
}

/// Replaces a site's token.
pub(super) async fn issue_token(caller: &Caller, site: String, server: &str) -> Result<SiteToken, ApiError> {
    store(caller, site, generate(caller, server).await?).await
}

pub(super) async fn add(caller: Caller, body: Bytes) -> ApiResult {
    let mut values = parse_settings(&parse_body(&body)?)?;
    let name = values.remove("name").unwrap_or_default();
    let token = generate(&caller, &values.remove("server").unwrap_or_default()).await?;
    let command = SaveSite { name: name.clone(), values, mode: SaveMode::Add, origin: SiteOrigin::Operator };
    let added = caller.execute(&command).await?;
    let group = added.affected.iter().find(|change| change.kind == "group");
    let notice = group.map(|group| format!("The checks of the group {} run in this site.", group.name));
    let token = SiteToken { notice: notice.unwrap_or_default(), ..store(&caller, name, token).await? };
    Ok((StatusCode::CREATED, Json(token)).into_response())
}

pub(super) async fn create_token(caller: Caller, Path(name): Path<String>, body: Bytes) -> ApiResult {
    let request: TokenRequest = if body.is_empty() { TokenRequest::default() } else { parse_body(&body)? };
    Ok(json_response(&issue_token(&caller, name, &request.server).await?))
}

pub(super) async fn revoke(caller: Caller, Path((site, poller)): Path<(String, String)>) -> ApiResult {
    Ok(json_response(&command_changes(&caller.execute(&RevokePoller { site, poller }).await?)))
}
