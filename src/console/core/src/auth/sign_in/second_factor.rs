//! The second step of signing in, which replaces a pending session with a complete one.

use super::client::Client;
use super::completion::{Authenticated, SessionDraft};
use super::lockout::{Attempt, run_to_completion, second_factor_counter};
use super::password_form::{NextQuery, error_message};
use super::{
    CsrfForm, EmptyForm, audit, credentials_at, issue_challenge, redirect, relying_party, safe_redirect_path,
    take_challenge,
};
use crate::app::App;
use crate::auth::SessionUser;
use crate::http::error::ApiError;
use crate::http::json::ApiResult;
use crate::http::query::Query;
use crate::http::serve::Peer;
use crate::ui::ErrorPage;
use crate::ui::sign_in::SecondFactorPage;
use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use elpis_identity::recovery_codes;
use elpis_identity::totp::TotpSecret;
use elpis_store::sign_in::{FactorProof, OpenedSession};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Deserialize)]
pub(super) struct FactorForm {
    /// A code from an authenticator app, or a recovery code.
    #[serde(default)]
    code: String,
    /// The browser's response to a passkey challenge.
    credential: Option<String>,
    next: Option<String>,
}

pub(super) async fn show(
    State(app): State<Arc<App>>,
    Extension(user): Extension<SessionUser>,
    headers: HeaderMap,
    Query(query): Query<NextQuery>,
) -> Result<Response, ErrorPage> {
    let next = safe_redirect_path(query.next.as_deref());
    if user.is_pending() { render(&app, &user, &headers, next, "").await } else { Ok(redirect(next)) }
}

async fn render(
    app: &App,
    user: &SessionUser,
    headers: &HeaderMap,
    next: &str,
    error: &str,
) -> Result<Response, ErrorPage> {
    let factors = app.db.store()?.factors(&user.name).await?;
    let party = relying_party(headers).ok();
    let host = party.as_ref().map(|party| party.host());
    Ok(SecondFactorPage { user, factors: &factors, host, next, error }.render(headers))
}

/// Starts a passkey ceremony.
pub(super) async fn passkey_challenge(
    State(app): State<Arc<App>>,
    Extension(user): Extension<SessionUser>,
    headers: HeaderMap,
    _: CsrfForm<EmptyForm>,
) -> ApiResult {
    let (party, factors) = (relying_party(&headers)?, app.db.store()?.factors(&user.name).await?);
    let (_, credentials) = credentials_at(&factors, &party);
    if !user.is_pending() || credentials.is_empty() {
        return Err(ApiError::bad_request("No passkey can be used here. Reload the page."));
    }
    issue_challenge(&app, &user, &party.start_authentication(&credentials)?).await
}

pub(super) async fn submit(
    State(app): State<Arc<App>>,
    Extension(user): Extension<SessionUser>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    CsrfForm(form): CsrfForm<FactorForm>,
) -> Result<Response, ErrorPage> {
    run_to_completion(&app, Box::pin(respond(app.clone(), user, peer, headers, form))).await?
}

async fn respond(
    app: Arc<App>,
    user: SessionUser,
    peer: Peer,
    headers: HeaderMap,
    form: FactorForm,
) -> Result<Response, ErrorPage> {
    let (client, next) = (Client::new(&peer, &headers), safe_redirect_path(form.next.as_deref()));
    if !user.is_pending() {
        return Ok(redirect(next));
    }
    let authenticated =
        Authenticated { user: user.name.clone(), method: user.method.clone(), has_second_factor: false };
    let draft = SessionDraft::new(authenticated, &client, app.now())?;
    let attempt = Attempt {
        user: &user.name,
        address: &client.address,
        counters: vec![second_factor_counter(&app.db.store()?.sign_in_settings().await?, &user.name)],
        failure_status: StatusCode::UNAUTHORIZED,
    };
    match Box::pin(attempt.run(&app, Box::pin(verify(&app, &user, &headers, &form, &draft)))).await {
        Ok((opened, factor)) => {
            app.sessions.evict(&user.token.hash());
            let method = format!("{} and {factor}", user.method);
            Ok(Box::pin(draft.respond(&app, opened, &method, next)).await?)
        }
        Err(error) if error.status == StatusCode::NOT_FOUND => Ok(redirect("/sign-in")),
        Err(error) => {
            Box::pin(audit::failed(&app, &user.name, &client.address, "second factor", &error)).await;
            let page = render(&app, &user, &headers, next, &error_message(&app, &error)).await?;
            Ok((error.status, page).into_response())
        }
    }
}

/// Verifies the factor and opens the complete session. Returns that, and the type of the factor.
async fn verify(
    app: &App,
    user: &SessionUser,
    headers: &HeaderMap,
    form: &FactorForm,
    draft: &SessionDraft,
) -> Result<(OpenedSession, &'static str), ApiError> {
    let proof = &match &form.credential {
        Some(response) => verify_passkey(app, user, headers, response).await?,
        None => verify_code(app, user, form.code.trim()).await?,
    };
    let (pending, session) = (&user.token.hash(), &draft.session);
    let write = app
        .db
        .write(|store, writer| async move { store.finish_sign_in(&writer, pending, proof, session).await });
    match write.await {
        Err(error) if error.status == StatusCode::FORBIDDEN => Err(incorrect_code()),
        opened => Ok((opened?, proof.name())),
    }
}

fn incorrect_code() -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "The code is incorrect, or has already been used.")
}

async fn verify_code(app: &App, user: &SessionUser, code: &str) -> Result<FactorProof, ApiError> {
    if let Some(hash) = recovery_codes::hash(&user.name, code) {
        return Ok(FactorProof::RecoveryCode(hash));
    }
    let (id, secret) = app.db.store()?.totp_secret(&user.name).await?.ok_or_else(incorrect_code)?;
    let step = TotpSecret::from_base32(secret.expose()).and_then(|secret| secret.verify(code, app.now()));
    Ok(FactorProof::Totp { id, step: step.ok_or_else(incorrect_code)? })
}

async fn verify_passkey(
    app: &App,
    user: &SessionUser,
    headers: &HeaderMap,
    response: &str,
) -> Result<FactorProof, ApiError> {
    let (party, state) = (relying_party(headers)?, take_challenge(app, user).await?);
    let factors = app.db.store()?.factors(&user.name).await?;
    let (ids, credentials) = credentials_at(&factors, &party);
    let verified = party.finish_authentication(&state, response, &credentials);
    let (index, credential) =
        verified.map_err(|error| ApiError::new(StatusCode::UNAUTHORIZED, error.to_string()))?;
    Ok(FactorProof::Passkey { id: ids[index], credential })
}
