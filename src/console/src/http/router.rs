//! The routers of the TLS port and the local socket.

use crate::access::{password, require_permission, sign_in};
use crate::app::App;
use crate::error::ApiError;
use crate::health::healthz;
use crate::pages::{self, ErrorPage, edit, flash, settings};
use crate::{
    api, assets, certificate, check_form, cluster_admin, emergency, join, operations, purge, retention,
    retry, sse, update,
};
use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any, get, post};
use elpis_monitor::Permission::{self, Change, ChangeOwn, Read};
use std::sync::Arc;

/// Maximum size of a form, in bytes.
const MAX_FORM_BYTES: usize = 64 << 10;
/// Maximum size of an agent or module settings form, in bytes. Each text may be long and is sent with its
/// previous value.
const MAX_SETTINGS_FORM_BYTES: usize = 1 << 20;
/// Maximum size of the form with an update image's URL, in bytes.
const MAX_URL_FORM_BYTES: usize = 4096;

/// The route of a page or a form submission.
pub(crate) struct Page {
    /// The path, with parameter names in braces.
    pub(crate) path: &'static str,
    /// The operation's name in the audit log.
    pub(crate) operation: &'static str,
    permission: Permission,
    handler: fn() -> MethodRouter<Arc<App>>,
}

macro_rules! page {
    ($path:literal, $operation:literal, $needs:expr, $answers:expr) => {
        Page { path: $path, operation: $operation, permission: $needs, handler: || $answers }
    };
}

/// The GET routes of pages. Pages that only offer a change require write permission.
static PAGES: &[Page] = &[
    page!("/", "problem list", Read, get(pages::problems::show)),
    page!("/agents", "agent list", Read, get(pages::agents::list)),
    page!("/agents/change", "agent set many", Change, get(edit::agents)),
    page!("/agents/{key}", "agent show", Read, get(pages::agents::one)),
    page!("/agents/{key}/settings", "agent set", Change, get(edit::agent)),
    page!("/modules", "module list", Read, get(pages::modules::list)),
    page!("/modules/change", "module set many", Change, get(edit::modules)),
    page!("/modules/{id}", "module show", Read, get(pages::module::show)),
    page!("/modules/{id}/graph.svg", "module data", Read, get(pages::module_graph::download_svg)),
    page!("/modules/{id}/settings", "module set", Change, get(edit::module)),
    page!("/checks/add", "check add", Change, get(check_form::page)),
    page!("/events", "event list", Read, get(pages::events::list)),
    page!("/messages", "alert messages", Read, get(pages::notifications::show)),
    page!("/downtimes", "downtime list", Read, get(pages::downtimes::list)),
    page!("/downtimes/new", "downtime add", Change, get(pages::downtimes::form)),
    page!("/search", "search", Read, get(pages::search::show)),
    page!("/keys", "keys", Read, get(pages::search::keys)),
    page!("/settings", "settings", Read, get(settings::index)),
    page!("/settings/general", "settings show", Read, get(settings::general::show)),
    page!("/settings/alerts", "alert rules", Read, get(settings::alerts::show)),
    page!("/settings/compound", "alert compound set", Change, get(settings::alerts::compound)),
    page!("/settings/rule", "alert rule set", Change, get(settings::alerts::rule)),
    page!("/settings/way", "alert way set", Change, get(settings::alerts::channel)),
    page!("/settings/groups", "group list", Read, get(settings::groups::show)),
    page!("/settings/users", "user list", Read, get(settings::users::show)),
    page!("/settings/audit", "audit list", Read, get(settings::audit::show)),
    page!("/settings/keep", "database keep show", Read, get(retention::page)),
    page!("/settings/history", "history status", Read, get(settings::history::show)),
    page!("/account", "account", Read, get(password::page)),
    page!("/cluster", "cluster status", Read, get(pages::cluster::show)),
    page!("/live/cluster", "cluster status", Read, get(sse::cluster_stream)),
    page!("/cluster/keep", "database keep show", Read, get(retention::page)),
    page!("/cluster/jobs", "job list", Read, get(pages::jobs::show)),
    page!("/cluster/servers", "cluster servers", Read, get(pages::servers::show)),
    page!("/cluster/storage", "database show", Read, get(pages::storage::show)),
    page!("/cluster/backups", "settings show", Read, get(pages::backups::show)),
    page!("/cluster/orders", "cluster order", Change, get(cluster_admin::page)),
    page!("/cluster/accept", "cluster accept", Change, get(join::page)),
    page!("/cluster/certificate", "certificate show", Read, get(certificate::page)),
    page!("/cluster/certificate.pem", "certificate show", Read, get(certificate::download)),
    page!("/cluster/emergency", "emergency-login make", Change, get(emergency::page)),
    page!("/cluster/update", "update plan", Change, get(update::page)),
];

