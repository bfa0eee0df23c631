//! Describes the caller's session, and signs out.

use super::cookies::{SESSION_COOKIE, set_cookie};
use super::{CsrfForm, EmptyForm, audit, client, redirect};
use crate::app::App;
use crate::auth::SessionUser;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, json_response};
use crate::http::serve::Peer;
use crate::ui::ErrorPage;
use axum::Extension;
use axum::extract::State;
use axum::http::header::SET_COOKIE;
use axum::response::{IntoResponse, Response};
use elpis_api::SecretString;
use std::sync::Arc;

/// `GET /api/v1/session`.
pub(crate) async fn session(user: Option<Extension<SessionUser>>) -> ApiResult {
    let Some(Extension(user)) = user else {
        return Err(ApiError::not_found(
            "a request with an API token has no session, and needs no CSRF token",
        ));
    };
    Ok(json_response(&elpis_api::users::Session {
        role: if user.access.is_administrator() { "admin" } else { "reader" }.to_owned(),
        csrf: SecretString(user.token.csrf_token()),
        must_change_password: user.must_change_password(),
        user: user.name,
    }))
}

pub(super) async fn sign_out(
    State(app): State<Arc<App>>,
    Extension(user): Extension<SessionUser>,
    Extension(peer): Extension<Peer>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    let hash = user.token.hash();
    app.db.write(|store, writer| async move { store.close_session(&writer, &hash).await }).await?;
    app.sessions.evict(&hash);
    if !user.is_pending() {
        audit::signed_out(&app, &user.name, &client::address(&peer)).await;
    }
    Ok(([(SET_COOKIE, set_cookie(SESSION_COOKIE, "", 0))], redirect("/sign-in")).into_response())
}
