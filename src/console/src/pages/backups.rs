//! Backups: when the last one was made, what the next one waits for, where they lie, and how to go back to one.

use super::layout::{Live, View};
use super::{Oops, done, form, mark_as, short, time_as, when};
use crate::access::Filled;
use crate::access::sign_in::Nothing;
use crate::api::general::order;
use crate::api::jobs::all;
use crate::app::App;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_monitor::Wanted;
use elpis_monitor::setting::Setting;
use elpis_monitor::words::size;
use elpis_node_api::{BackupOrder, BackupSeen, BackupState, LinkError, Method};
use elpis_store::{Backups, Change, GENERAL, General, JobRow, JobState, RunJob, Writer};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

const PAGE: &str = "/cluster/backups";
const JOB: &str = "backup";

/// What opens other machines: how its settings and its addresses begin, and its name.
const ELSEWHERE: [(&str, &str, &str); 2] = [
    ("s3_", "s3://", "For s3://: an S3-compatible store"),
    ("sftp_", "sftp://", "For sftp://: an SFTP server"),
];

/// Whether a setting of all agents is about backups: it stands on this page alone.
pub(crate) fn is_ours(setting: &Setting<General>) -> bool {
    setting.name.starts_with("backup_")
        || ELSEWHERE.iter().any(|(begin, _, _)| setting.name.starts_with(begin))
}

/// What the job remembers of its last look.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Seen {
    backups: Vec<BackupSeen>,
}

/// How a trial went.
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
            h1 { "Backups" } span.sub { "copies of the database, away from the cluster" } a href="/cluster" { "back to the cluster" }
            @if view.may_change() && missing.is_none() {
                form.tools.end method="post" action={ (PAGE) "/now" } {
                    (view.csrf())
                    button.button.main disabled[!view.writable || job.state == JobState::Running || job.asked > 0] { "Back up now" }
                }
            }
        }
        (tell(&general.backups, &backups, &job, view.now))
        @if job.state == JobState::Failed && missing.is_none() {
            p.note.bad { strong { "The last one failed: " } (short(&job.result, 600)) }
        }
        @if let Some(missing) = &missing { p.note.info { (missing) } }
        div.stack {
            section.panel {
                header { h2 { "What there is" } @if job.started > 0 { span.muted { "seen " (when(view.now, job.started)) " ago" } } }
                (list(&backups))
            }
            section.panel #settings {
                header { h2 { "Where they go" } }
                @if let Some(Tried(tried)) = &tried { div.pad { @match tried {
                    Ok(text) => { p.note.info role="status" { (text) } }
                    Err(text) => { p.note.bad role="alert" { strong { "No backup can be put there. " } (text) } }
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
                        button.button { "Try it out" }
                        span.muted { "with the settings as they are saved; no backup is made" }
                    }
                }
            }
            (restore(&general.backups, &backups))
        }
        p.muted { "The same by command: " code { "elpis backup list" } ", " code { "elpis job run backup" } " and " code { "elpis settings set" } "." }
    };
    // Somebody who asked for one sees how it ends.
    let goes_on = tried.is_none() && (job.state == JobState::Running || job.asked > 0);
    Ok(view.show("Backups", "Cluster", &Live::Refresh(if goes_on { 5 } else { 0 }), &body))
}

/// What has to be done by a person before any backup can be made.
fn missing(backups: &Backups) -> Option<Markup> {
    if backups.folder.is_empty() {
        return Some(
            html! { strong { "None are made yet. " } "Name a " a href="#settings" { "place for them" } " that each node reaches." },
        );
    }
    backups.key.is_empty().then(|| html! {
        strong { "None can be made yet. " } "They need a key that opens them when the cluster is lost. Make it on a node: "
        code { "sudo elpis backup key --out elpis-backup.key" }
    })
}

fn tell(backups: &Backups, seen: &[BackupSeen], job: &JobRow, now: i64) -> Markup {
    let verified = seen.iter().find(|one| one.verified.is_some());
    html! { dl.tell {
        div { dt { "Last verified" } dd { @match verified {
            Some(one) => { (last(backups, one.at, now)) small { "made " (time_as(one.at, "%Y-%m-%d %H:%M")) } }
            None => { (mark_as("critical", "none")) small { "one that is not verified counts as none" } }
        } } }
        div { dt { "Next" } dd { (next(backups, verified.map_or(0, |one| one.at), job, now)) } }
        div { dt { "Kept" } dd { (seen.len()) small { (size(seen.iter().map(|one| one.bytes as f64).sum())) " in all" } } }
    } }
}

