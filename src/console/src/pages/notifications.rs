//! The Notifications page: each notification with its channel and delivery status.

use super::layout::{Live, View};
use super::problems::fate;
use super::{Oops, flash, mark, mark_as, short, time_as};
use crate::access::Filled;
use crate::access::sign_in::Nothing;
use crate::app::App;
use crate::query::Query;
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_monitor::Status;
use elpis_store::{DecideMessage, MessageFilter, MessageKind, MessageRow};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE: u32 = 100;
const STATES: [(&str, &str); 6] = [
    ("", "All"),
    ("queued", "Queued"),
    ("sent", "Sent"),
    ("failed", "Failed"),
    ("held", "Needs review"),
    ("dropped", "Cancelled"),
];

#[derive(Deserialize)]
pub(crate) struct Ask {
    state: Option<String>,
    before: Option<u64>,
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Query(ask): Query<Ask>,
) -> Result<Response, Oops> {
    let state = ask.state.unwrap_or_default();
    let filter = MessageFilter {
        state: state.clone(),
        before: ask.before,
        limit: PAGE + 1,
        ..MessageFilter::default()
    };
    let rows = view.caller.store(&app)?.messages(&filter).await?;
    let more = rows.get(PAGE as usize - 1).filter(|_| rows.len() > PAGE as usize).map(|last| last.id);
    let body = html! {
        div.head { h1 { "Notifications" } span.sub { "delivery log" } @if view.may_change() { a.end href="/settings/alerts" { "Alert settings" } } }
        div.tools.under { nav.chips aria-label="Filter" { @for (word, label) in STATES {
            a href={"/messages?state=" (word)} aria-current=[(state == word).then_some("true")] { (label) }
        } } }
        section.panel {
            @if rows.is_empty() { div.empty { strong { "No notifications" } "Alert notifications are listed here with their delivery status." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Notifications" { table {
                thead { tr { th { "Time (UTC)" } th { "Channel" } th { "Subject" } th { "Status" } th.less { "Response" } } }
                tbody { @for row in rows.iter().take(PAGE as usize) { tr {
                    @let queued = row.queued_ms.div_euclid(1000);
                    td.nowrap { span.less { (time_as(queued, "%Y-%m-%d")) " " } (time_as(queued, "%H:%M:%S")) }
                    td { (row.way) @if !row.to.is_empty() { small.less { (short(&row.to, 80)) } } }
                    td.name { (about(row)) }
                    td { (fate(row)) (decide(&view, row)) }
                    td.text.less { @if row.state == "sent" { (short(&row.result, 200)) } }
                } } }
            } } }
            @if let Some(last) = more { nav.pager aria-label="More notifications" { a.button href={"/messages?state=" (state) "&before=" (last)} rel="next" { "Older" } } }
        }
    };
    let live = Live::Refresh(if ask.before.is_some() { 0 } else { 5 });
    Ok(view.show("Notifications", "Problems", &live, &body))
}

/// Renders the Resend and Dismiss buttons for a notification that failed or needs review.
fn decide(view: &View, row: &MessageRow) -> Markup {
    let waits = view.may_change() && ["failed", "held"].contains(&row.state.as_str());
    html! { @if waits { form.tools method="post" action={"/messages/" (row.id) "/resend"} {
        (view.csrf())
        button.button disabled[!view.writable] { "Resend" }
        button.button.quiet formaction={"/messages/" (row.id) "/dismiss"} disabled[!view.writable] { "Dismiss" }
    } } }
}

pub(crate) async fn resend(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u64>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    view.caller.order(&app, &DecideMessage::Resend(id, app.now_ms())).await?;
    Ok(flash::with("/messages", "resent"))
}

pub(crate) async fn dismiss(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u64>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    view.caller.order(&app, &DecideMessage::Dismiss(id)).await?;
    Ok(flash::with("/messages", "dismissed"))
}

fn about(row: &MessageRow) -> Markup {
    html! {
        (state(row))
        @if row.modules > 1 { " " a href={"/agents/id:" (row.agent)} { (row.modules) " modules on " (row.news.agent) } }
        @else if row.module.0 > 0 { " " a href={"/modules/" (row.module)} { (short(&row.news.module, 80)) " on " (row.news.agent) } }
        @if !row.news.resolution.is_empty() { small { (row.news.resolution) } }
    }
}

/// Renders the module state that a notification reported.
fn state(row: &MessageRow) -> Markup {
    match (row.kind, row.news.status) {
        (MessageKind::Test, _) => mark_as("not_init", "test"),
        // The rule has its own thresholds, so it can fire while the module is normal.
        (MessageKind::Fired, Status::Normal) => mark_as("warning", "alert"),
        (MessageKind::Recovered, _) if row.news.forced || !row.news.resolution.is_empty() => {
            mark_as("not_init", "closed")
        }
        (MessageKind::Recovered, Status::Normal) => mark_as("normal", "resolved"),
        (MessageKind::Recovered, status) => mark_as(status.word(), &format!("now {}", status.word())),
        (_, status) => mark(status.word()),
    }
}

/// Renders a compact notification list for a module's page.
pub(super) fn brief(rows: &[MessageRow]) -> Markup {
    html! {
        @if rows.is_empty() { div.empty { "No notifications have been sent for this module." } }
        @else { table { tbody { @for row in rows { tr {
            td { (state(row)) div { (row.way) small { (fate(row)) } } }
            td.num.muted { (time_as(row.queued_ms.div_euclid(1000), "%d %b %H:%M")) }
        } } } } }
    }
}
