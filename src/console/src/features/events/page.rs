//! The Events page: the event log, newest first.

use crate::app::App;
use crate::auth::sign_in::{CsrfForm, safe_redirect_path};
use crate::features::agents;
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, ellipsize, flash, format_utc, labelled_badge, relative_time, url_encode};
use axum::extract::State;
use axum::response::Response;
use elpis_store::{
    EVENT_KINDS, EVENT_SEVERITIES, EventFilter, EventList, EventRow, EventStatus, UpdateEvents,
};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE_SIZE: u32 = 100;

#[derive(Deserialize)]
pub(crate) struct EventsQuery {
    agent: Option<String>,
    kind: Option<String>,
    severity: Option<String>,
    search: Option<String>,
    before: Option<u64>,
}

impl EventsQuery {
    /// Returns the active filters as query parameters to append to other URLs.
    fn filter_params(&self) -> String {
        let param = |name: &str, value: Option<&String>| {
            value
                .filter(|text| !text.is_empty())
                .map_or_else(String::new, |text| format!("&{name}={}", url_encode(text)))
        };
        param("agent", self.agent.as_ref())
            + &param("kind", self.kind.as_ref())
            + &param("severity", self.severity.as_ref())
            + &param("search", self.search.as_ref())
    }
}

pub(crate) async fn list(
    State(app): State<Arc<App>>,
    Query(query): Query<EventsQuery>,
    view: View,
) -> Result<Response, ErrorPage> {
    let store = view.caller.store(&app)?;
    let agent = match query.agent.as_deref().filter(|key| !key.is_empty()) {
        Some(key) => Some(agents::service::find_by_key(&store, key, view.now).await?.agent),
        None => None,
    };
    let filter = EventFilter {
        agent: agent.as_ref().map(|agent| agent.id),
        kind: query.kind.clone().unwrap_or_default(),
        severity: query.severity.clone().unwrap_or_default(),
        search: query.search.clone().unwrap_or_default(),
        before: query.before,
        limit: PAGE_SIZE + 1,
        ..EventFilter::default()
    };
    let EventList { rows, queried_history: used_history, history_unavailable } =
        store.event_list(&filter).await?;
    let has_more = rows.len() > PAGE_SIZE as usize;
    let rows = &rows[..rows.len().min(PAGE_SIZE as usize)];
    let filter_params = query.filter_params();
    let older_url =
        rows.last().filter(|_| has_more).map(|last| format!("/events?before={}{filter_params}", last.id));
    let body = html! {
        div.head {
            h1 { "Events" @if let Some(agent) = &agent { " for " (agent.alias) } }
            @if agent.is_some() { a href="/events" { "Show events for all agents" } }
            @if query.before.is_some() { a.end href="/events" { "Newest" } }
        }
        section.panel {
            form.pad.tools method="get" action="/events" role="search" aria-label="Events" {
                @if let Some(agent) = &agent { input type="hidden" name="agent" value={"id:" (agent.id)}; }
                input type="search" name="search" value=(filter.search) placeholder="Search text" aria-label="Search text" maxlength="200";
                select name="kind" aria-label="Type" { option value="" { "Any type" } @for (word, _) in EVENT_KINDS {
                    option value=(word) selected[filter.kind == word] { (word) }
                } }
                select name="severity" aria-label="Severity" { option value="" { "Any severity" } @for (word, _) in EVENT_SEVERITIES {
                    option value=(word) selected[filter.severity == word] { (word) }
                } }
                button.button { "Filter" }
                a.end href={"/api/v1/events?format=csv&limit=1000" (filter_params)} download="events.csv" { "Save as CSV" }
            }
            @if history_unavailable { div.pad { p.note role="status" { strong { "The history database is unreachable. " } "Older events are missing until it is available again." } } }
            @if rows.is_empty() && !(filter.search.is_empty() && filter.severity.is_empty() && filter.kind.is_empty()) {
                div.empty { strong { "No matching events" } "Only the latest 200,000 events were searched. " a href="/events" { "Show all" } }
            } @else if rows.is_empty() { div.empty { strong { "No events" } "State changes, new agents and invalid reports are recorded here." } }
            @else { (table(&view, rows)) }
            @if let Some(older_url) = older_url { nav.pager aria-label="More events" { a.button href=(older_url) rel="next" { "Older" } } }
        }
    };
    // Pages of older events do not change, so they are not refreshed. A page that needs the history database
    // is refreshed less often.
    let live = LiveUpdate::Refresh(match query.before {
        Some(_) => 0,
        None if used_history => 60,
        None => 5,
    });
    Ok(view.render("Events", "Events", &live, &body))
}

