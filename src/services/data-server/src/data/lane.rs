//! A lane: the event loop for a subset of the shards. It passes each event to the stage that handles it, and
//! then lets all stages work. The loop never waits for the database or the disk.

use super::checks::Checks;
use super::environment::{Environment, LaneError};
use super::evaluation::Evaluation;
use super::open_batch::{FULL_BATCH_REPORTS, SpoolCompletion};
use super::ownership::Ownership;
use super::reports::Reports;
use super::sources::{Receipt, SourceMessage};
use super::spool_reader::ReaderPanicked;
use super::writer::{Batches, WriteJob, WriteOutcome};
use crate::agent_cache::NodePin;
use crate::context::InitialAlerting;
use crate::loader::LoadResult;
use crate::shard_load::LoadScan;
use crate::unknown_detection::{Coverage, UnknownDetector};
use elpis_monitor::{Agent, Module};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const TICK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_SLEEP: Duration = Duration::from_millis(250);

pub(super) struct Lane {
    ownership: Ownership,
    checks: Checks,
    reports: Reports,
    eval: Evaluation,
    unknown_detector: UnknownDetector,
    is_unknown_scan_due: bool,
    load_scan: LoadScan,
    next_tick: Instant,
}

impl Lane {
    pub(super) fn new(
        env: Environment,
        alerting: InitialAlerting,
        from_sources: mpsc::Receiver<SourceMessage>,
        batches: Batches,
    ) -> Lane {
        Lane {
            ownership: Ownership::new(&env, alerting.0.revision),
            checks: Checks::new(from_sources),
            reports: Reports::new(&env),
            eval: Evaluation::new(env, alerting, batches),
            unknown_detector: UnknownDetector::default(),
            is_unknown_scan_due: false,
            load_scan: LoadScan::default(),
            next_tick: Instant::now(),
        }
    }

    /// Returns the channel on which the lane receives the results of background reads.
    pub(super) fn load_results(&self) -> mpsc::Sender<LoadResult> {
        self.ownership.loader.results_tx.clone()
    }

    /// Runs until the server stops. `turns` counts the turns of the loop, so that a hung lane is noticed.
    pub(super) async fn run(mut self, turns: Arc<AtomicU64>) -> Result<(), LaneError> {
        let mut maps = self.eval.env.server.link.map();
        maps.mark_changed();
        loop {
            turns.fetch_add(1, Ordering::Relaxed);
            self.eval.batches.prepare_export();
            let until = self.next_wakeup();
            let Lane { ownership, checks, reports, eval, .. } = &mut self;
            let queued = reports.waiting.len() + reports.creates.reports();
            let is_free = checks.delivery.is_none() && queued < FULL_BATCH_REPORTS;
            let accepts_messages = is_free && eval.batches.open.has_room() && !eval.env.is_stopping();
            tokio::select! {
                changed = maps.changed() => {
                    changed.map_err(|_| LaneError::Restart)?;
                    let map = maps.borrow_and_update().clone();
                    ownership.set_map(eval, checks, map)?;
                }
                Some((job, outcome)) = eval.batches.results.recv() => self.handle_written(job, outcome)?,
                Some(loaded) = ownership.loads.recv() => ownership.handle_loaded(eval, checks, loaded),
                Some(result) = reports.lookups.results.recv() => {
                    if let Some(created) = reports.handle_lookup_result(eval, result) {
                        reports.creates.finish_batch(ownership.cache_created(eval, checks, created)?);
                    }
                }
                read = reports.reader.recv() => {
                    reports.waiting.extend(read.map_err(|ReaderPanicked| LaneError::Restart)?);
                }
                Some(message) = checks.messages.recv(), if accepts_messages => {
                    checks.handle_source_message(eval, message);
                }
                () = tokio::time::sleep_until(until) => {}
            }
            self.advance().await?;
            let is_reading = self.reports.reader.next_read_at().is_none();
            if self.eval.env.is_stopping() && !is_reading && self.eval.batches.is_idle() {
                return Ok(());
            }
        }
    }

    /// Lets each stage do the work that is due.
    async fn advance(&mut self) -> Result<(), LaneError> {
        self.checks.subscriptions.send_changes();
        self.ownership.scan_new_shards(&self.eval, &mut self.reports.reader);
        self.tick();
        let is_active = |shard| self.eval.shards.is_active(shard);
        self.checks.subscriptions.finish_takeovers(&self.eval.cache, is_active);
        self.checks.subscriptions.reassign_pinned(&self.eval.cache, is_active);
        self.checks.subscriptions.reassign_sites(&self.eval.cache, is_active);
        for (site, is_current) in self.checks.subscriptions.take_site_transitions() {
            self.eval.alerts.set_site_current(site, is_current);
        }
        self.submit_batch();
        self.detect_unknown();
        let Lane { ownership, checks, reports, eval, .. } = self;
        reports.process_reports(eval).await;
        let is_isolating = reports.is_isolating();
        eval.process_pending_metrics(&mut reports.creates, is_isolating);
        reports.start_creates(eval);
        reports.request_late_series(eval);
        checks.process_delivery(eval, reports);
        if checks.delivery.is_none() && checks.messages.is_empty() {
            checks.idle_at = Instant::now();
        }
        checks.send_confirmations(eval);
        eval.evaluate_alerts(&ownership.loader, reports.is_isolating());
        checks.send_changed(eval);
        self.submit_batch();
        self.reports.read_spool(&self.eval);
        self.reports.resume_deferred(&self.eval);
        self.ownership.finish_drains(&mut self.eval, &mut self.checks, &mut self.reports.reader)
    }

