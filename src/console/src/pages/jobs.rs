//! The Jobs page: the cluster-wide jobs, each with its last result, its next run and a button to run it now.

use super::layout::{Live, View};
use super::{Oops, flash, mark_as, short, time_as, when};
use crate::access::Filled;
use crate::access::sign_in::Nothing;
use crate::api::jobs::all;
use crate::app::App;
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_store::{JobRow, JobState, RunJob};
use maud::{Markup, html};
use std::sync::Arc;

/// Delay in seconds after which a run is overdue, which suggests that no worker is available to start it.
const LATE_S: i64 = 120;

pub(crate) async fn show(view: View, State(app): State<Arc<App>>) -> Result<Response, Oops> {
    let jobs = all(&view.caller, &app).await?;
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
                    td.nowrap { (when(view.now, job.started)) }
                    td.num.nowrap { @if matches!(job.state, JobState::Done | JobState::Failed) { (took(job.took_ms)) } }
                    td.text { (short(&job.result, 400)) }
                    td.nowrap { (next(job, view.now)) }
                    @if view.may_change() { td {
                        form method="post" action={"/cluster/jobs/" (super::encoded(&job.name)) "/run"} {
                            (view.csrf()) button.button disabled[!view.writable] { "Run now" }
                        }
                    } }
                } } }
            } } }
        }
        p.muted { "CLI: " code { "elpis job run NAME" } ". API: " code { "POST /api/v1/jobs/NAME/run" } "." }
    };
    Ok(view.show("Jobs", "Cluster", &Live::Refresh(5), &body))
}

fn state(job: &JobRow) -> Markup {
    match job.state {
        JobState::New => mark_as("not_init", "not run yet"),
        JobState::Running => mark_as("normal", "running"),
        JobState::Done => mark_as("normal", "done"),
        JobState::Failed => mark_as("critical", "failed"),
    }
}

fn next(job: &JobRow, now: i64) -> Markup {
    let due = if job.asked > 0 { job.asked } else { job.next_run };
    match job.state {
        JobState::Running => html! { span.muted { "after the current run" } },
        _ if due == 0 => html! { span.muted { "not scheduled yet" } },
        _ if now - due > LATE_S => mark_as("warning", "overdue: is a worker running?"),
        _ if job.asked > 0 => html! { "in a few seconds" },
        _ => html! { (time_as(due, "%Y-%m-%d %H:%M:%S")) },
    }
}

fn took(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{ms} ms"),
        _ => format!("{} s", ms / 1000),
    }
}

pub(crate) async fn run(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    _: Filled<Nothing>,
) -> Result<Response, Oops> {
    view.caller.order(&app, &RunJob(name)).await?;
    Ok(flash::with("/cluster/jobs", "job"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_that_nobody_begins_is_overdue() {
        let said = |state, next_run, asked| {
            next(&JobRow { state, next_run, asked, ..JobRow::default() }, 10_000).into_string()
        };
        assert!(said(JobState::New, 0, 0).contains("not scheduled yet"));
        assert!(said(JobState::Done, 12_000, 0).contains("1970-01-01 03:20:00"));
        assert!(said(JobState::Done, 12_000, 9_999).contains("in a few seconds"));
        assert!(said(JobState::Done, 12_000, 9_000).contains("overdue"));
        assert!(said(JobState::Failed, 9_000, 0).contains("overdue"));
        assert!(said(JobState::Running, 9_000, 0).contains("after the current run"));
    }
}
