//! Opens the session of a user who has been authenticated, and sets its cookies.

use super::client::{Client, browser_source};
use super::cookies::{BROWSER_COOKIE, SESSION_COOKIE, set_cookie};
use super::{SECOND_FACTOR_PATH, audit, redirect, safe_redirect_path};
use crate::app::App;
use crate::auth::sessions::{self, SessionToken};
use crate::http::error::ApiError;
use crate::http::serve::Peer;
use crate::ui::url_encode;
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{AppendHeaders, IntoResponse, Response};
use elpis_store::Secret;
use elpis_store::sign_in::{NewSession, OpenedSession};

const BROWSER_COOKIE_LIFETIME_S: u32 = 90 * 86_400;

/// A user whose password or external identity has been verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Authenticated {
    pub(crate) user: String,
    /// `password`, or the name of the identity provider.
    pub(crate) method: String,
    /// Whether the identity provider has verified a second factor, and is trusted to do so.
    pub(crate) has_second_factor: bool,
}

/// Opens a session for a user whom an identity provider has authenticated, and redirects to `next`, or first to the
/// second factor.
pub(crate) async fn complete(
    app: &App,
    authenticated: Authenticated,
    peer: &Peer,
    headers: &HeaderMap,
    next: &str,
) -> Result<Response, ApiError> {
    Box::pin(check_provider_factor(app, &authenticated)).await?;
    Box::pin(open(app, authenticated, None, &Client::new(peer, headers), next)).await
}

/// Fails if the user needs a second factor, relies on the provider's, and the provider has skipped it. Such a user never
/// has to add a factor here, so offering that would let anybody who knows the password add their own.
async fn check_provider_factor(app: &App, authenticated: &Authenticated) -> Result<(), ApiError> {
    let Authenticated { user, method, has_second_factor } = authenticated;
    if *has_second_factor || !sessions::is_provider_factor_trusted(app, method).await? {
        return Ok(());
    }
    let store = app.db.store()?;
    if !store.user_access(user).await?.requires_second_factor
        || !store.factors(user).await?.factors.is_empty()
    {
        return Ok(());
    }
    let text = format!(
        "A role of {user} requires a second factor, but the provider did not confirm one. Sign in to the provider again \
         with your second factor, or contact your administrator."
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, text))
}

/// Like [`complete`]. `verified_hash` is the hash that a local password was verified against.
pub(super) async fn open(
    app: &App,
    authenticated: Authenticated,
    verified_hash: Option<&Secret>,
    client: &Client,
    next: &str,
) -> Result<Response, ApiError> {
    let draft = SessionDraft::new(authenticated, client, app.now())?;
    let session = &draft.session;
    let write = app
        .db
        .write(|store, writer| async move { store.open_session(&writer, session, verified_hash).await });
    draft.respond(app, write.await?, &session.method, next).await
}

/// A session with the tokens that the client receives once it is stored.
pub(super) struct SessionDraft {
    pub(super) session: NewSession,
    token: SessionToken,
    browser_token: Option<SessionToken>,
}

impl SessionDraft {
    pub(super) fn new(
        authenticated: Authenticated,
        client: &Client,
        now: i64,
    ) -> Result<SessionDraft, ApiError> {
        let token = SessionToken::random()?;
        let browser_token = match &client.browser_token {
            None if client.is_browser => Some(SessionToken::random()?),
            existing => existing.clone(),
        };
        let session = NewSession {
            token: token.hash(),
            user: authenticated.user,
            created: now,
            address: client.address.clone(),
            method: authenticated.method,
            browser: client.browser.clone(),
            has_provider_factor: authenticated.has_second_factor,
            sources: browser_token.iter().map(browser_source).chain([client.network.clone()]).collect(),
        };
        Ok(SessionDraft { session, token, browser_token })
    }

    /// Audits a complete sign-in as one with `method`, sets the cookies and redirects.
    pub(super) async fn respond(
        &self,
        app: &App,
        opened: OpenedSession,
        method: &str,
        next: &str,
    ) -> Result<Response, ApiError> {
        let next = safe_redirect_path(Some(next));
        let mut cookies =
            vec![(SET_COOKIE, set_cookie(SESSION_COOKIE, &self.token.to_hex(), opened.lifetime_s))];
        if opened.is_pending {
            let location = format!("{SECOND_FACTOR_PATH}?next={}", url_encode(next));
            return Ok((AppendHeaders(cookies), redirect(&location)).into_response());
        }
        audit::signed_in(app, &self.session.user, &self.session.address, method).await;
        // This caches the session, so that it survives a database outage that begins right now.
        sessions::find_uncached(app, self.token.clone()).await?;
        if let Some(token) = &self.browser_token {
            cookies
                .push((SET_COOKIE, set_cookie(BROWSER_COOKIE, &token.to_hex(), BROWSER_COOKIE_LIFETIME_S)));
        }
        Ok((AppendHeaders(cookies), redirect(next)).into_response())
    }
}
