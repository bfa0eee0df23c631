//! Runs a job that is assigned to this node: waits until it is due, runs it and records the result, until
//! cancelled.

use crate::health::{WorkerHealth, is_slow};
use crate::schedule::{NextStep, next_step};
use crate::{Job, RunContext, database};
use elpis_node_api::NodeClient;
use elpis_panics::{Panicked, isolate};
use elpis_store::{CommitError, Store, Writer};
use elpis_tasks::{Next, Tasks};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::{AbortOnDropHandle, TaskTracker};

/// Interval between looks at the cluster time, which may jump, and the shortest one between reads of the job's row.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Delay before retrying a database operation.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Time within which a busy database must respond to a trivial query to count as reachable.
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// A job that is due within this many seconds is not idle, because the master may learn of its start too late.
const IDLE_MARGIN_S: i64 = 10;

/// Handle to the task of a [`JobRunner`].
pub(crate) struct JobHandle {
    epoch: u64,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl JobHandle {
    /// Cancels the task unless `assigned_epoch` is the epoch that it was started in. Returns `false` once the
    /// task has finished.
    pub(crate) fn reconcile(&self, assigned_epoch: Option<u64>) -> bool {
        if assigned_epoch != Some(self.epoch) {
            self.stop.cancel();
        }
        !self.task.is_finished()
    }

    /// Cancels the task and waits for it to finish.
    pub(crate) async fn stop(self) {
        self.stop.cancel();
        if let Err(error) = self.task.await {
            tracing::error!(%error, "job runner failed");
        }
    }
}

pub(crate) struct JobRunner {
    pub(crate) job: Arc<dyn Job>,
    /// The fenced writer, whose session is the job's epoch.
    pub(crate) writer: Writer,
    pub(crate) link: NodeClient,
    pub(crate) store: watch::Receiver<Option<Store>>,
    pub(crate) health: Arc<WorkerHealth>,
    pub(crate) tasks: Tasks,
    pub(crate) pending_traps: Arc<Notify>,
}

impl JobRunner {
    pub(crate) fn spawn(self) -> JobHandle {
        let (epoch, stop) = (self.writer.session, CancellationToken::new());
        let cancel = stop.clone();
        let work = async move {
            let (name, runs) = (self.job.name(), TaskTracker::new());
            tracing::info!(job = name, epoch, "job assigned to this node");
            // Boxed, because the database future is large.
            cancel.run_until_cancelled(Box::pin(self.run_on_schedule(&runs))).await;
            wait_for_runs(&runs).await;
            self.health.set(name, None);
            self.set_idle(false);
            tracing::info!(job = name, epoch, "job stopped on this node");
        };
        JobHandle { epoch, stop, task: tokio::spawn(work) }
    }

    fn now(&self) -> i64 {
        self.link.cluster_now_ms().div_euclid(1000)
    }

    /// Tells the master whether it may move the job to a less busy node.
    fn set_idle(&self, is_idle: bool) {
        self.link.progress().set_job_idle(self.job.name(), is_idle);
    }

    /// Runs the job on its schedule. Cancel-safe: the future may be dropped at any time.
    async fn run_on_schedule(&self, runs: &TaskTracker) {
        let Some(store) = database::connected(self.store.clone()).await else { return };
        let since = self.now();
        let node = &self.link.welcome().name;
        self.with_retries(|| store.acquire_job(&self.writer, self.job.description(), node)).await;
        let (mut planned, mut task) =
            (0, self.tasks.start("schedule a job", POLL_INTERVAL).with_step_limit(None));
        loop {
            let row = self
                .with_retries(async || store.job(&self.writer).await.map_err(CommitError::NotCommitted))
                .await;
            let step = || next_step(self.now(), since, &self.job.schedule(), &row);
            match step() {
                NextStep::Run => self.run_once(&store, row.requested_at != 0, runs).await,
                NextStep::WaitUntil(due) => {
                    if planned != due {
                        self.with_retries(|| store.schedule_job(&self.writer, due)).await;
                        planned = due;
                    }
                    let time_passes = async {
                        while step() == NextStep::WaitUntil(due) {
                            self.set_idle(due - self.now() > IDLE_MARGIN_S);
                            sleep(POLL_INTERVAL).await;
                        }
                    };
                    tokio::select! {
                        () = time_passes => {}
                        // An operator may have requested a run.
                        () = task.wait(Next::OnChange) => {}
                    }
                }
            }
        }
    }

    /// Performs one run and records its start and result.
    async fn run_once(&self, store: &Store, requested: bool, runs: &TaskTracker) {
        self.set_idle(false);
        self.with_retries(|| store.begin_job(&self.writer, self.now())).await;
        let (now, started) = (self.now(), Instant::now());
        let (writer, link, tasks) = (self.writer.clone(), self.link.clone(), self.tasks.clone());
        let (store_of_run, pending_traps) = (store.clone(), self.pending_traps.clone());
        let run = RunContext { store: store_of_run, writer, now, requested, link, tasks, pending_traps };
        let result = self.execute(run, runs).await;
        let took_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let (job, epoch) = (self.job.name(), self.writer.session);
        match &result {
            Ok(done) => tracing::info!(job, epoch, took_ms, %done, "job finished"),
            Err(why) => tracing::warn!(job, epoch, took_ms, %why, "job failed and will be retried"),
        }
        self.with_retries(|| store.end_job(&self.writer, took_ms, &result)).await;
    }

    /// Executes the job in its own task, so that a panic or timeout affects nothing else.
    async fn execute(&self, run: RunContext, runs: &TaskTracker) -> Result<String, String> {
        let (job, limit) = (self.job.clone(), self.job.requirements().timeout);
        let task = runs.spawn(isolate(async move { job.run(run).await.map_err(|error| error.to_string()) }));
        match timeout(limit, AbortOnDropHandle::new(task)).await {
            Ok(Ok(Ok(result))) => result,
            Ok(Err(error)) => Err(format!("the job was interrupted: {error}")),
            Ok(Ok(Err(Panicked))) => {
                Err("the job panicked, which is a bug in Elpis; see the worker's log for details".to_owned())
            }
            Err(_) => {
                wait_for_runs(runs).await;
                Err(format!("the job timed out after {} s", limit.as_secs_f32()))
            }
        }
    }

    /// Retries a database operation until it succeeds. The operation must be idempotent.
    async fn with_retries<T, F>(&self, operation: impl Fn() -> F) -> T
    where
        F: Future<Output = Result<T, CommitError>>,
    {
        loop {
            match Box::pin(operation()).await {
                Ok(value) => {
                    self.health.set(self.job.name(), None);
                    return value;
                }
                // The job has moved to another node or the lease has expired. This task will be cancelled as
                // soon as the map or the lease reflects that.
                Err(CommitError::Fenced | CommitError::NoLease) => {}
                // The database would be just as busy for another node, and moving the jobs there would repeat
                // the notifications that are being sent.
                Err(error) if is_slow(&error) && self.is_database_reachable().await => {
                    tracing::warn!(job = self.job.name(), %error, "the database is busy; retrying");
                    self.health.set(self.job.name(), None);
                }
                Err(error) => self.health.set(self.job.name(), Some(error.to_string())),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn is_database_reachable(&self) -> bool {
        let Some(store) = self.store.borrow().clone() else { return false };
        matches!(timeout(PING_TIMEOUT, Box::pin(store.ping())).await, Ok(Ok(())))
    }
}

/// Waits until a cancelled run has terminated, so that it cannot overlap with the next one.
async fn wait_for_runs(runs: &TaskTracker) {
    runs.close();
    runs.wait().await;
    runs.reopen();
}
