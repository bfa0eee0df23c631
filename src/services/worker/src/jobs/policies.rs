//! The `policies` job: keeps the modules of agents in line with their policies, and walks the SNMP tables for whose rows
//! templates repeat checks.

use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use elpis_panics::inherit;
use elpis_probe::{Limits, ProbeRequest, Prober, Vantage};
use elpis_source_api::SiteClient;
use elpis_store::policies::{DueWalk, POLICIES_JOB, Reconciler};
use elpis_tasks::Next;
use elpis_templates::TableRow;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The poll interval while walks are running.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// After this time a run ends. The next one starts immediately, and verifies all agents.
const RUN_DURATION: Duration = Duration::from_secs(3600);
const RUN_TIMEOUT: Duration = Duration::from_secs(3900);
const MAX_CONCURRENT_WALKS: usize = 32;
const WALK_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Policies;

impl Job for Policies {
    fn name(&self) -> &'static str {
        POLICIES_JOB
    }

    fn assignment(&self) -> &'static str {
        // A worker of an earlier version would declare itself unhealthy if it were assigned a job that it does not know.
        "events"
    }

    fn description(&self) -> &'static str {
        "Applies policies to their agents; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        Requirements { connections: 1, timeout: RUN_TIMEOUT }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            let (started, now) = (Instant::now(), || run.now_ms().div_euclid(1000));
            let mut reconciler = Reconciler::new(run.store.clone(), run.writer.clone());
            let (mut walks, mut prober, mut walk_count) = (JoinSet::new(), None, 0);
            let mut task = run.tasks.start("apply the policies", POLL_INTERVAL).with_step_limit(None);
            while started.elapsed() < RUN_DURATION {
                let results = std::iter::from_fn(|| walks.try_join_next()).collect::<Result<Vec<_>, _>>()?;
                walk_count += results.len();
                reconciler.finish_walks(results, now()).await?;
                let had_work = Box::pin(reconciler.step(now())).await?;
                for walk in reconciler.start_walks(MAX_CONCURRENT_WALKS - walks.len(), now()).await? {
                    let vantage = match walk.site.as_str() {
                        "" => Vantage::Here(Arc::clone(prober.get_or_insert_with(|| new_prober(&run)))),
                        site => Vantage::Site(SiteClient::new(&run.link, site)),
                    };
                    let node = run.link.welcome().name.clone();
                    walks.spawn(inherit(async move {
                        (walk.id, Box::pin(read_rows(&vantage, &walk, &node)).await)
                    }));
                }
                if !had_work {
                    let idle = Next::interval_if(reconciler.has_policies());
                    task.wait(if walks.is_empty() { idle } else { Next::After(BUSY_POLL_INTERVAL) }).await;
                }
            }
            Ok(format!("{walk_count} SNMP tables read"))
        })
    }
}

fn new_prober(run: &RunContext) -> Arc<Prober> {
    let lease = run.link.lease_guard();
    Arc::new(Prober::new(Limits::default(), Arc::new(move || lease.session_if_valid().is_some())))
}

/// Walks a table from this `node`, or from its site. A column that is incomplete fails the whole walk, so that no row appears to be missing.
async fn read_rows(vantage: &Vantage, walk: &DueWalk, node: &str) -> Result<Vec<TableRow>, String> {
    let is_limited = walk.site.is_empty() && !walk.pinned_nodes.is_empty() && !walk.has_pin_fallback;
    if is_limited && walk.pinned_nodes.iter().all(|pinned| pinned != node) {
        return Err(format!(
            "the agent is pinned to {}, but tables are read by the node that runs the job {POLICIES_JOB}, now {node}; \
             add that node to the pin, or let the pin fall back to any node",
            walk.pinned_nodes.join(", ")
        ));
    }
    let request = ProbeRequest { check: &walk.check, kind: walk.module_type, target: &walk.check.target };
    let result = vantage.walk_snmp(request, &walk.table.oids(), WALK_TIMEOUT).await?;
    match result.errors.into_iter().next() {
        Some(why) => Err(why),
        None => walk.table.rows(&result.columns),
    }
}
