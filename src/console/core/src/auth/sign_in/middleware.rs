//! The authentication middleware of the TLS port.

use super::cookies::{self, SESSION_COOKIE};
use super::csrf::is_same_origin;
use super::{PASSKEY_CHALLENGE_PATH, SECOND_FACTOR_PATH, redirect};
use crate::app::App;
use crate::auth::remote_sessions::{RELAY_PATH, SOCKET_PATH, TICKETS_PATH, audit_refusal};
use crate::auth::sessions::{self, RequiredStep, SessionUser, constant_time_eq};
use crate::auth::{Principal, api_tokens, pandora_api, password, push_urls, share_links};
use crate::http::access_log::note_user;
use crate::http::error::ApiError;
use crate::http::serve::Peer;
use crate::ui::{ErrorPage, outage, url_encode};
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use std::sync::Arc;

/// Middleware that requires authentication for all but the public paths.
pub(crate) async fn auth_middleware(
    State(app): State<Arc<App>>,
    mut request: Request,
    next: Next,
) -> Response {
    match authenticate(&app, &mut request).await {
        Ok(()) => next.run(request).await,
        Err(rejection) => rejection,
    }
}

async fn authenticate(app: &App, request: &mut Request) -> Result<(), Response> {
    let target = Target::of(request);
    if pandora_api::resembles_path(&target.path) && !target.is_api() {
        // These errors are no pages, whose links would repeat the query.
        let error = match (target.path == pandora_api::PATH, is_same_origin(request.headers())) {
            (true, true) => return Ok(()),
            (true, false) => ApiError::new(StatusCode::FORBIDDEN, "cross-site requests are not allowed"),
            (false, _) => ApiError::not_found(format!("the Pandora FMS API is at {}", pandora_api::PATH)),
        };
        return Err(error.into_response());
    }
    // Identity providers post their responses from another site.
    if !target.is_read && !target.path.starts_with("/sso/") && !is_same_origin(request.headers()) {
        let error = ApiError::new(StatusCode::FORBIDDEN, "cross-site requests are not allowed");
        if target.path == TICKETS_PATH {
            let (user, peer) =
                (optional_user(app, request.headers()).await, request.extensions().get().copied());
            Box::pin(audit_refusal(app, user.as_ref(), peer, &error.message)).await;
        }
        return Err(target.reject(error));
    }
    if target.path == "/metrics" {
        return check_metrics_token(app, request.headers()).map_err(IntoResponse::into_response);
    }
    if is_public(&target.path) {
        return Ok(());
    }
    if let Some(principal) =
        api_tokens::authenticate(app, request).await.map_err(|error| target.reject(error))?
    {
        note_user(request.extensions(), || principal.label());
        request.extensions_mut().insert(principal);
        return Ok(());
    }
    let found = find_session(app, request.headers(), &target).await.map_err(|error| target.reject(error))?;
    let Some(user) = found else {
        let error =
            ApiError::new(StatusCode::UNAUTHORIZED, "authentication required; sign in with POST /sign-in");
        // A user who was slow to enter the second factor starts again.
        return Err(match target.path.as_str() {
            SECOND_FACTOR_PATH => redirect("/sign-in"),
            _ => target.redirect_or(error, "/sign-in"),
        });
    };
    if !user.is_pending() {
        note_user(request.extensions(), || user.name.clone());
    }
    if let Some(rejection) = restrict(&user, &target) {
        return Err(rejection);
    }
    let given = request.headers().get("x-csrf-token").and_then(|value| value.to_str().ok()).unwrap_or("");
    if target.is_api() && !target.is_read && !user.token.is_valid_csrf(given) {
        let text = "send the X-CSRF-Token header with the token from GET /api/v1/session";
        return Err(ApiError::new(StatusCode::FORBIDDEN, text).into_response());
    }
    // Without a principal, a pending session fails every permission check.
    if !user.is_pending() {
        if !target.is_stream() && !request.headers().contains_key("x-live") {
            sessions::record_activity(app, &user);
        }
        let address = request.extensions().get::<Peer>().and_then(|peer| peer.0);
        request.extensions_mut().insert(Principal {
            name: user.name.clone(),
            auth_method: if target.is_api() { "api" } else { "page" },
            address: address.map_or_else(String::new, |ip| ip.to_string()),
            access: user.access.clone(),
            token: None,
        });
    }
    request.extensions_mut().insert(user);
    Ok(())
}

/// What a request asks for.
struct Target {
    path: String,
    path_and_query: String,
    is_read: bool,
}

