//! Checks on the body of an authorized request, before its handler reads it: the media type, and how many large bodies
//! are in memory at once.

use super::error::ApiError;
use super::operation::Operation;
use axum::BoxError;
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use futures_util::{StreamExt, stream};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

/// Maximum number of requests with a large body that are handled at once.
pub(crate) const MAX_LARGE_BODIES: usize = 4;
/// The size above which a body is large, in bytes. So is a body of unknown size.
const LARGE_BODY_BYTES: u64 = 64 << 10;
/// How long a large body waits for its turn.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a large body may take to arrive, so that a stalled client does not block the others.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns whether the API reads a body of this media type as JSON. That includes a missing type and the form type,
/// which `curl -d` and other clients send by default.
fn is_read_as_json(content_type: Option<&HeaderValue>) -> bool {
    let Some(content_type) = content_type else { return true };
    let media_type = content_type.to_str().unwrap_or_default().split(';').next().unwrap_or_default();
    media_type.trim().to_ascii_lowercase().strip_prefix("application/").is_some_and(|subtype| {
        matches!(subtype, "json" | "x-www-form-urlencoded") || subtype.ends_with("+json")
    })
}

/// Checks a request's body. For a large one, returns a permit to hold until the handler has finished.
pub(super) async fn admit<'a>(
    permits: &'a Semaphore,
    operation: &Operation,
    request: &mut Request,
) -> Result<Option<SemaphorePermit<'a>>, ApiError> {
    let max_size = request.body().size_hint().upper();
    // A file is passed on as it arrives, whatever its type.
    if max_size == Some(0) || operation.types.has_binary_body {
        return Ok(None);
    }
    if request.uri().path().starts_with("/api/") && !is_read_as_json(request.headers().get(CONTENT_TYPE)) {
        let text = "the request body must be JSON; send it with `Content-Type: application/json`";
        return Err(ApiError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text));
    }
    if max_size.is_some_and(|size| size <= LARGE_BODY_BYTES) {
        return Ok(None);
    }
    let Ok(Ok(permit)) = tokio::time::timeout(QUEUE_TIMEOUT, permits.acquire()).await else {
        return Err(ApiError::too_many_requests(
            "this node is handling too many large requests",
            QUEUE_TIMEOUT,
        ));
    };
    let body = std::mem::take(request.body_mut());
    *request.body_mut() = with_deadline(body, Instant::now() + RECEIVE_TIMEOUT);
    Ok(Some(permit))
}

/// Returns a body that fails if it has not arrived completely at the deadline.
fn with_deadline(body: Body, deadline: Instant) -> Body {
    Body::from_stream(
        stream::try_unfold(body.into_data_stream(), move |mut chunks| async move {
            let next = tokio::time::timeout_at(deadline, chunks.next()).await;
            let chunk = next.map_err(|_| "the request body arrived too slowly")?.transpose()?;
            Ok::<_, BoxError>(chunk.map(|chunk| (chunk, chunks)))
        })
        .fuse(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stalled_body_fails_at_the_deadline() {
        let stalled = Body::from_stream(stream::pending::<Result<Vec<u8>, BoxError>>());
        let error = axum::body::to_bytes(with_deadline(stalled, Instant::now()), 10).await.unwrap_err();
        assert!(error.to_string().contains("too slowly"), "{error}");
    }
}
