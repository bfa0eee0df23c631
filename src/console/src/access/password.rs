//! Changing and resetting passwords, and removing the initial password file once that password is no longer
//! valid.

use super::sign_in::{ADMIN, Origin, checked, hashed, limited, redirect};
use super::{Caller, Filled, Person};
use crate::api::{Answer, read};
use crate::app::App;
use crate::error::Refused;
use crate::pages::{self, Oops};
use crate::query::Query;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bytes::Bytes;
use elpis_node_api::atomic_file;
use elpis_store::SetPassword;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;

/// Minimum length of a new password, in characters. Length matters most, so there are no complexity rules.
const SHORTEST: usize = 12;
const LONGEST: usize = 128;
/// Interval between comparisons of the initial password file with the stored hash.
const LOOK: Duration = Duration::from_secs(5);

/// The API error for a user who still has a generated password.
pub(crate) const MUST_CHANGE: &str = "your password was generated and must be changed first: use POST /api/v1/password with {\"current\": \
 \"…\", \"new\": \"…\"}, or the console's Account page";

/// Returns whether a user who must change their password may access `path`: only the password change, the
/// session and signing out are allowed.
pub(crate) fn opens_before_a_change(path: &str) -> bool {
    matches!(path, "/account" | "/sign-out" | "/api/v1/session" | "/api/v1/password")
}

/// Returns the reason why a new password is unacceptable, if any.
fn flaw(new: &str, user: &str) -> Option<String> {
    let length = new.chars().count();
    match () {
        () if length < SHORTEST => {
            Some(format!("The new password has {length} characters, but at least {SHORTEST} are required."))
        }
        () if length > LONGEST => {
            Some(format!("The new password must not have more than {LONGEST} characters."))
        }
        () if new.trim() != new => Some("The new password must not begin or end with a space.".to_owned()),
        () if new.to_lowercase().contains(&user.to_lowercase()) => {
            Some("The new password must not contain the user name.".to_owned())
        }
        () => None,
    }
}

/// Changes the signed-in user's password. Attempts are rate-limited so that a stolen session cannot be used
/// to guess the current password.
async fn change(
    app: &App,
    caller: &Caller,
    person: &Person,
    current: String,
    new: String,
) -> Result<(), Refused> {
    let whence = format!("change {}", person.name);
    let changes = change_checked(app, caller, person, &current, new);
    limited(app, &whence, &person.name, StatusCode::FORBIDDEN, changes).await
}

async fn change_checked(
    app: &App,
    caller: &Caller,
    person: &Person,
    current: &str,
    new: String,
) -> Result<(), Refused> {
    if let Some(why) = flaw(&new, &person.name) {
        return Err(Refused::bad(why));
    }
    if new == current {
        return Err(Refused::bad("The new password must be different from the current one."));
    }
    let known = caller.store(app)?.user(&person.name).await?;
    let known = known.ok_or_else(|| Refused::missing("The user no longer exists."))?;
    if !checked(app, current, known.password.expose()).await? {
        return Err(Refused::new(StatusCode::FORBIDDEN, "The current password is incorrect."));
    }
    set(app, caller, &person.name, new, Origin::Chosen, Some(person.token.hash())).await?;
    tracing::warn!(user = %person.name, "user changed their password; all their other sessions were ended");
    Ok(())
}

async fn set(
    app: &App,
    caller: &Caller,
    user: &str,
    new: String,
    origin: Origin,
    keep: Option<[u8; 32]>,
) -> Result<(), Refused> {
    let password = hashed(app, new, origin).await?;
    caller.order(app, &SetPassword { user: user.to_owned(), password, keep }).await?;
    app.sessions.forget_all_but(user, keep.as_ref());
    Ok(())
}

