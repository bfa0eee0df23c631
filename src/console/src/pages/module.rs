//! The page of a single module: its state and the reason for it, its history, and its thresholds with a
//! preview.

use super::layout::{Live, View};
use super::module_graph::{Asked, Plot};
use super::{Oops, encoded, flash, time_as, when};
use crate::access::Filled;
use crate::access::sign_in::Nothing;
use crate::api;
use crate::api::time_input::ClusterClock;
use crate::app::App;
use crate::error::Refused;
use crate::query::Query;
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_monitor::setting::MODULE;
use elpis_monitor::{ModuleId, ModuleType, Remark, Status, Tried, Value, Wanted};
use elpis_store::{
    Compound, EventFilter, EventRow, MessageFilter, MessageRow, ModuleAlert, ModuleRow, RunCheck,
};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

/// Maximum number of past text values to show.
const TEXTS: u32 = 50;
#[derive(Default, Deserialize)]
pub(crate) struct Ask {
    #[serde(flatten)]
    past: Asked,
    /// Thresholds to preview.
    warning: Option<String>,
    critical: Option<String>,
    values_in_a_row: Option<String>,
}

impl Ask {
    /// Returns the thresholds that the user wants to preview.
    fn limits(&self) -> Wanted {
        let typed = [
            ("warning", &self.warning),
            ("critical", &self.critical),
            ("values_in_a_row", &self.values_in_a_row),
        ];
        typed.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value.clone()?))).collect()
    }
}

pub(super) fn module_id(text: &str) -> Result<ModuleId, Oops> {
    text.parse().map(ModuleId).map_err(|_| Refused::missing(format!("module {text} does not exist")).into())
}

/// The data loaded for the page.
struct Facts<'a> {
    row: &'a ModuleRow,
    plot: Plot,
    events: &'a [EventRow],
    remarks: Vec<&'a Remark>,
    texts: Vec<(i64, Value)>,
    told: Vec<MessageRow>,
    alerts: Vec<ModuleAlert>,
    parent: Option<ModuleRow>,
    /// The compound alert that this module belongs to, if any.
    compound: Option<Compound>,
    /// The entered thresholds. `preview` holds their effect on the last day's samples, or the reason why they
    /// are invalid.
    limits: Wanted,
    tried: Result<Tried, String>,
}

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(ask): Query<Ask>,
    view: View,
) -> Result<Response, Oops> {
    let (store, id) = (view.caller.store(&app)?, module_id(&id)?);
    let row = api::modules::by_id(&store, id).await?;
    let choice = ask.past.choice(&ClusterClock::read(&store, view.now).await?)?;
    let wanted = EventFilter { module: Some(id), limit: 10, ..EventFilter::default() };
    let events = store.events(&wanted).await?;
    let refresh_s = choice.refresh_s();
    let plot = Plot::read(&store, &row, choice, view.now).await?;
    let texts = match row.module.is_text() {
        true => store.history(&row.module, 0, i64::MAX, TEXTS).await?,
        false => Vec::new(),
    };
    let about = MessageFilter { modules: vec![id], limit: 6, ..MessageFilter::default() };
    let told = store.messages(&about).await?;
    let alerts = store.module_alerts(&row).await?;
    let info = store.agent_info(row.module.agent).await?;
    let parent = match info.parents.iter().find(|(module, _)| *module == id) {
        Some((_, parent)) => store.module(*parent).await?,
        None => None,
    };
    let may_be_compound = row.module.check.is_none() && row.module.module_type == ModuleType::GENERIC_PROC;
    let compounds = if may_be_compound { store.compounds().await? } else { Vec::new() };
    let compound = compounds.into_iter().find(|one| one.module == id);
    let last_error = &row.state.last_error;
    let is_said = |remark: &Remark| !last_error.is_empty() && remark.text.starts_with(last_error);
    let remarks: Vec<&Remark> =
        info.remarks.iter().filter(|remark| remark.module == row.module.name && !is_said(remark)).collect();
    let limits = ask.limits();
    let tried = match limits.is_empty() {
        true => Ok(Tried::default()),
        false => {
            api::modules::would_be(&store, &row, &limits, view.now).await.map_err(|refused| refused.text)
        }
    };
    let is_typed = !limits.is_empty();
    let facts = Facts {
        row: &row,
        plot,
        events: &events,
        remarks,
        texts,
        told,
        alerts,
        parent,
        compound,
        limits,
        tried,
    };
    let live = Live::Refresh(if is_typed { 0 } else { refresh_s });
    Ok(view.show(&row.module.name, "Agents", &live, &body(&view, &facts)))
}

