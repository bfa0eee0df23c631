//! Requests that an enrollment token authorizes, and the cluster's keys for enrolled agents.

use super::enrolled_agent::{EnrolledAgent, SignedRequest, unauthorized};
use super::secret_file::write_if_changed;
use super::{Caller, Principal};
use crate::app::App;
use crate::http::error::ApiError;
use crate::http::operation::Operation;
use axum::http::StatusCode;
use elpis_access::{Access, Permission};
use elpis_monitor::state::TokenState;
use elpis_store::Secret;
use elpis_store::enrollment::{Authority, EnrollAgent, Identity, Token, WithdrawEnrollment};
use elpis_tasks::Next;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_millis(1500);
static ENROLL: Operation = Operation::without_api("agent enroll", Permission::EnrollAgents);
static WITHDRAW: Operation = Operation::without_api("agent withdraw", Permission::EnrollAgents);

/// Explains why a token cannot be used. `None` stands for an unknown token.
pub fn unusable_token(state: Option<TokenState>) -> ApiError {
    let why = match state {
        None => "is not known to this cluster",
        Some(TokenState::Revoked) => "has been revoked",
        Some(TokenState::UsedUp) => "has already enrolled its maximum number of agents",
        Some(TokenState::GroupDeleted) => "is for a group that has been deleted",
        Some(TokenState::Expired | TokenState::Active | TokenState::Unknown) => "has expired",
    };
    unauthorized(format!("the enrollment token {why}; create another one under Setup > Agent deployment"))
}

/// Returns the token with this secret, whatever its state. Unknown secrets are rate-limited per address.
pub async fn find_token(app: &App, secret: &Secret, address: Option<IpAddr>) -> Result<Token, ApiError> {
    let lookup = async { Ok(app.db.store()?.enrollment_token(secret).await?) };
    limit_failures(app, address, lookup).await?.ok_or_else(|| unusable_token(None))
}

/// Looks a token up, unless too many from this address were unknown.
pub(super) async fn limit_failures<T>(
    app: &App,
    address: Option<IpAddr>,
    lookup: impl Future<Output = Result<Option<T>, ApiError>>,
) -> Result<Option<T>, ApiError> {
    let client = address.map_or_else(String::new, |ip| ip.to_string());
    let count_attempt = || {
        app.token_limiter.start_attempt(&client, app.now()).map_err(|wait_s| {
            let text =
                format!("too many requests with an unknown token from this address; try again in {wait_s} s");
            ApiError::new(StatusCode::TOO_MANY_REQUESTS, text)
        })
    };
    // Attempts in progress do not count, because many machines behind one address may enroll at once.
    count_attempt()?;
    app.token_limiter.cancel_attempt(&client);
    let found = lookup.await?;
    if found.is_none() {
        count_attempt()?;
        tracing::warn!(address = client, "refused an unknown enrollment token");
    }
    Ok(found)
}

fn caller(app: &Arc<App>, token: u32, request: &SignedRequest, operation: &'static Operation) -> Caller {
    signer(app, format!("enrollment token {token}"), request, operation)
}

/// Returns the caller for a signed request that is authorized for one operation. `name` stands for it in the audit log.
pub(super) fn signer(
    app: &Arc<App>,
    name: String,
    request: &SignedRequest,
    operation: &'static Operation,
) -> Caller {
    let principal = Principal {
        name,
        auth_method: "token",
        address: request.address.map_or_else(String::new, |ip| ip.to_string()),
        access: Access::in_all_groups(&[operation.permission]).into(),
        token: None,
    };
    Caller { app: app.clone(), principal, operation }
}

/// Undoes an agent's own enrollment. The audit log names the token that enrolled it.
pub async fn withdraw(app: &Arc<App>, agent: &EnrolledAgent) -> Result<(), ApiError> {
    let command = WithdrawEnrollment(agent.identity.public_key);
    caller(app, agent.identity.token, &agent.request, &WITHDRAW).execute(&command).await.map(drop)
}

/// Enrolls the agent that sent `request`. The audit log names the token as the user.
pub async fn enroll(
    app: &Arc<App>,
    request: &SignedRequest,
    command: &EnrollAgent,
) -> Result<Identity, ApiError> {
    let token = find_token(app, &command.token, request.address).await?;
    let result = caller(app, token.id, request, &ENROLL).execute(command).await;
    result.and_then(|result| result.output.map_err(unusable_token)).inspect_err(|error| {
        tracing::warn!(token = token.id, address = ?request.address, why = error.message, "refused an enrollment");
    })
}

/// Returns the cluster's current keys for enrolled agents and, during a rotation, the next ones.
pub async fn agent_authorities(app: &App) -> Result<(Authority, Option<Authority>), ApiError> {
    let mut all = app.db.store()?.agent_authorities().await?.into_iter();
    let missing = || ApiError::unavailable("this cluster has no enrollment keys; create a token first");
    Ok((all.next().ok_or_else(missing)?, all.next()))
}

/// Makes this node's console and Tentacle server present the cluster's certificate to enrolled agents.
pub async fn install_endpoint_certificate(app: &App, authority: &Authority) -> Result<(), ApiError> {
    let (file, resolver) = (app.agent_endpoint_file.clone(), app.cert_resolver.clone());
    let bundle = authority.endpoint_bundle.clone();
    let install = move || -> std::io::Result<()> {
        if write_if_changed(&file, bundle.expose())? {
            resolver.reload();
        }
        Ok(())
    };
    let result = tokio::task::spawn_blocking(install).await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| {
        ApiError::internal(format!(
            "agents cannot connect to this node, because {} cannot be written: {error}; check its disk",
            app.agent_endpoint_file.display()
        ))
    })
}

/// Returns the cluster's keys, after creating them if they are missing. Returns `None` while they cannot be created
/// yet, in which case no agent is enrolled.
async fn load_or_create_authority(
    app: &App,
    generate: fn() -> Result<Authority, ApiError>,
) -> Result<Option<Authority>, ApiError> {
    let existing = app.db.store()?.agent_authority().await?;
    if existing.is_some() || !app.db.can_write() {
        return Ok(existing);
    }
    let new = &generate()?;
    app.db
        .write(|store, writer| async move { store.ensure_agent_authority(&writer, new).await })
        .await
        .map(Some)
}

/// Keeps this node's copy of the certificate in sync with the database. The keys are created before any
/// token needs them, so that the first token works on all nodes at once.
pub(crate) async fn copy_endpoint_certificate(app: &App, generate: fn() -> Result<Authority, ApiError>) {
    let mut task = app.essential_tasks.start("load the certificate for enrolled agents", SYNC_INTERVAL);
    let mut cache = app.tasks.cached();
    loop {
        let result = match cache.get(Box::pin(load_or_create_authority(app, generate))).await {
            Ok(Some(authority)) => install_endpoint_certificate(app, authority).await,
            Ok(None) => {
                cache.clear();
                Ok(())
            }
            Err(error) => Err(error),
        };
        task.finish_step(result.map(|()| Next::Interval)).await;
    }
}
