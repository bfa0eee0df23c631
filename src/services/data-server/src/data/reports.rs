//! A lane's report queue, processed sequentially. The database lookups that a report needs run in background
//! tasks.

use super::admission::Decision;
use super::auto_create::{CreateResult, PendingCreates, create_request_for};
use super::built_in;
use super::convert::{DEFAULT_INTERVAL_S, ReportHeader, parse_header, report_interval};
use super::crashes::Marker;
use super::dedup::Deduplicator;
use super::deferred::DeferredQueue;
use super::environment::Environment;
use super::evaluation::{Evaluation, error_event};
use super::held::Admission;
use super::incoming::{IncomingReport, Origin, Rejection};
use super::late_samples;
use super::limits;
use super::lookups::{LookupResult, Lookups};
use super::open_batch::SpoolCompletion;
use super::poison::PoisonState;
use super::rejections::RejectionEvents;
use super::report_keys::ReportKeys;
use super::resolve::{ResolvedReport, Resolver};
use super::site_intake;
use super::spool_reader::SpoolReader;
use elpis_monitor::{Agent, Event, ModuleId, Severity, Shard};
use elpis_store::{LimitKind, ServerKind};
use jiff::tz::TimeZone;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// Number of values evaluated before yielding to the writers. They run on the same thread, and the database
/// is waiting for their next statement.
const VALUES_PER_YIELD: usize = 200;
/// Maximum time spent on reports before the lane submits its batch and handles its other work.
const TIME_SLICE: Duration = Duration::from_millis(200);
/// Maximum number of reports waiting for stored samples. At this limit, no more reports are read.
const MAX_LATE_REPORTS: usize = 256;

/// The stage that takes reports from the spool and the sources to their evaluation.
pub(super) struct Reports {
    pub(super) reader: SpoolReader,
    /// The reports that are waiting to be processed, in order.
    pub(super) waiting: VecDeque<IncomingReport>,
    /// Number of reports at the front of the queue that the last duplicate lookup covered.
    pub(super) dedup_checked: usize,
    /// Reports with late samples that are waiting for the stored series, at most one per agent.
    late: VecDeque<LateReport>,
    deferred: DeferredQueue,
    /// Start time of the current report's evaluation.
    started: Option<Instant>,
    rejections: RejectionEvents,
    pub(super) dedup: Deduplicator,
    pub(super) admission: Admission,
    pub(super) creates: PendingCreates,
    resolver: Resolver,
    pub(super) lookups: Lookups,
}

/// A report whose late samples need a stored time series.
#[derive(Debug)]
struct LateReport {
    parsed: IncomingReport,
    resolved: ResolvedReport,
    /// The numeric and the text modules whose series are needed, with their start times.
    needed: [Vec<(ModuleId, i64)>; 2],
    /// The series are read once this many batches are committed, so that they include all earlier samples.
    required_batches: u64,
    /// Whether the report is suspected of being poison and needs a batch of its own.
    is_suspect: bool,
    series_state: SeriesState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SeriesState {
    Needed,
    Requested,
    Loaded,
}

/// Leaves a report to the new owner of its shard: a source has to redeliver it, and any other report stays
/// where it is.
fn leave_to_new_owner(origin: Origin) {
    match origin {
        Origin::Source(receipt) => receipt.redirect(),
        Origin::Spool(..) | Origin::Held { .. } => {}
    }
}

/// Returns the number of seconds within which an identical report counts as a retry: half the agent's
/// interval.
fn retry_window_s(eval: &Evaluation, parsed: &IncomingReport) -> i64 {
    let Ok(report) = &parsed.content else { return 0 };
    let cached_interval = || Some(eval.agent_named(parsed.agent()?)?.agent.interval_s);
    i64::from(report_interval(report).or_else(cached_interval).unwrap_or(DEFAULT_INTERVAL_S) / 2)
}

/// The result of processing a report.
pub(super) enum ReportOutcome {
    /// The report was added to the open batch, as accepted or rejected.
    Done,
    /// The whole report was added to the open batch with its key, as held or as beyond the limits on held reports.
    Held,
    /// The report is being forwarded to another shard, or its source has to deliver it again.
    Forwarded,
    /// The report is waiting for a background request.
    Waiting,
}

impl Reports {
    pub(super) fn new(env: &Environment) -> Reports {
        Reports {
            reader: SpoolReader::new(env.spool.clone(), env.intake.crashes.clone()),
            waiting: VecDeque::new(),
            dedup_checked: 0,
            late: VecDeque::new(),
            deferred: DeferredQueue::default(),
            started: None,
            rejections: RejectionEvents::default(),
            dedup: Deduplicator::default(),
            admission: Admission::default(),
            creates: PendingCreates::default(),
            resolver: Resolver::default(),
            lookups: Lookups::new(),
        }
    }

