//! Retries reads that fail during a database failover, so that a page requested at that moment loads a second
//! later instead of showing an error. Writes are not retried here; they have their own rules
//! ([`Caller::execute`](crate::auth::Caller::execute)).

use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use std::time::Duration;
use tokio::time::Instant;

/// Time after which retries stop. It is below the CLI's response timeout of three seconds.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A response extension that marks a transient failure and holds its reason.
#[derive(Clone, Debug)]
pub(crate) struct TransientFailure(pub(crate) String);

pub(crate) async fn retry_reads(request: Request, next: Next) -> Response {
    if request.method() != Method::GET {
        return log_failure(next.run(request).await);
    }
    // A GET request has no body, so it can be rebuilt from its parts.
    let (parts, _) = request.into_parts();
    let deadline = Instant::now() + RETRY_TIMEOUT;
    let run = || next.clone().run(Request::from_parts(parts.clone(), Body::empty()));
    let mut response = run().await;
    while is_transient(&response) {
        let attempt = async {
            tokio::time::sleep(RETRY_INTERVAL).await;
            run().await
        };
        // At the deadline, return the last error instead of letting the client time out.
        let Ok(retried) = tokio::time::timeout_at(deadline, attempt).await else { break };
        response = retried;
    }
    log_failure(response)
}

fn is_transient(response: &Response) -> bool {
    response.extensions().get::<TransientFailure>().is_some()
}

/// Logs a transient failure once per request, not once per attempt.
fn log_failure(response: Response) -> Response {
    if let Some(TransientFailure(why)) = response.extensions().get() {
        tracing::warn!(%why, "database request failed");
    }
    response
}
