//! Query-string extractor that reports invalid input in the console's own error format, as a page or as JSON.

use super::error::ApiError;
use crate::ui::ErrorPage;
use axum::extract::{FromRequestParts, Query as Plain};
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use serde::de::DeserializeOwned;

/// A replacement for axum's `Query` extractor.
#[derive(Debug)]
pub struct Query<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Query<T>, Response> {
        match Plain::<T>::from_request_parts(parts, state).await {
            Ok(Plain(query)) => Ok(Query(query)),
            Err(error) => {
                let why = error.body_text();
                let why = why.strip_prefix("Failed to deserialize query string: ").unwrap_or(&why);
                let text = format!("invalid query string: {why}; correct it or remove it from the URL");
                Err(error_response(parts.uri.path(), ApiError::bad_request(text)))
            }
        }
    }
}

/// Renders an error as JSON for API paths and as an HTML page otherwise.
pub(crate) fn error_response(path: &str, error: ApiError) -> Response {
    match path.starts_with("/api/") || path.starts_with("/v1/") {
        true => error.into_response(),
        false => ErrorPage(error).into_response(),
    }
}