    pub(super) fn can_read(&self, eval: &Evaluation) -> bool {
        eval.env.has_lease()
            && self.waiting.is_empty()
            && eval.drains.is_empty()
            && !eval.batches.open.is_full()
            && !self.creates.is_full()
            && self.late.len() < MAX_LATE_REPORTS
            && !self.deferred.is_full()
            && !eval.env.is_stopping()
    }

    /// Returns whether the open batch should wait for the reports that are being read.
    pub(super) fn is_batch_growing(&self, eval: &Evaluation) -> bool {
        eval.batches.open.is_light() && self.reader.has_more && self.can_read(eval)
    }

    pub(super) fn read_spool(&mut self, eval: &Evaluation) {
        if self.can_read(eval) {
            self.admission.start_release(eval, &self.lookups);
            self.reader.start_read(eval.batches.open.values_to_read(), self.deferred.paused_shards());
        }
    }

    /// Returns whether the first report must stay first, because the parent lookup result belongs to it.
    pub(super) fn is_first_pinned(&self) -> bool {
        self.resolver.found_parent.is_some() && !self.waiting.is_empty()
    }

    /// Adds reports to the open batch until one has to wait. A suspected poison report gets a batch of its
    /// own.
    pub(super) async fn process_reports(&mut self, eval: &mut Evaluation) {
        let deadline = Instant::now() + TIME_SLICE;
        while self.process_until_yield(eval, deadline) {
            tokio::task::yield_now().await;
            if Instant::now() >= deadline {
                eval.batches.open.is_urgent |= !eval.batches.open.is_empty();
                break;
            }
        }
    }

    /// Returns `true` if it stopped only to let other tasks run.
    fn process_until_yield(&mut self, eval: &mut Evaluation, deadline: Instant) -> bool {
        let crashes = eval.env.intake.crashes.clone();
        let (mut marker, mut values) = (crashes.marker(), 0);
        while !self.lookups.is_blocking && eval.batches.open.has_room() {
            let now = Instant::now();
            if now >= deadline {
                return true;
            }
            self.started = Some(now);
            if self.is_isolating() && !eval.batches.open.is_empty() {
                eval.batches.open.is_urgent = true;
                break;
            }
            if self.process_late_report(eval, &mut marker) {
                continue;
            }
            self.resume_after_creates(eval);
            let Some(first) = self.waiting.front() else { break };
            if !eval.shards.is_active(first.shard()) {
                self.dedup_checked = self.dedup_checked.saturating_sub(1);
                if let Some(parsed) = self.waiting.pop_front() {
                    leave_to_new_owner(parsed.origin);
                }
                continue;
            }
            if self.dedup_checked == 0 {
                self.start_dedup_lookup(eval);
                break;
            }
            let key = first.key.unique;
            let poison = eval.env.poison_state(&key);
            let is_suspect = poison == Some(PoisonState::Suspected);
            if is_suspect && !eval.batches.open.is_empty() {
                eval.batches.open.is_urgent = true;
                break;
            }
            let Some(parsed) = self.waiting.pop_front() else { break };
            self.dedup_checked -= 1;
            values += parsed.value_count();
            marker.track(&key, || self.process_next(eval, parsed, poison));
            eval.batches.open.is_isolated = is_suspect && !eval.batches.open.is_empty();
            if values >= VALUES_PER_YIELD {
                return true;
            }
        }
        false
    }

