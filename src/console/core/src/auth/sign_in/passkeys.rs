//! The parts of a passkey ceremony that registration and sign-in share.

use crate::app::App;
use crate::auth::SessionUser;
use crate::http::error::ApiError;
use crate::http::json::{ApiResult, json_response};
use axum::http::HeaderMap;
use axum::http::header::HOST;
use elpis_identity::passkey::{Challenge, PasskeyError, RelyingParty};
use elpis_store::sign_in::{FactorType, UserFactors};

impl From<PasskeyError> for ApiError {
    fn from(error: PasskeyError) -> ApiError {
        ApiError::bad_request(error.to_string())
    }
}

/// Returns the relying party for the host name that the browser used.
pub fn relying_party(headers: &HeaderMap) -> Result<RelyingParty, PasskeyError> {
    RelyingParty::new(headers.get(HOST).and_then(|value| value.to_str().ok()).unwrap_or(""))
}

/// Returns the IDs and the credentials of the passkeys that work at the relying party's host.
pub fn credentials_at<'a>(factors: &'a UserFactors, party: &RelyingParty) -> (Vec<u32>, Vec<&'a str>) {
    let passkeys = factors.of_type(FactorType::Passkey).filter(|factor| factor.host == party.host());
    passkeys.map(|factor| (factor.id, factor.credential.as_str())).unzip()
}

/// Stores a ceremony's state with the session, and returns the options for the browser.
pub async fn issue_challenge(app: &App, user: &SessionUser, challenge: &Challenge) -> ApiResult {
    let (hash, state, now) = (&user.token.hash(), challenge.state.as_str(), app.now());
    app.db
        .write(|store, writer| async move { store.save_challenge(&writer, hash, state, now).await })
        .await?;
    Ok(json_response(&challenge.options))
}

/// Removes and returns the state of the session's ceremony.
pub async fn take_challenge(app: &App, user: &SessionUser) -> Result<String, ApiError> {
    let (hash, now) = (&user.token.hash(), app.now());
    let state =
        app.db.write(|store, writer| async move { store.take_challenge(&writer, hash, now).await }).await?;
    state.ok_or_else(|| {
        ApiError::bad_request("The passkey request has expired, or JavaScript is off. Try again.")
    })
}
