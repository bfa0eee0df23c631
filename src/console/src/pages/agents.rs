//! The agent list, sorted by severity by default, and the page of a single agent.

use super::layout::{Live, View};
use super::list::{self, Head, Pager};
use super::{Oops, encoded, mark, when};
use crate::api;
use crate::app::App;
use crate::query::Query;
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_monitor::{AgentId, AgentInfo, AgentOwn, GroupId, Remark, Shown, safe_mode};
use elpis_store::{AgentFilter, AgentOrder, AgentRow, EventFilter, Group, ModuleRow};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE: u32 = 50;
/// Number of modules per page in an agent's module list.
const MODULES: u32 = 200;
/// Maximum number of rejected agents to list.
const TURNED_AWAY: usize = 10;
const STATES: [Shown; 6] =
    [Shown::AlertFired, Shown::Critical, Shown::Warning, Shown::Unknown, Shown::Normal, Shown::NotInit];

/// Query parameters of the agent list and the agent page.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Ask {
    q: Option<String>,
    group: Option<u32>,
    state: Option<String>,
    sort: Option<String>,
    page: Option<u32>,
}

impl Ask {
    pub(super) fn search(&self) -> String {
        self.q.as_deref().unwrap_or("").trim().chars().take(200).collect()
    }

    pub(super) fn state(&self) -> Option<Shown> {
        STATES.into_iter().find(|shown| Some(shown.word()) == self.state.as_deref())
    }

    pub(super) fn filter(&self, limit: u32) -> AgentFilter {
        let group = self.group.filter(|id| *id > 0).map(GroupId);
        AgentFilter { search: self.search(), group, limit, offset: self.page() * PAGE }
    }

    fn page(&self) -> u32 {
        self.page.unwrap_or(0).min(10_000)
    }

    fn order(&self) -> AgentOrder {
        match self.sort.as_deref() {
            Some("name") => AgentOrder::Name,
            Some("heard") => AgentOrder::Heard,
            _ => AgentOrder::Worst,
        }
    }

    /// Returns the URL of this list with the given sort order and page number.
    fn way(&self, path: &str, sort: Option<&str>, page: u32) -> String {
        let mut parts = Vec::new();
        let search = self.search();
        if !search.is_empty() {
            parts.push(format!("q={}", encoded(&search)));
        }
        if let Some(group) = self.group.filter(|id| *id > 0) {
            parts.push(format!("group={group}"));
        }
        if let Some(state) = self.state() {
            parts.push(format!("state={}", state.word()));
        }
        if let Some(sort) = sort.or(self.sort.as_deref()).filter(|sort| matches!(*sort, "name" | "heard")) {
            parts.push(format!("sort={sort}"));
        }
        if page > 0 {
            parts.push(format!("page={page}"));
        }
        if parts.is_empty() { path.to_owned() } else { format!("{path}?{}", parts.join("&")) }
    }
}

pub(crate) async fn list(
    State(app): State<Arc<App>>,
    Query(ask): Query<Ask>,
    view: View,
) -> Result<Response, Oops> {
    let store = view.caller.store(&app)?;
    let filter = ask.filter(PAGE + 1);
    let (rows, groups) =
        tokio::try_join!(store.ranked_agents(&filter, ask.order(), ask.state(), view.now), store.groups())?;
    let away = turned_away(&view, &app).await?;
    let body = list_body(&view, &ask, &rows, &groups, &away);
    Ok(view.show("Agents", "Agents", &Live::Refresh(5), &body))
}

/// Returns the agents whose connections were rejected in the last 24 hours, one per address: the agent name
/// known for that address (or an empty string), and the event text.
async fn turned_away(view: &View, app: &App) -> Result<Vec<(String, String)>, Oops> {
    let Some(status) = &view.cluster else { return Ok(Vec::new()) };
    let since_ms = (view.now - 86_400) * 1000;
    let events =
        status.events.iter().filter(|event| event.kind == "agent turned away" && event.at_ms > since_ms);
    let mut away: Vec<(&str, &str)> = Vec::new();
    for event in events {
        let address = event.text.split(' ').next().unwrap_or_default();
        if away.len() < TURNED_AWAY && away.iter().all(|(known, _)| *known != address) {
            away.push((address, &event.text));
        }
    }
    if away.is_empty() {
        return Ok(Vec::new());
    }
    let addresses: Vec<&str> = away.iter().map(|(address, _)| *address).collect();
    let known = view.caller.store(app)?.agents_at(&addresses).await?;
    let named =
        |(address, text): (&str, &str)| (known.get(address).cloned().unwrap_or_default(), text.to_owned());
    Ok(away.into_iter().map(named).collect())
}

