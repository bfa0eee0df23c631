//! The Downtimes page: lists, schedules and ends downtimes.

use super::service::{group_name, schedule};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::EmptyForm;
use crate::http::query::Query;
use crate::ui::format::group_label;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, ellipsize, flash, labelled_badge};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_api::downtimes::DowntimeRequest;
use elpis_api::time::TimeInput;
use elpis_monitor::SettingValues;
use elpis_monitor::alert::Downtime;
use elpis_monitor::time::zone_name;
use elpis_store::EndDowntime;
use jiff::tz::TimeZone;
use maud::{Markup, html};
use std::sync::Arc;

/// Suggested durations; the field accepts any other too.
const SUGGESTED_DURATIONS: [&str; 5] = ["30 min", "2 h", "8 h", "1 d", "7 d"];

pub(crate) async fn list(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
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
                tbody { @for downtime in &downtimes { tr {
                    td { (status_badge(downtime, view.now, &zone)) }
                    td.text {
                        strong { (describe_scope(downtime, group_name(downtime, &groups))) } br;
                        (downtime.describe(view.now, &zone)) br;
                        span.muted { "Scheduled by " (downtime.user) @if !downtime.name.is_empty() { ": " (ellipsize(&downtime.name, 200)) } }
                    }
                    @if view.may_change() { td { form method="post" action={"/downtimes/" (downtime.id) "/end"} { (view.csrf()) button.button disabled[!view.writable] { @if downtime.active_until(view.now, &zone).is_some() { "End now" } @else { "Delete" } } } } }
                } } }
            } } }
        }
    };
    Ok(view.render("Downtimes", "Problems", &LiveUpdate::Refresh(10), &body))
}

fn status_badge(downtime: &Downtime, now: i64, zone: &TimeZone) -> Markup {
    match downtime.active_until(now, zone) {
        Some(_) => labelled_badge("held", "active"),
        None if downtime.from > now || !downtime.cron.is_empty() => labelled_badge("not_init", "scheduled"),
        None => labelled_badge("normal", "ended"),
    }
}

fn describe_scope(downtime: &Downtime, group: &str) -> String {
    let agents = if downtime.scope.agents.is_empty() { "all agents" } else { &downtime.scope.agents };
    let in_group = if group.is_empty() { String::new() } else { format!(" in {group}") };
    match downtime.scope.modules.as_str() {
        "" => format!("{agents}{in_group}"),
        modules => format!("{modules} on {agents}{in_group}"),
    }
}

async fn render_form(
    view: &View,
    app: &App,
    input: &SettingValues,
    error: &str,
) -> Result<Response, ErrorPage> {
    let store = view.caller.store(app)?;
    let (groups, zone) = tokio::try_join!(store.groups(), store.time_zone())?;
    let start_hint = format!(
        "Leave empty to start now. Examples: +2h, sat 22:00, 2026-12-26 22:00. Times are in {}.",
        zone_name(&zone)
    );
    let get = |name: &str| input.get(name).map_or("", String::as_str);
    let text_field = |id: &str, name: &str, label: &str, hint: &str| {
        html! { div.field { label for=(id) { (label) } input id=(id) name=(name) value=(get(name)) maxlength="500" autocomplete="off"; small { (hint) } } }
    };
    let body = html! {
        form.panel.sheet method="post" action="/downtimes/new" aria-labelledby="plan" {
            header { h1 #plan { "Schedule downtime" } }
            div.pad {
                (view.csrf())
                @if !error.is_empty() { p.note.bad role="alert" { strong { "Not scheduled. " } (error) } }
                (text_field("d-agent", "agent", "Agents", "Agent names. Use * as a wildcard."))
                (text_field("d-module", "module", "Modules", "Module names. Leave empty for all modules."))
                div.field { label for="d-group" { "Group" } select #d-group name="group" {
                    option value="" { "Any group" }
                    @for group in &groups { option value=(group.name) selected[get("group") == group.name] { (group_label(&group.name)) } }
                } }
                (text_field("d-from", "from", "Start", &start_hint))
                div.field {
                    label for="d-for" { "Duration" }
                    input #d-for name="for" value=(input.get("for").map_or("2 h", String::as_str)) list="d-lengths" maxlength="100" autocomplete="off" required;
                    datalist #d-lengths { @for length in SUGGESTED_DURATIONS { option value=(length) {} } }
                    small { "Examples: 30 min, 1h30m, 2 d." }
                }
                (text_field("d-every", "every", "Repeat", "Leave empty for a one-time downtime. Examples: daily 02:00, mon-fri 22:00, 1 02:00 \
                    (the first of each month), last 23:00, or a cron expression."))
                (text_field("d-reason", "reason", "Reason", "Shown to everyone who views the affected problems."))
                div.tools { button.button.main disabled[!view.writable] { "Schedule downtime" } a.button.quiet href="/" data-close { "Cancel" } }
            }
        }
    };
    Ok(view.render("Schedule downtime", "Problems", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn form(
    view: View,
    State(app): State<Arc<App>>,
    Query(input): Query<SettingValues>,
) -> Result<Response, ErrorPage> {
    render_form(&view, &app, &input, "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let get = |name: &str| input.get(name).cloned().unwrap_or_default();
    let request = DowntimeRequest {
        agent: get("agent"),
        module: get("module"),
        group: get("group"),
        length: TimeInput(get("for")),
        from: TimeInput(get("from")),
        every: get("every"),
        reason: get("reason"),
    };
    Ok(match schedule(&view.caller, &app, request).await {
        Ok(added) => flash::redirect_with_text(
            &view,
            "/downtimes",
            &format!("Downtime scheduled {}.", added.summary()),
        ),
        Err(error) => (error.status, render_form(&view, &app, &input, &error.message).await?).into_response(),
    })
}

pub(crate) async fn end(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u32>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute_delete(&app, &EndDowntime(id)).await?;
    Ok(flash::redirect_with("/downtimes", "ended"))
}
