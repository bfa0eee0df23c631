//! The `reports` job: adds the runs of report schedules, and sends the emails that the consoles generate for them.
//!
//! It has its own task, database connection and SMTP connection, and sends one email at a time, so it delays no alert.

mod retry;

use super::alerts::{check_email, sender_settings, with_retries};
use crate::job::JobError;
use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use elpis_notify::{Document, Outcome, Sender, Settings};
use elpis_store::report_schedules::REPORTS_JOB;
use elpis_store::report_schedules::delivery::{AttemptState, QueuedReport};
use elpis_tasks::Next;
use futures_util::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// After this time a run ends between two emails. The next one starts immediately.
const RUN_DURATION: Duration = Duration::from_secs(600);
/// Includes a last attempt that reaches the transport's timeout.
const RUN_TIMEOUT: Duration = Duration::from_secs(1500);

pub(super) struct Reports;

impl Job for Reports {
    fn name(&self) -> &'static str {
        REPORTS_JOB
    }

    fn assignment(&self) -> &'static str {
        // A worker of an earlier version would declare itself unhealthy if it were assigned a job that it does not know.
        "events"
    }

    fn description(&self) -> &'static str {
        "Starts and sends scheduled reports; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        Requirements { connections: 1, timeout: RUN_TIMEOUT }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            let (store, cluster) = (&run.store, run.cluster());
            // The job's fence was raised before this run, so the previous worker can no longer record a result.
            store.requeue_interrupted_reports(&run.writer, cluster).await?;
            let (started, mut sender, mut sent) = (Instant::now(), None, 0);
            let mut task = run.tasks.start("send scheduled reports", POLL_INTERVAL).with_step_limit(None);
            let mut is_in_use = run.tasks.cached();
            while started.elapsed() < RUN_DURATION {
                if !*is_in_use.get(store.has_scheduled_reports()).await? {
                    task.wait(Next::OnChange).await;
                    continue;
                }
                Box::pin(store.plan_report_runs(&run.writer, cluster, now(&run))).await?;
                match store.next_queued_report(cluster, now(&run)).await? {
                    Some(report) => sent += u32::from(Box::pin(deliver(&run, &report, &mut sender)).await?),
                    None => task.wait(Next::Interval).await,
                }
            }
            Ok(format!("{sent} reports sent"))
        })
    }
}

fn now(run: &RunContext) -> i64 {
    run.now_ms().div_euclid(1000)
}

/// Makes and records one attempt, and returns whether the report was sent. `cached` is reused while the settings stay the
/// same, because it remembers failing servers and the OAuth token.
async fn deliver(
    run: &RunContext,
    report: &QueuedReport,
    cached: &mut Option<(Settings, Sender)>,
) -> Result<bool, JobError> {
    let settings = sender_settings(&run.store.delivery_settings().await?);
    cached.take_if(|(previous, _)| *previous != settings);
    let (_, sender) =
        cached.get_or_insert_with(|| (settings.clone(), Sender::new(&settings, run.cluster(), None)));
    if !run.store.start_report_delivery(&run.writer, report).await? {
        return Ok(false);
    }
    let email = &report.email;
    let document = Document {
        id: &email.message_id,
        recipients: &email.recipients,
        subject: &email.subject,
        text: &email.body,
        file_name: &email.file_name,
        content_type: &email.content_type,
        content: &email.content,
        is_repeat: report.progress.is_repeat,
    };
    let (outcome, refused) = match check_email(&settings) {
        _ if email.recipients.is_empty() => (retry::end_without_recipients(&report.progress), Vec::new()),
        Ok(()) => report.language.scope(sender.send_document(document, &report.progress.pending)).await,
        Err(reason) => (Outcome::unsent(reason), Vec::new()),
    };
    let attempt = retry::evaluate(report.attempts, report.progress.clone(), outcome, &refused, now(run));
    if attempt.state != AttemptState::Sent {
        tracing::warn!(run = report.run, why = attempt.result, "a scheduled report was not delivered");
    }
    with_retries(|| run.store.finish_report_delivery(&run.writer, report.run, &attempt, now(run))).await?;
    Ok(attempt.state == AttemptState::Sent)
}
