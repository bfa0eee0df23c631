//! The dispatcher, which empties the outbox. Each channel has its own task, so one that hangs or fails delays no other.

mod config;
mod context;
mod delivery;
mod graphs;
mod grouping;
mod periods;
mod rate_limit;
mod readable;
mod retry;
mod routing;

pub(super) use config::{channel_config, sender_settings};
pub(super) use delivery::with_retries;
pub(super) use readable::{check_channel, check_email, check_heartbeat};

use crate::job::JobError;
use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use context::Context;
use delivery::{Progress, Totals, deliver};
use elpis_command_runner::Runner;
use elpis_panics::inherit;
use elpis_store::CommitError;
use elpis_tasks::Next;
use futures_util::future::BoxFuture;
use rate_limit::RateLimiter;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// After this time a run ends at the first idle moment, so that its result appears on the Jobs page. The next run
/// starts immediately.
const MIN_RUN_DURATION: Duration = Duration::from_secs(600);
/// A run that is never idle continues: ending it would interrupt deliveries. Each step in it has its own timeout.
const RUN_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
/// Minimum interval between warnings about failed polls.
const POLL_WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// A poll that returns this many rows may have reached the outbox query's limit.
const LARGE_POLL_ROWS: usize = 1_000;

/// The `alerts` job, with this node's command runner.
pub(super) struct Alerts(pub(super) Option<Runner>);

impl Job for Alerts {
    fn name(&self) -> &'static str {
        "alerts"
    }

    fn description(&self) -> &'static str {
        "Sends notifications; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        Requirements { connections: 6, timeout: RUN_TIMEOUT }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            let dispatcher = Dispatcher::start(run.clone(), self.0.clone()).await?;
            tokio::select! {
                result = Box::pin(dispatcher.run()) => result,
                never = resolve_orphans(&run) => match never {},
            }
        })
    }
}

/// Queues the resolves of alerts whose module, agent or rule was deleted. It polls, because a data server may raise such
/// an alert just after the deletion.
async fn resolve_orphans(run: &RunContext) -> ! {
    let mut task = run.tasks.start("resolve the alerts of deleted objects", MAX_POLL_INTERVAL);
    loop {
        let result = run.store.resolve_orphaned_alerts(&run.writer, run.now_ms()).await;
        task.finish_step(result.map(|_| Next::Interval)).await;
    }
}

/// Returns the pause after a poll. A poll reads every queued row, so a fixed pause would keep the database busy while
/// thousands of notifications wait for their group, their channel or their escalation time.
fn poll_interval(poll_duration: Duration) -> Duration {
    (poll_duration * 4).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL)
}

struct Dispatcher {
    context: Arc<Context>,
    runner: Option<Runner>,
    tasks: JoinSet<Result<Progress, CommitError>>,
    /// The channels that each delivery task serves: its own, and the rotations that it is on call for.
    busy: HashMap<Id, HashSet<u32>>,
    /// Channels whose waiting rows filled the last poll. The next poll skips them, so they hide no other channel's rows.
    backlogged: HashSet<u32>,
    rate_limiter: RateLimiter,
    totals: Totals,
    /// The earliest end of this run. It also covers `Retry-After` pauses, which the next run would not know.
    earliest_end: Instant,
    /// The error that left some rows claimed. The next run returns them to the queue.
    failure: Option<JobError>,
}

impl Dispatcher {
    async fn start(run: RunContext, runner: Option<Runner>) -> Result<Dispatcher, JobError> {
        let context = Arc::new(Context::load(&run, runner.as_ref(), None).await?);
        // The job's fence was raised before this run, so the worker that claimed these rows can no longer
        // finish them.
        run.store.requeue_interrupted_notifications(&run.writer).await?;
        Ok(Dispatcher {
            context,
            runner,
            tasks: JoinSet::new(),
            busy: HashMap::new(),
            backlogged: HashSet::new(),
            rate_limiter: RateLimiter::default(),
            totals: Totals::default(),
            earliest_end: Instant::now() + MIN_RUN_DURATION,
            failure: None,
        })
    }

