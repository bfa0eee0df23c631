//! The list of problems: its filters, its rows, and its CSV export.

use super::{ACK, UNACK, notified};
use crate::problems::connect::ConnectButtons;
use crate::{downtimes, traps};
use elpis_console_core::ui::format::state_label;
use elpis_console_core::ui::layout::View;
use elpis_console_core::ui::list::{BulkAction, Column, List, ListPage, ListQuery, pager};
use elpis_console_core::ui::tags;
use elpis_console_core::ui::{badge, ellipsize, labelled_badge, url_encode};
use elpis_monitor::alert::name_list::entry_for;
use elpis_monitor::format::natural_cmp;
use elpis_reports::labels::group_label;
use elpis_reports::value::reformat_value;
use elpis_store::{Attention, Group, PROBLEM_SEVERITIES, Problem, ProblemFilter};
use maud::{Markup, html};
use std::collections::BTreeMap;

/// On a phone, a longer value gets a line of its own.
const MAX_SHORT_VALUE_CHARS: usize = 16;
/// The snooze durations offered, with their labels.
const SNOOZE_OPTIONS: [(&str, &str); 3] =
    [("30 min", "For 30 minutes"), ("2 h", "For 2 hours"), ("8 h", "For 8 hours")];

pub(super) fn filter(query: &ListQuery) -> ProblemFilter {
    let [search, severity, group, state, tag] =
        ["q", "severity", "group", "state", "tag"].map(|name| query.get(name).to_owned());
    ProblemFilter { search, severity, group, state, tag }
}

fn attention_label(attention: Attention) -> &'static str {
    match attention {
        Attention::Unacknowledged => "Unacknowledged",
        Attention::Acknowledged => "Acknowledged",
        Attention::Suppressed => "Suppressed",
    }
}

/// Describes the list. Its columns are those of the export: the page has its own table, with sections and phone cards.
pub(super) fn list<'a>(view: &'a View, query: &ListQuery, groups: &[Group]) -> List<'a, Problem> {
    let mut groups: Vec<(&str, &str)> =
        groups.iter().map(|one| (&*one.name, group_label(&one.name))).collect();
    groups.sort_by(|a, b| natural_cmp(a.1, b.1));
    let filters = html! {
        (tags::filter_input(query))
        (query.select("severity", "Severity", "Any severity", PROBLEM_SEVERITIES.map(|name| (name, state_label(name)))))
        (query.select("group", "Group", "All groups", groups))
        (query.select("state", "State", "Any state", Attention::ALL.map(|one| (one.as_str(), attention_label(one)))))
    };
    let columns = vec![
        Column::new("", "ID", |one: &Problem| one.id().to_string()),
        Column::new("", "Severity", |one: &Problem| state_label(one.status_name()).to_owned()),
        Column::new("", "Agent", |one: &Problem| one.agent_alias.clone()),
        Column::new("", "Group", |one: &Problem| group_label(&one.group).to_owned()),
        Column::new("", "Module", |one: &Problem| one.module.clone()),
        Column::new("", "Value", |one: &Problem| one.value.1.clone()),
        Column::new("", "Threshold", |one: &Problem| one.threshold.clone()),
        Column::new("", "Since", |one: &Problem| view.export_time(one.since)),
        Column::new("", "Notified", |one: &Problem| notified::text(view, one)),
        Column::new("", "Acknowledged by", |one: &Problem| {
            one.acknowledgement.as_ref().map(|ack| ack.user.clone()).unwrap_or_default()
        }),
        Column::new("", "Note", |one: &Problem| {
            one.acknowledgement.as_ref().map(|ack| ack.note.clone()).unwrap_or_default()
        }),
        Column::new("", "Suppressed by", |one: &Problem| suppression(view, one)),
    ];
    let bulk_fields = html! {
        input type="hidden" name="back" value=(view.return_url());
        input type="hidden" name="shown_at" value=(view.now);
        input type="text" name="note" placeholder="Note (optional)" aria-label="Note for the selected problems" maxlength="1000" autocomplete="off";
    };
    let actions = vec![
        BulkAction::post("Acknowledge", "/problems/ack"),
        BulkAction::get("Add to incident", "/incidents/from-problems"),
    ];
    List::new("problem", columns)
        .filters(filters)
        .bulk_actions(|one| one.id().to_string(), actions)
        .bulk_fields(bulk_fields)
}

/// Renders the filters, the table and the pager. `counts` has the number of matching problems in each section.
pub(super) fn render(
    view: &View,
    query: &ListQuery,
    groups: &[Group],
    page: &ListPage<Problem>,
    counts: &BTreeMap<Attention, usize>,
    connect: &ConnectButtons,
) -> Markup {
    let list = list(view, query, groups);
    let rows_in = |attention| page.rows.iter().filter(|one| one.attention() == attention).collect::<Vec<_>>();
    let count = |attention| counts.get(&attention).copied().unwrap_or(0);
    let suppressed = rows_in(Attention::Suppressed);
    let is_selectable = page.rows.iter().any(|one| view.may_in(&ACK, one.group_id));
    html! {
        (list.filter_form(query))
        @if page.rows.is_empty() { div.empty { strong { "No matching problems" } a href="/" { "Show all" } } }
        @if page.rows.len() > suppressed.len() {
            table.cards {
                thead { tr {
                    @if is_selectable { th.mark { input.needs-script type="checkbox" data-select-page aria-label="Select all rows on this page"; span.vh { "Select" } } }
                    th { "Severity" } th { "Problem" } th { "Value" } th { "Duration" } th { "Notified" }
                    @if !connect.is_empty() { th { span.vh { "Remote session" } } }
                    th { "Acknowledged by" }
                } }
                @for attention in [Attention::Unacknowledged, Attention::Acknowledged] {
                    @let rows = rows_in(attention);
                    @if !rows.is_empty() { tbody {
                        tr { th colspan=(6 + u8::from(is_selectable) + u8::from(!connect.is_empty())) scope="rowgroup" { (attention_label(attention)) " " span { (count(attention)) } } }
                        @for problem in rows { (row(view, problem, is_selectable, connect)) }
                    } }
                }
            }
            @if is_selectable { (list.bulk_form(view, query, page)) }
        }
        @if !suppressed.is_empty() { details #held open[query.is_filtered() || query.offset() > 0] {
            summary.pager { (labelled_badge("held", &format!("{} suppressed", count(Attention::Suppressed)))) " (no notifications are sent)" }
            table { tbody { @for one in suppressed { tr {
                td { (badge(one.status_name())) } td.name { (name(one)) } td.text { (ellipsize(&suppression(view, one), 200)) } td.num.less { (view.relative_time(one.since)) }
                @if !connect.is_empty() { td.connect.less { (connect.render(one.agent, &one.agent_alias)) } }
            } } } }
            p.pad { a href="/downtimes" { "View downtimes" } }
        } }
        (pager(query, page.rows.len(), page.total, "problem"))
    }
}