    /// Starts a lookup of which waiting reports are already committed.
    fn start_dedup_lookup(&mut self, eval: &Evaluation) {
        self.dedup_checked = self.waiting.len();
        self.dedup.begin_lookup();
        let keys = self.waiting.iter().flat_map(IncomingReport::keys).collect();
        let agents = self.begin_admission_lookup(eval);
        self.lookups.look_up_committed_keys(&eval.env, keys, agents);
    }

    /// Returns when the next deferred report is due. Deferred reports resume one at a time, and only while
    /// the open batch is neither full nor urgent.
    pub(super) fn next_deferred_at(&self, eval: &Evaluation, now: Instant) -> Option<Instant> {
        let due = self.deferred.due_at(now)?;
        let has_resumed_report = self.waiting.iter().any(|parsed| parsed.permit.is_some());
        let is_batch_closing = eval.batches.open.is_full() || eval.batches.open.is_urgent;
        (!has_resumed_report && !is_batch_closing && !eval.env.is_stopping()).then_some(due)
    }

    /// Moves the next deferred report to the back of the queue, if one is due.
    pub(super) fn resume_deferred(&mut self, eval: &Evaluation) {
        let now = Instant::now();
        if self.next_deferred_at(eval, now).is_none_or(|due| due > now) {
            return;
        }
        self.waiting.extend(self.deferred.pop_next());
        if self.dedup_checked == 0 && !self.lookups.is_blocking {
            self.start_dedup_lookup(eval);
        }
    }

    /// Returns whether the next report needs an empty batch to itself.
    pub(super) fn is_isolating(&self) -> bool {
        let is_due = |late: &LateReport| late.is_suspect && late.series_state == SeriesState::Loaded;
        self.late.front().is_some_and(is_due) && !self.is_first_pinned()
    }

    fn process_next(&mut self, eval: &mut Evaluation, parsed: IncomingReport, poison: Option<PoisonState>) {
        if self.creates.has_earlier_report(&parsed) {
            return self.creates.park(parsed);
        }
        let received = parsed.received_ms.div_euclid(1000);
        if self.deferred.applies_to(&parsed) {
            if let Origin::Spool(entry, _) = &parsed.origin
                && let Some(agent) = parsed.agent().and_then(|name| eval.agent_ids.get(name))
            {
                self.reader.deferred(entry, *agent);
            }
            return self.deferred.push(parsed);
        }
        if self.dedup.is_duplicate(&parsed.report_key(), received, retry_window_s(eval, &parsed))
            || parsed.signed_keys().is_some_and(|key| self.dedup.is_duplicate(&key, received, 0))
        {
            // A duplicate: its samples are already committed, or will be before this copy is acknowledged.
            self.acknowledge(eval, parsed.origin);
            return;
        }
        if parsed.parts.is_some() && self.dedup.is_duplicate(&parsed.key, received, 0) {
            return self.complete(eval, parsed, None);
        }
        let key = parsed.key;
        let outcome = match (&parsed.content, poison) {
            _ if site_intake::is_foreign(eval, &parsed) => self.refuse_foreign(eval, parsed),
            (Ok(_), Some(PoisonState::Confirmed(why))) => {
                let agent = parsed.agent().map(str::to_owned);
                self.reject_invalid(eval, parsed, Rejection::new(why, agent))
            }
            (Ok(_), Some(PoisonState::Quarantined)) => {
                let agent = parsed.agent().map(str::to_owned);
                self.reject_invalid(eval, parsed, Rejection::quarantined(agent))
            }
            (Ok(report), _) if tracing::enabled!(tracing::Level::DEBUG) => {
                let (agent, values) =
                    (report.agent_name().unwrap_or_default().to_owned(), parsed.value_count());
                let (file, started) = (parsed.name.clone(), Instant::now());
                let outcome = self.process_report(eval, parsed);
                if let ReportOutcome::Done = outcome {
                    let duration_ms = started.elapsed().as_micros() as f64 / 1000.0;
                    tracing::debug!(file, agent, values, duration_ms, "report processed");
                }
                outcome
            }
            (Ok(_), _) => self.process_report(eval, parsed),
            (Err(rejection), _) => {
                let rejection = rejection.clone();
                self.reject_invalid(eval, parsed, rejection)
            }
        };
        if let ReportOutcome::Done = outcome {
            self.mark_processed(eval, &key, received);
        }
    }

