//! The audit log page.

use crate::app::App;
use crate::auth::sign_in::{CsrfForm, safe_redirect_path};
use crate::compat::command_name;
use crate::http::query::Query;
use crate::ui::flash::redirect_with;
use crate::ui::layout::{LiveUpdate, View, breadcrumbs};
use crate::ui::{ErrorPage, ellipsize, format_utc, labelled_badge, url_encode};
use axum::extract::State;
use axum::response::Response;
use elpis_store::{AuditFilter, AuditRow, Undo};
use maud::html;
use serde::Deserialize;
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct UndoForm {
    id: u64,
    back: Option<String>,
}

pub(crate) async fn undo(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<UndoForm>,
) -> Result<Response, ErrorPage> {
    let is_complete = view.caller.execute(&app, &Undo(form.id)).await?.output;
    Ok(redirect_with(
        safe_redirect_path(form.back.as_deref()),
        if is_complete { "undone" } else { "undone-but" },
    ))
}

/// Number of records per page.
const PAGE_SIZE: u32 = 100;

#[derive(Default, Deserialize)]
pub(crate) struct AuditQuery {
    user: Option<String>,
    before: Option<u64>,
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<AuditQuery>,
) -> Result<Response, ErrorPage> {
    let user = query.user.unwrap_or_default();
    let filter =
        AuditFilter { user: user.clone(), before: query.before, limit: PAGE_SIZE, ..AuditFilter::default() };
    let rows = view.caller.store(&app)?.audit(&filter).await?;
    let older_cursor = rows.last().filter(|_| rows.len() == PAGE_SIZE as usize).map(|last| last.id);
    let row = |row: &AuditRow| {
        html! { tr {
            td.nowrap { time datetime=(format_utc(row.timestamp, "%Y-%m-%dT%H:%M:%SZ")) { (format_utc(row.timestamp, "%Y-%m-%d %H:%M:%S")) } }
            td.name { (ellipsize(&row.user, 80)) small { (row.source) @if !row.address.is_empty() { " from " (row.address) } } }
            td { (command_name(&row.operation)) @if row.refused { " " (labelled_badge("critical", "rejected")) } }
            td.text { (ellipsize(&row.summary, 400)) }
            @if view.may_change() { td {
                @if !row.refused && row.objects > 0 && matches!(row.operation.as_str(), "module set" | "module set many" | "agent set" | "agent set many" | "undo") {
                    form method="post" action="/undo" {
                        (view.csrf()) input type="hidden" name="id" value=(row.id); input type="hidden" name="back" value="/settings/audit";
                        button.button { "Undo" }
                    }
                }
            } }
        } }
    };
    let body = html! {
        (breadcrumbs()) div.head { h1 { "Audit log" } span.sub { "who changed what; retained for 400 days" } }
        section.panel {
            form.pad.tools method="get" role="search" aria-label="Audit log" {
                input type="search" name="user" value=(user) placeholder="User" aria-label="User" maxlength="150";
                button.button { "Filter" }
            }
            @if rows.is_empty() { div.empty { strong { "No audit records" } "Every change is listed here with its old and new values." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Audit log" { table {
                thead { tr { th { "Time (UTC)" } th { "User" } th { "Operation" } th { "Result" } @if view.may_change() { th { span.vh { "Undo" } } } } }
                tbody { @for record in &rows { (row(record)) } }
            } } }
            @if let Some(before) = older_cursor { nav.pager aria-label="Pagination" { a.button href={"/settings/audit?user=" (url_encode(&user)) "&before=" (before)} rel="next" { "Older" } } }
        }
    };
    Ok(view.render("Audit log", "Settings", &LiveUpdate::Refresh(0), &body))
}