    async fn run(mut self) -> JobResult {
        let (mut next_warning, run) = (Instant::now(), self.context.run.clone());
        let (mut has_channels, mut task) = (
            run.tasks.cached(),
            run.tasks.start("wait for a channel", MIN_POLL_INTERVAL).with_step_limit(None),
        );
        loop {
            // This precedes the poll, which cancels the notifications of a channel that has just been deleted.
            let read = async { run.store.channels().await.map(|channels| !channels.is_empty()) };
            // The poll reports an error if it needs the channels.
            let mut is_in_use = !matches!(has_channels.get(Box::pin(read)).await, Ok(false));
            let started = Instant::now();
            let pause = match Box::pin(self.poll()).await {
                Ok(()) => poll_interval(started.elapsed()),
                Err(error) if self.tasks.is_empty() => return Err(error),
                // Ending the run now would repeat the notifications whose results are not recorded yet.
                Err(error) => {
                    if Instant::now() >= next_warning {
                        next_warning = Instant::now() + POLL_WARNING_INTERVAL;
                        tracing::warn!(%error, "cannot read the outbox; new notifications are delayed");
                    }
                    is_in_use = true;
                    MIN_POLL_INTERVAL
                }
            };
            if self.tasks.is_empty() && Instant::now() >= self.earliest_end && self.failure.is_none() {
                return Ok(self.totals.to_string());
            }
            tokio::select! {
                () = sleep(pause), if is_in_use => {}
                () = task.wait(Next::OnChange), if !is_in_use => {}
                // Poll immediately: more notifications may be queued for the channel that is now idle.
                Some(finished) = self.tasks.join_next_with_id() => self.finish(finished),
            }
            while let Some(finished) = self.tasks.try_join_next_with_id() {
                self.finish(finished);
            }
            if let Some(failure) = self.failure.take_if(|_| self.tasks.is_empty()) {
                return Err(failure);
            }
        }
    }

    /// Starts a task for each idle channel that has due notifications.
    async fn poll(&mut self) -> Result<(), JobError> {
        let run = self.context.run.clone();
        let now_ms = run.now_ms();
        let busy: HashSet<u32> = self.busy.values().flatten().copied().collect();
        let skipped: Vec<u32> = busy.iter().copied().chain(self.backlogged.iter().copied()).collect();
        let waiting = run.store.due_notifications(&run.writer, now_ms, &skipped).await?;
        match waiting.len() >= LARGE_POLL_ROWS {
            true => self.backlogged.extend(waiting.iter().map(|message| message.channel)),
            false => self.backlogged.clear(),
        }
        if waiting.is_empty() {
            return Ok(());
        }
        self.context = Arc::new(Context::load(&run, self.runner.as_ref(), Some(&self.context)).await?);
        let mut waiting = routing::route(&self.context, waiting, now_ms).await;
        waiting.retain(|message| !busy.contains(&message.delivery_channel));
        let groups = grouping::groups(waiting, &self.context.channels, now_ms);
        for (channel, groups) in self.rate_limiter.admit(groups, &self.context.channels, now_ms) {
            let served: HashSet<u32> =
                groups.iter().flatten().map(|message| message.channel).chain([channel]).collect();
            self.backlogged.retain(|channel| !served.contains(channel));
            let context = self.context.clone();
            let task =
                self.tasks.spawn(inherit(async move { Box::pin(deliver(&context, channel, &groups)).await }));
            self.busy.insert(task.id(), served);
        }
        Ok(())
    }

    fn finish(&mut self, finished: Result<(Id, Result<Progress, CommitError>), JoinError>) {
        let (task, result) = match finished {
            Ok((task, result)) => (task, result.map_err(JobError::from)),
            Err(error) => (error.id(), Err(error.into())),
        };
        self.busy.remove(&task);
        match result {
            Ok(Progress { totals, sent, paused_until, .. }) => {
                self.totals.add(&totals);
                self.earliest_end = self.earliest_end.max(paused_until.unwrap_or(self.earliest_end));
                // A commit can take longer than a request, so the channel does not wait for it.
                if !sent.is_empty() {
                    let context = self.context.clone();
                    self.tasks.spawn(inherit(async move {
                        sent.record(&context).await.map(|()| Progress::default())
                    }));
                }
            }
            Err(error) => {
                tracing::error!(%error, "delivery results were not recorded");
                self.failure = Some(format!("delivery results were not recorded: {error}").into());
            }
        }
    }
}
