//! The Backups page: the last and the next backup, the backup destination, and how to restore.

use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::EmptyForm;
use crate::features::jobs::service::load_jobs;
use crate::features::settings::service::save;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, ellipsize, flash, form, format_utc, labelled_badge, relative_time};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::SettingValues;
use elpis_monitor::format::format_size;
use elpis_monitor::setting::Setting;
use elpis_node_api::{BackupInfo, BackupRequest, BackupState, Method, NodeApiError};
use elpis_store::{
    BackupSettings, GENERAL_SETTINGS, GeneralSettings, JobRow, JobState, RunJob, SettingsUpdate, Writer,
};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE_PATH: &str = "/cluster/backups";
const JOB_NAME: &str = "backup";

/// The remote destination types: prefix of their setting keys, URL scheme and section title.
const REMOTE_DESTINATIONS: [(&str, &str, &str); 2] =
    [("s3_", "s3://", "S3-compatible object storage (s3://)"), ("sftp_", "sftp://", "SFTP server (sftp://)")];

/// Returns whether a general setting concerns backups. Those settings appear only on this page.
pub(crate) fn is_backup_setting(setting: &Setting<GeneralSettings>) -> bool {
    setting.name.starts_with("backup_")
        || REMOTE_DESTINATIONS.iter().any(|(prefix, _, _)| setting.name.starts_with(prefix))
}

/// The backup job's persisted state: the backups that it found on its last run.
#[derive(Default, Deserialize)]
#[serde(default)]
struct BackupJobMemory {
    backups: Vec<BackupInfo>,
}

/// The result of testing the backup destination.
struct DestinationTest(Result<String, String>);

async fn render_page(
    view: &View,
    app: &App,
    input: &SettingValues,
    error: &str,
    test_result: Option<DestinationTest>,
) -> Result<Response, ErrorPage> {
    let store = view.caller.store(app)?;
    let general = store.general_settings().await?;
    let job =
        load_jobs(&view.caller, app).await?.into_iter().find(|job| job.name == JOB_NAME).unwrap_or_default();
    let memory = store.saved_state_text(&Writer::for_job(JOB_NAME, 0)).await?.unwrap_or_default();
    let BackupJobMemory { backups } = serde_json::from_str(&memory).unwrap_or_default();
    let setup_hint = missing_setup(&general.backups);
    let fields = |prefix: &str| {
        html! {
            @for setting in GENERAL_SETTINGS.iter().filter(|one| one.name.starts_with(prefix)) {
                (form::field(setting, &(setting.get)(&general), input, error))
            }
        }
    };
    let body = html! {
        div.head {
            h1 { "Backups" } span.sub { "copies of the database, stored outside the cluster" } a href="/cluster" { "Back to cluster" }
            @if view.may_change() && setup_hint.is_none() {
                form.tools.end method="post" action={ (PAGE_PATH) "/now" } {
                    (view.csrf())
                    button.button.main disabled[!view.writable || job.state == JobState::Running || job.requested_at > 0] { "Back up now" }
                }
            }
        }
        (summary(&general.backups, &backups, &job, view.now))
        @if job.state == JobState::Failed && setup_hint.is_none() {
            p.note.bad { strong { "The last backup failed: " } (ellipsize(&job.result, 600)) }
        }
        @if let Some(setup_hint) = &setup_hint { p.note.info { (setup_hint) } }
        div.stack {
            section.panel {
                header { h2 { "Available backups" } @if job.started > 0 { span.muted { "checked " (relative_time(view.now, job.started)) " ago" } } }
                (backup_table(&backups))
            }
            section.panel #settings {
                header { h2 { "Destination" } }
                @if let Some(DestinationTest(test_result)) = &test_result { div.pad { @match test_result {
                    Ok(text) => { p.note.info role="status" { (text) } }
                    Err(text) => { p.note.bad role="alert" { strong { "Cannot write backups to this destination. " } (text) } }
                } } }
                form.pad method="post" action=(PAGE_PATH) {
                    (form::error_summary(GENERAL_SETTINGS, error))
                    (view.csrf())
                    (fields("backup_"))
                    @for (prefix, scheme, name) in REMOTE_DESTINATIONS {
                        details open[general.backups.destination.starts_with(scheme) || input.keys().any(|name| name.starts_with(prefix))] {
                            summary { (name) }
                            (fields(prefix))
                        }
                    }
                    @if view.may_change() { div.tools { button.button disabled[!view.writable] { "Save settings" } } }
                }
                @if view.may_change() && !general.backups.destination.is_empty() {
                    form.pad.tools method="post" action={ (PAGE_PATH) "/test" } {
                        (view.csrf())
                        button.button { "Test destination" }
                        span.muted { "uses the saved settings and does not create a backup" }
                    }
                }
            }
            (restore_instructions(&general.backups, &backups))
        }
        p.muted { "CLI: " code { "elpis backup list" } ", " code { "elpis job run backup" } " and " code { "elpis settings set" } "." }
    };
    // Refresh while a backup is requested or running, so that the user sees its result.
    let in_progress = test_result.is_none() && (job.state == JobState::Running || job.requested_at > 0);
    Ok(view.render("Backups", "Cluster", &LiveUpdate::Refresh(if in_progress { 5 } else { 0 }), &body))
}

