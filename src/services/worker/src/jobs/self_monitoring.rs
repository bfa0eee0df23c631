//! Monitors the cluster itself (docs/reference/self-monitoring.md).
//!
//! Every five seconds the job turns the cluster status into a report of the built-in agent, has a data server store it,
//! and then records the time in its state row. That time proves that results are being stored: consoles, the heartbeat and
//! each node's [`outage`] notifier read it.

mod audit;
mod clocks;
mod database_settings;
mod discovery;
mod encryption;
mod expiry;
mod export_targets;
mod features;
mod gap;
mod housekeeping;
mod identity_providers;
mod ingest;
mod integrity;
mod job_metrics;
mod missed_recipients;
mod nodes;
mod outage;
mod overload;
mod past_failures;
mod plugin_servers;
mod policies;
mod reachability;
mod recording;
mod remote_gateways;
mod report;
mod report_schedules;
mod servers;
mod sites;
mod sql_views;
mod status;
mod sync_remotes;
#[cfg(test)]
mod tests;
mod trap_servers;
mod updates;

use crate::{Job, JobResult, NodeContext, Requirements, RunContext, Schedule};
use elpis_command_runner::Runner;
use elpis_node_api::SELF_MONITORING_LEVEL;
use elpis_store::{SELF_MONITORING_JOB, SelfMonitoringState, Store};
use elpis_tasks::Cached;
use features::FeatureMonitor;
use futures_util::future::BoxFuture;
use gap::Gap;
use housekeeping::HousekeepingMonitor;
use ingest::Ingest;
use nodes::ErrorCounters;
use recording::RecordingMonitor;
use report::Report;
use status::{ClusterStatus, fetch_status, is_complete, is_interrupted};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The interval after a confirmed failure. The default rule needs a second sample to notify of it.
const FOLLOW_UP_INTERVAL: Duration = Duration::from_secs(1);
/// Delay after a report that could not be built or stored.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// If no report is stored for this long, the run fails, which shows the reason on the Jobs page.
const MAX_REPORT_GAP: Duration = Duration::from_secs(20);
/// Duration of a run. The next one starts immediately.
const RUN_DURATION: Duration = Duration::from_secs(600);

pub(super) struct SelfMonitoring {
    /// Names and schedules of the other jobs.
    schedules: Vec<(&'static str, Schedule)>,
    /// Longest time, in seconds, for which this node has had no quorum since it last saw results being
    /// stored.
    without_quorum_s: AtomicI64,
    /// Runs the commands of notification channels on this node.
    runner: Option<Runner>,
}

/// The metrics that are read only once a minute, and after a change of the configuration.
struct SlowMetrics {
    housekeeping: HousekeepingMonitor,
    expiring: Cached<Vec<expiry::Expiring>>,
    incomplete_channels: Cached<Vec<String>>,
    features: FeatureMonitor,
}

impl SlowMetrics {
    async fn measure(&mut self, store: &Store, report: &mut Report<'_>, status: &ClusterStatus) {
        let expiring = self.expiring.get(Box::pin(expiry::read(store, report.now))).await;
        expiry::measure(report, status, expiring);
        let channels = store.partly_delivering_channels();
        missed_recipients::measure(report, self.incomplete_channels.get(channels).await);
    }
}

impl SelfMonitoring {
    pub(super) fn new(jobs: &[Arc<dyn Job>], runner: Option<Runner>) -> SelfMonitoring {
        let schedules = jobs.iter().map(|job| (job.name(), job.schedule())).collect();
        SelfMonitoring { schedules, without_quorum_s: AtomicI64::new(0), runner }
    }

