//! The Settings index: every settings page with a summary of its current values.

pub(crate) mod alerts;
pub(crate) mod audit;
pub(crate) mod general;
pub(crate) mod groups;
pub(crate) mod history;
pub(crate) mod users;

use super::Oops;
use super::layout::{Live, View};
use crate::app::App;
use crate::query::Query;
use axum::extract::State;
use axum::response::Response;
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

/// A link to a settings page, with a summary of its current values.
struct Entry {
    path: &'static str,
    name: &'static str,
    now: String,
}

/// Returns the settings pages, grouped by topic.
async fn entries(view: &View, app: &App) -> Result<Vec<(&'static str, Vec<Entry>)>, Oops> {
    let store = view.caller.store(app)?;
    let (groups, users, keep) = tokio::try_join!(store.groups(), store.users(), store.keep_days())?;
    let history = store.history_settings().await?;
    let history = match history.enabled {
        true => format!("numeric data is archived after {} days", history.days),
        false => "archive old numeric data to a separate database".to_owned(),
    };
    let backups = match store.backups().await?.folder {
        folder if folder.is_empty() => "not configured".to_owned(),
        folder => format!("stored in {folder}"),
    };
    let ways = store.ways().await?.len();
    let told = if ways == 0 {
        "no notification channels yet (email, chat, webhook)".to_owned()
    } else {
        format!("alert rules, email delivery; notification channels: {ways}")
    };
    let admins = users.iter().filter(|user| user.is_admin).count();
    let entry = |path, name, now: String| Entry { path, name, now };
    let days = |n: u32| if n == 0 { "forever".to_owned() } else { format!("{n} days") };
    let mut machine = vec![entry(
        "/cluster/certificate",
        "Certificate",
        "the TLS certificate for browsers and agents".to_owned(),
    )];
    if view.may_change() {
        machine.push(entry("/cluster/update", "Update", "rolling update, one node at a time".to_owned()));
        machine.push(entry(
            "/cluster/orders",
            "Cluster actions",
            "add, drain and remove nodes; manage virtual IPs".to_owned(),
        ));
        if app.emergency.is_some() {
            machine.push(entry(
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
                entry("/settings/alerts", "Rules and channels", told),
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
                        days(keep.samples),
                        days(keep.texts),
                        days(keep.events)
                    ),
                ),
                entry("/settings/history", "History database", history),
                entry("/cluster/backups", "Backups", backups),
            ],
        ),
        ("System", machine),
    ])
}

#[derive(Default, Deserialize)]
pub(crate) struct Find {
    q: Option<String>,
}

/// Returns the settings pages whose name or summary contains `text`.
pub(super) async fn found(
    view: &View,
    app: &App,
    text: &str,
) -> Result<Vec<(&'static str, &'static str, String)>, Oops> {
    let text = text.to_lowercase();
    let entries = entries(view, app).await?.into_iter().flat_map(|(_, list)| list);
    let is_it = |entry: &Entry| format!("{} {}", entry.name, entry.now).to_lowercase().contains(&text);
    Ok(entries.filter(is_it).map(|entry| (entry.path, entry.name, entry.now)).collect())
}

pub(crate) async fn index(
    view: View,
    State(app): State<Arc<App>>,
    Query(find): Query<Find>,
) -> Result<Response, Oops> {
    let text = find.q.unwrap_or_default().to_lowercase();
    let is_it = |entry: &&Entry| format!("{} {}", entry.name, entry.now).to_lowercase().contains(text.trim());
    let sections = entries(&view, &app).await?;
    let body = html! {
        div.head {
            h1 { "Settings" }
            form.tools.end role="search" aria-label="Settings" {
                input type="search" name="q" value=(text) aria-label="Search settings" placeholder="Search settings" maxlength="200";
                button.button { "Search" }
            }
        }
        div.index { @for (name, list) in &sections { @if list.iter().any(|entry| is_it(&entry)) {
            section.panel {
                header { h2 { (name) } }
                ul.rows { @for entry in list.iter().filter(is_it) { li { a href=(entry.path) { strong { (entry.name) } small { (entry.now) } } } } }
            }
        } } }
        @if !sections.iter().flat_map(|(_, list)| list).any(|entry| is_it(&entry)) {
            div.empty { strong { "No matching settings" } a href="/settings" { "Show all" } }
        }
    };
    Ok(view.show("Settings", "Settings", &Live::Refresh(0), &body))
}

fn crumbs() -> Markup {
    html! { nav.crumbs aria-label="Breadcrumb" { a href="/settings" { "Settings" } } }
}

fn wrong(error: &str) -> Markup {
    html! { @if !error.is_empty() { p.note.bad role="alert" { strong { "The change failed. " } (error) } } }
}
