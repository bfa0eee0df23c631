//! The Settings index: every settings page with a summary of its current values.

use axum::extract::State;
use axum::response::Response;
use elpis_console_core::app::App;
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::ErrorPage;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::menu::{self, Menu, Topic};
use maud::html;
use serde::Deserialize;
use std::sync::Arc;

/// A link to a settings page, with a summary of its current values.
struct IndexEntry {
    path: &'static str,
    name: &'static str,
    summary: String,
    keywords: &'static [&'static str],
}

impl IndexEntry {
    /// Returns whether the name, the summary or a keyword contains `text`, which must be in lower case.
    fn matches(&self, text: &str) -> bool {
        let contains = |candidate: &str| candidate.to_lowercase().contains(text);
        contains(&format!("{} {}", self.name, self.summary)) || self.keywords.iter().copied().any(contains)
    }
}

/// Returns the settings pages, grouped by topic.
async fn entries(view: &View, app: &App) -> Result<Vec<(&'static str, Vec<IndexEntry>)>, ErrorPage> {
    let mut sections = Vec::new();
    for (topic, heading) in Topic::ALL {
        let mut section = Vec::new();
        for entry in menu::entries(app.features, Menu::Settings(topic), view.caller.access()) {
            if let Some(summary) = entry.summary(&view.caller, app).await? {
                section.push(IndexEntry {
                    path: entry.path,
                    name: entry.label,
                    summary,
                    keywords: entry.keywords,
                });
            }
        }
        sections.push((heading, section));
    }
    Ok(sections)
}

#[derive(Default, Deserialize)]
pub(crate) struct SettingsQuery {
    q: Option<String>,
}

/// Returns the settings pages whose name, summary or keywords contain `text`.
pub async fn search(
    view: &View,
    app: &App,
    text: &str,
) -> Result<Vec<(&'static str, &'static str, String)>, ErrorPage> {
    let text = text.to_lowercase();
    let entries = entries(view, app).await?.into_iter().flat_map(|(_, list)| list);
    Ok(entries
        .filter(|entry| entry.matches(&text))
        .map(|entry| (entry.path, entry.name, entry.summary))
        .collect())
}

pub(crate) async fn index(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<SettingsQuery>,
) -> Result<Response, ErrorPage> {
    let text = query.q.unwrap_or_default().to_lowercase();
    let is_match = |entry: &&IndexEntry| entry.matches(text.trim());
    let sections = entries(&view, &app).await?;
    let body = html! {
        div.head {
            h1 { "Settings" }
            form.tools.end role="search" aria-label="Settings" {
                input type="search" name="q" value=(text) aria-label="Search settings" placeholder="Search settings" maxlength="200";
                button.button { "Search" }
            }
        }
        div.index { @for (name, list) in &sections { @if list.iter().any(|entry| is_match(&entry)) {
            section.panel {
                header { h2 { (name) } }
                ul.rows { @for entry in list.iter().filter(is_match) { li { a href=(entry.path) { strong { (entry.name) } small { (entry.summary) } } } } }
            }
        } } }
        @if !sections.iter().flat_map(|(_, list)| list).any(|entry| is_match(&entry)) {
            div.empty { strong { "No matching settings" } a href="/settings" { "Show all" } }
        }
    };
    Ok(view.render("Settings", "Settings", &LiveUpdate::Refresh(0), &body))
}
