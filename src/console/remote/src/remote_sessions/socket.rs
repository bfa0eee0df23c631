//! Accepts a browser's WebSocket, and redeems its ticket.

use super::browser::{Browser, Input};
use super::messages::{BrowserMessage, OpenMessage, SessionFailure};
use super::session;
use axum::Extension;
use axum::extract::State;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use elpis_console_core::app::App;
use elpis_console_core::auth::SessionUser;
use elpis_console_core::auth::remote_sessions::{audit_refusal, records};
use elpis_console_core::auth::sessions::{self, SessionToken};
use elpis_console_core::auth::sign_in::{SESSION_COOKIE, cookie};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::serve::Peer;
use elpis_i18n::Language;
use elpis_monitor::format::ellipsize;
use elpis_store::remote::{StartedSession, TicketRefusal};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;

/// How long a browser may take to present its ticket.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_MESSAGE_BYTES: usize = 256 * 1024;
const BUFFER_BYTES: usize = 16 * 1024;

/// Checks that one of this console's own pages opens the WebSocket. Browsers send cookies with the WebSockets of other
/// origins too, and always name the origin.
fn check_origin(headers: &HeaderMap) -> Result<(), ApiError> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let origin = text(ORIGIN);
    let authority = |text: &str| text.strip_suffix(":443").unwrap_or(text).to_ascii_lowercase();
    match origin.and_then(|origin| origin.strip_prefix("https://")).zip(text(HOST)) {
        Some((origin, host)) if authority(origin) == authority(host) => Ok(()),
        _ => Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!(
                "the origin {:?} is not this console; open sessions from its own pages. A reverse proxy must pass \
                 the Host header on",
                ellipsize(origin.unwrap_or_default(), 200)
            ),
        )),
    }
}

fn admit(
    app: &App,
    headers: &HeaderMap,
    user: Option<&SessionUser>,
) -> Result<(SessionUser, OwnedSemaphorePermit), ApiError> {
    check_origin(headers)?;
    let user = user.filter(|user| !user.is_restricted());
    let user = user
        .ok_or_else(|| ApiError::new(StatusCode::UNAUTHORIZED, "authentication required; sign in first"))?;
    if !user.access.has(super::OPEN.permission) {
        let text = format!(
            "remote sessions need the permission {}; ask an administrator",
            super::OPEN.permission.name()
        );
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    if app.read_only.is_on() {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "this console is read-only; use that of another node",
        ));
    }
    let permit = app.remote.socket_permits.clone().try_acquire_owned().map_err(|_| {
        ApiError::new(
            StatusCode::TOO_MANY_REQUESTS,
            "too many sessions are being opened; try again in a few seconds",
        )
    })?;
    Ok((user.clone(), permit))
}

pub(super) async fn upgrade(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Result<Response, ApiError> {
    let user = match cookie(&headers, SESSION_COOKIE).and_then(SessionToken::from_hex) {
        Some(token) => sessions::find_uncached(&app, token).await?,
        None => None,
    };
    let (user, permit) = match admit(&app, &headers, user.as_ref()) {
        Ok(admitted) => admitted,
        Err(error) => {
            audit_refusal(&app, user.as_ref(), Some(peer), &error.message).await;
            return Err(error);
        }
    };
    let upgrade = upgrade.map_err(|error| {
        ApiError::bad_request(format!(
            "this is not a WebSocket request ({error}); a reverse proxy must pass upgrades on"
        ))
    })?;
    let upgrade = upgrade.max_message_size(MAX_MESSAGE_BYTES).max_frame_size(MAX_MESSAGE_BYTES);
    let upgrade = upgrade.read_buffer_size(BUFFER_BYTES).write_buffer_size(BUFFER_BYTES);
    let language = Language::current();
    Ok(upgrade.max_write_buffer_size(4 * MAX_MESSAGE_BYTES).on_upgrade(move |socket| {
        Box::pin(async move {
            let mut browser = Browser::start(socket, language);
            match Box::pin(redeem(&app, &user, peer, &mut browser)).await {
                Ok((started, open)) => {
                    drop(permit);
                    Box::pin(session::run(&app, user, started, open, browser)).await;
                }
                Err(failure) => {
                    audit_refusal(&app, Some(&user), Some(peer), &failure.message).await;
                    browser.close(failure.into()).await;
                    drop(permit);
                }
            }
        })
    }))
}

async fn redeem(
    app: &App,
    user: &SessionUser,
    peer: Peer,
    browser: &mut Browser,
) -> Result<(StartedSession, OpenMessage), Box<SessionFailure>> {
    let Ok(Some(Input::Message(BrowserMessage::Open(open)))) =
        tokio::time::timeout(OPEN_TIMEOUT, browser.input.recv()).await
    else {
        return Err(SessionFailure::new("denied", "the browser presented no ticket; connect again", ""));
    };
    let redeemed = match SessionToken::from_hex(&open.ticket.0) {
        Some(ticket) => records::redeem_ticket(app, user, peer, ticket.hash()).await,
        None => Ok(Err(TicketRefusal::Unknown)),
    };
    match redeemed.map_err(|error| SessionFailure::console_unavailable(&error.message))? {
        Ok(started) => Ok((started, open)),
        Err(limit @ (TicketRefusal::ClusterLimit(_) | TicketRefusal::UserLimit(_))) => {
            Err(SessionFailure::new("busy", &limit.to_string(), ""))
        }
        Err(refusal) => Err(SessionFailure::new("denied", &refusal.to_string(), "")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_the_consoles_own_origin() {
        for (origin, host, is_accepted) in [
            ("https://a.example:8443", "a.example:8443", true),
            ("https://a.example", "A.example:443", true),
            ("https://a.example:8443", "a.example", false),
            ("http://a.example", "a.example", false),
            ("https://a.example.org", "a.example", false),
            ("null", "a.example", false),
        ] {
            let headers =
                HeaderMap::from_iter([(ORIGIN, origin.parse().unwrap()), (HOST, host.parse().unwrap())]);
            assert_eq!(check_origin(&headers).is_ok(), is_accepted, "{origin}");
        }
        assert!(check_origin(&HeaderMap::new()).is_err());
    }
}
