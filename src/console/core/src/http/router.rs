//! The routers of the TLS port and the local socket, built from the features.

use super::error::ApiError;
use super::json::{MAX_BODY_BYTES, not_found, rejection_as_json};
use super::routing::{get, post};
use super::{access_log, api_rate_limit, language, retry, security_headers};
use crate::app::App;
use crate::auth::{require_permission, sign_in};
use crate::compat;
use crate::feature::Page;
use crate::health::healthz;
use crate::lookup::accept_names;
use crate::ui::{ErrorPage, assets, dismiss, error_page, outage, set_theme};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use elpis_node_api::Exposition;
use std::sync::Arc;

/// Maximum size of a form, in bytes.
pub(crate) const MAX_FORM_BYTES: usize = 64 << 10;

/// Builds the API routes. If `local` is set, includes the operations that are restricted to the local socket.
fn api_routes(app: &Arc<App>, local: bool) -> Router<Arc<App>> {
    let operations = app.features.iter().flat_map(|feature| feature.operations);
    let mut router = Router::new();
    for operation in operations.filter(|operation| local || !operation.local) {
        for path in compat::all_paths(operation.path) {
            router = router.route(
                path,
                require_permission(app, operation, &[], accept_names(app, path, operation.handler)),
            );
        }
    }
    router.layer(DefaultBodyLimit::max(MAX_BODY_BYTES)).layer(middleware::map_response(rejection_as_json))
}

fn page_routes(app: &Arc<App>, pages: impl Iterator<Item = &'static Page>) -> Router<Arc<App>> {
    let mut router = Router::new();
    for page in pages {
        for path in compat::all_paths(page.path) {
            router = router.route(
                path,
                require_permission(app, page.operation, page.actions, accept_names(app, path, page.handler)),
            );
        }
    }
    router
}

/// Builds the router for the CLI. The caller's role is determined by the socket on which the request arrives.
pub(crate) fn local(app: Arc<App>) -> Router {
    Router::new()
        .merge(api_routes(&app, true))
        .merge(page_routes(&app, app.features.iter().flat_map(|feature| feature.local_routes)))
        .route("/healthz", get(healthz))
        .route("/metrics", get(metrics))
        .fallback(not_found)
        .layer(middleware::from_fn(retry::retry_reads))
        .layer(middleware::from_fn_with_state(app.clone(), record_metrics))
        .with_state(app)
}

/// Builds the router for browsers and API clients over TLS.
pub(crate) fn web(app: Arc<App>) -> Router {
    let pages = app.features.iter().flat_map(|feature| feature.all_pages().chain(feature.all_forms()));
    let pages = app
        .features
        .iter()
        .map(|feature| (feature.public_routes)())
        .fold(page_routes(&app, pages).method_not_allowed_fallback(method_not_allowed), Router::merge)
        .merge(sign_in::routes())
        .route("/theme", post(set_theme))
        .route("/localize", post(language::localize_text))
        .route("/dismiss", post(dismiss::dismiss))
        .route(outage::NOTICE_PATH, get(outage::notice))
        .route("/static/{name}", get(assets::serve))
        .route("/healthz", get(healthz))
        .route("/metrics", get(all_metrics))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES));
    let routes = Router::new()
        .merge(pages)
        .merge(api_routes(&app, false))
        .route("/api/v1/session", get(sign_in::session))
        .route("/api/{*rest}", any(not_found))
        .fallback(page_not_found)
        .layer(middleware::from_fn_with_state(app.clone(), language::apply))
        .layer(middleware::from_fn_with_state(app.clone(), api_rate_limit::enforce))
        .layer(middleware::from_fn_with_state(app.clone(), sign_in::auth_middleware))
        .layer(middleware::from_fn_with_state(app.clone(), error_page::render_errors))
        .layer(middleware::from_fn(retry::retry_reads));
    for_tls_port(app, routes)
}

/// Adds what every TLS port has: metrics, security headers and the access log.
pub fn for_tls_port(app: Arc<App>, routes: Router<Arc<App>>) -> Router {
    routes
        .layer(middleware::from_fn_with_state(app.clone(), record_metrics))
        .layer(middleware::from_fn_with_state(app.clone(), security_headers::add))
        .layer(middleware::from_fn_with_state(app.clone(), access_log::record))
        .with_state(app)
}

async fn page_not_found() -> ErrorPage {
    ApiError::not_found("Page not found.").into()
}

async fn method_not_allowed() -> ErrorPage {
    let text = "This page cannot be opened directly. Go back to its form and submit it again.";
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, text).into()
}

/// Middleware that records each response's status and latency.
async fn record_metrics(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let started = tokio::time::Instant::now();
    let mut response = next.run(request).await;
    let elapsed = started.elapsed();
    app.metrics.record_response(response.status().as_u16(), elapsed);
    if let Ok(value) = format!("app;dur={:.1}", elapsed.as_secs_f64() * 1000.0).parse() {
        response.headers_mut().insert("server-timing", value);
    }
    response
}

async fn console_metrics(app: &App) -> Exposition {
    let mut metrics = Exposition::new("elpis_console_");
    app.metrics.add_to(&mut metrics);
    metrics
        .gauge("writable", "Whether the console can write to the database.")
        .set(u8::from(app.db.can_write()));
    metrics.gauge("live_streams", "Open streams of live updates.").set(app.live_streams());
    metrics
        .gauge("certificate_ends_seconds", "Expiry of the console's certificate, as a Unix time.")
        .set(app.cert_resolver.info().0.not_after);
    app.remote.add_metrics(&mut metrics);
    if let Some(undelivered) = app.db.undelivered(app.now()).await {
        metrics.gauge("undelivered_messages", "Notifications that could not be delivered.").set(undelivered);
    }
    metrics
}

fn metrics_response(text: String) -> Response {
    ([(CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

async fn metrics(State(app): State<Arc<App>>) -> Response {
    metrics_response(console_metrics(&app).await.to_string())
}

/// Returns the console's metrics together with the node daemon's, because remote scrapers can reach only the
/// console.
async fn all_metrics(State(app): State<Arc<App>>) -> Response {
    let node = elpis_node_api::request_text(&app.node.socket, "/metrics").await;
    let node = node.inspect_err(|error| tracing::debug!(%error, "cannot read the node daemon's metrics"));
    let mut metrics = console_metrics(&app).await;
    metrics.gauge("node_answers", "Whether the node daemon responds.").set(u8::from(node.is_ok()));
    metrics_response(format!("{metrics}{}", node.unwrap_or_default()))
}