fn body(view: &View, facts: &Facts<'_>) -> Markup {
    let row = facts.row;
    let module = &row.module;
    html! {
        (top(view, row, "module"))
        @if !row.state.last_error.is_empty() { p.note { strong { "Last error: " } (row.state.last_error) } }
        @for remark in &facts.remarks { p.note { strong { "Report error: " } (remark.text) } }
        p.lead { (super::format::in_a_sentence(module, &row.state)) }
        @if let Some(Compound { name, when, .. }) = &facts.compound {
            p.note { strong { "Compound alert, critical while " } a href={"/settings/compound?name=" (encoded(name))} { (when) } }
        }
        div.cols {
            div.stack {
                section.panel {
                    (facts.plot.show())
                    @if !facts.texts.is_empty() {
                        details open { summary { "Value history" } div.scroll { table {
                            thead { tr { th { "Since (UTC)" } th { "Value" } } }
                            tbody { @for (at, value) in &facts.texts { @if let Value::Text(text) = value { tr {
                                td.nowrap { (time_as(*at, "%Y-%m-%d %H:%M:%S")) } td.text { (super::short(text, 1000)) }
                            } } } }
                        } } }
                    }
                }
                @if view.may_change() { (limits(view, facts)) }
            }
            div.stack {
                section.panel { header { h2 { "Why " (super::format::state_word(row.state.status.word())) "?" } } (why(view, row)) }
                (super::module_alerts::panel(view, module.id, &facts.alerts))
                section.panel { header { h2 { "Notifications" } a.end href="/messages" { "View all" } } (super::notifications::brief(&facts.told)) }
                section.panel { header { h2 { "Details" } } div.pad { (about(row, facts.parent.as_ref())) } }
                section.panel { header { h2 { "Recent events" } } (super::events::brief(view.now, facts.events)) }
            }
        }
    }
}

/// Renders the header shared by all pages of a module. `tab` is the active tab.
pub(super) fn top(view: &View, row: &ModuleRow, tab: &str) -> Markup {
    let module = &row.module;
    let here = format!("/modules/{}", module.id);
    html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/agents" { "Agents" } " / " a href={"/agents/id:" (module.agent)} { (row.agent_alias) } }
        div.head {
            h1 { (super::short(&module.name, 200)) }
            (super::format::loud(row.state.status.word(), super::format::state_word(row.state.status.word())))
            @if row.state.last_status_change > 0 { span.sub { "for " (when(view.now, row.state.last_status_change)) } }
            @if row.fired { (super::mark("alert_fired")) }
            @if module.disabled { span.sub { "disabled" } }
            @if (row.fired || matches!(row.state.status, Status::Critical | Status::Warning | Status::Unknown)) && view.may_change() {
                form.end method="post" action="/problems/ack" {
                    (view.csrf()) input type="hidden" name="id" value=(module.id); input type="hidden" name="back" value=(here);
                    button.button.main data-ack disabled[!view.writable] { "Acknowledge" }
                }
            }
            @if module.check.is_some() && view.may_change() {
                form.end method="post" action={(here) "/run"} {
                    (view.csrf())
                    button.button disabled[!view.writable] title="Run this check once, immediately" { "Run now" }
                }
            }
        }
        @if view.may_change() {
            nav.tabs aria-label="Module pages" {
                a href=(here) aria-current=[(tab == "module").then_some("page")] { "Graph and thresholds" }
                a href={(here) "/settings"} aria-current=[(tab == "settings").then_some("page")] { "Settings" }
            }
        }
    }
}