    /// Adds a report's keys to the open batch, so that later copies are detected as duplicates.
    pub(super) fn mark_processed(&mut self, eval: &mut Evaluation, key: &ReportKeys, received: i64) {
        self.add_pending_keys(eval, key, received);
        eval.batches.open.builder.add_report_key(key.unique);
        if let Some(content) = key.content {
            eval.batches.open.builder.add_content_key(content, received);
        }
    }

    /// Records that a signed report was accepted or held, so that copies under other names are duplicates.
    pub(super) fn mark_signed(&mut self, eval: &mut Evaluation, parsed: &IncomingReport) {
        let Some(key) = parsed.signed_keys() else { return };
        let received = parsed.received_ms.div_euclid(1000);
        self.add_pending_keys(eval, &key, received);
        eval.batches.open.builder.add_content_key(key.unique, received);
    }

    fn add_pending_keys(&mut self, eval: &mut Evaluation, key: &ReportKeys, received: i64) {
        self.dedup.add_pending(key, received);
        if self.dedup.stores_ordered_keys {
            eval.batches.open.builder.stored_keys.extend(key.ordered_forms());
        }
    }

    fn process_report(&mut self, eval: &mut Evaluation, mut parsed: IncomingReport) -> ReportOutcome {
        if let Some(why) = built_in::impersonation_error(&parsed) {
            return self.reject(eval, parsed, Rejection::new(why, None));
        }
        let Ok(report) = &parsed.content else { return ReportOutcome::Done };
        if report.server_name().is_some() {
            // This is a server's heartbeat, not an agent's report.
            return self.acknowledge(eval, parsed.origin);
        }
        let received = parsed.received_ms.div_euclid(1000);
        let zone = elpis_store::zone(&eval.env.settings);
        let mut header = match parse_header(report, received, &zone) {
            Ok(header) => header,
            Err(error) => {
                let rejection = Rejection { line: error.line(), ..Rejection::new(error.to_string(), None) };
                return self.reject_invalid(eval, parsed, rejection);
            }
        };
        if let Some(forwarded) = &parsed.forwarded {
            site_intake::confine(&mut header, forwarded);
        }
        let shard = Shard::of_agent(&header.name).number();
        if let Origin::Spool(entry, was_forwarded) = &parsed.origin
            && entry.shard != shard
        {
            if !was_forwarded {
                self.lookups.forward(&eval.env, entry.clone(), shard);
                return ReportOutcome::Forwarded;
            }
            let why = "the report was already forwarded once, but its agent belongs to yet another shard; \
                 send it again";
            let rejection = Rejection::new(why.to_owned(), Some(header.name));
            return self.reject(eval, parsed, rejection);
        }
        if let Some(results) = &mut parsed.late_results {
            let Some(agent) = eval.agent_ids.get(&header.name).copied() else {
                return self.acknowledge(eval, parsed.origin);
            };
            let resolved = ResolvedReport {
                agent,
                values: std::mem::take(&mut results.values),
                ..ResolvedReport::default()
            };
            return self.evaluate_with_series(eval, parsed, resolved);
        }
        if let Some((time, values)) = parsed.derived.as_deref() {
            eval.record_derived(&header.name, *time, values);
            return self.acknowledge(eval, parsed.origin);
        }
        if let Some((check, call)) = parsed.push_call.as_deref() {
            if eval.record_push_call(*check, call, parsed.received_ms).is_none() {
                // The console has just found the check enabled, so this process has yet to read the change.
                leave_to_new_owner(parsed.origin);
                return ReportOutcome::Forwarded;
            }
            return self.acknowledge(eval, parsed.origin);
        }
        let placement = match self.admission.decide(eval, &parsed, &header) {
            Decision::Accept(placement) => placement,
            Decision::Hold => {
                self.mark_processed(eval, &parsed.report_key(), received);
                self.hold(eval, parsed, &header);
                return ReportOutcome::Held;
            }
            Decision::Refuse(refusal) => {
                return self.refuse(eval, parsed, &header.name, refusal);
            }
            // The agent was deleted after the lookup.
            Decision::Undecided => {
                self.waiting.push_front(parsed);
                self.dedup_checked = 0;
                return ReportOutcome::Waiting;
            }
        };
        if let Some(update) = parsed.trap_alert.clone() {
            return self.process_trap_alert(eval, parsed, &update, (&header, placement.group));
        }
        if let Some(mut request) = create_request_for(eval, &header, report, parsed.key.unique) {
            if request.existing_agent.is_none() {
                (request.header.agent.group, parsed.group_notice) = (placement.group, placement.notice);
                request.site = parsed.forwarded.as_ref().map(|one| one.site.clone()).unwrap_or_default();
                request.is_approved =
                    matches!(parsed.origin, Origin::Held { .. }) || self.admission.is_approved(&header.name);
            }
            self.creates.add(request);
            self.creates.park(parsed);
            return ReportOutcome::Waiting;
        }
        if let Some((agent, name)) = self.resolver.parent_to_look_up(eval, &header) {
            self.lookups.look_up_parent(&eval.env, agent, name);
            self.waiting.push_front(parsed);
            self.dedup_checked += 1;
            return ReportOutcome::Waiting;
        }
        self.admission.finish(eval, &mut parsed, &header.name);
        self.process_values(eval, parsed, &header, &zone, received)
    }

