//! The page behind a notification's acknowledgement link: lists the problems and has one button to
//! acknowledge them. It requires no sign-in.

use super::layout::{Oops, frame, page, theme};
use super::{mark, when};
use crate::access::Caller;
use crate::app::App;
use crate::assets;
use crate::error::Refused;
use crate::serve::Peer;
use axum::extract::{Extension, Path, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use elpis_monitor::Status;
use elpis_store::{Linked, TakeByLink};
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum number of problems to list.
const LISTED: usize = 20;

fn card(headers: &HeaderMap, title: &str, body: &Markup) -> Response {
    let card = html! { body.door { main.card {
        h1.mark { img src=(assets::icon()) alt=""; span { (title) } }
        (body)
        p { br; a href="/" { "Problems" } }
    } } };
    page(frame(title, theme(headers), &card)).into_response()
}

/// Returns the channel that received the link with this token, and the notification's problems that are still
/// open.
async fn told(app: &App, peer: Peer, token: &str) -> Result<(String, Vec<Linked>), Refused> {
    let linked = Caller::by_link("", peer.0).store(app)?.linked(token).await?;
    let gone = "This link has already been used or has expired. Sign in to see the current problems.";
    linked.ok_or_else(|| Refused::missing(gone))
}

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    Path(token): Path<String>,
) -> Result<Response, Oops> {
    let (_, problems) = told(&app, peer, &token).await?;
    if problems.is_empty() {
        return Ok(card(
            &headers,
            "Resolved",
            &html! { p { "All problems in this notification have been resolved." } },
        ));
    }
    let is_open = problems.iter().any(|one| one.owner.is_empty());
    let now = app.now();
    let body = html! {
        @for one in problems.iter().take(LISTED) { p {
            // A module's status is still normal if only a rule on its value has fired.
            @let is_normal = one.status == Status::Normal;
            (mark(if is_normal { "alert_fired" } else { one.status.word() })) " " strong { (one.name) } " on " (one.agent)
            small.muted { @if !is_normal { " " (when(now, one.since)) } @if !one.owner.is_empty() { ", acknowledged" } }
        } }
        @if problems.len() > LISTED { p.muted { "and " (problems.len() - LISTED) " more" } }
        @if is_open { form method="post" { button.button.main { "Acknowledge" } } }
    };
    Ok(card(&headers, if is_open { "Unacknowledged problems" } else { "Already acknowledged" }, &body))
}

pub(crate) async fn take(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    Path(token): Path<String>,
) -> Result<Response, Oops> {
    let (way, _) = told(&app, peer, &token).await?;
    let taken = Caller::by_link(&way, peer.0).order(&app, &TakeByLink { token }).await?;
    let body = html! { p { "Notifications stop until the problem is resolved or gets worse." } };
    Ok(card(&headers, &format!("Acknowledged by {}", taken.done), &body))
}
