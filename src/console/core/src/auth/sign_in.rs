//! Signing in and out: passwords, second factors, lockouts, and the authentication middleware of the TLS port.

mod audit;
mod client;
mod completion;
mod confirmation;
mod cookies;
mod credentials;
mod csrf;
mod current_session;
mod hashing;
mod imported;
mod initial_admin;
mod lockout;
mod middleware;
mod passkeys;
mod password_form;
mod redirects;
mod scripts;
mod second_factor;

pub(crate) use audit::SignInLog;
pub use client::network;
pub(crate) use completion::{Authenticated, complete};
pub use confirmation::{check_recent_sign_in, confirm_identity};
pub use cookies::{SESSION_COOKIE, cookie};
pub use csrf::{CsrfForm, EmptyForm, check_csrf};
pub(crate) use current_session::session;
pub use hashing::{PasswordOrigin, hash, hash_password, password_matches};
pub(crate) use hashing::{origin, verify_password};
pub use imported::{PasswordUse, encode_entities, import_hash};
pub use initial_admin::ADMIN_USER;
pub(crate) use initial_admin::bootstrap_admin;
pub(crate) use middleware::{auth_middleware, last_known_user, optional_user};
pub use passkeys::{credentials_at, issue_challenge, relying_party, take_challenge};
pub(crate) use password_form::{failure_page, failure_page_with_cause};
pub use redirects::{redirect, safe_redirect_path};
pub use scripts::{authenticate_script, refuse_script};

use crate::app::App;
use crate::http::routing::{get, post};
use axum::Router;
use std::sync::Arc;

const SECOND_FACTOR_PATH: &str = "/sign-in/verify";
const PASSKEY_CHALLENGE_PATH: &str = "/sign-in/passkey";

/// Returns the routes for signing in and out.
pub(crate) fn routes() -> Router<Arc<App>> {
    Router::new()
        .route("/sign-in", get(password_form::show).post(password_form::submit))
        .route(SECOND_FACTOR_PATH, get(second_factor::show).post(second_factor::submit))
        .route(PASSKEY_CHALLENGE_PATH, post(second_factor::passkey_challenge))
        .route("/sign-out", post(current_session::sign_out))
}
