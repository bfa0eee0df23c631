//! Global search across agents, modules and settings, and the list of keyboard shortcuts.

use super::layout::{Live, View};
use super::{Oops, encoded, mark, settings};
use crate::access::sign_in::redirect;
use crate::app::App;
use crate::query::Query;
use axum::extract::State;
use axum::response::Response;
use elpis_store::{AgentFilter, AgentOrder, Like};
use maud::html;
use serde::Deserialize;
use std::sync::Arc;

/// Maximum number of results per category.
const MOST: u32 = 20;

#[derive(Default, Deserialize)]
pub(crate) struct Ask {
    q: Option<String>,
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Query(ask): Query<Ask>,
) -> Result<Response, Oops> {
    let text: String = ask.q.as_deref().unwrap_or("").trim().chars().take(200).collect();
    if text.is_empty() {
        return Ok(redirect("/agents"));
    }
    let store = view.caller.store(&app)?;
    let filter = AgentFilter { search: text.clone(), group: None, limit: MOST, offset: 0 };
    let like = Like { name: format!("*{}*", text.trim_matches('*')), ..Like::default() };
    let (agents, modules) = tokio::try_join!(
        store.ranked_agents(&filter, AgentOrder::Name, None, view.now),
        store.listed_modules(&like, None, MOST, 0),
    )?;
    // Go straight to an agent whose name or alias matches exactly.
    if let Some(row) = agents.iter().find(|row| row.agent.name == text || row.agent.alias == text) {
        return Ok(redirect(&format!("/agents/id:{}", row.agent.id)));
    }
    let settings = settings::found(&view, &app, &text).await?;
    let body = html! {
        div.head { h1 { "Search" } span.sub { "for " (text) } }
        @if agents.is_empty() && modules.is_empty() && settings.is_empty() {
            section.panel { div.empty { strong { "No results" } "The search covers agent names and addresses, module names and settings." } }
        }
        div.stack {
            @if !agents.is_empty() { section.panel {
                header { h2 { "Agents" } a.end href={"/agents?q=" (encoded(&text))} { "View all" } }
                table { tbody { @for row in &agents { tr {
                    td { (mark(row.shown.word())) } td.name { a href={"/agents/id:" (row.agent.id)} { (row.agent.alias) } } td.less.mono { (super::short(&row.agent.address, 40)) }
                } } } }
            } }
            @if !modules.is_empty() { section.panel {
                header { h2 { "Modules" } a.end href={"/modules?name=" (encoded(&text))} { "View all" } }
                table { tbody { @for row in &modules { tr {
                    td { (mark(row.state.status.word())) } td.name { a href={"/modules/" (row.module.id)} { (super::short(&row.module.name, 120)) } } td { (row.agent_alias) }
                } } } }
            } }
            @if !settings.is_empty() { section.panel {
                header { h2 { "Settings" } }
                ul.rows { @for (path, name, now) in &settings { li { a href=(path) { strong { (name) } small { (now) } } } } }
            } }
        }
    };
    Ok(view.show("Search", "", &Live::Refresh(0), &body))
}

/// The keyboard shortcuts, which are active while no input field has the focus.
const KEYS: [(&str, &str); 13] = [
    ("/", "Search"),
    ("g p", "Problems"),
    ("g a", "Agents"),
    ("g e", "Events"),
    ("g c", "Cluster"),
    ("g s", "Settings"),
    ("j k", "Next or previous row"),
    ("Enter", "Open the row"),
    ("x", "Select the row"),
    ("a", "Acknowledge the problem"),
    ("s", "Snooze the problem"),
    ("u", "Undo the last change"),
    ("Esc", "Close"),
];

pub(crate) async fn keys(view: View) -> Response {
    let body = html! {
        section.panel.sheet {
            header { h1 #keys-head { "Keyboard shortcuts" } a.button.end href="/" data-close { "Close" } }
            dl.facts.pad { @for (keys, does) in KEYS { dt { @for key in keys.split(' ') { kbd { (key) } " " } } dd { (does) } } }
        }
    };
    view.show("Keyboard shortcuts", "", &Live::Refresh(0), &body)
}
