//! Password validation and storage, and removal of the initial password file once that password is no longer
//! valid.

use super::sign_in::{ADMIN_USER, PasswordOrigin, hash_password, verify_password};
use super::{Caller, secrets};
use crate::app::App;
use crate::http::error::ApiError;
use elpis_node_api::atomic_file;
use elpis_store::SetPassword;
use std::time::Duration;

/// Minimum length of a new password, in characters. Length matters most, so there are no complexity rules.
const MIN_PASSWORD_CHARS: usize = 12;
const MAX_PASSWORD_CHARS: usize = 128;
/// Interval between comparisons of the initial password file with the stored hash.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The API error for a user who still has a generated password.
pub(crate) const MUST_CHANGE_MESSAGE: &str = "your password was generated and must be changed first: use POST /api/v1/password with {\"current\": \
    \"…\", \"new\": \"…\"}, or the console's Account page";

/// Returns whether a user who must change their password may access `path`: only the password change, the
/// session and signing out are allowed.
pub(crate) fn is_allowed_before_change(path: &str) -> bool {
    matches!(path, "/account" | "/sign-out" | "/api/v1/session" | "/api/v1/password")
}

/// Returns the reason why a new password is unacceptable, if any.
pub(crate) fn validation_error(new: &str, user: &str) -> Option<String> {
    let length = new.chars().count();
    match () {
        () if length < MIN_PASSWORD_CHARS => Some(format!(
            "The new password has {length} characters, but at least {MIN_PASSWORD_CHARS} are required."
        )),
        () if length > MAX_PASSWORD_CHARS => {
            Some(format!("The new password must not have more than {MAX_PASSWORD_CHARS} characters."))
        }
        () if new.trim() != new => Some("The new password must not begin or end with a space.".to_owned()),
        () if new.to_lowercase().contains(&user.to_lowercase()) => {
            Some("The new password must not contain the user name.".to_owned())
        }
        () => None,
    }
}

pub(crate) async fn set_password(
    app: &App,
    caller: &Caller,
    user: &str,
    new: String,
    origin: PasswordOrigin,
    keep_session: Option<[u8; 32]>,
) -> Result<(), ApiError> {
    let password = hash_password(app, new, origin).await?;
    caller.execute(app, &SetPassword { user: user.to_owned(), password, keep_session }).await?;
    app.sessions.evict_user_except(user, keep_session.as_ref());
    Ok(())
}

/// Validates and returns the given password, or generates one if none was given.
pub(crate) fn given_or_generated(
    given: Option<String>,
    user: &str,
) -> Result<(String, PasswordOrigin), ApiError> {
    match given {
        Some(given) => match validation_error(&given, user) {
            Some(why) => Err(ApiError::bad_request(why)),
            None => Ok((given, PasswordOrigin::Chosen)),
        },
        None => {
            let generated = secrets::random_hex().map_err(|error| ApiError::internal(error.to_string()))?;
            Ok((generated, PasswordOrigin::Generated))
        }
    }
}

/// Removes the initial password file once the password has been changed on any node.
pub(crate) async fn retire_initial_password(app: &App, file: &std::path::Path) {
    let mut checked_hash = None::<String>;
    loop {
        let Ok(initial) = tokio::fs::read_to_string(file).await else { return };
        match is_current_password(app, initial.trim(), &mut checked_hash).await {
            Ok(true) => {}
            Ok(false) => match remove_durably(file.to_owned()).await {
                Ok(()) => {
                    tracing::info!(file = %file.display(), "the initial password is no longer valid; removed its file");
                }
                Err(error) => {
                    tracing::warn!(%error, file = %file.display(), "cannot remove the obsolete initial password file");
                    return;
                }
            },
            Err(error) => tracing::debug!(error = %error.message, "cannot check the initial password"),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Removes the file durably. Otherwise the status screen could show the obsolete password again after a power
/// failure.
async fn remove_durably(file: std::path::PathBuf) -> std::io::Result<()> {
    tokio::task::spawn_blocking(move || atomic_file::remove(&file)).await?
}

/// Returns whether `initial` is still the administrator's password. Verification is CPU-intensive, so it runs
/// only when the stored hash has changed.
async fn is_current_password(
    app: &App,
    initial: &str,
    checked_hash: &mut Option<String>,
) -> Result<bool, ApiError> {
    let Some(admin) = app.db.store()?.user(ADMIN_USER).await? else { return Ok(true) };
    let stored = admin.password.expose();
    if checked_hash.as_deref() == Some(stored) {
        return Ok(true);
    }
    let is_valid = verify_password(app, initial, stored).await?;
    *checked_hash = Some(stored.to_owned());
    Ok(is_valid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_invalid_passwords_with_reason() {
        for (new, why) in [
            ("short", "5 characters"),
            ("pass word 12", ""),
            (" correct horse", "space"),
            ("the Admin's own", "user name"),
            (&"x".repeat(MAX_PASSWORD_CHARS + 1), "more than"),
            (&"ü".repeat(MIN_PASSWORD_CHARS), ""),
        ] {
            let error = validation_error(new, "admin").unwrap_or_default();
            assert_eq!((error.is_empty(), error.contains(why)), (why.is_empty(), true), "{new}: {error}");
        }
    }
}
