//! The Storage page: the size of the database, the time until each disk is full, and the next data to be
//! deleted.

use super::forecast;
use super::service::Storage;
use crate::backups::health::BackupOverview;
use axum::response::Response;
use elpis_api::database::{DamagedBlock, DatabaseQuery, Disk, FORECAST_HORIZON_DAYS};
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::deletion_dialog::DeletionDialog;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, count_of, flash, labelled_badge};
use elpis_i18n::{html, tr, tr_in};
use elpis_monitor::format::format_size;
use elpis_reports::labels::format_in_zone;
use elpis_store::TableSize;
use jiff::tz::TimeZone;
use maud::Html;

/// Number of tables to list, largest first.
const MAX_LISTED_TABLES: usize = 12;
/// A disk that will be full in fewer days than this is shown as critical.
const CRITICAL_DAYS_LEFT: i64 = 30;

pub(crate) async fn show(view: View, Query(query): Query<DatabaseQuery>) -> Result<Response, ErrorPage> {
    let mut form = FormState::default();
    form.set("modules", query.modules.as_deref().unwrap_or_default());
    let modules = form.check("modules", forecast::parse_modules(query.modules.as_deref())).flatten();
    form.set("interval", query.interval.as_deref().unwrap_or_default());
    let interval_s = form.check("interval", forecast::parse_interval(query.interval.as_deref())).flatten();
    let storage = Storage::read(&view.caller).await?;
    let backups = BackupOverview::read(&view.caller).await?;
    let total_bytes: i64 = storage.info.tables.iter().map(table_bytes).sum();
    let body = html! {
        div.head { h1 { "Storage" } span.sub { "database size, as estimated by the database server" } a href="/cluster" { "Back to cluster" } }
        (summary(&view, &storage, &backups, total_bytes))
        div.stack {
            @if !storage.damaged_blocks.is_empty() { (damage_panel(&view, &storage.damaged_blocks)) }
            @if !storage.disks.is_empty() { section.panel {
                header { h2 { "Disks" } span.muted { "forecast from the growth of numeric data in recent weeks" } }
                div.scroll tabindex="0" role="region" aria-label="Disks" { table {
                    thead { tr { th { "Node" } th.num { "Free space" } th { "Time until full" } } }
                    tbody { @for disk in &storage.disks { tr {
                        td.name { strong { (disk.node) } } td.num { (format_size(disk.free_bytes as f64)) } td.wraps { (time_until_full(disk, &storage, view.now)) }
                    } } }
                } }
            } }
            (forecast::panel(&forecast::predict(&storage, modules, interval_s), &form))
            (tables_panel(tr("Tables"), &storage.info.tables))
            @if let Some((_, history)) = &storage.history {
                @if !history.tables.is_empty() { (tables_panel(tr("Tables of the history database"), &history.tables)) }
            }
            p.muted { "CLI: " code { "elpis database show" } ". " a href="/settings/retention" { "Retention and purge" } " · " a href="/settings/history" { "History database" } }
        }
    };
    Ok(view.render(tr("Storage"), &LiveUpdate::Refresh(60), &body))
}

pub(crate) async fn confirm_discard(view: View) -> Response {
    let dialog = DeletionDialog {
        title: tr("Discard the damaged samples?"),
        consequence: tr(
            "Their periods will remain gaps in graphs, and count as unknown in reports by value. Alert rules and predictions will use the remaining samples.",
        ),
        button: tr("Discard damaged samples"),
        action: "/cluster/storage/discard",
        back: "/cluster/storage",
    };
    dialog.render(&view)
}

pub(crate) async fn discard(view: View, _: CsrfForm<EmptyForm>) -> Result<Response, ErrorPage> {
    view.caller.execute(&elpis_store::DiscardDamagedBlocks).await?;
    Ok(flash::redirect_with("/cluster/storage", "job"))
}

fn damage_panel(view: &View, blocks: &[DamagedBlock]) -> Html {
    html! { section.panel {
        header {
            h2 { "Damaged samples" } span.muted { "only a backup can bring them back" }
            @if view.caller.may(&super::DISCARD) { a.button href="/cluster/storage/discard" { "Discard…" } }
        }
        div.scroll tabindex="0" role="region" aria-label="Damaged samples" { table {
            thead { tr { th { "Agent" } th { "Module" } th { "Day (UTC)" } th { "Database" } } }
            tbody { @for block in blocks { tr {
                td.name { (block.agent) }
                td { @if block.module.is_empty() { "#" (block.module_id) } @else { (block.module) } }
                td.nowrap { (format_in_zone(block.day, &TimeZone::UTC, "%Y-%m-%d")) }
                td { @if block.archived { "History database" } @else { "Main database" } }
            } } }
        } }
    } }
}