    async fn monitor(&self, run: RunContext) -> JobResult {
        let started = Instant::now();
        let mut state = run.store.self_monitoring().await?.unwrap_or_default();
        if state.started_at == 0 {
            if !wait_for_compatibility_level(&run).await {
                return Ok("Waiting until all nodes run a version with self-monitoring".to_owned());
            }
            state.started_at = run.now_ms().div_euclid(1000);
            run.store.record_self_monitoring(&run.writer, &state, None, &[]).await?;
        }
        let (mut ingest, mut errors) = (Ingest::new(run.link.clone()), ErrorCounters::default());
        let mut recording = RecordingMonitor::default();
        let mut slow = SlowMetrics {
            expiring: run.tasks.cached(),
            incomplete_channels: run.tasks.cached(),
            housekeeping: HousekeepingMonitor::default(),
            features: FeatureMonitor::new(&run.tasks),
        };
        let (mut last_stored, mut reports) = (Instant::now(), 0);
        while started.elapsed() < RUN_DURATION {
            let next = Instant::now() + REPORT_INTERVAL;
            match self.report(&run, &mut state, &mut ingest, &mut errors, &mut recording, &mut slow).await {
                Ok(needs_follow_up) => {
                    (last_stored, reports) = (Instant::now(), reports + 1);
                    sleep_until(if needs_follow_up { last_stored + FOLLOW_UP_INTERVAL } else { next }).await;
                }
                Err(error) if last_stored.elapsed() > MAX_REPORT_GAP => return Err(error),
                Err(error) => {
                    tracing::debug!(%error, "retrying the self-monitoring report");
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
        Ok(format!("{reports} reports stored"))
    }

    /// Builds and stores one report. Returns whether the next one should follow early.
    async fn report(
        &self,
        run: &RunContext,
        state: &mut SelfMonitoringState,
        ingest: &mut Ingest,
        errors: &mut ErrorCounters,
        recording: &mut RecordingMonitor,
        slow: &mut SlowMetrics,
    ) -> Result<bool, crate::job::JobError> {
        let status = fetch_status(&run.link).await?;
        if !is_complete(&status) {
            return Err("not all nodes have reported to the master yet".into());
        }
        let operations = slow.features.read_operations(&run.store, run.now_ms().div_euclid(1000)).await;
        let summary = run.store.encryption_summary().await;
        let summary = summary.map_err(|error| format!("Cannot read this metric: {error}"));
        let open = run.store.built_in_problems().await?;
        let now = run.now_ms().div_euclid(1000);
        let mut report = Report::new(now, &state.timers).with_open_problems(&open);
        nodes::measure(&mut report, &status, errors);
        let needs_follow_up = reachability::measure(&mut report, &status);
        let restarts = past_failures::restarts(&mut report, &status, &state.restarts);
        let database_failovers =
            past_failures::database_failovers(&mut report, &status, &state.database_failovers);
        slow.measure(&run.store, &mut report, &status).await;
        plugin_servers::measure(&mut report, &status);
        let job_errors =
            job_metrics::measure(&mut report, &status, &operations, &self.schedules, &state.job_errors);
        encryption::measure(&mut report, &summary, run.link.lease_guard().lease().level);
        if run.store.is_external() {
            database_settings::measure(&mut report, &run.store.server_warnings().await);
            database_settings::measure_history_backup(&mut report, &status);
        } else {
            slow.housekeeping.measure_move(&run.store, &mut report).await?;
        }
        let sql_access = run.store.sql_access().await;
        sql_views::measure(&mut report, &sql_access, run.store.is_external());
        Box::pin(slow.features.measure(run, &mut report, &status)).await?;
        audit::measure(&mut report, run.store.audit_job_state().await?.as_ref());
        let trap_nodes = run.store.trap_nodes().await?;
        trap_servers::measure(&mut report, &status, run.link.welcome().node, &trap_nodes);
        recording.measure(run, &mut report, &status).await;
        slow.housekeeping.measure(&run.store, &mut report).await;
        let clock = run.store.clock(run.now_ms().div_euclid(1000)).await?;
        clocks::measure(&mut report, &status, &clock);
        report.keep_omitted_problems(|module| is_interrupted(&status, module));
        let Report { timers, measurements, .. } = report;
        ingest.store(now, measurements).await?;

        let stored_at = run.now_ms().div_euclid(1000);
        let without_quorum_s = self.without_quorum_s.load(Ordering::Relaxed);
        // The correction of a clock that was behind is no outage.
        let gap =
            Gap { start: state.stored_at.max(clock.recorded_until()), end: stored_at, without_quorum_s };
        let outage = match gap.cause(&status) {
            Some(cause) => {
                let zone = elpis_store::zone(&run.store.general_settings().await?.monitoring);
                Some((gap.start..gap.end, gap.event(cause, &status, &zone)))
            }
            None => None,
        };
        let next = SelfMonitoringState {
            started_at: state.started_at,
            stored_at,
            timers,
            job_errors,
            restarts,
            database_failovers,
        };
        let servers = servers::rows(&status, &trap_nodes, now);
        run.store.record_self_monitoring(&run.writer, &next, outage.as_ref(), &servers).await?;
        *state = next;
        recording.mark_minute(run, &status, stored_at).await?;
        Ok(needs_follow_up)
    }
}

impl Job for SelfMonitoring {
    fn name(&self) -> &'static str {
        SELF_MONITORING_JOB
    }

    fn assignment(&self) -> &'static str {
        // A worker of an earlier version would declare itself unhealthy if it were assigned a job that it
        // does not know.
        "events"
    }

    fn description(&self) -> &'static str {
        "Reports the health of the cluster as the built-in agent; it runs continuously"
    }

    fn schedule(&self) -> Schedule {
        Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }
    }

    fn requirements(&self) -> Requirements {
        // One connection is for the outage notifier.
        Requirements { connections: 2, timeout: RUN_DURATION * 2 }
    }

    fn run(&self, run: RunContext) -> BoxFuture<'_, JobResult> {
        Box::pin(self.monitor(run))
    }

    fn on_every_node(&self, context: NodeContext) -> BoxFuture<'_, ()> {
        Box::pin(outage::run(context, self.runner.clone(), &self.without_quorum_s))
    }
}

/// Waits until every data server supports self-monitoring reports. Returns `false` on timeout.
async fn wait_for_compatibility_level(run: &RunContext) -> bool {
    let reached = async {
        while run.link.lease_guard().lease().level < SELF_MONITORING_LEVEL {
            sleep(RETRY_INTERVAL).await;
        }
    };
    tokio::time::timeout(MAX_REPORT_GAP, reached).await.is_ok()
}
