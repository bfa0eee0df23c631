//! The sign-in page and its password form.

use super::audit::{self, UNKNOWN_USER};
use super::client::{self, Client};
use super::completion::{self, Authenticated};
use super::hashing::{DUMMY_HASH, verify_password};
use super::lockout::{Attempt, loggable, password_counters, pseudonym, run_to_completion};
use super::safe_redirect_path;
use crate::app::App;
use crate::auth::providers::{self, ProviderType};
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::http::serve::Peer;
use crate::ui::sign_in::SignInPage;
use crate::ui::{ErrorPage, error_page, outage};
use axum::Extension;
use axum::extract::{Form, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use elpis_store::User;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;

const PASSWORD_METHOD: &str = "password";
/// How long the page waits for its notice and links. It must appear promptly during an outage, which it explains.
const PAGE_READ_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
pub(super) struct NextQuery {
    pub(super) next: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct PasswordForm {
    name: String,
    password: String,
    next: Option<String>,
}

pub(super) async fn show(
    State(app): State<Arc<App>>,
    headers: HeaderMap,
    Query(query): Query<NextQuery>,
) -> Response {
    render(&app, &headers, safe_redirect_path(query.next.as_deref()), "", "").await
}

async fn render(app: &App, headers: &HeaderMap, next: &str, name: &str, error: &str) -> Response {
    let read = async {
        app.health.check_responsive().ok()?;
        let notice = app.db.store().ok()?.sign_in_settings().await.ok()?.notice;
        let links = providers::sign_in_links(app).await;
        Some((notice, links.into_iter().map(|link| (link.label, link.href)).collect()))
    };
    let (notice, links): (String, Vec<_>) =
        tokio::time::timeout(PAGE_READ_TIMEOUT, Box::pin(read)).await.ok().flatten().unwrap_or_default();
    let outage = outage::public_region(app).await;
    SignInPage { outage: &outage, notice: &notice, links: &links, next, name, error }.render(headers)
}

/// Returns the text that a sign-in page shows for an error.
pub(super) fn error_message(app: &App, error: &ApiError) -> String {
    match app.health.fault() {
        Some(_) if error.status.is_server_error() => {
            "You cannot sign in on this node until it has recovered. Try another node.".to_owned()
        }
        _ => error_page::without_driver_text(&error.message),
    }
}

/// Audits a failed sign-in through the identity provider `method`, and shows the error on the sign-in page.
pub(crate) async fn failure_page(
    app: &App,
    headers: &HeaderMap,
    peer: &Peer,
    method: &str,
    error: ApiError,
) -> Response {
    failure_page_with_cause(app, headers, peer, method, &error, &error.message).await
}

/// Like [`failure_page`], but audits `cause`, which the user does not see.
pub(crate) async fn failure_page_with_cause(
    app: &App,
    headers: &HeaderMap,
    peer: &Peer,
    method: &str,
    error: &ApiError,
    cause: &str,
) -> Response {
    let audited = ApiError::new(error.status, cause);
    Box::pin(audit::failed(app, UNKNOWN_USER, &client::address(peer), method, &audited)).await;
    (error.status, render(app, headers, "/", "", &error_message(app, error)).await).into_response()
}

pub(super) async fn submit(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    Form(form): Form<PasswordForm>,
) -> Result<Response, ErrorPage> {
    Ok(run_to_completion(&app, Box::pin(respond(app.clone(), peer, headers, form))).await?)
}

async fn respond(app: Arc<App>, peer: Peer, headers: HeaderMap, form: PasswordForm) -> Response {
    let (client, next) = (Client::new(&peer, &headers), safe_redirect_path(form.next.as_deref()));
    let (user, result) = match Box::pin(identify(&app, &form.name)).await {
        Ok((user, account)) => {
            let result = Box::pin(sign_in(&app, &form, &user, account, &client, next)).await;
            (user, result)
        }
        Err(error) => (UNKNOWN_USER.to_owned(), Err(error)),
    };
    let error = match result {
        Ok(response) => return response,
        Err(error) => error,
    };
    Box::pin(audit::failed(&app, loggable(&user), &client.address, PASSWORD_METHOD, &error)).await;
    let name: String = form.name.chars().take(150).collect();
    (error.status, render(&app, &headers, next, &name, &error_message(&app, &error)).await).into_response()
}

/// Returns the name under which failures are counted, and the local account with exactly the typed name.
async fn identify(app: &App, typed: &str) -> Result<(String, Option<User>), ApiError> {
    app.health.check_responsive()?;
    let store = app.db.store()?;
    if let Some(user) = store.user(typed).await? {
        return Ok((user.name.clone(), Some(user).filter(|user| !user.password.expose().is_empty())));
    }
    // Directories ignore case, so other spellings must not yield more attempts.
    let folded = typed.trim().to_lowercase();
    let (mut name, mut similar) = (folded.as_str(), None);
    if name != typed {
        similar = store.user(name).await?;
    }
    if similar.is_none()
        && let Some(unqualified) = strip_domain(name)
        && has_directory(app).await?
    {
        (name, similar) = (unqualified, store.user(unqualified).await?);
    }
    Ok((similar.map_or_else(|| pseudonym(app, name), |user| user.name), None))
}

/// Returns the name in `DOMAIN\name` or `name@DOMAIN`. Any domain counts, because Active Directory also accepts
/// suffixes that are not in the provider's settings.
fn strip_domain(name: &str) -> Option<&str> {
    name.split_once('\\').map(|(_, name)| name).or_else(|| name.rsplit_once('@').map(|(name, _)| name))
}

async fn has_directory(app: &App) -> Result<bool, ApiError> {
    let rows = app.db.store()?.identity_providers().await?;
    Ok(rows.iter().any(|row| row.provider.is_enabled && row.provider.provider_type == ProviderType::Ldap))
}

async fn sign_in(
    app: &App,
    form: &PasswordForm,
    user: &str,
    local_account: Option<User>,
    client: &Client,
    next: &str,
) -> Result<Response, ApiError> {
    let store = app.db.store()?;
    let (settings, known) = (store.sign_in_settings().await?, store.known_sources(user, app.now()).await?);
    let counters = password_counters(&settings, user, client, &known);
    let attempt =
        Attempt { user, address: &client.address, counters, failure_status: StatusCode::UNAUTHORIZED };
    let authenticated = attempt.run(app, Box::pin(verify(app, form, local_account.as_ref(), client))).await?;
    let verified_hash = local_account.as_ref().map(|account| &account.password);
    let opened = Box::pin(completion::open(app, authenticated, verified_hash, client, next)).await;
    // "Not found" means that the password was changed during verification.
    opened.map_err(|error| if error.status == StatusCode::NOT_FOUND { incorrect_password() } else { error })
}

/// Verifies the password of a local user, and otherwise asks the directories.
async fn verify(
    app: &App,
    form: &PasswordForm,
    local_account: Option<&User>,
    client: &Client,
) -> Result<Authenticated, ApiError> {
    let hash = local_account.map_or(DUMMY_HASH, |account| account.password.expose());
    let is_valid = verify_password(app, &form.password, hash).await?;
    let authenticated = match local_account {
        Some(account) => is_valid.then(|| Authenticated {
            user: account.name.clone(),
            method: PASSWORD_METHOD.to_owned(),
            has_second_factor: false,
        }),
        None => {
            Box::pin(providers::verify_password(app, &form.name, &form.password, &client.address)).await?
        }
    };
    authenticated.ok_or_else(incorrect_password)
}

fn incorrect_password() -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "Incorrect user name or password.")
}