/// Validates and returns the given password, or generates one if none was given.
pub(crate) fn made_or_given(given: Option<String>, user: &str) -> Result<(String, Origin), Refused> {
    match given {
        Some(given) => match flaw(&given, user) {
            Some(why) => Err(Refused::bad(why)),
            None => Ok((given, Origin::Chosen)),
        },
        None => {
            let made = super::secrets::random().map_err(|error| Refused::internal(error.to_string()))?;
            Ok((made, Origin::Made))
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct Change {
    current: String,
    new: String,
    again: String,
}

#[derive(Deserialize)]
pub(crate) struct Ask {
    changed: Option<String>,
}

pub(crate) async fn page(view: pages::View, State(app): State<Arc<App>>, Query(ask): Query<Ask>) -> Response {
    view.account("", ask.changed.is_some(), &app.metrics_token)
}

pub(crate) async fn submit(
    view: pages::View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Change>,
) -> Result<Response, Oops> {
    let done = match form.new == form.again {
        true => change(&app, &view.caller, &view.person, form.current, form.new).await,
        false => Err(Refused::bad("The new passwords do not match.")),
    };
    Ok(match done {
        Ok(()) => redirect("/account?changed=1"),
        Err(refused) => {
            (refused.status, view.account(&refused.text, false, &app.metrics_token)).into_response()
        }
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Own {
    current: String,
    new: String,
}

/// `POST /api/v1/password`: changes the password of the signed-in API client.
pub(crate) async fn own(
    caller: Caller,
    State(app): State<Arc<App>>,
    Extension(person): Extension<Person>,
    body: Bytes,
) -> Answer {
    let own: Own = read(&body)?;
    change(&app, &caller, &person, own.current, own.new).await?;
    Ok(Json(json!({ "changed": person.name })).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    password: Option<String>,
}

/// `POST /api/v1/users/NAME/password`, on the local socket only: resets a lost password. Generates one if the
/// body has none.
pub(crate) async fn reset(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    body: Bytes,
) -> Answer {
    let reset: Reset = read(&body)?;
    let mut said = json!({ "user": name });
    let (password, origin) = made_or_given(reset.password, &name)?;
    if origin == Origin::Made {
        said["password"] = password.as_str().into();
    }
    set(&app, &caller, &name, password, origin, None).await?;
    tracing::warn!(user = %name, "password reset on this machine; all of the user's sessions were ended");
    Ok(Json(said).into_response())
}

/// Removes the initial password file once the password has been changed on any node.
pub(crate) async fn retire_first(app: &App, file: &std::path::Path) {
    let mut compared = None::<String>;
    loop {
        let Ok(first) = tokio::fs::read_to_string(file).await else { return };
        match standing(app, first.trim(), &mut compared).await {
            Ok(true) => {}
            Ok(false) => match removed(file.to_owned()).await {
                Ok(()) => {
                    tracing::info!(file = %file.display(), "the initial password is no longer valid; removed its file");
                }
                Err(error) => {
                    tracing::warn!(%error, file = %file.display(), "cannot remove the obsolete initial password file");
                    return;
                }
            },
            Err(refused) => tracing::debug!(error = %refused.text, "cannot check the initial password"),
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// Removes the file durably. Otherwise the status screen could show the obsolete password again after a power
/// failure.
async fn removed(file: std::path::PathBuf) -> std::io::Result<()> {
    tokio::task::spawn_blocking(move || atomic_file::remove(&file)).await?
}

/// Returns whether `initial` is still the administrator's password. Verification is CPU-intensive, so it runs
/// only when the stored hash has changed.
async fn standing(app: &App, first: &str, compared: &mut Option<String>) -> Result<bool, Refused> {
    let Some(admin) = app.db.store()?.user(ADMIN).await? else { return Ok(true) };
    let stored = admin.password.expose();
    if compared.as_deref() == Some(stored) {
        return Ok(true);
    }
    let right = checked(app, first, stored).await?;
    *compared = Some(stored.to_owned());
    Ok(right)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_password_is_told_why() {
        for (new, why) in [
            ("short", "5 characters"),
            ("pass word 12", ""),
            (" correct horse", "space"),
            ("the Admin's own", "user name"),
            (&"x".repeat(LONGEST + 1), "more than"),
            (&"ü".repeat(SHORTEST), ""),
        ] {
            let flaw = flaw(new, "admin").unwrap_or_default();
            assert_eq!((flaw.is_empty(), flaw.contains(why)), (why.is_empty(), true), "{new}: {flaw}");
        }
    }
}