/// Renders the form for the warning and critical thresholds and the consecutive samples. They can be
/// previewed against the last day's samples before saving.
fn limits(view: &View, facts: &Facts<'_>) -> Markup {
    let module = &facts.row.module;
    let error = facts.tried.as_ref().err().map_or("", String::as_str);
    let of_limits = |name: &str| MODULE.iter().find(|one| one.name == name);
    let shown = ["warning", "critical", "values_in_a_row"].into_iter().filter_map(of_limits);
    html! {
        section.panel #limits {
            header { h2 { "Thresholds" } span.muted.small { "90.. means ≥ 90; ..10 means < 10; 10..20 means ≥ 10 and < 20" } }
            form.pad method="post" action={"/modules/" (module.id) "/settings"} data-try={"/api/v1/modules/" (module.id) "/try"} {
                (super::form::summary(MODULE, error))
                (view.csrf())
                input type="hidden" name="back" value={"/modules/" (module.id)};
                div.cols.even { @for setting in shown { (super::form::field(setting, &(setting.get)(module), &facts.limits, error)) } }
                p.note.info role="status" data-preview hidden[facts.limits.is_empty() || !error.is_empty()] {
                    @if let Ok(tried) = &facts.tried { (would_have(*tried)) }
                }
                div.tools {
                    button.button.main disabled[!view.writable] { "Save thresholds" }
                    button.button name="order" value="try" { "Preview" }
                    a.button.quiet href={"/modules/change?name=" (encoded(&module.name))} { "Apply to all modules with this name…" }
                }
            }
        }
    }
}

/// Formats the result of a threshold preview. `web/live.js` builds the same sentence.
fn would_have(tried: Tried) -> String {
    let times = |n: u32| match n {
        0 => "never".to_owned(),
        1 => "once".to_owned(),
        n => format!("{n} times"),
    };
    let (critical, warning) = (times(tried.critical), times(tried.warning));
    format!(
        "In the last 24 hours, these thresholds would have triggered critical {critical} and warning \
     {warning}."
    )
}

/// Renders the reason for a module's state: its value, the threshold, and the node that evaluated it.
fn why(view: &View, row: &ModuleRow) -> Markup {
    let (module, state) = (&row.module, &row.state);
    let limit = module.limit_in_words(state.status);
    html! {
        ol.steps.pad {
            li class=(state.status.word()) {
                @match state.status {
                    Status::NotInit => { "No data received yet" }
                    Status::Unknown if !state.last_error.is_empty() => { (super::short(&state.last_error, 300)) }
                    Status::Unknown => { "No data received for more than twice the module's interval" }
                    _ if limit.is_empty() && state.status == Status::Normal => { "The last value, " (module.value_in_words(&state.data)) ", does not cross any threshold" }
                    _ if limit.is_empty() => { "The last value is " (module.value_in_words(&state.data)) }
                    _ => { "The last value is " (module.value_in_words(&state.data)) "; threshold: " (limit) }
                }
                small { @if state.utimestamp > 0 { "last sample " (when(view.now, state.utimestamp)) " ago" } @else { "waiting since the module was created" } }
            }
            @if !row.running_by.is_empty() { li { "Evaluated by node " (row.running_by) } }
        }
    }
}

fn about(row: &ModuleRow, parent: Option<&ModuleRow>) -> Markup {
    let module = &row.module;
    html! {
        dl.facts {
            dt { "Type" } dd { (module.module_type.name()) }
            @if let Some(check) = &module.check {
                dt { "Target" } dd.mono { (api::checks::target(row)) }
                @if !check.oid.is_empty() { dt { "OID" } dd.mono { (check.oid) } }
                @if !check.send.is_empty() && check.oid.is_empty() { dt { "Sends" } dd.mono { (super::short(&check.send, 120)) } }
                @if !check.expect.is_empty() { dt { "Expects" } dd.mono { (super::short(&check.expect, 120)) } }
            }
            @if let Some(parent) = parent { dt { "Parent module" } dd { a href={"/modules/" (parent.module.id)} { (parent.module.name) } } }
            dt { "Interval" } dd { @if !module.cron.is_empty() { (module.cron) } @else if module.interval_s == 0 { "same as the agent" } @else { (module.interval_s) " s" } }
            @for (word, threshold) in [("Warning", &module.warning), ("Critical", &module.critical)] {
                dt { (word) } dd { @if threshold.is_on() { (super::short(&threshold.in_words(&module.unit), 120)) } @else { "off" } }
            }
            dt { "Last value" } dd { (super::short(&row.state.data, 500)) }
            @if !module.description.is_empty() { dt { "Description" } dd { (super::short(&module.description, 500)) } }
            @if !module.extended_info.is_empty() { dt { "Additional information" } dd { @for line in module.extended_info.lines().take(20) { (super::short(line, 200)) br; } } }
            dt { "ID" } dd { (module.id) }
        }
    }
}

pub(crate) async fn run(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    let id = module_id(&id)?;
    view.caller.order(&app, &RunCheck(id)).await?;
    Ok(flash::with(&format!("/modules/{id}"), "run"))
}
