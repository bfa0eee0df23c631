//! The History database page: the archiving settings and the archiving progress.

use super::crumbs;
use crate::access::Filled;
use crate::access::sign_in::Nothing;
use crate::api::history::{Meant, end, name, standing};
use crate::app::App;
use crate::pages::layout::{Live, View};
use crate::pages::{Oops, flash, form, restore, time_as};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::Wanted;
use elpis_store::{HISTORY, HISTORY_KEEP, ReleaseRetentionHold};
use maud::{Markup, html};
use serde_json::Value;
use std::sync::Arc;

/// Name of the "same host" checkbox. Browsers submit a checkbox only if it is checked.
const SAME_HOST: &str = "same_host";

async fn sheet(view: &View, app: &App, typed: &Wanted, error: &str) -> Result<Response, Oops> {
    let (history, keep, state) = standing(&view.caller, app).await?;
    let body = html! {
        (crumbs()) div.head { h1 { "History database" } span.sub { "archive old data to a separate database" } }
        @if let Some(notice) = history.hold_notice() {
            form.note method="post" action="/settings/history/release-hold" {
                p { (restore::with_code(&notice)) }
                @if view.may_change() && !history.hold.paused {
                    (view.csrf())
                    div.tools { button.button.danger disabled[!view.writable] { "Let retention delete this data" } }
                }
            }
        }
        @if history.is_named() { (facts(&state)) }
        @if !history.is_named() && view.may_change() {
            section.panel { form.pad method="post" action="/settings/history" {
                (view.csrf())
                input type="hidden" name="was.url" value="";
                input type="hidden" name="url" value="here";
                p { "Two of the nodes can store old numeric data in a separate database, alongside the \
                 main one." }
                div.tools { button.button.main disabled[!view.writable] { "Run on the cluster's nodes" } }
            } }
        }
        section.panel { form.pad method="post" action="/settings/history" {
            (form::summary(HISTORY, error))
            (view.csrf())
            (form::fields(HISTORY, &history, typed, error))
            (form::fields(HISTORY_KEEP, &keep, typed, error))
            @if view.may_change() {
                div.field { label { input type="checkbox" name=(SAME_HOST) value="yes" checked[typed.contains_key(SAME_HOST)]; " Allow it to run on the same host as the main database" } }
                div.tools { button.button.main disabled[!view.writable] { @if history.enabled { "Save settings" } @else { "Start archiving" } } }
            }
        } }
        @if (history.enabled || history.hold.paused) && view.may_change() {
            section.panel { form.pad method="post" action="/settings/history/off" {
                (view.csrf())
                p { "Stop archiving. Archived data stays visible, and data that is waiting to be archived stays in the main database." }
                div.tools { button.button disabled[!view.writable] { "Stop archiving" } }
            } }
        }
    };
    Ok(view.show("History database", "Settings", &Live::Refresh(0), &body))
}

fn facts(state: &Value) -> Markup {
    let time = |at: &Value| match at.as_i64().unwrap_or(0) {
        0 => "none yet".to_owned(),
        at => time_as(at, "before %Y-%m-%d %H:%M UTC"),
    };
    let events = &state["events"];
    let events_move = state["event_days"] != 0 || events["rows"] != 0;
    let problem = state["problem"].as_str().unwrap_or_default();
    html! {
        (wrong_server(problem))
        section.panel { header { h2 { "Progress" } } dl.facts.pad {
            dt { "Server" } dd { @if problem.is_empty() { "available" } @else { "unavailable" } }
            @if let Some(nodes) = state["nodes"].as_array().filter(|nodes| !nodes.is_empty()) {
                dt { "Nodes" } dd { @for (index, node) in nodes.iter().filter_map(Value::as_str).enumerate() {
                    @if index > 0 { ", " } (node)
                } }
            }
            dt { "Numeric samples copied" } dd { (state["rows"]) }
            dt { "Data copied" } dd { (time(&state["copied_until"])) }
            dt { "Data only in the history database" } dd { (time(&state["watermark"])) }
            @if events_move {
                dt { "Events copied" } dd { (events["rows"]) ", " (time(&events["copied_until"])) }
                dt { "Events only in the history database" } dd { (time(&events["watermark"])) }
            }
        } }
    }
}

fn wrong_server(problem: &str) -> Markup {
    html! { @if !problem.is_empty() { p.note.bad role="alert" { (problem) } } }
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    sheet(&view, &app, &Wanted::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let (mut wanted, _) = form::changed(&typed);
    // Enabling text archiving requires an explicit text retention, so submit that field even if it is
    // unchanged.
    if let (true, Some(keep)) = (wanted.contains_key("text_days"), typed.get("text_keep")) {
        wanted.insert("text_keep".to_owned(), keep.clone());
    }
    let same_host = typed.contains_key(SAME_HOST);
    let meant = Meant { same_host, ..Meant::default() };
    Ok(match name(&view.caller, &app, &wanted, meant).await {
        Ok(done) => flash::settled("/settings/history", &done),
        Err(refused) => {
            if same_host {
                wanted.insert(SAME_HOST.to_owned(), "yes".to_owned());
            }
            (refused.status, sheet(&view, &app, &wanted, &refused.text).await?).into_response()
        }
    })
}

pub(crate) async fn off(
    view: View,
    State(app): State<Arc<App>>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    Ok(match end(&view.caller, &app, false).await {
        Ok(_) => flash::with("/settings/history", "saved"),
        Err(refused) => {
            (refused.status, sheet(&view, &app, &Wanted::new(), &refused.text).await?).into_response()
        }
    })
}

pub(crate) async fn release_hold(
    view: View,
    State(app): State<Arc<App>>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    Ok(flash::settled("/settings/history", &view.caller.order(&app, &ReleaseRetentionHold).await?))
}
