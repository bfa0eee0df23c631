//! The page behind a notification's acknowledgement link: lists the problems and has one button to
//! acknowledge them. It requires no sign-in.

use super::ACK;
use axum::extract::{Extension, Path, State};
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::Caller;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::serve::Peer;
use elpis_console_core::ui::format::format_elapsed;
use elpis_console_core::ui::layout::{ErrorPage, html_document, html_response, theme};
use elpis_console_core::ui::{assets, badge};
use elpis_i18n::{html, tr};
use elpis_monitor::Status;
use elpis_store::{AcknowledgeByLink, LinkedProblem};
use maud::Markup;
use std::sync::Arc;

/// Maximum number of problems to list.
const MAX_LISTED_PROBLEMS: usize = 20;

fn card(headers: &HeaderMap, title: &str, body: &Markup) -> Response {
    let card = html! { body.door { main.card {
        h1.mark { img src=(assets::icon()) alt=""; span { (title) } }
        (body)
        p { br; a href="/" { "Problems" } }
    } } };
    html_response(html_document(title, theme(headers), &card)).into_response()
}

/// Returns the channel that received the link with this token, and the notification's problems that are still
/// open.
async fn resolve_link(app: &App, peer: Peer, token: &str) -> Result<(String, Vec<LinkedProblem>), ApiError> {
    let linked = Caller::from_ack_link(&ACK, "", peer.0).store(app)?.linked_problems(token).await?;
    let expired_message =
        "This link has already been used or has expired. Sign in to see the current problems.";
    linked.ok_or_else(|| ApiError::not_found(expired_message))
}

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    Path(token): Path<String>,
) -> Result<Response, ErrorPage> {
    let (_, problems) = resolve_link(&app, peer, &token).await?;
    if problems.is_empty() {
        return Ok(card(
            &headers,
            tr("Resolved"),
            &html! { p { "All problems in this notification have been resolved." } },
        ));
    }
    let has_unacknowledged = problems.iter().any(|problem| problem.acknowledged_by.is_empty());
    let now = app.now();
    let body = html! {
        @for problem in problems.iter().take(MAX_LISTED_PROBLEMS) { p {
            // A module's status is still normal if only a rule on its value has fired.
            @let is_normal = problem.status == Status::Normal;
            (badge(if is_normal { "alert_fired" } else { problem.status.as_str() })) " " strong { (problem.name) } " on " (problem.agent)
            small.muted { @if !is_normal { " " (format_elapsed(now, problem.since)) } @if !problem.acknowledged_by.is_empty() { ", acknowledged" } }
        } }
        @if problems.len() > MAX_LISTED_PROBLEMS { p.muted { "and " (problems.len() - MAX_LISTED_PROBLEMS) " more" } }
        @if has_unacknowledged { form method="post" { button.button.main { "Acknowledge" } } }
    };
    Ok(card(
        &headers,
        if has_unacknowledged { tr("Unacknowledged problems") } else { tr("Already acknowledged") },
        &body,
    ))
}

pub(crate) async fn acknowledge(
    State(app): State<Arc<App>>,
    Extension(peer): Extension<Peer>,
    headers: HeaderMap,
    Path(token): Path<String>,
) -> Result<Response, ErrorPage> {
    let (channel, _) = resolve_link(&app, peer, &token).await?;
    let result =
        Caller::from_ack_link(&ACK, &channel, peer.0).execute(&app, &AcknowledgeByLink { token }).await?;
    let body = html! { p { "Notifications stop until the problem is resolved or gets worse." } };
    Ok(card(&headers, &tr!("Acknowledged by {}", result.output), &body))
}