    /// Processes the values of a report whose agent and modules exist.
    fn process_values(
        &mut self,
        eval: &mut Evaluation,
        mut parsed: IncomingReport,
        header: &ReportHeader,
        zone: &TimeZone,
        received: i64,
    ) -> ReportOutcome {
        let IncomingReport { content: Ok(report), parts, budget, .. } = &mut parsed else {
            return ReportOutcome::Done;
        };
        let Some(resolved) =
            budget.run(|| self.resolver.resolve(eval, header, (report, parts.as_deref()), zone, received))
        else {
            return self.acknowledge(eval, parsed.origin);
        };
        self.evaluate_with_series(eval, parsed, resolved)
    }

    /// Evaluates a report, once the stored series that its late samples need have been read.
    fn evaluate_with_series(
        &mut self,
        eval: &mut Evaluation,
        mut parsed: IncomingReport,
        resolved: ResolvedReport,
    ) -> ReportOutcome {
        let needed = late_samples::series_to_load(eval, &resolved);
        if needed.iter().any(|modules| !modules.is_empty()) {
            // Uncommitted batches may contain samples of the same series, so wait for them before reading.
            let required_batches = eval.batches.so_far();
            eval.batches.open.is_urgent |= !eval.batches.open.is_empty();
            let is_suspect = eval.env.poison_state(&parsed.key.unique).is_some();
            self.deferred.block_behind(&mut parsed);
            let series_state = SeriesState::Needed;
            let late = LateReport { parsed, resolved, needed, required_batches, is_suspect, series_state };
            self.late.push_back(late);
            return ReportOutcome::Waiting;
        }
        self.evaluate(eval, parsed, resolved);
        ReportOutcome::Done
    }

    pub(super) fn evaluate(
        &mut self,
        eval: &mut Evaluation,
        mut parsed: IncomingReport,
        mut resolved: ResolvedReport,
    ) {
        if let Some(mut results) = parsed.late_results.take() {
            results.values = resolved.values;
            eval.merge_late_results(resolved.agent, &results);
            return self.complete(eval, parsed, None);
        }
        if let Some(forwarded) = &parsed.forwarded {
            eval.alerts.note_forwarded_report(&forwarded.site, resolved.agent);
        } else if let Some(agent) = eval.cache.get_mut(resolved.agent).filter(|_| parsed.trap_alert.is_none())
        {
            agent.last_direct_report = parsed.received_ms.div_euclid(1000);
        }
        let (over_limit, measurements) = (resolved.over_limit.take(), parsed.measurements.as_deref());
        let (is_from_agent, received) = (parsed.trap_alert.is_none(), parsed.received_ms.div_euclid(1000));
        if is_from_agent
            && eval.env.settings.record_contacts
            && let Some(agent) = eval.cache.get_mut(resolved.agent)
        {
            let minutes = &mut eval.batches.open.builder.contact_minutes;
            // The time of arrival is used, so that a backlog in the spool does not look like a loss of contact.
            agent.record_contact_minute(ServerKind::Data, received, minutes);
        }
        parsed.budget.run(|| eval.evaluate_values(resolved, received, measurements, is_from_agent));
        self.complete(eval, parsed, over_limit);
    }

