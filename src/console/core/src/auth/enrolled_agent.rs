//! Authentication of agents' HTTPS requests by their signature.

use crate::app::App;
use crate::http::error::ApiError;
use crate::http::serve::Peer;
use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use axum::http::header::AUTHORIZATION;
use elpis_agent_protocol::PublicKey;
use elpis_store::enrollment::Identity;
use elpis_store::{CommitError, Scope, ScopedStore, Store, Writer};
use http_body_util::BodyExt;
use serde::de::DeserializeOwned;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Maximum size of a JSON request, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 64 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes that all unverified request bodies may occupy together.
static BODY_BUDGET: Semaphore = Semaphore::const_new(64 << 20);

/// A request with a valid signature, by a key that need not be enrolled.
pub struct SignedRequest {
    pub key: PublicKey,
    pub address: Option<IpAddr>,
    pub body: Vec<u8>,
}

pub(super) fn unauthorized(message: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, message)
}

async fn read_body(mut body: Body, max_bytes: usize) -> Result<Vec<u8>, ApiError> {
    let (mut bytes, mut permits) = (Vec::new(), Vec::new());
    while let Some(frame) = body.frame().await {
        // Not status 400, after which the agent would discard a valid report.
        let frame =
            frame.map_err(|error| ApiError::unavailable(format!("cannot read the request: {error}")))?;
        let Some(data) = frame.data_ref() else { continue };
        if bytes.len() + data.len() > max_bytes {
            let text = format!("the request is larger than {max_bytes} bytes; send fewer or smaller modules");
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        let permit = BODY_BUDGET
            .try_acquire_many(u32::try_from(data.len()).unwrap_or(u32::MAX))
            .map_err(|_| ApiError::unavailable("this node is receiving too many reports; try again later"))?;
        match permits.first_mut() {
            None => permits.push(permit),
            Some(first) => first.merge(permit),
        }
        bytes.extend_from_slice(data);
    }
    Ok(bytes)
}

impl SignedRequest {
    /// Reads a body of at most `max_bytes` and verifies the request's signature.
    pub async fn read(request: Request, max_bytes: usize) -> Result<SignedRequest, ApiError> {
        let (parts, body) = request.into_parts();
        let header = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let header = header
            .ok_or_else(|| unauthorized("the request is not signed; this address is for elpis-agent"))?;
        let body = tokio::time::timeout(BODY_TIMEOUT, read_body(body, max_bytes))
            .await
            .map_err(|_| ApiError::unavailable("the request arrived too slowly; try again later"))??;
        let key =
            elpis_agent_protocol::request::verify(header, parts.method.as_str(), parts.uri.path(), &body)
                .map_err(|error| unauthorized(format!("cannot authenticate the request: {error}")))?;
        Ok(SignedRequest { key, address: parts.extensions.get::<Peer>().and_then(|peer| peer.0), body })
    }

    /// Parses the body as JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        serde_json::from_slice(&self.body)
            .map_err(|error| ApiError::bad_request(format!("the request body is invalid: {error}")))
    }
}

/// A request from an agent with an active identity. As an extractor, it must be a handler's last argument.
pub struct EnrolledAgent {
    pub identity: Identity,
    pub request: SignedRequest,
    store: Store,
}

impl FromRequest<Arc<App>> for EnrolledAgent {
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &Arc<App>) -> Result<EnrolledAgent, ApiError> {
        EnrolledAgent::authenticate(app, request, MAX_MESSAGE_BYTES).await
    }
}

impl EnrolledAgent {
    /// Authenticates a request whose body has at most `max_bytes`.
    pub async fn authenticate(
        app: &App,
        request: Request,
        max_bytes: usize,
    ) -> Result<EnrolledAgent, ApiError> {
        let request = SignedRequest::read(request, max_bytes).await?;
        let store = app.db.store()?;
        match store.identity_by_key(&request.key).await? {
            Some(identity) if !identity.is_revoked => Ok(EnrolledAgent { identity, request, store }),
            Some(identity) => {
                super::revoked_agents::report_request(app, &identity.name, request.address).await;
                Err(unauthorized(format!(
                    "the identity of agent {:?} has been revoked; enroll it again with a command from Setup > Agent deployment",
                    identity.name
                )))
            }
            None => Err(unauthorized(
                "this agent's key is not enrolled in this cluster; enroll it with a command from Setup > Agent deployment",
            )),
        }
    }

    /// Returns the store for reading. The handler must limit its response to this agent's own data.
    pub fn store(&self) -> ScopedStore {
        ScopedStore::new(self.store.clone(), Scope::All, Scope::All)
    }

    /// Runs an idempotent write of this agent's own state, without an audit log entry.
    pub async fn write<T, F>(&self, app: &App, work: impl Fn(Store, Writer) -> F) -> Result<T, ApiError>
    where
        F: Future<Output = Result<T, CommitError>>,
    {
        app.db.write(work).await
    }
}