fn suppression(view: &View, problem: &Problem) -> String {
    match (problem.downtime_end.map(|end| notified::short_time(view, end)), &*problem.suppressed_by) {
        (Some(end), "downtime") => format!("downtime until {end}"),
        (Some(end), reason) => format!("downtime until {end}: {reason}"),
        (None, reason) => reason.to_owned(),
    }
}

fn name(problem: &Problem) -> Markup {
    html! {
        @if problem.module.is_empty() { a href={"/agents/id:" (problem.agent)} { "no data from " (problem.agent_alias) } }
        @else { a href={"/modules/" (problem.id())} title=(problem.module) { (ellipsize(&problem.module, 120)) " on " (problem.agent_alias) } }
    }
}

fn row(view: &View, problem: &Problem, has_selection_column: bool, connect: &ConnectButtons) -> Markup {
    let modules = match problem.modules.len() {
        1 => "1 module".to_owned(),
        count => format!("all {count} modules"),
    };
    html! {
        tr class=(problem.status_name()) {
            @if has_selection_column { td.mark { @if view.may_in(&ACK, problem.group_id) { input type="checkbox" name="id" value=(problem.id()) form="selection" aria-label={"Select " (ellipsize(problem.subject(), 80)) " on " (problem.agent_alias)}; } } }
            td.state { (badge(problem.status_name())) }
            td.name {
                (name(problem))
                small { (group_label(&problem.group)) @if problem.module.is_empty() { " · " (modules) } }
                @for alert in problem.alerts.iter().take(3) { small { "Rule " (ellipsize(&alert.rule, 60)) " · " (alert.priority) " priority" } }
                @if !problem.remark.is_empty() { small { (ellipsize(&problem.remark, 160)) } }
            }
            td.val.long[problem.value.1.chars().count() > MAX_SHORT_VALUE_CHARS] { span.over title=(ellipsize(&problem.value.0, 300)) { (reformat_value(&problem.value.0, &problem.value.1)) } small { (problem.threshold) } }
            td.since { (view.relative_time(problem.since)) }
            td.told { (notified::cell(view, problem)) }
            @if !connect.is_empty() { td.connect { (connect.render(problem.agent, &problem.agent_alias)) } }
            td.acts-cell { (acknowledgement_cell(view, problem)) (traps::clear::button(view, problem)) }
        }
    }
}

fn acknowledgement_cell(view: &View, problem: &Problem) -> Markup {
    let id = problem.id();
    let hidden = html! {
        (view.csrf()) input type="hidden" name="id" value=(id); input type="hidden" name="back" value=(view.return_url());
    };
    html! {
        @match &problem.acknowledgement {
            Some(ack) => { div.acts {
                span.have {
                    strong { (ack.user) }
                    @if !ack.note.is_empty() { small title=(ack.note) { "“" (ellipsize(&ack.note, 120)) "”" } }
                    @if ack.until > 0 { small { "snoozed until " (notified::short_time(view, ack.until)) } }
                    @else if ack.note.is_empty() { small { "until resolved" } }
                }
                @if view.may_in(&UNACK, problem.group_id) { form method="post" action="/problems/unack" { (hidden) button.button disabled[!view.writable] { "Unacknowledge" } } }
            } }
            None if view.may_in(&ACK, problem.group_id) => { form.acts method="post" action="/problems/ack" {
                (hidden)
                button.button.soft data-ack disabled[!view.writable] { "Acknowledge" }
                details.menu.with-note id={"note-" (id)} { summary.button { "Note" } div {
                    label { "Note for other operators" input type="text" name="note" maxlength="1000" autocomplete="off"; }
                    p { button.button.main disabled[!view.writable] { "Acknowledge with note" } }
                    hr;
                    a href={"/incidents/from-problems?id=" (id)} { "Add to incident" }
                } }
                details.menu id={"snooze-" (id)} { summary.button data-snooze { "Snooze" } div {
                    @for (length, label) in SNOOZE_OPTIONS { button name="for" value=(length) disabled[!view.writable] { (label) } }
                    @if view.may_in(&downtimes::ADD, problem.group_id) {
                        hr;
                        a href={"/downtimes/new?agent=" (url_encode(&entry_for(&problem.agent_name))) "&module=" (url_encode(&entry_for(&problem.module)))} data-dialog { "Schedule downtime…" }
                    }
                } }
            } }
            None => { span.muted { "none" } }
        }
    }
}
