//! The Backups page: the last and the next backup, the backup destination, and how to restore.

use super::layout::{Live, View};
use super::{Oops, flash, form, mark_as, short, time_as, when};
use crate::access::Filled;
use crate::access::sign_in::Nothing;
use crate::api::jobs::all;
use crate::api::settings::order;
use crate::app::App;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::Wanted;
use elpis_monitor::format::size;
use elpis_monitor::setting::Setting;
use elpis_node_api::{BackupOrder, BackupSeen, BackupState, LinkError, Method};
use elpis_store::{Backups, Change, GENERAL, General, JobRow, JobState, RunJob, Writer};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE: &str = "/cluster/backups";
const JOB: &str = "backup";

/// The remote destination types: prefix of their setting keys, URL scheme and section title.
const ELSEWHERE: [(&str, &str, &str); 2] =
    [("s3_", "s3://", "S3-compatible object storage (s3://)"), ("sftp_", "sftp://", "SFTP server (sftp://)")];

/// Returns whether a general setting concerns backups. Those settings appear only on this page.
pub(crate) fn is_ours(setting: &Setting<General>) -> bool {
    setting.name.starts_with("backup_")
        || ELSEWHERE.iter().any(|(begin, _, _)| setting.name.starts_with(begin))
}

/// The backup job's persisted state: the backups that it found on its last run.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Seen {
    backups: Vec<BackupSeen>,
}

/// The result of testing the backup destination.
struct Tried(Result<String, String>);

async fn sheet(
    view: &View,
    app: &App,
    typed: &Wanted,
    error: &str,
    tried: Option<Tried>,
) -> Result<Response, Oops> {
    let store = view.caller.store(app)?;
    let general = store.general().await?;
    let job = all(&view.caller, app).await?.into_iter().find(|job| job.name == JOB).unwrap_or_default();
    let memory = store.recall(&Writer::of_job(JOB, 0)).await?.unwrap_or_default();
    let Seen { backups } = serde_json::from_str(&memory).unwrap_or_default();
    let missing = missing(&general.backups);
    let fields = |begin: &str| {
        html! {
            @for setting in GENERAL.iter().filter(|one| one.name.starts_with(begin)) {
                (form::field(setting, &(setting.get)(&general), typed, error))
            }
        }
    };
    let body = html! {
        div.head {
            h1 { "Backups" } span.sub { "copies of the database, stored outside the cluster" } a href="/cluster" { "Back to cluster" }
            @if view.may_change() && missing.is_none() {
                form.tools.end method="post" action={ (PAGE) "/now" } {
                    (view.csrf())
                    button.button.main disabled[!view.writable || job.state == JobState::Running || job.asked > 0] { "Back up now" }
                }
            }
        }
        (tell(&general.backups, &backups, &job, view.now))
        @if job.state == JobState::Failed && missing.is_none() {
            p.note.bad { strong { "The last backup failed: " } (short(&job.result, 600)) }
        }
        @if let Some(missing) = &missing { p.note.info { (missing) } }
        div.stack {
            section.panel {
                header { h2 { "Available backups" } @if job.started > 0 { span.muted { "checked " (when(view.now, job.started)) " ago" } } }
                (list(&backups))
            }
            section.panel #settings {
                header { h2 { "Destination" } }
                @if let Some(Tried(tried)) = &tried { div.pad { @match tried {
                    Ok(text) => { p.note.info role="status" { (text) } }
                    Err(text) => { p.note.bad role="alert" { strong { "Cannot write backups to this destination. " } (text) } }
                } } }
                form.pad method="post" action=(PAGE) {
                    (form::summary(GENERAL, error))
                    (view.csrf())
                    (fields("backup_"))
                    @for (begin, scheme, name) in ELSEWHERE {
                        details open[general.backups.folder.starts_with(scheme) || typed.keys().any(|name| name.starts_with(begin))] {
                            summary { (name) }
                            (fields(begin))
                        }
                    }
                    @if view.may_change() { div.tools { button.button disabled[!view.writable] { "Save settings" } } }
                }
                @if view.may_change() && !general.backups.folder.is_empty() {
                    form.pad.tools method="post" action={ (PAGE) "/test" } {
                        (view.csrf())
                        button.button { "Test destination" }
                        span.muted { "uses the saved settings and does not create a backup" }
                    }
                }
            }
            (restore(&general.backups, &backups))
        }
        p.muted { "CLI: " code { "elpis backup list" } ", " code { "elpis job run backup" } " and " code { "elpis settings set" } "." }
    };
    // Refresh while a backup is requested or running, so that the user sees its result.
    let goes_on = tried.is_none() && (job.state == JobState::Running || job.asked > 0);
    Ok(view.show("Backups", "Cluster", &Live::Refresh(if goes_on { 5 } else { 0 }), &body))
}

/// Returns the setup step that the operator must complete before any backup can be created, if there is one.
fn missing(backups: &Backups) -> Option<Markup> {
    if backups.folder.is_empty() {
        return Some(
            html! { strong { "Backups are not configured. " } "Set a " a href="#settings" { "backup destination" } " that every node can reach." },
        );
    }
    backups.key.is_empty().then(|| html! {
        strong { "Backups cannot be created yet. " } "They need a key that can decrypt them if the cluster is lost. Generate it on a node: "
        code { "sudo elpis backup key --out elpis-backup.key" }
    })
}

