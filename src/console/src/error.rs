//! The error type of request handlers.

use crate::retry::Passing;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use elpis_node_api::{LinkError, Refusal, VERSION};
use elpis_store::StoreError;

/// An HTTP status and a message that says what happened, why, and what to do.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
    /// Whether the same request may succeed if it is retried shortly.
    pub(crate) passing: bool,
}

impl Refused {
    pub(crate) fn new(status: StatusCode, text: impl Into<String>) -> Refused {
        Refused { status, text: text.into(), passing: false }
    }
    pub(crate) fn bad(text: impl Into<String>) -> Refused {
        Refused::new(StatusCode::BAD_REQUEST, text)
    }
    pub(crate) fn missing(text: impl Into<String>) -> Refused {
        Refused::new(StatusCode::NOT_FOUND, text)
    }
    pub(crate) fn unavailable(text: impl Into<String>) -> Refused {
        Refused::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }
    pub(crate) fn internal(text: impl Into<String>) -> Refused {
        Refused::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }
}

impl From<StoreError> for Refused {
    fn from(error: StoreError) -> Refused {
        match &error {
            StoreError::NotFound(_) => Refused::missing(error.to_string()),
            StoreError::Invalid(_) => Refused::bad(error.to_string()),
            StoreError::Taken(_) => Refused::new(StatusCode::CONFLICT, error.to_string()),
            error if error.is_passing() => {
                Refused { passing: true, ..Refused::unavailable(error.to_string()) }
            }
            _ => {
                tracing::warn!(%error, "database request failed");
                Refused::unavailable(error.to_string())
            }
        }
    }
}

impl From<LinkError> for Refused {
    fn from(error: LinkError) -> Refused {
        Refused::unavailable(error.to_string())
    }
}

impl Refused {
    /// Marks the response as a transient failure, if it is one, so that [`retry`](crate::retry) repeats the
    /// request.
    pub(crate) fn mark(&self, mut response: Response) -> Response {
        if self.passing {
            response.extensions_mut().insert(Passing(self.text.clone()));
        }
        response
    }
}

/// Renders the error as JSON for API clients.
impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let refusal = Refusal { version: VERSION, error: self.text.clone() };
        let body = serde_json::to_string(&refusal).unwrap_or_default();
        self.mark((self.status, [(CONTENT_TYPE, "application/json")], body).into_response())
    }
}
