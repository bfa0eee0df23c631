//! HTTP responses and errors.

use crate::bootstrap::JoinError;
use crate::daemon::registry::Unwanted;
use crate::raft_node::NodeError;
use bytes::Bytes;
use elpis_node_api::{Refusal, VERSION};
use http_body_util::{BodyExt, Full, combinators::BoxBody};
use hyper::header::CONTENT_TYPE;
use hyper::{Response, StatusCode};
use serde::Serialize;
use std::convert::Infallible;

pub(super) type Body = BoxBody<Bytes, Infallible>;

/// An error response: status code and message.
#[derive(Debug)]
pub(crate) struct No(pub(crate) StatusCode, pub(crate) String);

impl No {
    pub(crate) fn bad(why: impl Into<String>) -> No {
        No(StatusCode::BAD_REQUEST, why.into())
    }

    pub(crate) fn no_cluster() -> No {
        let why = "this node is not part of a cluster yet; run `elpis cluster init` or `elpis join` on it";
        No(StatusCode::SERVICE_UNAVAILABLE, why.to_owned())
    }
}

impl From<Unwanted> for No {
    fn from(why: Unwanted) -> No {
        let status = match why {
            // On this socket, 409 always means that the process must exit.
            Unwanted::Superseded(_) => StatusCode::CONFLICT,
            Unwanted::NoRole(_) => StatusCode::FORBIDDEN,
            Unwanted::Unknown(_) | Unwanted::Disk(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        No(status, why.to_string())
    }
}

impl From<NodeError> for No {
    fn from(error: NodeError) -> No {
        let status = match &error {
            NodeError::Refused(_) | NodeError::HasCluster(_) => StatusCode::UNPROCESSABLE_ENTITY,
            NodeError::NoLeader | NodeError::NoCluster => StatusCode::SERVICE_UNAVAILABLE,
            // The request may have taken effect. It must not be retried, on any node, until an operator has
            // checked.
            NodeError::OutcomeUnknown(_) => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        No(status, error.to_string())
    }
}

impl From<JoinError> for No {
    fn from(error: JoinError) -> No {
        match error {
            JoinError::Node(error) => error.into(),
            error @ (JoinError::Words(_) | JoinError::Refused(_)) => {
                No(StatusCode::UNPROCESSABLE_ENTITY, error.to_string())
            }
            error => No(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        }
    }
}

/// Builds a JSON response.
pub(super) fn json(value: &impl Serialize) -> Result<Response<Body>, No> {
    let body = serde_json::to_vec(value).map_err(|error| {
        No(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot serialize the response: {error}"))
    })?;
    Ok(of(StatusCode::OK, "application/json", body))
}

/// Builds a plain-text response for users and metrics collectors.
pub(super) fn text(body: String) -> Response<Body> {
    of(StatusCode::OK, "text/plain; version=0.0.4", body.into_bytes())
}

/// Builds the JSON response for an error.
pub(super) fn refuse(No(status, error): No) -> Response<Body> {
    let body = serde_json::to_vec(&Refusal { version: VERSION, error }).unwrap_or_default();
    of(status, "application/json", body)
}

fn of(status: StatusCode, kind: &'static str, body: Vec<u8>) -> Response<Body> {
    let mut response = Response::new(Full::new(Bytes::from(body)).boxed());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, hyper::header::HeaderValue::from_static(kind));
    response
}
