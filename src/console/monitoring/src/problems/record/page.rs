//! The page of a problem. Lists open it as a side panel.

use super::{duration, find, load, not_found};
use crate::graphs::batch::Graphs;
use crate::graphs::picker;
use crate::graphs::range::{MAX_GRID_RANGE_S, RangeQuery, TimeRange};
use crate::problems::connect::ConnectButtons;
use crate::problems::describe::{Description, record_badge, record_url, severity_badge, subject_url};
use crate::problems::resolved::{day_and_time, period};
use crate::problems::{NOTE, actions, notified, table};
use axum::extract::Path;
use axum::response::{IntoResponse, Redirect, Response};
use elpis_api::problems::records::{ProblemStep, RelatedChanges};
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, count_of, ellipsize, labelled_badge};
use elpis_i18n::{html, tr_in};
use elpis_monitor::SERVICES_AGENT_PREFIX;
use elpis_monitor::alert::Rule;
use elpis_monitor::alert::resolution::is_removal;
use elpis_monitor::format::group_label;
use elpis_store::problem_records::{ProblemRecord, RecordKey};
use elpis_store::{ModuleRow, Problem};
use maud::Html;

/// The number of deviating modules that get a graph.
const MAX_GRAPHS: usize = 2;

/// Returns the time that the graphs show: the problem, with enough around it to compare.
fn graph_span(record: &ProblemRecord, now: i64) -> (i64, i64) {
    let margin = (duration(record, now) / 2).clamp(3_600, 86_400);
    let from = record.key.began.min(now) - margin;
    (from, (record.ended.unwrap_or(now) + margin).min(now).min(from + MAX_GRID_RANGE_S))
}

pub(crate) async fn show(
    Path(reference): Path<String>,
    Query(query): Query<RangeQuery>,
    view: View,
) -> Result<Response, ErrorPage> {
    let store = view.store()?;
    let Some(record) = find(&store, &reference).await? else {
        // A notification also links here if its problem has no record, such as a forced alert.
        let key = RecordKey::parse(&reference).ok_or_else(|| not_found(&reference))?;
        store.module(key.module).await?.ok_or_else(|| not_found(&reference))?;
        return Ok(Redirect::to(&subject_url(key.agent, key.module)).into_response());
    };
    let key = record.key;
    let (detail, modules, open) = Box::pin(load(&view.caller, &store, &record, view.now)).await?;
    let open = open.as_ref();
    let host =
        (!record.agent_name.starts_with(SERVICES_AGENT_PREFIX)).then_some((key.agent, record.group_id));
    let connect = Box::pin(ConnectButtons::load(&view, &store, Vec::from_iter(host))).await?;

    let row = |id: u32| modules.iter().find(|row| row.module.id.0 == id && !row.module.is_text());
    let own = row(key.module.0);
    let others: Vec<&ModuleRow> =
        detail.changes.deviations.iter().take(MAX_GRAPHS).filter_map(|one| row(one.id)).collect();
    let rows: Vec<&ModuleRow> = others.iter().copied().chain(own).collect();
    let range = match query.is_empty() {
        true => TimeRange::fixed(graph_span(&record, view.now), view.now, &view.zone),
        false => query.resolve(&view, 3_600, MAX_GRID_RANGE_S)?,
    };
    let graphs = Box::pin(Graphs::load(&store, &rows, &range)).await?;
    let graphs = graphs.highlight((key.began, record.ended.unwrap_or(view.now)));

    let outage = open.filter(|problem| problem.outage.is_some());
    let description = outage.map_or_else(|| Description::of_record(&record), Description::of_open);
    let sheet = html! { div.panel.sheet.problem-sheet {
        div.pad {
            (heading(&view, &record, &description, open))
            @if let Some(problem) = open { (current_state(&view, problem, &description, &connect)) }
            (graphs.notice())
            @if let Some(row) = own { (graphs.card(&view, &row.module.name, &[row])) }
        }
        section.pad.what-changed {
            div.tools { h2 { "What else changed" } @if !record.is_service { a.end href={"/agents/id:" (key.agent) "/graphs?" (range.query())} { "All graphs at that time" } } }
            (changes(&view, &detail.changes, &range))
            @if !others.is_empty() { div.problem-graphs { @for row in &others { (graphs.card(&view, &row.module.name, &[*row])) } } }
        }
        section.pad {
            h2 { "Timeline" }
            (steps(&view, &detail.timeline, &record))
            @if view.may_in(&NOTE, record.group_id) {
                form.problem-note method="post" action={(record_url(key)) "/notes"} {
                    (view.csrf())
                    input type="text" name="note" aria-label="Note" placeholder="What did you find or do?" maxlength="1000" autocomplete="off" required;
                    button.button disabled[!view.writable] { "Add note" }
                }
            }
        }
    } };
    let body = html! { @if !rows.is_empty() { div.problem-range { (picker::render(&range, &[])) } } (sheet) };
    let live = LiveUpdate::Refresh(if record.ended.is_none() { 30 } else { 0 });
    let view = if record.ended.is_some() { view.placed_at("/problems/resolved") } else { view };
    Ok(view.render(&description.title, &live, &body))
}