impl Target {
    fn of(request: &Request) -> Target {
        Target {
            path: request.uri().path().to_owned(),
            path_and_query: request.uri().path_and_query().map_or("/", |both| both.as_str()).to_owned(),
            is_read: matches!(*request.method(), Method::GET | Method::HEAD),
        }
    }

    fn is_api(&self) -> bool {
        self.path.starts_with("/api/")
    }

    fn is_stream(&self) -> bool {
        self.path.starts_with("/live/")
    }

    fn reject(&self, error: ApiError) -> Response {
        if self.is_api() { error.into_response() } else { ErrorPage(error).into_response() }
    }

    /// Sends the visitor of a page to `path`, which leads back afterwards. Other requests get `error`.
    fn redirect_or(&self, error: ApiError, path: &str) -> Response {
        match self.is_api() || self.is_stream() || !self.is_read {
            true => error.into_response(),
            false => redirect(&format!("{path}?next={}", url_encode(&self.path_and_query))),
        }
    }
}

fn is_public(path: &str) -> bool {
    [
        "/static/",
        "/status/",
        "/p/",
        "/manual/",
        "/agent/",
        "/poller/",
        "/sso/",
        push_urls::PATH_PREFIX,
        share_links::PATH_PREFIX,
    ]
    .iter()
    .any(|prefix| path.starts_with(prefix))
        || matches!(path, "/manual" | "/sign-in" | "/healthz" | "/theme" | "/dismiss" | outage::NOTICE_PATH)
        || matches!(path, SOCKET_PATH | RELAY_PATH)
}

fn check_metrics_token(app: &App, headers: &HeaderMap) -> Result<(), ApiError> {
    let given = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()).unwrap_or("");
    let token = given.strip_prefix("Bearer ").unwrap_or("");
    match constant_time_eq(token.as_bytes(), app.metrics_token.as_bytes()) && !token.is_empty() {
        true => Ok(()),
        false => Err(ApiError::new(
            StatusCode::UNAUTHORIZED,
            "send `Authorization: Bearer TOKEN`; administrators find the token on this node's Account page",
        )),
    }
}

async fn find_session(
    app: &App,
    headers: &HeaderMap,
    target: &Target,
) -> Result<Option<SessionUser>, ApiError> {
    if !target.is_read && !target.is_api() {
        app.health.check_responsive()?;
    }
    match cookies::token(headers, SESSION_COOKIE) {
        Some(token) if target.is_read => sessions::find(app, token).await,
        // Bypass the cache for writes: it may still hold a session that has ended.
        Some(token) => sessions::find_uncached(app, token).await,
        None => Ok(None),
    }
}

/// Returns the rejection if the user has to take another step first.
fn restrict(user: &SessionUser, target: &Target) -> Option<Response> {
    let path = target.path.as_str();
    let message = match user.required_step? {
        RequiredStep::EnterSecondFactor => {
            let text = "a second factor is required: finish signing in with a browser, or use an API token";
            let is_allowed = matches!(path, SECOND_FACTOR_PATH | PASSKEY_CHALLENGE_PATH | "/sign-out");
            return (!is_allowed).then(|| {
                target.redirect_or(ApiError::new(StatusCode::UNAUTHORIZED, text), SECOND_FACTOR_PATH)
            });
        }
        _ if password::is_allowed_before_change(path) => return None,
        RequiredStep::AddSecondFactor if path.starts_with("/account/factors/") => return None,
        RequiredStep::AddSecondFactor => {
            "your role requires a second factor; add one on the console's Account page"
        }
        RequiredStep::ChangeGeneratedPassword => password::MUST_CHANGE_MESSAGE,
        RequiredStep::ChangeExpiredPassword => {
            "your password has expired and must be changed first: use POST /api/v1/password, or the console's \
             Account page"
        }
    };
    Some(match target.is_api() || target.is_stream() {
        true => ApiError::new(StatusCode::FORBIDDEN, message).into_response(),
        false => redirect("/account"),
    })
}

/// Returns the signed-in user for a response that does not require one.
pub(crate) async fn optional_user(app: &App, headers: &HeaderMap) -> Option<SessionUser> {
    let user = sessions::find_promptly(app, cookies::token(headers, SESSION_COOKIE)?).await;
    user.filter(|user| !user.is_pending())
}

/// Like [`optional_user`], but avoids the database. The session may have ended, so this must not decide access.
pub(crate) async fn last_known_user(app: &App, headers: &HeaderMap) -> Option<SessionUser> {
    match sessions::last_known(app, &cookies::token(headers, SESSION_COOKIE)?) {
        Some(user) => Some(user),
        None => optional_user(app, headers).await,
    }
}