fn list_body(
    view: &View,
    ask: &Ask,
    rows: &[AgentRow],
    groups: &[Group],
    away: &[(String, String)],
) -> Markup {
    let more = rows.len() > PAGE as usize;
    let rows = &rows[..rows.len().min(PAGE as usize)];
    let group = ask.group.and_then(|id| groups.iter().find(|group| group.id.0 == id));
    let is_all = ask.search().is_empty() && group.is_none() && ask.state().is_none() && ask.page() == 0;
    let heads = [
        Head::sorted("State", ask.way("/agents", Some("worst"), 0), ask.order() == AgentOrder::Worst),
        Head::sorted("Agent", ask.way("/agents", Some("name"), 0), ask.order() == AgentOrder::Name),
        Head::plain("Group").less(),
        Head::plain("Modules").less().num(),
        Head::plain("Problems").num(),
        Head::plain("Address").less().wide(),
        Head::sorted("Last contact", ask.way("/agents", Some("heard"), 0), ask.order() == AgentOrder::Heard)
            .less()
            .num(),
    ];
    html! {
        div.head {
            h1 { "Agents" @if let Some(group) = group { " in " (group.name) } }
            @if view.may_change() { div.tools.end { a.button href="/checks/add" { "Add a check" } } }
        }
        @if !away.is_empty() {
            ul.note aria-label="Agents that cannot connect" {
                @for (agent, text) in away { li { strong { "Cannot connect: " } @if !agent.is_empty() { (agent) " at " } (text) } }
            }
        }
        div.cols.left {
            nav.side-nav.less aria-label="Groups" {
                a href="/agents" aria-current=[group.is_none().then_some("true")] { "All groups" }
                @for one in groups {
                    a.deep[one.parent.0 > 0] href={"/agents?group=" (one.id)} aria-current=[(group == Some(one)).then_some("true")] { (one.name) }
                }
                @if view.may_change() { a.button.quiet href="/settings/groups" { "Edit groups" } }
            }
            section.panel {
                form.pad.tools method="get" action="/agents" role="search" aria-label="Agents" {
                    @if let Some(group) = group { input type="hidden" name="group" value=(group.id); }
                    input type="search" name="q" value=(ask.search()) placeholder="Name or address" aria-label="Name or address" maxlength="200";
                    select name="state" aria-label="State" { option value="" { "Any state" } @for state in STATES {
                        option value=(state.word()) selected[ask.state() == Some(state)] { (super::format::state_word(state.word())) }
                    } }
                    button.button { "Filter" }
                }
                @if rows.is_empty() {
                    @if is_all {
                        div.empty { strong { "No agents yet" } "An agent appears when it sends its first report or gets its first check"
                            @if view.may_change() { ": " a href="/checks/add" { "add a check" } } "." }
                    } @else { div.empty { strong { "No matching agents" } a href="/agents" { "Show all" } } }
                } @else {
                    (list::marked(view, "/agents/change", "agents", &heads, &html! { @for row in rows { tr class=(row.shown.word()) {
                        (list::mark_cell(view, row.agent.id.0, &row.agent.alias))
                        td { (mark(row.shown.word())) }
                        td.name { a href={"/agents/id:" (row.agent.id)} title=(row.agent.name) { (row.agent.alias) } @if row.agent.disabled { small { "disabled" } } }
                        td.less { (row.group) }
                        td.less.num { (row.counts.total()) }
                        td.num { (not_normal(row)) }
                        td.less.wide.mono { (super::short(&row.agent.address, 40)) }
                        td.less.num.muted { (when(view.now, row.agent.last_contact)) }
                    } } }))
                }
                (Pager { page: ask.page(), more, way: &|page| ask.way("/agents", None, page) }.show())
            }
        }
    }
}