fn tell(backups: &Backups, seen: &[BackupSeen], job: &JobRow, now: i64) -> Markup {
    let verified = seen.iter().find(|one| one.verified.is_some());
    html! { dl.tell {
        div { dt { "Last verified backup" } dd { @match verified {
            Some(one) => { (last(backups, one.at, now)) small { "created " (time_as(one.at, "%Y-%m-%d %H:%M")) } }
            None => { (mark_as("critical", "none")) small { "only verified backups count" } }
        } } }
        div { dt { "Next backup" } dd { (next(backups, verified.map_or(0, |one| one.at), job, now)) } }
        div { dt { "Stored backups" } dd { (seen.len()) small { (size(seen.iter().map(|one| one.bytes as f64).sum())) " in total" } } }
    } }
}

fn last(backups: &Backups, at: i64, now: i64) -> Markup {
    let state = if now - at > backups.late_after_s() { "critical" } else { "normal" };
    html! { (mark_as(state, "")) " " (when(now, at)) " ago" }
}

fn next(backups: &Backups, last: i64, job: &JobRow, now: i64) -> Markup {
    let due = last + i64::from(backups.hours) * 3600;
    match job.state {
        _ if missing(backups).is_some() => html! { "setup required" small { "see below" } },
        JobState::Running => {
            html! { "in progress" small { "since " (time_as(job.started, "%H:%M")) " on " (job.node) } }
        }
        _ if job.asked > 0 => html! { "in a few seconds" },
        JobState::Failed => html! { "retry" small { "at " (time_as(job.next_run.max(now), "%H:%M")) } },
        _ if due <= now.max(job.next_run) => {
            html! { "at the next job run" small { @if job.next_run > now { "at " (time_as(job.next_run, "%H:%M")) } @else { "within minutes" } } }
        }
        _ => html! { (time_as(due, "%a %H:%M")) small { "every " (backups.hours) " h" } },
    }
}

fn list(seen: &[BackupSeen]) -> Markup {
    html! {
        @if seen.is_empty() { div.empty { strong { "No backups yet" } "Backups are listed here after the backup job has checked the destination." } }
        @else { div.scroll tabindex="0" role="region" aria-label="Backups" { table {
            thead { tr { th { "Verified" } th { "Created (UTC)" } th { "Restorable until" } th.num { "Size" } th { "Source node" } th { "Name" } } }
            tbody { @for one in seen { tr {
                td.nowrap { @match one.verified {
                    Some(_) => { (mark_as("normal", "yes")) }
                    None => { (mark_as("warning", "no (does not count)")) }
                } }
                td.nowrap { (time_as(one.at, "%Y-%m-%d %H:%M:%S")) }
                td.nowrap {
                    (time_as(one.until.max(one.at), "%Y-%m-%d %H:%M:%S"))
                    @if one.gap { " " (mark_as("warning", "followed by a gap")) }
                }
                td.num.nowrap { (size(one.bytes as f64)) }
                td { (one.node) }
                td.mono.nowrap { (one.id) }
            } } }
        } } }
    }
}

/// Renders the restore instructions. There is no button, because a restore replaces the whole database.
fn restore(backups: &Backups, seen: &[BackupSeen]) -> Markup {
    let id = seen.iter().find(|one| one.verified.is_some()).map_or("ID", |one| one.id.as_str());
    let from = if backups.folder.is_empty() { "DESTINATION" } else { &backups.folder };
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

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    sheet(&view, &app, &Wanted::new(), "", None).await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Wanted>,
) -> Result<Response, Oops> {
    let (wanted, stands) = form::changed(&typed);
    let change = Change { wanted: wanted.clone(), stands, ..Change::default() };
    Ok(match order(&view.caller, &app, change).await {
        Ok(done) => flash::settled(PAGE, &done),
        Err(refused) => {
            (refused.status, sheet(&view, &app, &wanted, &refused.text, None).await?).into_response()
        }
    })
}

pub(crate) async fn now(
    view: View,
    State(app): State<Arc<App>>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    view.caller.order(&app, &RunJob(JOB.to_owned())).await?;
    Ok(flash::with(PAGE, "job"))
}

/// Tests the backup destination. The node daemon runs the test, because it has the key and access to the
/// destination, and the console does not.
pub(crate) async fn test(
    view: View,
    State(app): State<Arc<App>>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    let folder = view.caller.store(&app)?.backups().await?.folder;
    let order = BackupOrder { version: elpis_node_api::VERSION, number: 0, folder, every_s: 0, look: true };
    let asked =
        elpis_node_api::request::<BackupState>(&app.node.socket, Method::POST, "/v1/backup", Some(&order))
            .await;
    let tried = match asked {
        Ok(state) if state.failed.is_empty() => Ok(state.done),
        Ok(state) => Err(state.failed),
        Err(LinkError::Refused { error, .. }) => Err(error),
        Err(LinkError::Timeout { .. }) => Err("The test timed out.".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    sheet(&view, &app, &Wanted::new(), "", Some(Tried(tried))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_what_the_next_one_waits_for() {
        let ready = Backups { folder: "/b".into(), key: "age1".into(), ..Backups::default() };
        let job = |state, next_run, asked| JobRow { state, next_run, asked, ..JobRow::default() };
        let said = |backups: &Backups, last, job: &JobRow| next(backups, last, job, 100_000).into_string();
        assert!(said(&Backups::default(), 0, &job(JobState::Done, 0, 0)).contains("setup required"));
        assert!(said(&ready, 0, &job(JobState::Running, 0, 0)).contains("in progress"));
        assert!(said(&ready, 99_000, &job(JobState::Done, 100_300, 99_999)).contains("in a few seconds"));
        assert!(said(&ready, 99_000, &job(JobState::Failed, 100_800, 0)).contains("retry<small>at 04:00"));
        assert!(
            said(&ready, 9_000, &job(JobState::Done, 100_800, 0))
                .contains("at the next job run<small>at 04:00")
        );
        // One day after the last backup.
        assert!(said(&ready, 99_000, &job(JobState::Done, 100_300, 0)).contains("Sat 03:30"));
    }
}