/// The POST routes of forms.
pub(crate) static FORMS: &[Page] = &[
    page!("/agents/change", "agent set many", Change, post(edit::set_agents)),
    page!(
        "/agents/{key}/settings",
        "agent set",
        Change,
        post(edit::set_agent).layer(DefaultBodyLimit::max(MAX_SETTINGS_FORM_BYTES))
    ),
    page!("/agents/{key}/delete", "agent delete", Change, post(edit::delete_agent)),
    page!("/modules/change", "module set many", Change, post(edit::set_modules)),
    page!(
        "/modules/{id}/settings",
        "module set",
        Change,
        post(edit::set_module).layer(DefaultBodyLimit::max(MAX_SETTINGS_FORM_BYTES))
    ),
    page!("/modules/{id}/run", "module run", Change, post(pages::module::run)),
    page!("/modules/{id}/delete", "module delete", Change, post(edit::delete_module)),
    page!("/checks/add", "check add", Change, post(check_form::submit)),
    page!("/undo", "undo", Change, post(flash::undo)),
    page!("/modules/{id}/alerts/mode", "alert mode", Change, post(pages::module_alerts::set_mode)),
    page!("/modules/{id}/alerts/force", "alert force", Change, post(pages::module_alerts::force)),
    page!("/problems/ack", "problem ack", Change, post(pages::problems::acknowledge)),
    page!("/problems/release", "problem release", Change, post(pages::problems::unacknowledge)),
    page!("/events/mark", "event mark", Change, post(pages::events::set_status)),
    page!("/messages/{id}/resend", "alert message resend", Change, post(pages::notifications::resend)),
    page!("/messages/{id}/dismiss", "alert message dismiss", Change, post(pages::notifications::dismiss)),
    page!("/downtimes/new", "downtime add", Change, post(pages::downtimes::submit)),
    page!("/downtimes/{id}/end", "downtime end", Change, post(pages::downtimes::end)),
    page!("/settings/alerts", "alert delivery set", Change, post(settings::alerts::submit)),
    page!("/settings/alerts/setup", "alert setup", Change, post(settings::alerts::setup)),
    page!("/settings/compound", "alert compound set", Change, post(settings::alerts::set_compound)),
    page!("/settings/rule", "alert rule set", Change, post(settings::alerts::set_rule)),
    page!("/settings/way", "alert way set", Change, post(settings::alerts::set_channel)),
    page!("/settings/general", "settings set", Change, post(settings::general::submit)),
    page!("/settings/groups", "group set", Change, post(settings::groups::submit)),
    page!("/settings/users", "user set", Change, post(settings::users::submit)),
    page!("/settings/keep", "database keep", Change, post(retention::submit)),
    page!("/settings/purge", "database purge", Change, post(purge::submit)),
    page!("/settings/history", "history set", Change, post(settings::history::submit)),
    page!("/settings/history/off", "history off", Change, post(settings::history::disable)),
    page!(
        "/settings/history/release-hold",
        "history release-hold",
        Change,
        post(settings::history::release_hold)
    ),
    page!("/account", "password", ChangeOwn, post(password::submit)),
    page!("/cluster/keep", "database keep", Change, post(retention::submit)),
    page!("/cluster/jobs/{name}/run", "job run", Change, post(pages::jobs::run)),
    page!("/cluster/backups", "settings set", Change, post(pages::backups::submit)),
    page!("/restore/resume", "backup resume", Change, post(pages::restore::resume)),
    page!("/cluster/backups/now", "job run", Change, post(pages::backups::now)),
    page!("/cluster/backups/test", "settings set", Change, post(pages::backups::test_destination)),
    page!("/cluster/orders", "cluster order", Change, post(cluster_admin::submit)),
    page!("/cluster/accept", "cluster accept", Change, post(join::submit)),
    page!(
        "/cluster/certificate",
        "certificate set",
        Change,
        post(certificate::submit).layer(DefaultBodyLimit::max(certificate::MAX_FORM_BYTES))
    ),
    page!("/cluster/certificate/own", "certificate remove", Change, post(certificate::submit_reset)),
    page!("/cluster/emergency", "emergency-login make", Change, post(emergency::submit)),
    page!(
        "/cluster/update/image",
        "update image",
        Change,
        post(update::submit_image).layer(DefaultBodyLimit::disable())
    ),
    page!(
        "/cluster/update/fetch",
        "update fetch",
        Change,
        post(update::submit_download).layer(DefaultBodyLimit::max(MAX_URL_FORM_BYTES))
    ),
    page!("/cluster/update/order", "update order", Change, post(update::submit_action)),
];

