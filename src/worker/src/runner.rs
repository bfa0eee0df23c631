//! Runs a job that is assigned to this node: waits until it is due, runs it and records the result, until
//! cancelled.

use crate::health::Trouble;
use crate::schedule::{Next, next};
use crate::{Job, Run};
use elpis_node_api::Link;
use elpis_store::{CommitError, Store, Writer};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

/// Interval between checks for a due or manually requested run.
const LOOK: Duration = Duration::from_secs(2);
/// Delay before retrying a database operation.
const AGAIN: Duration = Duration::from_millis(500);

/// Handle to the task of a [`JobRunner`].
pub(crate) struct Held {
    epoch: u64,
    end: CancellationToken,
    task: JoinHandle<()>,
}

impl Held {
    /// Cancels the task unless `assigned_epoch` is the epoch that it was started in. Returns `false` once the
    /// task has finished.
    pub(crate) fn goes_on(&self, wanted: Option<u64>) -> bool {
        if wanted != Some(self.epoch) {
            self.end.cancel();
        }
        !self.task.is_finished()
    }

    /// Cancels the task and waits for it to finish.
    pub(crate) async fn end(self) {
        self.end.cancel();
        if let Err(error) = self.task.await {
            tracing::error!(%error, "job runner failed");
        }
    }
}

pub(crate) struct Holder {
    pub(crate) job: Arc<dyn Job>,
    /// The fenced writer, whose session is the job's epoch.
    pub(crate) writer: Writer,
    pub(crate) link: Link,
    pub(crate) store: watch::Receiver<Option<Store>>,
    pub(crate) trouble: Arc<Trouble>,
}

impl Holder {
    pub(crate) fn begin(self) -> Held {
        let (epoch, end) = (self.writer.session, CancellationToken::new());
        let told = end.clone();
        let work = async move {
            let (name, runs) = (self.job.name(), TaskTracker::new());
            tracing::info!(job = name, epoch, "job assigned to this node");
            // Boxed, because the database future is large.
            told.run_until_cancelled(Box::pin(self.work(&runs))).await;
            ended(&runs).await;
            self.trouble.set(name, None);
            tracing::info!(job = name, epoch, "job stopped on this node");
        };
        Held { epoch, end, task: tokio::spawn(work) }
    }

    fn now(&self) -> i64 {
        self.link.cluster_now_ms().div_euclid(1000)
    }

    /// Runs the job on its schedule. Cancel-safe: the future may be dropped at any time.
    async fn work(&self, runs: &TaskTracker) {
        let mut stores = self.store.clone();
        // The sender is only dropped when the worker shuts down.
        let Ok(Some(store)) = stores.wait_for(Option::is_some).await.map(|store| store.clone()) else {
            return;
        };
        let since = self.now();
        let node = &self.link.welcome().name;
        self.surely(|| store.take_job(&self.writer, self.job.description(), node)).await;
        let mut planned = 0;
        loop {
            let row = self.surely(async || store.job(&self.writer).await.map_err(CommitError::NotDone)).await;
            match next(self.now(), since, &self.job.schedule(), &row) {
                Next::Run => self.run(&store, row.asked != 0, runs).await,
                Next::WaitUntil(due) => {
                    if planned != due {
                        self.surely(|| store.plan_job(&self.writer, due)).await;
                        planned = due;
                    }
                    sleep(LOOK).await;
                }
            }
        }
    }

    /// Performs one run and records its start and result.
    async fn run(&self, store: &Store, asked: bool, runs: &TaskTracker) {
        let now = self.now();
        self.surely(|| store.begin_job(&self.writer, now)).await;
        let began = Instant::now();
        let (writer, link) = (self.writer.clone(), self.link.clone());
        let result = self.carry_out(Run { store: store.clone(), writer, now, asked, link }, runs).await;
        let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let (job, epoch) = (self.job.name(), self.writer.session);
        match &result {
            Ok(done) => tracing::info!(job, epoch, took_ms, %done, "job finished"),
            Err(why) => tracing::warn!(job, epoch, took_ms, %why, "job failed and will be retried"),
        }
        self.surely(|| store.end_job(&self.writer, took_ms, &result)).await;
    }

    /// Executes the job in its own task, so that a panic or timeout affects nothing else.
    async fn carry_out(&self, run: Run, runs: &TaskTracker) -> Result<String, String> {
        let (job, limit) = (self.job.clone(), self.job.needs().limit);
        let task = runs.spawn(async move { job.run(run).await.map_err(|error| error.to_string()) });
        match timeout(limit, AbortOnDropHandle::new(task)).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => {
                Err("the job panicked, which is a bug in Elpis; see the worker's log for details".to_owned())
            }
            Err(_) => {
                ended(runs).await;
                Err(format!("the job timed out after {} s", limit.as_secs_f32()))
            }
        }
    }

    /// Retries a database operation until it succeeds. The operation must be idempotent.
    async fn surely<T, F>(&self, work: impl Fn() -> F) -> T
    where
        F: Future<Output = Result<T, CommitError>>,
    {
        loop {
            match Box::pin(work()).await {
                Ok(done) => {
                    self.trouble.set(self.job.name(), None);
                    return done;
                }
                // The job has moved to another node or the lease has expired. This task will be cancelled as
                // soon as the map or the lease reflects that.
                Err(CommitError::Fenced | CommitError::NoLease) => {}
                Err(error) => self.trouble.set(self.job.name(), Some(error.to_string())),
            }
            sleep(AGAIN).await;
        }
    }
}

/// Waits until a cancelled run has terminated, so that it cannot overlap with the next one.
async fn ended(runs: &TaskTracker) {
    runs.close();
    runs.wait().await;
    runs.reopen();
}
