//! Limits that apply to every authorized request: only known parameters, an acceptable body, a timeout for reads, and
//! no blocking of the runtime.
//!
//! When a client disconnects, hyper drops the handler's future, which also cancels the database query of a
//! read. That can only happen at an `await`, so a loop that parses many documents yields after each.

use super::error::ApiError;
use super::operation::{Operation, ParamLocation};
use super::query::error_response;
use super::request_body;
use crate::app::App;
use axum::extract::{Query, Request};
use axum::http::{Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::Response;
use elpis_store::Store;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};

/// Timeout for a whole read request. Each database query also has its own timeout; writes have only those.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// Browser libraries append this parameter to bypass caches.
const CACHE_BUSTER: &str = "_";
/// The operation whose query parameters are module settings, which its handler validates.
const OPERATION_WITH_SETTINGS: &str = "module try";
/// Paging parameter names that other APIs use.
const PAGING_PARAMETERS: [&str; 12] = [
    "offset",
    "page",
    "skip",
    "start",
    "cursor",
    "after",
    "limit",
    "count",
    "size",
    "per_page",
    "page_size",
    "pagesize",
];

/// Runs an operation's handler within these limits.
pub(crate) async fn run(app: &App, operation: &Operation, mut request: Request, next: Next) -> Response {
    let uri = request.uri().clone();
    if let Err(error) = check_parameters(operation, &uri) {
        return error_response(uri.path(), error);
    }
    let _large_body = match request_body::admit(&app.large_body_permits, operation, &mut request).await {
        Ok(permit) => permit,
        Err(error) => return error_response(uri.path(), error),
    };
    let is_read = request.method() == Method::GET;
    limit(next.run(request), is_read).await.unwrap_or_else(|error| error_response(uri.path(), error))
}

/// Runs a handler without blocking the runtime, and stops a read that takes too long.
pub(crate) async fn limit<F: Future>(handler: F, is_read: bool) -> Result<F::Output, ApiError> {
    let handler = without_blocking(handler);
    if !is_read {
        return Ok(handler.await);
    }
    tokio::time::timeout(READ_TIMEOUT, Store::cancel_queries_on_drop(handler)).await.map_err(|_| {
        let seconds = READ_TIMEOUT.as_secs();
        let text =
            format!("the request was stopped after {seconds} s; request a shorter time range or fewer rows");
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })
}

/// Hands the worker thread's other tasks to another thread during each poll, because a handler may spend a second sorting or
/// serializing a long list.
async fn without_blocking<F: Future>(handler: F) -> F::Output {
    if Handle::current().runtime_flavor() != RuntimeFlavor::MultiThread {
        return handler.await;
    }
    let mut handler = std::pin::pin!(handler);
    std::future::poll_fn(|context| tokio::task::block_in_place(|| handler.as_mut().poll(context))).await
}

/// Rejects unknown API query parameters. If they were ignored, a script would mistake the result for filtered
/// or paged.
fn check_parameters(operation: &Operation, uri: &Uri) -> Result<(), ApiError> {
    if uri.query().is_none() || !uri.path().starts_with("/api/") || operation.name == OPERATION_WITH_SETTINGS
    {
        return Ok(());
    }
    let fields = operation.fields();
    let known: Vec<&str> = fields
        .iter()
        .filter(|field| field.location == ParamLocation::Query)
        .map(|field| field.name)
        .collect();
    let Query(given) = Query::<Vec<(String, String)>>::try_from_uri(uri)
        .map_err(|error| ApiError::bad_request(error.body_text()))?;
    let Some((unknown, _)) =
        given.iter().find(|(name, _)| name != CACHE_BUSTER && !known.contains(&name.as_str()))
    else {
        return Ok(());
    };
    let paging = match PAGING_PARAMETERS.contains(&unknown.to_lowercase().as_str())
        && operation.method == "GET"
    {
        true => paging_advice(&known),
        false
            if fields.iter().any(|field| field.name == unknown && field.location != ParamLocation::Path) =>
        {
            " Send it in the request body."
        }
        false => "",
    };
    let supported = match known.is_empty() {
        true => "This route has no query parameters".to_owned(),
        false => format!("Supported: {}", known.join(", ")),
    };
    let unknown: String = unknown.chars().take(60).collect();
    Err(ApiError::bad_request(format!("unknown query parameter {unknown:?}.{paging} {supported}")))
}

fn paging_advice(known: &[&str]) -> &'static str {
    match ["offset", "before", "limit"].map(|name| known.contains(&name)) {
        [true, ..] => " For the next page, use limit and offset.",
        [_, true, _] => " For the next page, use limit, and before with the id of the last row.",
        [_, _, true] => " For the next page, use limit, and to with the timestamp of the last row.",
        _ => " The response is not paged.",
    }
}