/// Renders an event's severity as a status badge.
fn severity(row: &EventRow) -> Markup {
    match row.severity {
        4 | 6 => labelled_badge("critical", "critical"),
        3 => labelled_badge("warning", "warning"),
        2 => labelled_badge("normal", "normal"),
        5 => labelled_badge("unknown", "minor"),
        _ => labelled_badge("not_init", "notice"),
    }
}

fn table(view: &View, rows: &[EventRow]) -> Markup {
    let now = view.now;
    html! {
        @if view.may_change() { form #several method="post" action="/events/mark" { (view.csrf()) input type="hidden" name="back" value=(view.return_url()); } }
        div.scroll { table {
            thead { tr { @if view.may_change() { th.mark { span.vh { "Select" } } } th { "Time" span.less { " (UTC)" } } th { "Severity" } th { "Event" } th.less { "Agent" } th.less { "Module" } th.less.num { "Age" } th.less { "Status" } } }
            tbody { @for row in rows { tr {
                @if view.may_change() { td.mark { @if !row.archived { input type="checkbox" name="id" value=(row.id) form="several" aria-label={"Select " (ellipsize(&row.text, 80))}; } } }
                td.nowrap { span.less { (format_utc(row.utimestamp, "%Y-%m-%d ")) } (format_utc(row.utimestamp, "%H:%M")) span.less { (format_utc(row.utimestamp, ":%S")) } }
                td { (severity(row)) }
                td.text {
                    (ellipsize(&row.text, 400))
                    @for note in &row.notes { small { (note.user) ": " (note.note) } }
                }
                td.name.less { @if row.agent.0 > 0 && !row.agent_alias.is_empty() { a href={"/agents/id:" (row.agent)} { (row.agent_alias) } } }
                td.name.less { @if row.module.0 > 0 && !row.module_name.is_empty() { a href={"/modules/" (row.module)} title=(row.module_name) { (row.module_name) } } }
                td.less.num.muted { (relative_time(now, row.utimestamp)) }
                td.less.nowrap.muted { @match row.status { 1 => "validated", 2 => "in progress", _ => "" } }
            } } }
        } }
        @if view.may_change() { div.several role="group" aria-label="Actions for the selected events" {
            input type="text" name="note" form="several" placeholder="Note" aria-label="Note" maxlength="1000";
            button.button.main form="several" name="state" value="validated" disabled[!view.writable] { "Validate" }
            button.button form="several" name="state" value="in_process" disabled[!view.writable] { "Mark in progress" }
            button.button form="several" name="state" value="new" disabled[!view.writable] { "Mark as new" }
        } }
    }
}

pub(crate) async fn set_status(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<Vec<(String, String)>>,
) -> Result<Response, ErrorPage> {
    let value = |name: &str| form.iter().find(|(one, _)| one == name).map_or("", |(_, value)| value);
    let ids = form.iter().filter(|(name, _)| name == "id").map(|(_, id)| id.parse::<u64>());
    let ids = ids.collect::<Result<Vec<u64>, _>>().map_err(|_| ApiError::bad_request("invalid event ID"))?;
    let state = Some(EventStatus::parse(value("state")).map_err(ApiError::bad_request)?);
    let (user, note) = (view.caller.name().to_owned(), value("note").to_owned());
    view.caller.execute(&app, &UpdateEvents { ids, state, user, note }).await?;
    Ok(flash::redirect_with(safe_redirect_path(Some(value("back"))), "saved"))
}

/// Renders a compact event list for a side panel.
pub(crate) fn compact_list(now: i64, rows: &[EventRow]) -> Markup {
    html! {
        @if rows.is_empty() { div.empty { "No events." } }
        @else { table { tbody { @for row in rows { tr {
            td { (severity(row)) div { (ellipsize(&row.text, 160)) } }
            td.num.muted { (relative_time(now, row.utimestamp)) }
        } } } } }
    }
}