fn heading(view: &View, record: &ProblemRecord, description: &Description, open: Option<&Problem>) -> Html {
    let (key, outage) = (record.key, open.filter(|problem| problem.outage.is_some()));
    html! {
        div.problem-title {
            h1 #problem-title.sentence-case[key.module.0 == 0 && outage.is_none() && record.outage().is_none()] { (ellipsize(&description.title, 200)) }
            a.button href=(if record.ended.is_some() { "/problems/resolved" } else { "/" }) data-close { "Close" }
        }
        div.problem-meta {
            @if record.ended.is_none() { (labelled_badge(open.map_or(record.severity(), Problem::severity), tr_in("problem", "open"))) }
            @else if record.resolution.is_empty() { (labelled_badge("normal", tr_in("problem", "resolved"))) }
            @else if is_removal(&record.resolution) { (labelled_badge("unknown", tr_in("problem", "removed"))) }
            @else { (labelled_badge("unknown", tr_in("problem", "closed"))) }
            span { (period(view, record)) }
            @if record.ended.is_some() && !record.owner.is_empty() { span { "Owner: " (record.owner) } }
            span.muted { (group_label(&record.group)) }
            @if record.is_service { a href={"/services/" (key.module)} { "Service" } }
            @else { a href={"/agents/id:" (key.agent)} { "Agent" } }
            @if key.module.0 != 0 { a href={"/modules/" (key.module)} { "Module" } }
            a href=(record_url(key)) { "Permalink" }
        }
        p class={"problem-cause " (outage.map_or(record.severity(), Problem::severity))} {
            (outage.map_or_else(|| record_badge(record), severity_badge)) " " (description.local_cause(view))
        }
    }
}

fn current_state(view: &View, problem: &Problem, recorded: &Description, connect: &ConnectButtons) -> Html {
    let (id, group, cause) =
        (problem.id(), problem.group_id, Description::of_open(problem).local_cause(view));
    let menu = actions::menu_entries(view, problem);
    html! {
        dl.facts {
            @if cause != recorded.local_cause(view) { dt { "Now" } dd { (cause) } }
            @for alert in &problem.alerts { dt { "Rule" } dd { (alert.rule) " · " (Rule::priority_label(alert.priority)) " priority" } }
            dt { "Notified" } dd { (notified::text(view, problem)) }
            @if !problem.suppressed_by.is_empty() { dt { "Suppressed" } dd { (table::suppression(view, problem)) } }
        }
        @if let Some(ack) = &problem.acknowledgement { (actions::owner_notice(view, id, group, ack)) }
        div.tools {
            @if problem.acknowledgement.is_none() { (actions::acknowledge_button(view, id, group)) }
            @if problem.is_dismissible() { (actions::dismiss_button(view, id, group)) }
            @if !menu.clone().into_string().is_empty() { details.menu.problem-menu { summary.button { "Actions" } div { (menu) } } }
            (connect.render(problem.agent, &problem.agent_alias))
        }
    }
}

fn changes(view: &View, changes: &RelatedChanges, range: &TimeRange) -> Html {
    let link = |id: u32, name: &str| html! { a href={"/modules/" (id) "?" (range.query())} { (ellipsize(name, 80)) } };
    html! {
        @for warning in &changes.warnings { p.note { (warning) } }
        @if changes.compared == 0 && changes.warnings.is_empty() { p.muted { "No related module has enough earlier data to compare." } }
        @else if changes.compared > 0 && changes.deviations.is_empty() { p.muted { "No unusual value was recorded for " (count_of(changes.compared, "other module")) "." } }
        dl.facts {
            @for one in &changes.deviations {
                dt { (link(one.id, &one.module)) }
                dd { span.muted aria-hidden="true" { @if one.peak > one.usual { "↑ " } @else { "↓ " } } (one.summary) }
            }
            @for one in &changes.texts {
                dt { (link(one.id, &one.module)) }
                dd { (ellipsize(&one.value, 300)) " " small.muted.nowrap { (day_and_time(view, one.at)) } }
            }
            dt { "Configuration" }
            @match changes.configuration.as_deref() {
                None => { dd.muted { "Your role cannot view the audit log" } }
                Some([]) => { dd.muted { "No changes to this agent in the day before" } }
                Some(entries) => { dd { @for one in entries { p {
                    (ellipsize(&one.text, 300)) span.under-line { (day_and_time(view, one.at)) " " (one.detail) }
                } } } }
            }
        }
    }
}

fn steps(view: &View, timeline: &[ProblemStep], record: &ProblemRecord) -> Html {
    let end = if record.resolution.is_empty() { "normal" } else { "unknown" };
    html! { ol.steps { @for step in timeline {
        @let class = [("began", record.severity()), ("ended", end)].into_iter().find(|(kind, _)| *kind == step.kind);
        li class=[class.map(|(_, class)| class)] {
            (ellipsize(&step.text, 400))
            @if !step.detail.is_empty() { ": " (step.detail) }
            small { (day_and_time(view, step.at)) (view.format_time(step.at, ":%S")) }
        }
    } } }
}