/// Renders the number of modules that are critical, warning or unknown.
fn not_normal(row: &AgentRow) -> Markup {
    let n = &row.counts;
    html! { @match n.critical + n.warning + n.unknown { 0 => { span.muted { "–" } } bad => { strong.over { (bad) } } } }
}

pub(crate) async fn one(
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    Query(ask): Query<Ask>,
    view: View,
) -> Result<Response, Oops> {
    let store = view.caller.store(&app)?;
    let row = api::agents::by_key(&store, &key, view.now).await?;
    let (search, page) = (ask.search(), ask.page());
    let wanted = EventFilter { agent: Some(row.agent.id), limit: 10, ..EventFilter::default() };
    let (modules, events, systems, info, own) = tokio::try_join!(
        store.worst_modules(row.agent.id, &search, MODULES + 1, page * MODULES),
        store.events(&wanted),
        store.operating_systems(),
        store.agent_info(row.agent.id),
        store.agent_own(row.agent.id),
    )?;
    let parent = match row.agent.parent {
        AgentId(0) => None,
        parent => store.agent_called(&format!("id:{parent}"), view.now).await?,
    };
    let more = modules.len() > MODULES as usize;
    let modules = &modules[..modules.len().min(MODULES as usize)];
    let here = format!("/agents/id:{}", row.agent.id);
    let way = |page: u32| format!("{here}?q={}&page={page}", encoded(&search));
    let system =
        systems.into_iter().find(|(id, _)| *id == row.agent.os).map_or_else(String::new, |(_, name)| name);
    let body = html! {
        (top(&view, &row, "modules"))
        @if modules.iter().any(|one| safe_mode::is_paused(one.state.status, &one.state.last_error)) {
            p.note { strong { "Safe mode. " } "While " (own.safe_mode) " is critical, the other modules are paused: their checks do not run, their samples are ignored, and they raise no alerts." }
        }
        div.cols {
            section.panel {
                header {
                    h2 { "Modules" } span.muted { (row.counts.total()) }
                    @if row.counts.total() > 10 || !search.is_empty() {
                        form.tools.end method="get" role="search" aria-label="Modules" {
                            input type="search" name="q" value=(search) placeholder="Name" aria-label="Search modules" maxlength="200";
                            button.button { "Search" }
                        }
                    }
                }
                @if modules.is_empty() && !search.is_empty() { div.empty { strong { "No matching modules" } a href=(here) { "Show all" } } }
                @else { (module_table(&view, modules)) }
                (Pager { page, more, way: &way }.show())
            }
            div.stack {
                @if !info.remarks.is_empty() { section.panel { header { h2 { "Report errors" } span.muted { "data that could not be processed" } } (remarks(&info.remarks)) } }
                section.panel { header { h2 { "Details" } } div.pad { (about(&row, &system, (&info, &own), parent.as_ref(), view.now)) } }
                section.panel {
                    header { h2 { "Recent events" } a.end href={"/events?agent=id:" (row.agent.id)} { "View all" } }
                    (super::events::brief(view.now, &events))
                }
            }
        }
    };
    Ok(view.show(&row.agent.alias, "Agents", &Live::Refresh(5), &body))
}

/// Renders the header shared by all pages of an agent. `tab` is the active tab.
pub(super) fn top(view: &View, row: &AgentRow, tab: &str) -> Markup {
    let here = format!("/agents/id:{}", row.agent.id);
    html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/agents" { "Agents" } @if !row.group.is_empty() { " / " a href={"/agents?group=" (row.agent.group)} { (row.group) } } }
        div.head {
            h1 { (row.agent.alias) } (super::format::loud(row.shown.word(), super::format::state_word(row.shown.word())))
            @if row.agent.disabled { span.sub { "disabled" } }
            @if view.may_change() { div.tools.end { a.button href={"/checks/add?agent=id:" (row.agent.id)} { "Add a check" } } }
        }
        @if view.may_change() {
            nav.tabs aria-label="Agent pages" {
                a href=(here) aria-current=[(tab == "modules").then_some("page")] { "Modules" }
                a href={(here) "/settings"} aria-current=[(tab == "settings").then_some("page")] { "Settings" }
            }
        }
    }
}

