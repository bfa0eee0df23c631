//! Checks a user name and a password, for the sign-in form and for scripts.

use super::client::Client;
use super::completion::Authenticated;
use super::hashing::{DUMMY_HASH, verify_password};
use super::imported;
use super::lockout::{Attempt, password_counters, pseudonym};
use crate::app::App;
use crate::auth::providers::{self, ProviderType};
use crate::http::error::ApiError;
use axum::http::StatusCode;
use elpis_store::User;

pub(super) const PASSWORD_METHOD: &str = "password";

/// Returns the name under which failures are counted, and the local account with exactly the typed name.
pub(super) async fn identify(app: &App, typed: &str) -> Result<(String, Option<User>), ApiError> {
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

/// What was typed, with the result of [`identify`].
pub(super) struct Credentials<'a> {
    pub(super) name: &'a str,
    pub(super) password: &'a str,
    pub(super) user: &'a str,
    pub(super) local_account: Option<&'a User>,
    /// The result for the password if it is already known, with the reason for a refusal.
    pub(super) verdict: Option<Result<(), &'static str>>,
}

impl Credentials<'_> {
    /// Verifies the password unless there have been too many failures. `known` are the sources of earlier sign-ins.
    pub(super) async fn check(
        &self,
        app: &App,
        client: &Client,
        known: &[String],
    ) -> Result<Authenticated, ApiError> {
        let (user, settings) = (self.user, app.db.store()?.sign_in_settings().await?);
        let counters = password_counters(&settings, user, client, known);
        let attempt =
            Attempt { user, address: &client.address, counters, failure_status: StatusCode::UNAUTHORIZED };
        attempt.run(app, Box::pin(self.verify(app, client))).await
    }

    /// Verifies the password of a local user, and otherwise asks the directories.
    async fn verify(&self, app: &App, client: &Client) -> Result<Authenticated, ApiError> {
        let hash = self.local_account.map_or(DUMMY_HASH, |account| account.password.expose());
        let is_valid = match self.verdict {
            Some(Ok(())) => true,
            Some(Err(reason)) => return Err(ApiError::new(StatusCode::UNAUTHORIZED, reason)),
            None => verify_password(app, self.password, hash).await?,
        };
        let authenticated = match self.local_account {
            Some(account) => is_valid.then(|| Authenticated {
                user: account.name.clone(),
                method: PASSWORD_METHOD.to_owned(),
                has_second_factor: false,
            }),
            None => {
                Box::pin(providers::verify_password(app, self.name, self.password, &client.address)).await?
            }
        };
        authenticated.ok_or_else(incorrect_password)
    }

    /// Replaces an imported hash after [`Credentials::check`] has succeeded. If that fails, the next use tries again.
    pub(super) async fn rehash(&self, app: &App) {
        if let Some(account) = self.local_account
            && let Err(error) = imported::rehash(app, account, self.password).await
        {
            tracing::warn!(user = self.user, error = %error.message, "cannot replace an imported password hash");
        }
    }
}

pub(super) fn incorrect_password() -> ApiError {
    ApiError::new(StatusCode::UNAUTHORIZED, "Incorrect user name or password.")
}