/// Returns the setup step that the operator must complete before any backup can be created, if there is one.
fn missing_setup(backups: &BackupSettings) -> Option<Markup> {
    if backups.destination.is_empty() {
        return Some(
            html! { strong { "Backups are not configured. " } "Set a " a href="#settings" { "backup destination" } " that every node can reach." },
        );
    }
    backups.public_key.is_empty().then(|| html! {
        strong { "Backups cannot be created yet. " } "They need a key that can decrypt them if the cluster is lost. Generate it on a node: "
        code { "sudo elpis backup key --out elpis-backup.key" }
    })
}

fn summary(backups: &BackupSettings, stored: &[BackupInfo], job: &JobRow, now: i64) -> Markup {
    let verified = stored.iter().find(|one| one.verified.is_some());
    html! { dl.tell {
        div { dt { "Last verified backup" } dd { @match verified {
            Some(one) => { (last_backup(backups, one.at, now)) small { "created " (format_utc(one.at, "%Y-%m-%d %H:%M")) } }
            None => { (labelled_badge("critical", "none")) small { "only verified backups count" } }
        } } }
        div { dt { "Next backup" } dd { (next_backup(backups, verified.map_or(0, |one| one.at), job, now)) } }
        div { dt { "Stored backups" } dd { (stored.len()) small { (format_size(stored.iter().map(|one| one.bytes as f64).sum())) " in total" } } }
    } }
}

fn last_backup(backups: &BackupSettings, at: i64, now: i64) -> Markup {
    let state = if now - at > backups.overdue_after_s() { "critical" } else { "normal" };
    html! { (labelled_badge(state, "")) " " (relative_time(now, at)) " ago" }
}

fn next_backup(backups: &BackupSettings, last_backup_at: i64, job: &JobRow, now: i64) -> Markup {
    let due = last_backup_at + i64::from(backups.interval_hours) * 3600;
    match job.state {
        _ if missing_setup(backups).is_some() => html! { "setup required" small { "see below" } },
        JobState::Running => {
            html! { "in progress" small { "since " (format_utc(job.started, "%H:%M")) " on " (job.node) } }
        }
        _ if job.requested_at > 0 => html! { "in a few seconds" },
        JobState::Failed => html! { "retry" small { "at " (format_utc(job.next_run.max(now), "%H:%M")) } },
        _ if due <= now.max(job.next_run) => {
            html! { "at the next job run" small { @if job.next_run > now { "at " (format_utc(job.next_run, "%H:%M")) } @else { "within minutes" } } }
        }
        _ => html! { (format_utc(due, "%a %H:%M")) small { "every " (backups.interval_hours) " h" } },
    }
}

fn backup_table(stored: &[BackupInfo]) -> Markup {
    html! {
        @if stored.is_empty() { div.empty { strong { "No backups yet" } "Backups are listed here after the backup job has checked the destination." } }
        @else { div.scroll tabindex="0" role="region" aria-label="Backups" { table {
            thead { tr { th { "Verified" } th { "Created (UTC)" } th { "Restorable until" } th.num { "Size" } th { "Source node" } th { "Name" } } }
            tbody { @for one in stored { tr {
                td.nowrap { @match one.verified {
                    Some(_) => { (labelled_badge("normal", "yes")) }
                    None => { (labelled_badge("warning", "no (does not count)")) }
                } }
                td.nowrap { (format_utc(one.at, "%Y-%m-%d %H:%M:%S")) }
                td.nowrap {
                    (format_utc(one.until.max(one.at), "%Y-%m-%d %H:%M:%S"))
                    @if one.gap { " " (labelled_badge("warning", "followed by a gap")) }
                }
                td.num.nowrap { (format_size(one.bytes as f64)) }
                td { (one.node) }
                td.mono.nowrap { (one.id) }
            } } }
        } } }
    }
}

