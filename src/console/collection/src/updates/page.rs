//! The page with the versions in use, and the buttons that update a group or a site.

use super::{NO_RELEASE, START, describe, offers};
use axum::response::Response;
use elpis_api::updates::{HostVersion, UpdateSelection};
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, flash, labelled_badge, url_encode};
use elpis_i18n::{countable, html, tr, tr_in};
use elpis_monitor::SettingValues;
use elpis_monitor::state::UpdateState;
use elpis_reports::labels::group_label;
use elpis_store::updates::{Host, Program};
use maud::Html;
use std::collections::BTreeMap;

const PATH: &str = "/agents/versions";
const REFRESH_S: u32 = 10;

fn state_label(state: UpdateState) -> &'static str {
    match state {
        UpdateState::Failed => tr_in("update", "failed"),
        UpdateState::Pending => tr_in("update", "pending"),
        UpdateState::Outdated => tr_in("update", "outdated"),
        UpdateState::Current => tr_in("update", "current"),
        UpdateState::Manual | UpdateState::Unknown => tr_in("update", "manual"),
    }
}

fn state_badge(state: UpdateState, label: &str) -> Html {
    let class = match state {
        UpdateState::Failed => "warning",
        UpdateState::Current => "normal",
        UpdateState::Pending => "not_init",
        _ => return html! { (label) },
    };
    labelled_badge(class, label)
}

fn program_label(program: &str) -> &'static str {
    match program {
        "agent" => tr("Agent"),
        "poller" => tr("Poller"),
        _ => tr("Agent without enrollment"),
    }
}

/// The hosts of a group or a site, which are updated together.
#[derive(Default)]
struct Batch<'a> {
    group: u32,
    versions: BTreeMap<&'a str, usize>,
    states: BTreeMap<UpdateState, usize>,
}