    /// Called once the current part of a report is in the open batch or already committed. Queues the next
    /// part, or acknowledges the report. A report with modules `over_limit` is also copied to `bad/`.
    fn complete(&mut self, eval: &mut Evaluation, mut parsed: IncomingReport, over_limit: Option<String>) {
        let now = Instant::now();
        self.deferred.record_duration(&parsed, now - self.started.unwrap_or(now), now);
        if parsed.advance() {
            eval.batches.open.is_urgent |= !eval.batches.open.is_empty();
            return self.deferred.push(parsed);
        }
        for next in self.deferred.release_behind(&parsed, now).into_iter().rev() {
            self.waiting.push_front(next);
            self.dedup_checked = 0;
        }
        let Some(why) = over_limit else {
            self.mark_signed(eval, &parsed);
            self.acknowledge(eval, parsed.origin);
            return;
        };
        let why = format!("{why}. The values of its other modules were stored");
        let agent = parsed.agent().map(str::to_owned);
        self.reject(eval, parsed, Rejection::new(why, agent));
    }

    /// Starts loading the series for the first late report, once all earlier batches are committed.
    pub(super) fn request_late_series(&mut self, eval: &Evaluation) {
        if let Some(late) = self.late.front_mut()
            && late.series_state == SeriesState::Needed
            && eval.batches.committed >= late.required_batches
        {
            late.series_state = SeriesState::Requested;
            self.lookups.spawn_series_load(&eval.env, late.resolved.agent, late.needed.clone());
        }
    }

    /// Evaluates the first late report if its series are loaded. Returns `false` if no late report is ready.
    fn process_late_report(&mut self, eval: &mut Evaluation, marker: &mut Marker<'_>) -> bool {
        if self.is_first_pinned() {
            return false;
        }
        let Some(late) = self.late.pop_front_if(|late| late.series_state == SeriesState::Loaded) else {
            return false;
        };
        let LateReport { parsed, resolved, is_suspect, .. } = late;
        if !eval.shards.is_active(parsed.shard()) {
            leave_to_new_owner(parsed.origin);
            return true;
        }
        let (key, received) = (parsed.key, parsed.received_ms.div_euclid(1000));
        marker.track(&key.unique, || self.evaluate(eval, parsed, resolved));
        self.mark_processed(eval, &key, received);
        eval.batches.open.is_isolated = is_suspect;
        true
    }

    /// Handles the result of a background request. The caller must cache the agents and modules that it returns.
    pub(super) fn handle_lookup_result(
        &mut self,
        eval: &mut Evaluation,
        result: LookupResult,
    ) -> Option<CreateResult> {
        // These kinds of request block only the affected reports, so they do not end a pending lookup.
        self.lookups.is_blocking &= matches!(
            result,
            LookupResult::Created(_) | LookupResult::StoredSeries(..) | LookupResult::Released(_)
        );
        match result {
            LookupResult::Created(created) => return Some(created),
            LookupResult::CommittedKeys(recorded, facts) => {
                self.dedup.finish_lookup(recorded);
                self.dedup.stores_ordered_keys = facts.allows_ordered_keys;
                self.admission.finish_lookup(*facts);
            }
            LookupResult::Released(reports) => self.handle_released(reports),
            LookupResult::Parent(agent, parent) => self.resolver.found_parent = Some((agent, parent)),
            LookupResult::StoredSeries(agent, needed, stored) => {
                late_samples::cache_series(eval, agent, needed, stored);
                if let Some(late) = self.late.front_mut() {
                    late.series_state = SeriesState::Loaded;
                }
            }
            LookupResult::Forwarded(entry, true) => self.reader.finished([(entry.shard, entry.id)]),
            LookupResult::Forwarded(entry, false) => self.reader.requeue(entry),
        }
        None
    }