/// Renders the restore instructions. There is no button, because a restore replaces the whole database.
fn restore_instructions(backups: &BackupSettings, stored: &[BackupInfo]) -> Markup {
    let id = stored.iter().find(|one| one.verified.is_some()).map_or("ID", |one| one.id.as_str());
    let from = if backups.destination.is_empty() { "DESTINATION" } else { &backups.destination };
    html! { section.panel {
        header { h2 { "Restore a backup" } }
        div.pad {
            p { "Restoring replaces the whole database, and everything written after the restore point is \
                lost. For that reason you can restore only from the command line, on a single-node \
                cluster. The command shows what will be lost and asks for confirmation." }
            p { code { "sudo elpis backup restore " (id) " --from " (from) " --key elpis-backup.key" } }
            p.muted { "Add " code { "--until \"2026-12-24 03:10:00\"" } " (UTC) to restore the database as it was at the start of that second, or " code { "--until latest" } " to restore everything that was archived." }
            p.muted { "On a new cluster, also pass the options that give access to the backup destination: " code { "elpis backup restore --help" } "." }
        }
    } }
}

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    render_page(&view, &app, &SettingValues::new(), "", None).await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let (values, expected) = form::changed_values(&input);
    let change = SettingsUpdate { values: values.clone(), expected, ..SettingsUpdate::default() };
    Ok(match save(&view.caller, &app, change).await {
        Ok(result) => flash::redirect_after_save(PAGE_PATH, &result),
        Err(error) => {
            (error.status, render_page(&view, &app, &values, &error.message, None).await?).into_response()
        }
    })
}

pub(crate) async fn now(
    view: View,
    State(app): State<Arc<App>>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute(&app, &RunJob(JOB_NAME.to_owned())).await?;
    Ok(flash::redirect_with(PAGE_PATH, "job"))
}

/// Tests the backup destination. The node daemon runs the test, because it has the key and access to the
/// destination, and the console does not.
pub(crate) async fn test_destination(
    view: View,
    State(app): State<Arc<App>>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    let folder = view.caller.store(&app)?.backup_settings().await?.destination;
    let request =
        BackupRequest { version: elpis_node_api::VERSION, number: 0, folder, every_s: 0, test_only: true };
    let response =
        elpis_node_api::request::<BackupState>(&app.node.socket, Method::POST, "/v1/backup", Some(&request))
            .await;
    let test_result = match response {
        Ok(state) if state.failed.is_empty() => Ok(state.done),
        Ok(state) => Err(state.failed),
        Err(NodeApiError::Refused { error, .. }) => Err(error),
        Err(NodeApiError::Timeout { .. }) => Err("The test timed out.".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    render_page(&view, &app, &SettingValues::new(), "", Some(DestinationTest(test_result))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_when_next_backup_runs() {
        let ready = BackupSettings {
            destination: "/b".into(),
            public_key: "age1".into(),
            ..BackupSettings::default()
        };
        let job =
            |state, next_run, asked| JobRow { state, next_run, requested_at: asked, ..JobRow::default() };
        let render = |backups: &BackupSettings, last_backup_at, job: &JobRow| {
            next_backup(backups, last_backup_at, job, 100_000).into_string()
        };
        assert!(render(&BackupSettings::default(), 0, &job(JobState::Done, 0, 0)).contains("setup required"));
        assert!(render(&ready, 0, &job(JobState::Running, 0, 0)).contains("in progress"));
        assert!(render(&ready, 99_000, &job(JobState::Done, 100_300, 99_999)).contains("in a few seconds"));
        assert!(render(&ready, 99_000, &job(JobState::Failed, 100_800, 0)).contains("retry<small>at 04:00"));
        assert!(
            render(&ready, 9_000, &job(JobState::Done, 100_800, 0))
                .contains("at the next job run<small>at 04:00")
        );
        // One day after the last backup.
        assert!(render(&ready, 99_000, &job(JobState::Done, 100_300, 0)).contains("Sat 03:30"));
    }
}