/// Returns the batches by the form's field that selects them, and its value.
fn batches(hosts: &[(UpdateState, Host)]) -> BTreeMap<(&'static str, &str), Batch<'_>> {
    let mut batches: BTreeMap<_, Batch<'_>> = BTreeMap::new();
    for (state, host) in hosts {
        let key = match &host.program {
            Program::Poller { site, .. } => ("site", site.as_str()),
            _ => ("group", host.group_name.as_str()),
        };
        let batch = batches.entry(key).or_default();
        batch.group = host.group.0;
        *batch.versions.entry(&host.version).or_default() += 1;
        *batch.states.entry(*state).or_default() += 1;
    }
    batches
}

fn render_batches(view: &View, hosts: &[(UpdateState, Host)], has_release: bool) -> Html {
    let scope = view.caller.access().scope(START.permission);
    html! { section.panel.stacked-list {
        header {
            h2 { "Groups and sites" } span.muted { "A group's update includes its subgroups." }
            @if has_release && view.may(&START) && hosts.iter().any(|(state, _)| *state == UpdateState::Outdated) {
                form.tools.end method="post" action={(PATH) "/start"} {
                    (view.csrf()) button.button name="all" value="1" disabled[!view.writable] { "Update all" }
                }
            }
        }
        div.scroll { table {
            thead { tr { th scope="col" { "Name" } th scope="col" { "Versions" } th scope="col" { "Status" } th scope="col" { span.vh { "Actions" } } } }
            tbody { @for ((field, name), batch) in batches(hosts) {
                @let has = |states: [UpdateState; 2]| states.iter().any(|state| batch.states.contains_key(state));
                @let label = if field == "site" { name } else { group_label(name) };
                tr {
                    td.primary { (label) span.under-line { @if field == "site" { "Pollers" } @else { "Agents" } } }
                    td { @for (version, count) in &batch.versions { div { (version) " " span.muted { "× " (count) } } } }
                    td { @for (state, count) in &batch.states { div { (state_badge(*state, &format!("{}: {count}", state_label(*state)))) } } }
                    td.actions { @if view.may(&START) && scope.contains(batch.group) && !name.is_empty() {
                        form.tools.end method="post" action={(PATH) "/start"} {
                            (view.csrf()) input type="hidden" name=(field) value=(name);
                            @if has_release && has([UpdateState::Outdated, UpdateState::Failed]) {
                                button.button disabled[!view.writable] { "Start update" span.vh { " " (label) } }
                            }
                            @if has([UpdateState::Pending, UpdateState::Failed]) {
                                button.button formaction={(PATH) "/cancel"} disabled[!view.writable] { "Cancel update" span.vh { " " (label) } }
                            }
                        }
                    } }
                }
            } }
        } }
        @if hosts.iter().any(|(state, _)| *state == UpdateState::Manual) {
            p.pad.muted { "A host is “manual” until its own configuration " a href="/manual/how-to/update-agents" { "allows updates" } "." }
        }
    } }
}

fn columns<'a>() -> Vec<Column<'a, HostVersion>> {
    let state = |host: &HostVersion| UpdateState::from_name(&host.state);
    let place = |host: &HostVersion| {
        if host.site.is_empty() { group_label(&host.group).to_owned() } else { host.site.clone() }
    };
    vec![
        Column::new("state", tr("Status"), move |host: &HostVersion| state_label(state(host)).to_owned())
            .rank(move |host| state(host) as i64)
            .markup(move |host| state_badge(state(host), state_label(state(host)))),
        Column::new("name", tr("Name"), |host: &HostVersion| host.name.clone()).primary().markup(|host| {
            match host.site.as_str() {
                "" => html! { a href={"/agents/" (url_encode(&host.name))} { (host.name) } },
                site => html! { a href={"/sites/" (url_encode(site)) "/pollers"} { (host.name) } },
            }
        }),
        Column::new("program", tr("Program"), |host: &HostVersion| program_label(&host.program).to_owned())
            .hide_when_narrow(),
        Column::new("place", tr("Group or site"), place),
        Column::new("version", tr("Version"), |host: &HostVersion| host.version.clone()),
        Column::new("problem", tr("Problem"), |host: &HostVersion| host.problem.clone()).class("reason"),
    ]
}

pub(super) async fn show(view: View, query: ListQuery) -> Result<Response, ErrorPage> {
    let release = offers::release(view.app()).await?;
    let latest = super::latest(release.as_ref());
    let hosts = super::hosts(&view.caller, latest).await?;
    let batches = (!hosts.is_empty()).then(|| render_batches(&view, &hosts, release.is_some()));
    let list = List::new(countable("host"), columns()).empty(html! {
        strong { "No versions yet" } "Software agents and pollers appear here once they have reported."
    });
    let page = list.paginate(&query, hosts.into_iter().map(describe).collect());
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let body = html! {
        div.head { h1 { "Versions" } span.sub { "The cluster has version " (latest) } }
        @if release.is_none() { p.notice { (tr(NO_RELEASE)) } }
        @if let Some(batches) = batches { (batches) }
        section.panel.stacked-list { (list.render(&view, &query, &page)) }
    };
    Ok(view.render(tr("Versions"), &LiveUpdate::Refresh(REFRESH_S), &body))
}

fn selection(mut form: SettingValues) -> UpdateSelection {
    let mut take = |field| form.remove(field).unwrap_or_default();
    UpdateSelection { group: take("group"), site: take("site"), all: !take("all").is_empty() }
}

pub(super) async fn start(
    view: View,
    CsrfForm(form): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let hosts = super::start(&view.caller, selection(form)).await?.hosts;
    Ok(flash::redirect_with_text(&view, PATH, &tr!("Updates started: {hosts}.")))
}

pub(super) async fn cancel(
    view: View,
    CsrfForm(form): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let hosts = super::request(&view.caller, selection(form), None).await?.hosts;
    Ok(flash::redirect_with_text(&view, PATH, &tr!("Updates cancelled: {hosts}.")))
}
