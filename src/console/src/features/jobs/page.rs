//! The Jobs page: the cluster-wide jobs, each with its last result, its next run and a button to run it now.

use super::service::load_jobs;
use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::EmptyForm;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, ellipsize, flash, format_utc, labelled_badge, relative_time, url_encode};
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_store::{JobRow, JobState, RunJob};
use maud::{Markup, html};
use std::sync::Arc;

/// Delay in seconds after which a run is overdue, which suggests that no worker is available to start it.
const OVERDUE_AFTER_S: i64 = 120;

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    let jobs = load_jobs(&view.caller, &app).await?;
    let body = html! {
        div.head { h1 { "Jobs" } span.sub { "background tasks that run on one node for the whole cluster" } a href="/cluster" { "Back to cluster" } }
        section.panel {
            @if jobs.is_empty() { div.empty { strong { "No jobs yet" } "Jobs appear once the cluster has assigned the first one to a worker." } }
            @else { div.scroll tabindex="0" role="region" aria-label="Jobs" { table {
                thead { tr { th { "Status" } th { "Job" } th { "Node" } th { "Last run" } th.num { "Duration" } th { "Result" } th { "Next run (UTC)" } @if view.may_change() { th { span.vh { "Actions" } } } } }
                tbody { @for job in &jobs { tr data-job=(job.name) {
                    td.nowrap { (state(job)) }
                    td.name { strong { (job.name) } small { (job.description) } }
                    td.nowrap { (job.node) }
                    td.nowrap { (relative_time(view.now, job.started)) }
                    td.num.nowrap { @if matches!(job.state, JobState::Done | JobState::Failed) { (format_duration(job.duration_ms)) } }
                    td.text { (ellipsize(&job.result, 400)) }
                    td.nowrap { (next_run_label(job, view.now)) }
                    @if view.may_change() { td {
                        form method="post" action={"/cluster/jobs/" (url_encode(&job.name)) "/run"} {
                            (view.csrf()) button.button disabled[!view.writable] { "Run now" }
                        }
                    } }
                } } }
            } } }
        }
        p.muted { "CLI: " code { "elpis job run NAME" } ". API: " code { "POST /api/v1/jobs/NAME/run" } "." }
    };
    Ok(view.render("Jobs", "Cluster", &LiveUpdate::Refresh(5), &body))
}

fn state(job: &JobRow) -> Markup {
    match job.state {
        JobState::New => labelled_badge("not_init", "not run yet"),
        JobState::Running => labelled_badge("normal", "running"),
        JobState::Done => labelled_badge("normal", "done"),
        JobState::Failed => labelled_badge("critical", "failed"),
    }
}

fn next_run_label(job: &JobRow, now: i64) -> Markup {
    let due = if job.requested_at > 0 { job.requested_at } else { job.next_run };
    match job.state {
        JobState::Running => html! { span.muted { "after the current run" } },
        _ if due == 0 => html! { span.muted { "not scheduled yet" } },
        _ if now - due > OVERDUE_AFTER_S => labelled_badge("warning", "overdue: is a worker running?"),
        _ if job.requested_at > 0 => html! { "in a few seconds" },
        _ => html! { (format_utc(due, "%Y-%m-%d %H:%M:%S")) },
    }
}

fn format_duration(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{ms} ms"),
        _ => format!("{} s", ms / 1000),
    }
}

pub(crate) async fn run(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute(&app, &RunJob(name)).await?;
    Ok(flash::redirect_with("/cluster/jobs", "job"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_that_never_starts_is_overdue() {
        let render = |state, next_run, requested_at| {
            next_run_label(&JobRow { state, next_run, requested_at, ..JobRow::default() }, 10_000)
                .into_string()
        };
        assert!(render(JobState::New, 0, 0).contains("not scheduled yet"));
        assert!(render(JobState::Done, 12_000, 0).contains("1970-01-01 03:20:00"));
        assert!(render(JobState::Done, 12_000, 9_999).contains("in a few seconds"));
        assert!(render(JobState::Done, 12_000, 9_000).contains("overdue"));
        assert!(render(JobState::Failed, 9_000, 0).contains("overdue"));
        assert!(render(JobState::Running, 9_000, 0).contains("after the current run"));
    }
}