/// Renders the parts of an agent's reports that could not be processed.
fn remarks(list: &[Remark]) -> Markup {
    html! {
        table { tbody { @for remark in list.iter().take(20) { tr {
            td.text { @if !remark.module.is_empty() { strong { (super::short(&remark.module, 60)) } ": " } (super::short(&remark.text, 300)) }
        } } } }
        @if list.len() > 20 { div.empty { (list.len() - 20) " more" } }
    }
}

/// Formats an agent's clock skew, such as `5 min behind`.
fn clock(behind_s: i64) -> String {
    let far = super::format::ago(behind_s.abs() + 1, 1);
    format!("{far} {}", if behind_s > 0 { "behind" } else { "ahead" })
}

fn about(
    row: &AgentRow,
    system: &str,
    (info, own): (&AgentInfo, &AgentOwn),
    parent: Option<&AgentRow>,
    now: i64,
) -> Markup {
    let agent = &row.agent;
    let others: Vec<&str> = info.addresses.iter().chain(&own.addresses).map(String::as_str).collect();
    let of_files = info.fields.iter().filter(|(name, _)| own.fields.iter().all(|(own, _)| own != name));
    html! {
        dl.facts {
            dt { "Name" } dd.mono { (agent.name) }
            dt { "Address" } dd.mono { @if agent.address.is_empty() { "–" } @else { (agent.address) } }
            @if !others.is_empty() { dt { "Other addresses" } dd.mono { (super::short(&others.join(", "), 500)) } }
            @if let Some(parent) = parent { dt { "Parent" } dd { a href={"/agents/id:" (parent.agent.id)} { (parent.agent.alias) } } }
            dt { "Group" } dd { (row.group) }
            dt { "Operating system" } dd { (system) " " (agent.os_version) }
            dt { "Interval" } dd { (agent.interval_s) " s" }
            dt { "Last contact" } dd { (when(now, agent.last_contact)) @if agent.last_contact > 0 { " ago" } }
            @if info.clock_behind_s != 0 { dt { "Clock skew" } dd { (clock(info.clock_behind_s)) "; timestamps are corrected" } }
            @for (name, value) in own.fields.iter().chain(of_files) { dt { (super::short(name, 60)) } dd { (field(value)) } }
            @if !agent.agent_version.is_empty() { dt { "Agent version" } dd { (agent.agent_version) } }
            @if !agent.comments.is_empty() { dt { "Description" } dd { (super::short(&agent.comments, 500)) } }
        }
    }
}

/// Renders the value of a custom field, as a link if it is an HTTP(S) URL.
fn field(value: &str) -> Markup {
    let is_way = (value.starts_with("https://") || value.starts_with("http://"))
        && !value.contains(char::is_whitespace);
    html! { @if is_way { a href=(value) rel="noreferrer" { (super::short(value, 300)) } } @else { (super::short(value, 300)) } }
}

fn module_table(view: &View, rows: &[ModuleRow]) -> Markup {
    let heads = [
        Head::plain("State"),
        Head::plain("Module"),
        Head::plain("Type").less().wide(),
        Head::plain("Value").num(),
        Head::plain("Last change").less().num(),
        Head::plain("Last seen").less().num(),
        Head::plain("Node").less().wide(),
    ];
    html! {
        @if rows.is_empty() { div.empty { strong { "No modules" } "Modules are created from this agent's reports, or when you add a check." } }
        @else { (list::marked(view, "/modules/change", "modules", &heads, &html! { @for row in rows { tr class=(row.state.status.word()) {
            (list::mark_cell(view, row.module.id.0, &row.module.name))
            td { (mark(row.state.status.word())) @if row.fired { " " (mark("alert_fired")) } }
            td.name { a href={"/modules/" (row.module.id)} title=(row.module.name) { (super::short(&row.module.name, 120)) } @if row.module.disabled { small { "disabled" } } }
            td.less.wide.nowrap.muted { (row.module.module_type.name()) }
            td.num.value title=(super::short(&row.state.data, 300)) { (row.module.value_in_words(&row.state.data)) small { (row.module.limit_in_words(row.state.status)) } }
            td.less.num { (when(view.now, row.state.last_status_change)) }
            td.less.num.muted { (when(view.now, row.state.utimestamp)) }
            td.less.wide.nowrap { (row.running_by) }
        } } })) }
    }
}
