//! A job that this node has: waits until it is due, runs it, writes down how it went. Until it is told to end.

use crate::next::{Next, next};
use crate::trouble::Trouble;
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

/// How often it looks whether somebody asks for a run.
const LOOK: Duration = Duration::from_secs(2);
/// Pause before the database is asked again.
const AGAIN: Duration = Duration::from_millis(500);

/// A job under way.
pub(crate) struct Held {
    epoch: u64,
    end: CancellationToken,
    task: JoinHandle<()>,
}

impl Held {
    /// Tells it to end unless the job is wanted in this epoch. False once it has ended.
    pub(crate) fn goes_on(&self, wanted: Option<u64>) -> bool {
        if wanted != Some(self.epoch) {
            self.end.cancel();
        }
        !self.task.is_finished()
    }

    /// Ends it, and waits until it has.
    pub(crate) async fn end(self) {
        self.end.cancel();
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the keeper of a job failed");
        }
    }
}

pub(crate) struct Holder {
    pub(crate) job: Arc<dyn Job>,
    /// With the job's epoch.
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
            tracing::info!(job = name, epoch, "this node has the job");
            // Boxed: a future of the database's depth.
            told.run_until_cancelled(Box::pin(self.work(&runs))).await;
            ended(&runs).await;
            self.trouble.set(name, None);
            tracing::info!(job = name, epoch, "this node has the job no more");
        };
        Held { epoch, end, task: tokio::spawn(work) }
    }

    fn now(&self) -> i64 {
        self.link.cluster_now_ms().div_euclid(1000)
    }

    /// May be dropped at any moment.
    async fn work(&self, runs: &TaskTracker) {
        let mut stores = self.store.clone();
        // Without a sender the worker is about to end.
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

    /// One run from begin to end, written down.
    async fn run(&self, store: &Store, asked: bool, runs: &TaskTracker) {
        let now = self.now();
        self.surely(|| store.begin_job(&self.writer, now)).await;
        let began = Instant::now();
        let (writer, link) = (self.writer.clone(), self.link.clone());
        let result = self.carry_out(Run { store: store.clone(), writer, now, asked, link }, runs).await;
        let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let (job, epoch) = (self.job.name(), self.writer.session);
        match &result {
            Ok(done) => tracing::info!(job, epoch, took_ms, %done, "the job is done"),
            Err(why) => tracing::warn!(job, epoch, took_ms, %why, "the job failed; it is tried again"),
        }
        self.surely(|| store.end_job(&self.writer, took_ms, &result)).await;
    }

    /// In a task of its own, so that a panic or the limit ends nothing else.
    async fn carry_out(&self, run: Run, runs: &TaskTracker) -> Result<String, String> {
        let (job, limit) = (self.job.clone(), self.job.needs().limit);
        let task = runs.spawn(async move { job.run(run).await.map_err(|error| error.to_string()) });
        match timeout(limit, AbortOnDropHandle::new(task)).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => {
                Err("it ended by a panic, a fault of this program; the worker's log says where".to_owned())
            }
            Err(_) => {
                ended(runs).await;
                Err(format!("it took longer than {} s and was ended", limit.as_secs_f32()))
            }
        }
    }

    /// Asks the database until it has done it: everything that is asked here may be done twice.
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
                // The job is another node's by now, or the lease is over: the map or the lease says so in a moment.
                Err(CommitError::Fenced | CommitError::NoLease) => {}
                Err(error) => self.trouble.set(self.job.name(), Some(error.to_string())),
            }
            sleep(AGAIN).await;
        }
    }
}

/// Waits until a run that was dropped has ended: nothing of it goes on beside the next one.
async fn ended(runs: &TaskTracker) {
    runs.close();
    runs.wait().await;
    runs.reopen();
}
