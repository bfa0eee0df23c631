//! The Notifications page: each notification with its channel and delivery status.

use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::EmptyForm;
use crate::features::problems::page::delivery_status;
use crate::http::query::Query;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, badge, ellipsize, flash, format_utc, labelled_badge};
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_monitor::Status;
use elpis_store::{NotificationFilter, NotificationKind, NotificationRow, ReviewNotification};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE_SIZE: u32 = 100;
const STATE_FILTERS: [(&str, &str); 6] = [
    ("", "All"),
    ("queued", "Queued"),
    ("sent", "Sent"),
    ("failed", "Failed"),
    ("held", "Needs review"),
    ("dropped", "Cancelled"),
];

#[derive(Deserialize)]
pub(crate) struct NotificationsQuery {
    state: Option<String>,
    before: Option<u64>,
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<NotificationsQuery>,
) -> Result<Response, ErrorPage> {
    let state = query.state.unwrap_or_default();
    let filter = NotificationFilter {
        state: state.clone(),
        before: query.before,
        limit: PAGE_SIZE + 1,
        ..NotificationFilter::default()
    };
    let rows = view.caller.store(&app)?.notifications(&filter).await?;
    let older_cursor =
        rows.get(PAGE_SIZE as usize - 1).filter(|_| rows.len() > PAGE_SIZE as usize).map(|last| last.id);
    let body = html! {
        div.head { h1 { "Notifications" } span.sub { "delivery log" } @if view.may_change() { a.end href="/settings/alerts" { "Alert settings" } } }
        div.tools.under { nav.chips aria-label="Filter" { @for (value, label) in STATE_FILTERS {
            a href={"/notifications?state=" (value)} aria-current=[(state == value).then_some("true")] { (label) }
        } } }
        section.panel {
            @if rows.is_empty() { div.empty { strong { "No notifications" } "Alert notifications are listed here with their delivery status." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Notifications" { table {
                thead { tr { th { "Time (UTC)" } th { "Channel" } th { "Subject" } th { "Status" } th.less { "Response" } } }
                tbody { @for row in rows.iter().take(PAGE_SIZE as usize) { tr {
                    @let queued = row.queued_ms.div_euclid(1000);
                    td.nowrap { span.less { (format_utc(queued, "%Y-%m-%d")) " " } (format_utc(queued, "%H:%M:%S")) }
                    td { (row.channel) @if !row.to.is_empty() { small.less { (ellipsize(&row.to, 80)) } } }
                    td.name { (subject(row)) }
                    td { (delivery_status(row)) (review_buttons(&view, row)) }
                    td.text.less { @if row.state == "sent" { (ellipsize(&row.result, 200)) } }
                } } }
            } } }
            @if let Some(last) = older_cursor { nav.pager aria-label="More notifications" { a.button href={"/notifications?state=" (state) "&before=" (last)} rel="next" { "Older" } } }
        }
    };
    let live = LiveUpdate::Refresh(if query.before.is_some() { 0 } else { 5 });
    Ok(view.render("Notifications", "Problems", &live, &body))
}

/// Renders the Resend and Dismiss buttons for a notification that failed or needs review.
fn review_buttons(view: &View, row: &NotificationRow) -> Markup {
    let needs_action = view.may_change() && ["failed", "held"].contains(&row.state.as_str());
    html! { @if needs_action { form.tools method="post" action={"/notifications/" (row.id) "/resend"} {
        (view.csrf())
        button.button disabled[!view.writable] { "Resend" }
        button.button.quiet formaction={"/notifications/" (row.id) "/dismiss"} disabled[!view.writable] { "Dismiss" }
    } } }
}

pub(crate) async fn resend(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u64>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute(&app, &ReviewNotification::Resend(id, app.now_ms())).await?;
    Ok(flash::redirect_with("/notifications", "resent"))
}

pub(crate) async fn dismiss(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u64>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute(&app, &ReviewNotification::Dismiss(id)).await?;
    Ok(flash::redirect_with("/notifications", "dismissed"))
}

fn subject(row: &NotificationRow) -> Markup {
    html! {
        (state(row))
        @if row.module_count > 1 { " " a href={"/agents/id:" (row.agent)} { (row.module_count) " modules on " (row.payload.agent) } }
        @else if row.module.0 > 0 { " " a href={"/modules/" (row.module)} { (ellipsize(&row.payload.module, 80)) " on " (row.payload.agent) } }
        @if !row.payload.resolution.is_empty() { small { (row.payload.resolution) } }
    }
}

/// Renders the module state that a notification reported.
fn state(row: &NotificationRow) -> Markup {
    match (row.kind, row.payload.status) {
        (NotificationKind::Test, _) => labelled_badge("not_init", "test"),
        // The rule has its own thresholds, so it can fire while the module is normal.
        (NotificationKind::Fired, Status::Normal) => labelled_badge("warning", "alert"),
        (NotificationKind::Recovered, _) if row.payload.forced || !row.payload.resolution.is_empty() => {
            labelled_badge("not_init", "closed")
        }
        (NotificationKind::Recovered, Status::Normal) => labelled_badge("normal", "resolved"),
        (NotificationKind::Recovered, status) => {
            labelled_badge(status.as_str(), &format!("now {}", status.as_str()))
        }
        (_, status) => badge(status.as_str()),
    }
}

/// Renders a compact notification list for a module's page.
pub(crate) fn compact_list(rows: &[NotificationRow]) -> Markup {
    html! {
        @if rows.is_empty() { div.empty { "No notifications have been sent for this module." } }
        @else { table { tbody { @for row in rows { tr {
            td { (state(row)) div { (row.channel) small { (delivery_status(row)) } } }
            td.num.muted { (format_utc(row.queued_ms.div_euclid(1000), "%d %b %H:%M")) }
        } } } } }
    }
}
