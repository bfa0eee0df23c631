//! The overview panels on the Problems page: fault tolerance, modules by state, and groups.

use super::layout::{View, can_lose};
use super::{mark, mark_as};
use elpis_monitor::Counts;
use elpis_store::{GroupRow, Overview};
use maud::{Markup, html};

pub(super) fn show(view: &View, overview: &Overview) -> Markup {
    html! {
        div.cols.thirds {
            section.panel { header { h2 { "Fault tolerance" } a.end href="/cluster" { "Cluster" } } div.pad { (survival(view)) } }
            section.panel { header { h2 { "Modules" } a.end href="/modules" { (overview.modules.total()) } } div.pad { (share(&overview.modules)) } }
            section.panel { header { h2 { "Groups" } } (groups(&overview.groups)) }
        }
    }
}

/// Renders how many node failures the cluster tolerates, and what limits that number.
fn survival(view: &View) -> Markup {
    let Some(status) = &view.cluster else {
        return html! { (mark_as("unknown", "The node daemon is not responding")) p.muted { "Monitoring may still be running, but this node cannot determine its state." } };
    };
    let state = status.tolerance_state();
    let up = status.nodes.iter().filter(|node| node.state == "up").count();
    html! {
        p { (super::format::loud(state, &can_lose(status.can_lose))) }
        @if !status.reason.is_empty() { p.muted { (status.reason) } }
        dl.facts {
            dt { "Nodes up" } dd { (up) " of " (status.nodes.len()) }
            dt { "Master" } dd { (status.master.as_deref().unwrap_or("none")) }
        }
    }
}

/// Accessor for the number of modules in one state.
type Count = fn(&Counts) -> i64;

const STATES: [(&str, Count); 5] = [
    ("critical", |n| n.critical),
    ("warning", |n| n.warning),
    ("unknown", |n| n.unknown),
    ("normal", |n| n.normal),
    ("not_init", |n| n.not_init),
];

/// Renders a stacked bar of all modules by state, with the counts as its legend.
fn share(n: &Counts) -> Markup {
    let total = n.total().max(1) as f64;
    let mut at = 0.0;
    let parts: Vec<(&str, i64, f64, f64)> = STATES
        .iter()
        .map(|(word, of)| {
            let wide = of(n).max(0) as f64 / total * 100.0;
            at += wide;
            (*word, of(n), at - wide, wide)
        })
        .collect();
    html! {
        svg.share viewBox="0 0 100 8" preserveAspectRatio="none" aria-hidden="true" {
            @for (word, _, from, wide) in &parts { rect class=(word) x=(from) width=(wide) y="0" height="8" {} }
        }
        div.legend { @for (word, n, _, _) in &parts { @if *n != 0 {
            a href={"/modules?state=" (word)} { (mark(word)) span.num { (n) } }
        } } }
    }
}

fn groups(list: &[GroupRow]) -> Markup {
    html! {
        @if list.is_empty() { div.empty { "No groups contain agents." } }
        @else { table { tbody { @for group in list.iter().take(20) { tr {
            td { (mark(group.shown.word())) }
            td.name { a href={"/agents?group=" (group.id)} { @if group.name.is_empty() { "group " (group.id) } @else { (group.name) } } }
            td.num.muted { (group.agents) @if group.agents == 1 { " agent" } @else { " agents" } }
        } } } } }
    }
}
