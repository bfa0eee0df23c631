//! The `traps` job: evaluates trap rules, and delivers the resulting module updates to the data servers.
//!
//! One transaction marks a batch of traps as evaluated, stores the alerts and queues their updates. A failed or
//! interrupted run therefore continues from the database, and the data servers recognize a repeated update.

mod delivery;

use crate::job::JobError;
use crate::{Job, JobResult, Requirements, RunContext, Schedule};
use delivery::Delivery;
use elpis_mib::MibIndex;
use elpis_monitor::site::site_of;
use elpis_monitor::trap::{AlertChanges, AlertKey, OidNames, TrapAlerts, TrapOrigin};
use elpis_monitor::{Status, normalize_name};
use elpis_panics::inherit_blocking;
use elpis_store::PurgeOutcome;
use elpis_store::traps::{EvaluatedTraps, TRAPS_JOB, TrapRow};
use elpis_tasks::Next;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

/// Maximum number of traps in one transaction.
const BATCH_SIZE: u32 = 2000;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How often traps beyond the maximum number are deleted. A storm could fill the disk between two purges.
const TRIM_INTERVAL: Duration = Duration::from_secs(10);
/// Duration of a run. The next one starts immediately.
const RUN_DURATION: Duration = Duration::from_secs(600);

pub(super) struct Traps;

impl Job for Traps {
    fn name(&self) -> &'static str {
        TRAPS_JOB
    }

    fn assignment(&self) -> &'static str {
        // A worker of an earlier version would declare itself unhealthy if it were assigned an unknown job.
        "events"
    }

    fn description(&self) -> &'static str {
        "Evaluates trap rules, and raises and clears their alerts; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        // One connection is for deleting traps.
        Requirements { connections: 2, timeout: RUN_DURATION * 2 }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(async move {
            tokio::select! {
                result = evaluate_continuously(&run) => result,
                error = trim_continuously(&run) => Err(error),
            }
        })
    }
}

/// The names from one revision of the MIB files.
struct Names {
    revision: String,
    index: MibIndex,
}

impl OidNames for Names {
    fn name_of(&self, oid: &str) -> Option<String> {
        self.index.name_of(oid)
    }

    fn enum_label(&self, oid: &str, value: i64) -> Option<&str> {
        self.index.enum_label(oid, value)
    }
}

/// Returns the current names, which are `cached` unless the MIB files have changed.
async fn current_names(run: &RunContext, cached: Option<Arc<Names>>) -> Result<Arc<Names>, JobError> {
    let revision = run.store.mib_revision().await?;
    if let Some(names) = cached.filter(|names| names.revision == revision) {
        return Ok(names);
    }
    let files = run.store.mib_files().await?;
    Ok(Arc::new(Names {
        revision,
        index: spawn_blocking(inherit_blocking(move || MibIndex::build(&files))).await?,
    }))
}

async fn evaluate_continuously(run: &RunContext) -> JobResult {
    let started = Instant::now();
    let mut alerts = TrapAlerts::new(Vec::new(), run.store.trap_alerts().await?);
    let (mut delivery, mut names, mut total) = (Delivery::new(run.link.clone()), None, 0);
    let (mut rules_digest, mut has_requests) = (None, run.tasks.cached());
    let mut task = run.tasks.start("evaluate traps", POLL_INTERVAL).with_step_limit(None);
    // Nothing is evaluated while updates are undelivered, which bounds the outbox.
    delivery.drain(run).await?;
    while started.elapsed() < RUN_DURATION {
        let now_ms = run.now_ms();
        let traps = run.store.pending_traps(BATCH_SIZE).await?;
        let count = traps.len();
        let is_caught_up = count < BATCH_SIZE as usize;
        let mut evaluated = EvaluatedTraps::default();
        // Requests are read after the traps and applied before them, so that none clears the alert of a later trap.
        let find_requests = async { run.store.trap_clear_requests(1).await.map(|found| !found.is_empty()) };
        if count > 0 || alerts.has_open() || *has_requests.get(find_requests).await? {
            for (id, request) in run.store.trap_clear_requests(BATCH_SIZE).await? {
                alerts.clear_manually(request, &mut evaluated.changes);
                evaluated.clear_requests.push(id);
            }
        }
        // The rules are read after the traps, so that a rule applies to every trap that arrives after it is saved.
        if (count > 0 || alerts.has_open())
            && let Some((digest, rules)) = run.store.changed_trap_rules(rules_digest).await?
        {
            rules_digest = Some(digest);
            alerts.set_rules(rules);
        }
        if count > 0 {
            let current = current_names(run, names.take()).await?;
            names = Some(Arc::clone(&current));
            (alerts, evaluated) =
                spawn_blocking(inherit_blocking(move || evaluate(alerts, evaluated, &traps, &current)))
                    .await?;
        }
        // A trap that is still pending may keep an alert open.
        if is_caught_up {
            alerts.expire(now_ms.div_euclid(1000), &mut evaluated.changes);
        }
        if count > 0 || !evaluated.changes.updates.is_empty() {
            run.store.record_evaluated_traps(&run.writer, &evaluated, now_ms).await?;
        }
        if !evaluated.changes.updates.is_empty() {
            delivery.drain(run).await?;
        }
        total += count;
        if is_caught_up {
            tokio::select! {
                // Open alerts expire.
                () = task.wait(Next::interval_if(count > 0 || alerts.has_open())) => {}
                () = run.pending_traps.notified() => {}
            }
        }
    }
    Ok(format!("{total} traps evaluated"))
}

fn evaluate(
    mut alerts: TrapAlerts,
    mut evaluated: EvaluatedTraps,
    traps: &[TrapRow],
    names: &Names,
) -> (TrapAlerts, EvaluatedTraps) {
    for row in traps {
        let earlier_updates = evaluated.changes.updates.len();
        let origin = TrapOrigin { trap: &row.trap, agent: row.agent, site: site_of(&row.node) };
        let alert = alerts.evaluate(origin, names, &mut evaluated.changes);
        evaluated.traps.push((row.id, alert));
        if let Some(rule) = find_cleared_rule(&evaluated.changes, earlier_updates) {
            evaluated.cleared_rules.insert(row.id, rule);
        }
    }
    (alerts, evaluated)
}

/// Returns the rule of the first alert that an update from the index `start` on clears.
fn find_cleared_rule(changes: &AlertChanges, start: usize) -> Option<u32> {
    let update = changes.updates[start..].iter().find(|update| update.status == Status::Normal)?;
    let key = AlertKey { agent: update.agent, module: normalize_name(&update.module) };
    changes.alerts.get(&key).map(|alert| alert.rule)
}

/// Deletes the traps beyond the maximum number until that fails.
async fn trim_continuously(run: &RunContext) -> JobError {
    loop {
        sleep(TRIM_INTERVAL).await;
        if let Err(error) = run.store.delete_excess_traps(&run.writer, &mut PurgeOutcome::default()).await {
            return error.into();
        }
    }
}
