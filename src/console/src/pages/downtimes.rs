//! The Downtimes page: lists, schedules and ends downtimes.

use super::layout::{Live, View};
use super::{Oops, flash, mark_as, short};
use crate::access::Filled;
use crate::access::sign_in::Nothing;
use crate::api::downtimes::{Plan, group_of, plan};
use crate::api::time_input::TimeInput;
use crate::app::App;
use crate::query::Query;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_monitor::Wanted;
use elpis_monitor::alert::Downtime;
use elpis_monitor::time::zone_name;
use elpis_store::EndDowntime;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use std::sync::Arc;

/// Suggested durations; the field accepts any other too.
const LENGTHS: [&str; 5] = ["30 min", "2 h", "8 h", "1 d", "7 d"];

pub(crate) async fn list(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    let store = view.caller.store(&app)?;
    let zone = store.time_zone().await?;
    let (alerting, groups) = tokio::try_join!(store.alerting(None), store.groups())?;
    let downtimes = alerting.unwrap_or_default().downtimes;
    let body = html! {
        div.head {
            h1 { "Downtimes" } span.sub { "notifications are suppressed, but samples are still recorded" }
            @if view.may_change() { div.tools.end { a.button.main href="/downtimes/new" data-dialog { "Schedule downtime" } } }
        }
        section.panel {
            @if downtimes.is_empty() { div.empty { strong { "No downtimes scheduled" } "Schedule a downtime to suppress notifications during maintenance." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Downtimes" { table {
                thead { tr { th { "Status" } th { "Downtime" } @if view.may_change() { th { span.vh { "Actions" } } } } }
                tbody { @for one in &downtimes { tr {
                    td { (state(one, view.now, &zone)) }
                    td.text {
                        strong { (what(one, group_of(one, &groups))) } br;
                        (one.describe(view.now, &zone)) br;
                        span.muted { "Scheduled by " (one.user) @if !one.name.is_empty() { ": " (short(&one.name, 200)) } }
                    }
                    @if view.may_change() { td { form method="post" action={"/downtimes/" (one.id) "/end"} { (view.csrf()) button.button disabled[!view.writable] { @if one.active_until(view.now, &zone).is_some() { "End now" } @else { "Delete" } } } } }
                } } }
            } } }
        }
    };
    Ok(view.show("Downtimes", "Problems", &Live::Refresh(10), &body))
}

fn state(one: &Downtime, now: i64, zone: &TimeZone) -> Markup {
    match one.active_until(now, zone) {
        Some(_) => mark_as("held", "active"),
        None if one.from > now || !one.cron.is_empty() => mark_as("not_init", "scheduled"),
        None => mark_as("normal", "ended"),
    }
}

fn what(one: &Downtime, group: &str) -> String {
    let agents = if one.scope.agents.is_empty() { "all agents" } else { &one.scope.agents };
    let of = if group.is_empty() { String::new() } else { format!(" in {group}") };
    match one.scope.modules.as_str() {
        "" => format!("{agents}{of}"),
        modules => format!("{modules} on {agents}{of}"),
    }
}

async fn sheet(view: &View, app: &App, typed: &Wanted, error: &str) -> Result<Response, Oops> {
    let store = view.caller.store(app)?;
    let (groups, zone) = tokio::try_join!(store.groups(), store.time_zone())?;
    let start_hint = format!(
        "Leave empty to start now. Examples: +2h, sat 22:00, 2026-12-26 22:00. Times are in {}.",
        zone_name(&zone)
    );
    let get = |name: &str| typed.get(name).map_or("", String::as_str);
    let text = |id: &str, name: &str, label: &str, hint: &str| {
        html! { div.field { label for=(id) { (label) } input id=(id) name=(name) value=(get(name)) maxlength="500" autocomplete="off"; small { (hint) } } }
    };
    let body = html! {
        form.panel.sheet method="post" action="/downtimes/new" aria-labelledby="plan" {
            header { h1 #plan { "Schedule downtime" } }
            div.pad {
                (view.csrf())
                @if !error.is_empty() { p.note.bad role="alert" { strong { "Not scheduled. " } (error) } }
                (text("d-agent", "agent", "Agents", "Agent names. Use * as a wildcard."))
                (text("d-module", "module", "Modules", "Module names. Leave empty for all modules."))
                div.field { label for="d-group" { "Group" } select #d-group name="group" {
                    option value="" { "Any group" }
                    @for group in &groups { option value=(group.name) selected[get("group") == group.name] { (group.name) } }
                } }
                (text("d-from", "from", "Start", &start_hint))
                div.field {
                    label for="d-for" { "Duration" }
                    input #d-for name="for" value=(typed.get("for").map_or("2 h", String::as_str)) list="d-lengths" maxlength="100" autocomplete="off" required;
                    datalist #d-lengths { @for length in LENGTHS { option value=(length) {} } }
                    small { "Examples: 30 min, 1h30m, 2 d." }
                }
                (text("d-every", "every", "Repeat", "Leave empty for a one-time downtime. Examples: daily 02:00, mon-fri 22:00, 1 02:00 \
                 (the first of each month), last 23:00, or a cron expression."))
                (text("d-reason", "reason", "Reason", "Shown to everyone who views the affected problems."))
                div.tools { button.button.main disabled[!view.writable] { "Schedule downtime" } a.button.quiet href="/" data-close { "Cancel" } }
            }
        }
    };
    Ok(view.show("Schedule downtime", "Problems", &Live::Refresh(0), &body))
}

pub(crate) async fn form(
    view: View,
    State(app): State<Arc<App>>,
    Query(typed): Query<Wanted>,
) -> Result<Response, Oops> {
    sheet(&view, &app, &typed, "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let get = |name: &str| typed.get(name).cloned().unwrap_or_default();
    let wanted = Plan {
        agent: get("agent"),
        module: get("module"),
        group: get("group"),
        length: TimeInput(get("for")),
        from: TimeInput(get("from")),
        every: get("every"),
        reason: get("reason"),
    };
    Ok(match plan(&view.caller, &app, wanted).await {
        Ok(added) => {
            flash::with_text(&view, "/downtimes", &format!("Downtime scheduled {}.", added.summary()))
        }
        Err(refused) => (refused.status, sheet(&view, &app, &typed, &refused.text).await?).into_response(),
    })
}

pub(crate) async fn end(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u32>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    view.caller.remove(&app, &EndDowntime(id)).await?;
    Ok(flash::with("/downtimes", "ended"))
}