/// Builds the router for the CLI. The caller's role is determined by the socket on which the request arrives.
pub(crate) fn local(app: Arc<App>) -> Router {
    Router::new()
        .merge(operations::routes(&app, true))
        .route("/v1/status", require_permission(&app, "cluster status", Read, get(cluster_admin::status)))
        // Node daemon commands. Callers with write permission send them to the daemon directly, so this route
        // exists to give viewers a permission error.
        .route(
            "/v1/{*rest}",
            require_permission(
                &app,
                "node order",
                Change,
                get(api::not_found).post(api::not_found).put(api::not_found),
            ),
        )
        .route("/healthz", get(healthz))
        .route("/metrics", get(metrics))
        .fallback(api::not_found)
        .layer(middleware::from_fn(retry::retry_reads))
        .layer(middleware::from_fn_with_state(app.clone(), record_metrics))
        .with_state(app)
}

/// Builds the router for browsers and API clients over TLS.
pub(crate) fn web(app: Arc<App>) -> Router {
    let add = |router: Router<Arc<App>>, page: &'static Page| {
        router.route(page.path, require_permission(&app, page.operation, page.permission, (page.handler)()))
    };
    let pages = PAGES
        .iter()
        .chain(FORMS)
        .fold(Router::new(), add)
        .route("/sign-in", get(sign_in::sign_in_page).post(sign_in::sign_in))
        .route("/sign-out", post(sign_in::sign_out))
        .route("/p/{token}", get(pages::ack_link::show).post(pages::ack_link::acknowledge))
        .route("/theme", post(pages::set_theme))
        .route("/static/{name}", get(assets::serve))
        .route("/healthz", get(healthz))
        .route("/metrics", get(all_metrics))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES));
    Router::new()
        .merge(pages)
        .merge(operations::routes(&app, false))
        .route("/api/v1/session", get(sign_in::session))
        .route("/api/{*rest}", any(api::not_found))
        .fallback(page_not_found)
        .layer(middleware::from_fn_with_state(app.clone(), sign_in::auth_middleware))
        .layer(middleware::from_fn(retry::retry_reads))
        .layer(middleware::from_fn_with_state(app.clone(), record_metrics))
        .with_state(app)
}

async fn page_not_found() -> ErrorPage {
    ApiError::not_found("Page not found.").into()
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

async fn console_metrics(app: &App) -> String {
    let mut text =
        app.metrics.render(app.db.can_write(), app.live_streams(), app.cert_resolver.info().0.not_after);
    if let Some(undelivered) = app.db.undelivered(app.now()).await {
        let name = "elpis_console_undelivered_messages";
        text.push_str(&format!("# TYPE {name} gauge\n{name} {undelivered}\n"));
    }
    text
}

fn metrics_response(text: String) -> Response {
    ([(CONTENT_TYPE, "text/plain; version=0.0.4")], text).into_response()
}

async fn metrics(State(app): State<Arc<App>>) -> Response {
    metrics_response(console_metrics(&app).await)
}

/// Returns the console's metrics together with the node daemon's, because remote scrapers can reach only the
/// console.
async fn all_metrics(State(app): State<Arc<App>>) -> Response {
    let node = elpis_node_api::request_text(&app.node.socket, "/metrics").await;
    let node = node.inspect_err(|error| tracing::debug!(%error, "cannot read the node daemon's metrics"));
    let node_responds = u8::from(node.is_ok());
    let text = format!(
        "{}elpis_console_node_answers {node_responds}\n{}",
        console_metrics(&app).await,
        node.unwrap_or_default()
    );
    metrics_response(text)
}
