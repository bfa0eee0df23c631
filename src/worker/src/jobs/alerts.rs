//! The dispatcher, which empties the outbox. Each channel has its own task, so one that hangs or fails delays no other.

mod config;
mod context;
mod delivery;
mod graphs;
mod grouping;
mod orphans;
mod rate_limit;
mod retry;
mod routing;

pub(super) use config::{channel_config, sender_settings};

use crate::job::Trouble;
use crate::{Job, Needs, Outcome, Run, Schedule};
use context::Context;
use delivery::{Progress, Totals, deliver};
use elpis_command_runner::Runner;
use elpis_store::CommitError;
use futures_util::future::BoxFuture;
use rate_limit::Pace;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// After this time a run ends at the first idle moment, so that its result appears on the Jobs page. The next run
/// starts immediately.
const ROUND: Duration = Duration::from_secs(600);
/// A run that is never idle continues: ending it would interrupt deliveries. Each step in it has its own timeout.
const RUN_LIMIT: Duration = Duration::from_secs(365 * 86_400);
/// If the outbox cannot be read, deliveries in progress get this long to finish before the run fails.
const POLL_FAILURE_GRACE: Duration = Duration::from_secs(30);
/// A poll that returns this many rows may have reached the outbox query's limit.
const LARGE_POLL: usize = 1_000;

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
        Schedule { every_s: 0, again_s: 1, settle_s: 0 }
    }

    fn needs(&self) -> Needs {
        Needs { connections: 6, limit: RUN_LIMIT }
    }

    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        Box::pin(async move {
            let dispatcher = Dispatcher::start(run.clone(), self.0.clone()).await?;
            let mut orphans = None;
            let result = tokio::select! {
                result = Box::pin(dispatcher.run()) => result,
                never = Box::pin(orphans::resolve_continuously(&run, &mut orphans)) => match never {},
            };
            match orphans {
                Some(error) if result.is_ok() => {
                    Err(format!("cannot resolve the alerts of deleted objects: {error}").into())
                }
                _ => result,
            }
        })
    }
}

struct Dispatcher {
    context: Arc<Context>,
    runner: Option<Runner>,
    tasks: JoinSet<Result<Progress, CommitError>>,
    /// The channels that each delivery task serves: its own, and the rotations that it is on call for.
    busy: HashMap<Id, HashSet<u32>>,
    /// Channels whose waiting rows filled the last poll. The next poll skips them, so they hide no other channel's rows.
    backlogged: HashSet<u32>,
    pace: Pace,
    totals: Totals,
    /// The earliest end of this run. It also covers `Retry-After` pauses, which the next run would not know.
    round_end: Instant,
    /// The error that left some rows claimed. The next run returns them to the queue.
    failure: Option<Trouble>,
}

impl Dispatcher {
    async fn start(run: Run, runner: Option<Runner>) -> Result<Dispatcher, Trouble> {
        let context = Arc::new(Context::load(&run, runner.as_ref(), None).await?);
        // The job's fence was raised before this run, so the worker that claimed these rows can no longer
        // finish them.
        run.store.find_messages(&run.writer).await?;
        Ok(Dispatcher {
            context,
            runner,
            tasks: JoinSet::new(),
            busy: HashMap::new(),
            backlogged: HashSet::new(),
            pace: Pace::default(),
            totals: Totals::default(),
            round_end: Instant::now() + ROUND,
            failure: None,
        })
    }

    async fn run(mut self) -> Outcome {
        let mut last_poll = Instant::now();
        loop {
            match Box::pin(self.poll()).await {
                Ok(()) => last_poll = Instant::now(),
                Err(error) if self.tasks.is_empty() || last_poll.elapsed() > POLL_FAILURE_GRACE => {
                    return Err(error);
                }
                Err(error) => {
                    tracing::debug!(%error, "the outbox cannot be read; deliveries in progress continue");
                }
            }
            if self.tasks.is_empty() && Instant::now() >= self.round_end && self.failure.is_none() {
                return Ok(self.totals.to_string());
            }
            tokio::select! {
                () = sleep(POLL_INTERVAL) => {}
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
    async fn poll(&mut self) -> Result<(), Trouble> {
        let run = self.context.run.clone();
        let now_ms = run.now_ms();
        let busy: HashSet<u32> = self.busy.values().flatten().copied().collect();
        let skipped: Vec<u32> = busy.iter().copied().chain(self.backlogged.iter().copied()).collect();
        let waiting = run.store.due_messages(&run.writer, now_ms, &skipped).await?;
        match waiting.len() >= LARGE_POLL {
            true => self.backlogged.extend(waiting.iter().map(|message| message.way)),
            false => self.backlogged.clear(),
        }
        if waiting.is_empty() {
            return Ok(());
        }
        self.context = Arc::new(Context::load(&run, self.runner.as_ref(), Some(&self.context)).await?);
        let mut waiting = routing::route(&self.context, waiting, now_ms).await;
        waiting.retain(|message| !busy.contains(&message.by));
        let groups = grouping::letters(waiting, &self.context.channels, now_ms);
        for (channel, groups) in self.pace.keep(groups, &self.context.channels, now_ms) {
            let served: HashSet<u32> =
                groups.iter().flatten().map(|message| message.way).chain([channel]).collect();
            self.backlogged.retain(|channel| !served.contains(channel));
            let context = self.context.clone();
            let task = self.tasks.spawn(async move { Box::pin(deliver(&context, channel, &groups)).await });
            self.busy.insert(task.id(), served);
        }
        Ok(())
    }

    fn finish(&mut self, finished: Result<(Id, Result<Progress, CommitError>), JoinError>) {
        let (task, result) = match finished {
            Ok((task, result)) => (task, result.map_err(Trouble::from)),
            Err(error) => (error.id(), Err(error.into())),
        };
        self.busy.remove(&task);
        match result {
            Ok(Progress { totals, sent, paused_until, .. }) => {
                self.totals.add(&totals);
                self.round_end = self.round_end.max(paused_until.unwrap_or(self.round_end));
                // A commit can take longer than a request, so the channel does not wait for it.
                if !sent.is_empty() {
                    let context = self.context.clone();
                    self.tasks
                        .spawn(async move { sent.record(&context).await.map(|()| Progress::default()) });
                }
            }
            Err(error) => {
                tracing::error!(%error, "delivery results were not recorded");
                self.failure = Some(format!("delivery results were not recorded: {error}").into());
            }
        }
    }
}