fn last(backups: &Backups, at: i64, now: i64) -> Markup {
    let state = if now - at > backups.late_after_s() { "critical" } else { "normal" };
    html! { (mark_as(state, "")) " " (when(now, at)) " ago" }
}

fn next(backups: &Backups, last: i64, job: &JobRow, now: i64) -> Markup {
    let due = last + i64::from(backups.hours) * 3600;
    match job.state {
        _ if missing(backups).is_some() => html! { "waits for you" small { "see below" } },
        JobState::Running => {
            html! { "is being made" small { "since " (time_as(job.started, "%H:%M")) " on " (job.node) } }
        }
        _ if job.asked > 0 => html! { "in a few seconds" },
        JobState::Failed => html! { "tried again" small { "at " (time_as(job.next_run.max(now), "%H:%M")) } },
        _ if due <= now.max(job.next_run) => {
            html! { "at the next look" small { @if job.next_run > now { "at " (time_as(job.next_run, "%H:%M")) } @else { "within minutes" } } }
        }
        _ => html! { (time_as(due, "%a %H:%M")) small { "one every " (backups.hours) " h" } },
    }
}

fn list(seen: &[BackupSeen]) -> Markup {
    html! {
        @if seen.is_empty() { div.empty { strong { "No backups yet" } "They are listed here when the job has looked." } }
        @else { div.scroll tabindex="0" role="region" aria-label="Backups" { table {
            thead { tr { th { "Verified" } th { "Made (UTC)" } th { "Restorable until" } th.num { "Size" } th { "Copy of" } th { "Name" } } }
            tbody { @for one in seen { tr {
                td.nowrap { @match one.verified {
                    Some(_) => { (mark_as("normal", "yes")) }
                    None => { (mark_as("warning", "no: counts as none")) }
                } }
                td.nowrap { (time_as(one.at, "%Y-%m-%d %H:%M:%S")) }
                td.nowrap {
                    (time_as(one.until.max(one.at), "%Y-%m-%d %H:%M:%S"))
                    @if one.gap { " " (mark_as("warning", "then a gap")) }
                }
                td.num.nowrap { (size(one.bytes as f64)) }
                td { (one.node) }
                td.mono.nowrap { (one.id) }
            } } }
        } } }
    }
}

/// It replaces everything, so it is no button.
fn restore(backups: &Backups, seen: &[BackupSeen]) -> Markup {
    let id = seen.iter().find(|one| one.verified.is_some()).map_or("ID", |one| one.id.as_str());
    let from = if backups.folder.is_empty() { "PLACE" } else { &backups.folder };
    html! { section.panel {
        header { h2 { "Go back to one" } }
        div.pad {
            p { "A backup replaces the whole database, and what was written after the time you go back to is lost. So it is restored on purpose, by a command on a cluster that has one node. The command says first what will be lost, and asks." }
            p { code { "sudo elpis backup restore " (id) " --from " (from) " --key elpis-backup.key" } }
            p.muted { "With " code { "--until \"2026-12-24 03:10:00\"" } " (UTC) it becomes what it was when that second began, with " code { "--until latest" } " all that was saved." }
            p.muted { "A new cluster also wants the options that open the place: " code { "elpis backup restore --help" } "." }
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
        Ok(done) => done::settled(PAGE, &done),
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
    Ok(done::with(PAGE, "job"))
}

/// The node agent has the key and may use the folder; the console may not.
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
        Err(LinkError::Timeout { .. }) => Err("It does not answer.".to_owned()),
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
        assert!(said(&Backups::default(), 0, &job(JobState::Done, 0, 0)).contains("waits for you"));
        assert!(said(&ready, 0, &job(JobState::Running, 0, 0)).contains("is being made"));
        assert!(said(&ready, 99_000, &job(JobState::Done, 100_300, 99_999)).contains("in a few seconds"));
        assert!(
            said(&ready, 99_000, &job(JobState::Failed, 100_800, 0)).contains("tried again<small>at 04:00")
        );
        assert!(
            said(&ready, 9_000, &job(JobState::Done, 100_800, 0)).contains("at the next look<small>at 04:00")
        );
        // A day after the last one.
        assert!(said(&ready, 99_000, &job(JobState::Done, 100_300, 0)).contains("Sat 03:30"));
    }
}