    /// Acknowledges the report to its sender once the open batch is committed.
    pub(super) fn acknowledge(&mut self, eval: &mut Evaluation, origin: Origin) -> ReportOutcome {
        if !matches!(origin, Origin::Spool(..)) {
            eval.batches.open.commit_soon();
        }
        match origin {
            Origin::Spool(entry, _) => {
                eval.batches.open.add_completion(SpoolCompletion::Done(entry), Instant::now());
            }
            Origin::Source(receipt) => eval.batches.open.receipts.push(receipt),
            Origin::Held { id, agent, .. } => self.admission.delete_held(eval, id, agent),
        }
        ReportOutcome::Done
    }

    pub(super) fn reject(
        &mut self,
        eval: &mut Evaluation,
        parsed: IncomingReport,
        why: Rejection,
    ) -> ReportOutcome {
        self.reject_with_event(eval, parsed, why, Some(Severity::Maintenance))
    }

    /// Rejects a report for its content, and makes that a problem. For a known agent, this is left to its next valid report,
    /// because the agent's silence is the problem if there is none.
    fn reject_invalid(
        &mut self,
        eval: &mut Evaluation,
        parsed: IncomingReport,
        why: Rejection,
    ) -> ReportOutcome {
        let name = why.agent.as_deref().map_or(parsed.name.as_str(), str::trim_end);
        match eval.agent_ids.get(name).and_then(|id| eval.cache.get_mut(*id)) {
            Some(cached) => cached.has_rejected_report = true,
            None => {
                let sender = Agent { name: name.to_owned(), ..Agent::default() };
                eval.env.intake.record_hit(limits::hit(LimitKind::Discarded, 0, &sender, eval.env.now()));
            }
        }
        self.reject(eval, parsed, why)
    }

    /// Rejects a report, with an event of this severity or without one.
    pub(super) fn reject_with_event(
        &mut self,
        eval: &mut Evaluation,
        parsed: IncomingReport,
        rejection: Rejection,
        severity: Option<Severity>,
    ) -> ReportOutcome {
        let Rejection { reason: why, line, agent, is_quarantined } = rejection;
        let IncomingReport { origin, name, received_ms, .. } = parsed;
        let now = eval.env.now();
        let cached_agent = agent.as_deref().and_then(|agent| eval.agent_named(agent.trim_end()));
        let cached_agent = cached_agent.map(|cached| &cached.agent);
        let agent_suffix = agent.as_deref().map_or_else(String::new, |agent| format!(" (agent '{agent}')"));
        // A held report has left the spool, so it cannot be copied to `bad/`.
        let is_held = matches!(origin, Origin::Held { .. });
        let report = format!("{name}{agent_suffix}");
        let text = match is_held {
            true => format!("Report {report} was held, and is now discarded: {why}"),
            false => format!("Report {report} was rejected: {why}"),
        };
        if is_quarantined {
            tracing::error!(file = name, agent, "report quarantined after two crashes");
            let event = error_event(cached_agent, None, "", &text, now);
            eval.batches.open.builder.add_event(Event { severity: Severity::Critical, ..event });
        } else if let Some(severity) = severity
            && self.rejections.admit(agent.as_deref(), &why, now)
        {
            let event = error_event(cached_agent, None, "", &text, now);
            eval.batches.open.builder.add_event(Event { severity, ..event });
        }
        eval.env.server.link.progress().add_rejected(1);
        let Origin::Spool(entry, _) = origin else { return self.acknowledge(eval, origin) };
        let reason = serde_json::json!({
            "version": 1, "file": name, "received_ms": received_ms, "error": why, "line": line, "agent": agent,
        });
        eval.batches
            .open
            .add_completion(SpoolCompletion::Rejected(entry, reason.to_string()), Instant::now());
        ReportOutcome::Done
    }

    /// Expires what is kept for a while, and adds the summary event for rate-limited rejections once it is due.
    pub(super) fn tick(&mut self, eval: &mut Evaluation, instant: Instant, now: i64) {
        self.deferred.expire(instant);
        self.admission.expire(now);
        if !eval.batches.open.is_isolated
            && let Some(text) = self.rejections.take_summary(&eval.env.server.link.welcome().name, now)
        {
            eval.batches.open.builder.add_event(error_event(None, None, "", &text, now));
        }
    }
}