    fn handle_written(&mut self, job: WriteJob, outcome: WriteOutcome) -> Result<(), LaneError> {
        self.eval.batches.finish(&self.eval.env, &job, outcome)?;
        self.reports.dedup.mark_committed(&job.sealed.batch.reports, &job.sealed.batch.untimed_reports);
        self.reports.reader.finished(job.acks.completions.iter().map(SpoolCompletion::entry_key));
        job.acks.receipts.into_iter().for_each(Receipt::ack);
        Ok(())
    }

    fn next_wakeup(&self) -> Instant {
        let (Lane { checks, reports, eval, .. }, now) = (self, Instant::now());
        // Do not sleep if queued work can proceed without an external event.
        let has_queued_work =
            checks.delivery.is_some() || checks.confirmations.has_work() || !reports.waiting.is_empty();
        if eval.has_alerts_to_evaluate(reports.is_isolating())
            || (has_queued_work && eval.batches.open.is_empty() && !reports.lookups.is_blocking)
        {
            return now;
        }
        let next_read = reports.reader.next_read_at().filter(|_| reports.can_read(eval));
        let times = [next_read, self.batch_due_at(), reports.next_deferred_at(eval, now)];
        times.into_iter().flatten().fold((now + MAX_SLEEP).min(self.next_tick), Instant::min)
    }

    fn batch_due_at(&self) -> Option<Instant> {
        self.eval.batches.due_at().filter(|_| !self.reports.is_batch_growing(&self.eval))
    }

    /// Passes the open batch to the writer if the writer is idle and the batch is due.
    fn submit_batch(&mut self) {
        let Some(due) = self.batch_due_at() else { return };
        let (eval, now) = (&mut self.eval, Instant::now());
        if now >= due || !eval.drains.is_empty() || eval.env.is_stopping() {
            eval.batches.submit(&eval.env, &mut eval.cache, self.ownership.revision, now);
        }
    }

    fn tick(&mut self) {
        let now = Instant::now();
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK_INTERVAL;
        let Lane { checks, reports, eval, .. } = self;
        let (now_s, is_behind) = (eval.env.now(), !checks.messages.is_empty());
        reports.tick(eval, now, now_s);
        checks.subscriptions.tick(is_behind, now_s);
        checks.tick_confirmations(eval, is_behind);
        eval.env.offset_s = elpis_store::local_offset_s(&eval.env.settings, now_s);
        let (env, server) = (&eval.env, &eval.env.server);
        eval.alerts.tick(&env.context(now_s));
        self.is_unknown_scan_due = env.has_lease() && !server.health.is_unavailable();
        if !self.is_unknown_scan_due {
            // Pause unknown detection, because recent data may still be waiting at its source.
            self.unknown_detector.pause(now_s);
        }
        let active = eval.shards.active().map(|(shard, _)| shard);
        server.link.progress().report_load(self.load_scan.next_loads(active, &eval.cache, now_s));
        server.spool_errors.set(env.number, reports.reader.error.as_ref());
        let lag_ms = reports.reader.position.lag_ms(env.now_ms());
        server.spool_metrics.publish(env.number, lag_ms, &server.link.progress());
    }

    /// Continues unknown detection if that is due. It runs before samples fill the open batch, so that an overload
    /// cannot hide an agent that has stopped reporting.
    fn detect_unknown(&mut self) {
        let Lane { checks, reports, eval, unknown_detector: detector, .. } = self;
        if !self.is_unknown_scan_due || !eval.batches.open.has_room() || eval.env.is_stopping() {
            return;
        }
        self.is_unknown_scan_due = false;
        let (ctx, batch) = (eval.env.current_context().0, &mut eval.batches.open.builder);
        let idle_at = ctx.now.saturating_sub_unsigned(checks.idle_at.elapsed().as_secs());
        let calls = reports.waiting.iter().filter(|report| report.push_call.is_some());
        detector.calls_applied_until =
            calls.map(|call| call.received_ms.div_euclid(1000)).fold(idle_at, i64::min);
        detector.has_older_nodes = eval.alerts.has_older_nodes();
        detector.outages = eval.env.server.clock.lock().outages().to_vec();
        // Missing data means nothing for a check whose shard has no source.
        let coverage = |shard, pin: NodePin<'_>, module: &Module| match &module.check {
            Some(_) => match checks.subscriptions.coverage(shard, pin, module) {
                coverage if !checks.subscriptions.is_in_flight(pin.site, module.id) => coverage,
                Some(Coverage::Monitored(since)) => Some(Coverage::Running(since)),
                _ => None,
            },
            None if !pin.site.is_empty() && !module.is_derived => {
                checks.subscriptions.site_coverage(pin.site, module)
            }
            None => Some(Coverage::Monitored(0)),
        };
        let write = |agent: &Agent, module: &Module, outcome| batch.add_outcome(agent, module, outcome);
        let findings = detector.scan_next(
            &mut eval.cache,
            |shard, agent| {
                eval.shards.is_active(shard).then(|| reports.reader.position.horizon(shard, agent, ctx.now))
            },
            coverage,
            &ctx,
            write,
        );
        eval.alerts.apply_findings(&mut eval.cache, findings, (&ctx, eval.env.now_ms()), batch);
    }
}
