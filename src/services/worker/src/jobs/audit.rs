//! The `audit` job: makes the audit log tamper-evident and streams it (docs/reference/audit.md).
//!
//! Chaining, sealing and streaming run concurrently, so a long verification or an unreachable log server delays no
//! record. Whatever invalidates their view of the chain, such as a restore, ends the run, and the next starts afresh.

mod chainer;
mod lost_sessions;
mod prepare;
mod raft_head;
mod sealer;
mod state;
mod stream_change;
mod streamer;
mod syslog;

use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use elpis_node_api::AUDIT_CHAIN_LEVEL;
use elpis_store::audit_integrity::{AUDIT_JOB, AuditJobState, ChainKey};
use futures_util::future::BoxFuture;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// Interval of the job's loops.
const TICK: Duration = Duration::from_secs(1);
/// A run has no end, because a new one verifies everything and resends records. Each step in it has its own timeout.
const RUN_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);

pub(super) struct Audit;

impl Job for Audit {
    fn name(&self) -> &'static str {
        AUDIT_JOB
    }

    fn assignment(&self) -> &'static str {
        // A worker of an earlier version would declare itself unhealthy if it were assigned a job that it does not know.
        "events"
    }

    fn description(&self) -> &'static str {
        "Chains, seals, verifies and streams the audit log; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        Requirements { connections: 2, timeout: RUN_TIMEOUT }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            let key = ChainKey::derive(run.link.map().borrow().wrapping_key.map(|key| key.0))?;
            let saved = run.store.audit_job_state().await?.unwrap_or_default();
            let (state, saved) = (watch::Sender::new(saved.clone()), Mutex::new(saved));
            let context =
                Context { run, key, state, saved, settled_id: AtomicU64::new(0), tip: watch::Sender::new(0) };
            tokio::select! {
                reason = Box::pin(work(&context)) => Ok(format!("restarting, because {reason}")),
                never = Box::pin(state::save_changes(&context)) => match never {},
                never = Box::pin(lost_sessions::run(&context)) => match never {},
            }
        })
    }
}

/// What the job's loops share.
struct Context {
    run: RunContext,
    key: ChainKey,
    state: watch::Sender<AuditJobState>,
    /// The state as the database has it. The lock orders the writes.
    saved: Mutex<AuditJobState>,
    /// Records with an ID up to this one are not chained any more.
    settled_id: AtomicU64,
    /// The sequence number of the last known link.
    tip: watch::Sender<u64>,
}

/// The reason why a run ends.
type Restart = &'static str;

const ACCEPTED: Restart = "an administrator accepted a break";
const RECOVERED: Restart = "the database was restored or failed over by force";

impl Context {
    fn now(&self) -> i64 {
        self.run.now_ms().div_euclid(1000)
    }

    fn update(&self, change: impl FnOnce(&mut AuditJobState)) {
        self.state.send_modify(change);
    }

    fn has_old_node(&self) -> bool {
        self.run.link.lease_guard().lease().level < AUDIT_CHAIN_LEVEL
    }
}

async fn work(context: &Context) -> Restart {
    let start = Box::pin(prepare::wait_until_ready(context)).await;
    tokio::select! {
        reason = Box::pin(chainer::run(context, start.tip.clone())) => reason,
        reason = Box::pin(sealer::run(context, &start.tip)) => reason,
        never = Box::pin(streamer::run(context, start.sealed_sequence)) => match never {},
    }
}
