//! Chooses the language of a response: the user's setting, or else the browser's preference.

use crate::app::App;
use crate::auth::sign_in::last_known_user;
use crate::auth::{SessionUser, pandora_api, push_urls, remote_sessions};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT_LANGUAGE, CONTENT_LANGUAGE, CONTENT_TYPE, VARY};
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::Response;
use elpis_i18n::{Language, localize};
use futures_util::{StreamExt, stream};
use std::sync::Arc;

/// Returns whether programs read the responses for a path, which are therefore the same for everybody.
fn is_for_programs(path: &str) -> bool {
    ["/api/", "/agent/", "/poller/", "/static/", push_urls::PATH_PREFIX]
        .iter()
        .any(|prefix| path.starts_with(prefix))
        || ["/healthz", "/metrics", pandora_api::PATH, remote_sessions::RELAY_PATH].contains(&path)
}

/// Returns the language of the page at `path`.
pub(crate) fn choose(path: &str, user: Option<&SessionUser>, headers: &HeaderMap) -> Language {
    if is_for_programs(path) {
        return Language::ENGLISH;
    }
    let accepted = headers.get(ACCEPT_LANGUAGE).and_then(|value| value.to_str().ok()).unwrap_or_default();
    user.and_then(|user| user.language).unwrap_or_else(|| Language::negotiate(accepted))
}

/// Declares a response's language, unless its handler has done so.
pub(crate) fn declare(language: Language, headers: &mut HeaderMap) {
    const DEPENDS_ON: &str = "Accept-Language, Cookie";
    if let Ok(code) = HeaderValue::from_str(language.code()) {
        headers.entry(CONTENT_LANGUAGE).or_insert(code);
    }
    if !headers.get_all(VARY).iter().any(|value| value == DEPENDS_ON) {
        headers.append(VARY, HeaderValue::from_static(DEPENDS_ON));
    }
}

/// Middleware that runs a handler in the viewer's language, and adds that language to the request's extensions. It
/// follows the authentication.
pub(crate) async fn apply(State(app): State<Arc<App>>, mut request: Request, next: Next) -> Response {
    if is_for_programs(request.uri().path()) {
        return next.run(request).await;
    }
    let (path, headers) = (request.uri().path(), request.headers());
    let signed_in = request.extensions().get::<SessionUser>();
    let language = match signed_in {
        Some(user) => choose(path, Some(user), headers),
        None => choose(path, last_known_user(&app, headers).await.as_ref(), headers),
    };
    request.extensions_mut().insert(language);
    if request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair == "format=csv")) {
        return next.run(request).await;
    }
    let mut response = language.scope(next.run(request)).await;
    declare(language, response.headers_mut());
    match response.headers().get(CONTENT_TYPE).is_some_and(|value| value == "text/event-stream") {
        true => response.map(|events| stream_in(language, events)),
        false => response,
    }
}

/// The events of a stream are rendered after its handler has returned.
fn stream_in(language: Language, body: Body) -> Body {
    let mut events = body.into_data_stream();
    Body::from_stream(stream::poll_fn(move |context| language.with(|| events.poll_next_unpin(context))))
}

/// Translates an error of the API for a script that displays it.
pub(crate) async fn localize_text(text: String) -> Response {
    super::json::json_response(&localize(&text))
}