fn tables_panel(title: &str, tables: &[TableSize]) -> Html {
    let mut tables: Vec<&TableSize> = tables.iter().collect();
    tables.sort_by_key(|table| std::cmp::Reverse(table_bytes(table)));
    let total_bytes: i64 = tables.iter().map(|table| table_bytes(table)).sum();
    html! { section.panel {
        header { h2 { (title) } span.muted { "largest first" } }
        div.scroll tabindex="0" role="region" aria-label=(title) { table {
            thead { tr { th { "Table" } th.num { "Size" } th.num { (tr_in("proportion", "Share")) } th.num { "Rows (approx.)" } } }
            tbody { @for table in tables.iter().take(MAX_LISTED_TABLES) { tr {
                td.name.mono.nowrap translate="no" { (table.name) }
                td.num.nowrap { (format_size(table_bytes(table) as f64)) }
                td.num.nowrap { (format!("{:.0} %", table_bytes(table) as f64 / total_bytes.max(1) as f64 * 100.0)) }
                td.num { (table.rows) }
            } } }
        } }
    } }
}

fn summary(view: &View, storage: &Storage, backups: &BackupOverview, total_bytes: i64) -> Html {
    let (samples, now) = (&storage.samples, view.now);
    let (backup_state, backup_label) = backups.health(now);
    html! { dl.tell.wraps {
        div { dt { "Database" } dd { (format_size(total_bytes as f64)) small { "server: " (storage.info.server) } } }
        @if let Some((url, history)) = &storage.history {
            div { dt { a href="/settings/history" { "History database" } } dd { @if history.problem.is_empty() {
                (format_size(history.tables.iter().map(table_bytes).sum::<i64>() as f64))
                small { @if url == "here" { "on the nodes" } @else { "server: " (history.server) } }
            } @else {
                (labelled_badge("unknown", tr("unavailable"))) small { "its size cannot be read" }
            } } }
        }
        div { dt { "Numeric data growth" } dd { @match samples.growth(now) {
            Some(growth) => { (format!("{:.0}", growth.rows)) " samples per day" small { (format_size(growth.bytes)) " of disk space" } }
            None => { "not known yet" small { "measuring the growth rate takes a day" } }
        } } }
        @if let Some(saved) = samples.counts.saved_fraction() {
            div { dt { "Space saved" } dd { (format!("{:.0} %", saved * 100.0)) small { "of the " (samples.counts.received) " numeric samples received in the last 7 days were unchanged and not stored" } } }
        }
        div { dt { "Next deletion" } dd { @match storage.next_purge() {
            _ if storage.is_archiving => { "after archiving" small { a href="/settings/history" { "the history database" } " receives old numeric data" } }
            Some((until, at)) => { (view.format_time(at, "%Y-%m-%d")) small { "numeric data from " (format_in_zone(until - 1, &TimeZone::UTC, "%B %Y")) ", when the whole month has expired" } }
            None if storage.main_days > 0 => { "not scheduled yet" small { "numeric data is retained for " (count_of(i64::from(storage.main_days), "day")) } }
            None => { (tr_in("deletion", "none")) small { "numeric data is retained forever" } }
        } } }
        div { dt { a href="/cluster/backups" { "Backups" } } dd {
            (labelled_badge(backup_state, backup_label))
            @if let Some(at) = backups.last_verified_at() { small { "last verified backup " (view.relative_time(at)) " ago" } }
        } }
    } }
}

fn time_until_full(disk: &Disk, storage: &Storage, now: i64) -> Html {
    match disk.days_left {
        Some(days) if days < CRITICAL_DAYS_LEFT => labelled_badge("critical", &count_of(days, "day")),
        Some(days) if days < FORECAST_HORIZON_DAYS => html! { (count_of(days, "day")) },
        _ if storage.samples.growth(now).is_none() => html! { span.muted { "not known yet" } },
        _ => labelled_badge("normal", tr("not expected to fill up")),
    }
}

fn table_bytes(table: &TableSize) -> i64 {
    table.data_bytes + table.index_bytes
}
