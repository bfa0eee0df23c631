//! The Storage page: the size of the database, the time until each disk is full, and the next data to be
//! deleted.

use super::layout::{Live, View};
use super::{Oops, mark_as, time_as, when};
use crate::api::storage::{Disk, Storage};
use crate::app::App;
use axum::extract::State;
use axum::response::Response;
use elpis_monitor::format::size;
use elpis_store::{JobRow, JobState, TableSize};
use maud::{Markup, html};
use std::sync::Arc;

/// Number of tables to list, largest first.
const TABLES: usize = 12;
/// A disk that will be full in fewer days than this is shown as critical.
const SOON_DAYS: i64 = 30;

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    let storage = Storage::read(&view.caller, &app).await?;
    let jobs = view.caller.store(&app)?.jobs().await?;
    let mut tables: Vec<&TableSize> = storage.facts.tables.iter().collect();
    tables.sort_by_key(|table| std::cmp::Reverse(bytes(table)));
    let all: i64 = tables.iter().map(|table| bytes(table)).sum();
    let body = html! {
        div.head { h1 { "Storage" } span.sub { "database size, as estimated by the database server" } a href="/cluster" { "Back to cluster" } }
        (tell(&storage, &jobs, view.now, all))
        div.stack {
            @if !storage.disks.is_empty() { section.panel {
                header { h2 { "Disks" } span.muted { "forecast from the growth of numeric data in recent weeks" } }
                div.scroll tabindex="0" role="region" aria-label="Disks" { table {
                    thead { tr { th { "Node" } th.num { "Free space" } th { "Time until full" } } }
                    tbody { @for disk in &storage.disks { tr {
                        td.name { strong { (disk.node) } } td.num { (size(disk.free_bytes as f64)) } td { (lasts(disk, &storage, view.now)) }
                    } } }
                } }
            } }
            section.panel {
                header { h2 { "Tables" } span.muted { "largest first" } }
                div.scroll tabindex="0" role="region" aria-label="Tables" { table {
                    thead { tr { th { "Table" } th.num { "Size" } th.num { "Share" } th.num { "Rows (approx.)" } } }
                    tbody { @for table in tables.iter().take(TABLES) { tr {
                        td.name.mono { (table.name) }
                        td.num { (size(bytes(table) as f64)) }
                        td.num { (format!("{:.0} %", bytes(table) as f64 / all.max(1) as f64 * 100.0)) }
                        td.num { (table.rows) }
                    } } }
                } }
            }
        }
        p.muted { "CLI: " code { "elpis database show" } ". " a href="/settings/keep" { "Retention" } " · " a href="/settings/history" { "History database" } }
    };
    Ok(view.show("Storage", "Cluster", &Live::Refresh(60), &body))
}

fn tell(storage: &Storage, jobs: &[JobRow], now: i64, all: i64) -> Markup {
    let samples = &storage.samples;
    html! { dl.tell {
        div { dt { "Database" } dd { (size(all as f64)) small { "server: " (storage.facts.server) } } }
        div { dt { "Numeric data" } dd { @match samples.growth(now) {
            Some(growth) => { (format!("{:.0}", growth.rows)) " rows per day" small { (size(growth.bytes)) " of disk space" } }
            None => { "not known yet" small { "measuring the growth rate takes a day" } }
        } } }
        @if let Some(saved) = samples.saved(now) {
            div { dt { "Space saved" } dd { (format!("{:.0} %", saved * 100.0)) small { "of samples were unchanged and needed no row" } } }
        }
        div { dt { "Next deletion" } dd { @match storage.next_purge() {
            _ if storage.moves => { "after archiving" small { a href="/settings/history" { "the history database" } " receives old numeric data" } }
            Some((until, at)) => { (time_as(until - 1, "%B %Y")) small { "on " (time_as(at, "%Y-%m-%d")) ", when the whole month has expired" } }
            None => { "none" small { "numeric data is retained forever" } }
        } } }
        @if let Some(backup) = jobs.iter().find(|job| job.name == "backup") {
            div { dt { a href="/cluster/backups" { "Backup" } } dd { (backed_up(backup)) small { @if backup.started > 0 { (when(now, backup.started)) " ago: " } (super::short(&backup.result, 160)) } } }
        }
    } }
}

fn backed_up(job: &JobRow) -> Markup {
    match job.state {
        JobState::New => mark_as("not_init", "not run yet"),
        JobState::Running => mark_as("normal", "running"),
        JobState::Done => mark_as("normal", "OK"),
        JobState::Failed => mark_as("critical", "failed"),
    }
}

fn lasts(disk: &Disk, storage: &Storage, now: i64) -> Markup {
    match disk.days_left {
        Some(days) if days < SOON_DAYS => mark_as("critical", &format!("{days} days")),
        Some(days) if days < 10 * 365 => html! { (days) " days" },
        _ if storage.samples.growth(now).is_none() => html! { span.muted { "not known yet" } },
        _ => mark_as("normal", "not expected to fill up"),
    }
}

fn bytes(table: &TableSize) -> i64 {
    table.data_bytes + table.index_bytes
}
