//! The Settings index: every settings page with a summary of its current values.

pub(crate) mod alerts;
pub(crate) mod audit;
pub(crate) mod general;
pub(crate) mod groups;
pub(crate) mod history;
pub(crate) mod users;

use super::ErrorPage;
use super::layout::{LiveUpdate, View};
use crate::app::App;
use crate::query::Query;
use axum::extract::State;
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

/// A link to a settings page, with a summary of its current values.
struct IndexEntry {
    path: &'static str,
    name: &'static str,
    summary: String,
}

/// Returns the settings pages, grouped by topic.
async fn entries(view: &View, app: &App) -> Result<Vec<(&'static str, Vec<IndexEntry>)>, ErrorPage> {
    let store = view.caller.store(app)?;
    let (groups, users, retention) = tokio::try_join!(store.groups(), store.users(), store.retention())?;
    let history = store.history_settings().await?;
    let history = match history.enabled {
        true => format!("numeric data is archived after {} days", history.days),
        false => "archive old numeric data to a separate database".to_owned(),
    };
    let backups = match store.backup_settings().await?.destination {
        folder if folder.is_empty() => "not configured".to_owned(),
        folder => format!("stored in {folder}"),
    };
    let channel_count = store.channels().await?.len();
    let alerts_summary = if channel_count == 0 {
        "no notification channels yet (email, chat, webhook)".to_owned()
    } else {
        format!("alert rules, email delivery; notification channels: {channel_count}")
    };
    let admins = users.iter().filter(|user| user.is_admin).count();
    let entry = |path, name, summary: String| IndexEntry { path, name, summary };
    let days = |n: u32| if n == 0 { "forever".to_owned() } else { format!("{n} days") };
    let mut system_entries = vec![entry(
        "/cluster/certificate",
        "Certificate",
        "the TLS certificate for browsers and agents".to_owned(),
    )];
    if view.may_change() {
        system_entries.push(entry(
            "/cluster/update",
            "Update",
            "rolling update, one node at a time".to_owned(),
        ));
        system_entries.push(entry(
            "/cluster/orders",
            "Cluster actions",
            "add, drain and remove nodes; manage virtual IPs".to_owned(),
        ));
        if app.emergency_dir.is_some() {
            system_entries.push(entry(
                "/cluster/emergency",
                "Emergency login",
                "login code for this machine's local screen".to_owned(),
            ));
        }
    }
    Ok(vec![
        (
            "Alerts",
            vec![
                entry("/settings/alerts", "Rules and channels", alerts_summary),
                entry("/downtimes", "Downtimes", "suppress notifications during maintenance".to_owned()),
                entry(
                    "/messages",
                    "Notifications",
                    "sent notifications and their delivery status".to_owned(),
                ),
            ],
        ),
        (
            "Monitoring",
            vec![
                entry(
                    "/settings/general",
                    "General",
                    "time zone, agent password, no-data detection".to_owned(),
                ),
                entry("/settings/groups", "Groups", format!("{} groups", groups.len())),
                entry("/modules", "Modules", "bulk edit thresholds and other settings".to_owned()),
            ],
        ),
        (
            "Access",
            vec![
                entry(
                    "/settings/users",
                    "Users",
                    format!("administrators: {admins}, viewers: {}", users.len() - admins),
                ),
                entry("/settings/audit", "Audit log", "who changed what".to_owned()),
                entry("/account", "Account", format!("password for {}", view.caller.name())),
            ],
        ),
        (
            "Data",
            vec![
                entry(
                    "/settings/keep",
                    "Retention",
                    format!(
                        "numeric data {}, text data {}, events {}",
                        days(retention.samples),
                        days(retention.texts),
                        days(retention.events)
                    ),
                ),
                entry("/settings/history", "History database", history),
                entry("/cluster/backups", "Backups", backups),
            ],
        ),
        ("System", system_entries),
    ])
}

#[derive(Default, Deserialize)]
pub(crate) struct SettingsQuery {
    q: Option<String>,
}

/// Returns the settings pages whose name or summary contains `text`.
pub(super) async fn search(
    view: &View,
    app: &App,
    text: &str,
) -> Result<Vec<(&'static str, &'static str, String)>, ErrorPage> {
    let text = text.to_lowercase();
    let entries = entries(view, app).await?.into_iter().flat_map(|(_, list)| list);
    let is_match =
        |entry: &IndexEntry| format!("{} {}", entry.name, entry.summary).to_lowercase().contains(&text);
    Ok(entries.filter(is_match).map(|entry| (entry.path, entry.name, entry.summary)).collect())
}

pub(crate) async fn index(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<SettingsQuery>,
) -> Result<Response, ErrorPage> {
    let text = query.q.unwrap_or_default().to_lowercase();
    let is_match = |entry: &&IndexEntry| {
        format!("{} {}", entry.name, entry.summary).to_lowercase().contains(text.trim())
    };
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

fn breadcrumbs() -> Markup {
    html! { nav.crumbs aria-label="Breadcrumb" { a href="/settings" { "Settings" } } }
}

fn error_banner(error: &str) -> Markup {
    html! { @if !error.is_empty() { p.note.bad role="alert" { strong { "The change failed. " } (error) } } }
}
