//! The Events page: the event log, newest first.

use super::layout::{Live, View};
use super::{Oops, encoded, flash, mark_as, time_as, when};
use crate::access::sign_in::{Filled, inside};
use crate::api;
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::extract::State;
use axum::response::Response;
use elpis_store::{EVENT_KINDS, EVENT_SEVERITIES, EventFilter, EventList, EventRow, EventState, MarkEvents};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE: u32 = 100;

#[derive(Deserialize)]
pub(crate) struct Ask {
    agent: Option<String>,
    kind: Option<String>,
    severity: Option<String>,
    search: Option<String>,
    before: Option<u64>,
}

impl Ask {
    /// Returns the active filters as query parameters to append to other URLs.
    fn way(&self) -> String {
        let part = |name: &str, value: Option<&String>| {
            value
                .filter(|text| !text.is_empty())
                .map_or_else(String::new, |text| format!("&{name}={}", encoded(text)))
        };
        part("agent", self.agent.as_ref())
            + &part("kind", self.kind.as_ref())
            + &part("severity", self.severity.as_ref())
            + &part("search", self.search.as_ref())
    }
}

pub(crate) async fn list(
    State(app): State<Arc<App>>,
    Query(ask): Query<Ask>,
    view: View,
) -> Result<Response, Oops> {
    let store = view.caller.store(&app)?;
    let agent = match ask.agent.as_deref().filter(|key| !key.is_empty()) {
        Some(key) => Some(api::agents::by_key(&store, key, view.now).await?.agent),
        None => None,
    };
    let filter = EventFilter {
        agent: agent.as_ref().map(|agent| agent.id),
        kind: ask.kind.clone().unwrap_or_default(),
        severity: ask.severity.clone().unwrap_or_default(),
        search: ask.search.clone().unwrap_or_default(),
        before: ask.before,
        limit: PAGE + 1,
        ..EventFilter::default()
    };
    let EventList { rows, went_back, away } = store.event_list(&filter).await?;
    let more = rows.len() > PAGE as usize;
    let rows = &rows[..rows.len().min(PAGE as usize)];
    let way = ask.way();
    let older = rows.last().filter(|_| more).map(|last| format!("/events?before={}{way}", last.id));
    let body = html! {
        div.head {
            h1 { "Events" @if let Some(agent) = &agent { " for " (agent.alias) } }
            @if agent.is_some() { a href="/events" { "Show events for all agents" } }
            @if ask.before.is_some() { a.end href="/events" { "Newest" } }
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
                a.end href={"/api/v1/events?format=csv&limit=1000" (way)} download="events.csv" { "Save as CSV" }
            }
            @if away { div.pad { p.note role="status" { strong { "The history database is unreachable. " } "Older events are missing until it is available again." } } }
            @if rows.is_empty() && !(filter.search.is_empty() && filter.severity.is_empty() && filter.kind.is_empty()) {
                div.empty { strong { "No matching events" } "Only the latest 200,000 events were searched. " a href="/events" { "Show all" } }
            } @else if rows.is_empty() { div.empty { strong { "No events" } "State changes, new agents and invalid reports are recorded here." } }
            @else { (table(&view, rows)) }
            @if let Some(older) = older { nav.pager aria-label="More events" { a.button href=(older) rel="next" { "Older" } } }
        }
    };
    // Pages of older events do not change, so they are not refreshed. A page that needs the history database
    // is refreshed less often.
    let live = Live::Refresh(match ask.before {
        Some(_) => 0,
        None if went_back => 60,
        None => 5,
    });
    Ok(view.show("Events", "Events", &live, &body))
}

/// Renders an event's severity as a status badge.
fn severity(row: &EventRow) -> Markup {
    match row.severity {
        4 | 6 => mark_as("critical", "critical"),
        3 => mark_as("warning", "warning"),
        2 => mark_as("normal", "normal"),
        5 => mark_as("unknown", "minor"),
        _ => mark_as("not_init", "notice"),
    }
}

fn table(view: &View, rows: &[EventRow]) -> Markup {
    let now = view.now;
    html! {
        @if view.may_change() { form #several method="post" action="/events/mark" { (view.csrf()) input type="hidden" name="back" value=(view.back()); } }
        div.scroll { table {
            thead { tr { @if view.may_change() { th.mark { span.vh { "Select" } } } th { "Time" span.less { " (UTC)" } } th { "Severity" } th { "Event" } th.less { "Agent" } th.less { "Module" } th.less.num { "Age" } th.less { "Status" } } }
            tbody { @for row in rows { tr {
                @if view.may_change() { td.mark { @if !row.moved { input type="checkbox" name="id" value=(row.id) form="several" aria-label={"Select " (super::short(&row.text, 80))}; } } }
                td.nowrap { span.less { (time_as(row.utimestamp, "%Y-%m-%d ")) } (time_as(row.utimestamp, "%H:%M")) span.less { (time_as(row.utimestamp, ":%S")) } }
                td { (severity(row)) }
                td.text {
                    (super::short(&row.text, 400))
                    @for note in &row.notes { small { (note.user) ": " (note.note) } }
                }
                td.name.less { @if row.agent.0 > 0 && !row.agent_alias.is_empty() { a href={"/agents/id:" (row.agent)} { (row.agent_alias) } } }
                td.name.less { @if row.module.0 > 0 && !row.module_name.is_empty() { a href={"/modules/" (row.module)} title=(row.module_name) { (row.module_name) } } }
                td.less.num.muted { (when(now, row.utimestamp)) }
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

pub(crate) async fn mark(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Vec<(String, String)>>,
) -> Result<Response, Oops> {
    let value = |name: &str| form.iter().find(|(one, _)| one == name).map_or("", |(_, value)| value);
    let ids = form.iter().filter(|(name, _)| name == "id").map(|(_, id)| id.parse::<u64>());
    let ids = ids.collect::<Result<Vec<u64>, _>>().map_err(|_| Refused::bad("invalid event ID"))?;
    let state = Some(EventState::typed(value("state")).map_err(Refused::bad)?);
    let (user, note) = (view.caller.name().to_owned(), value("note").to_owned());
    view.caller.order(&app, &MarkEvents { ids, state, user, note }).await?;
    Ok(flash::with(inside(Some(value("back"))), "saved"))
}

/// Renders a compact event list for a side panel.
pub(crate) fn brief(now: i64, rows: &[EventRow]) -> Markup {
    html! {
        @if rows.is_empty() { div.empty { "No events." } }
        @else { table { tbody { @for row in rows { tr {
            td { (severity(row)) div { (super::short(&row.text, 160)) } }
            td.num.muted { (when(now, row.utimestamp)) }
        } } } } }
    }
}
