//! A lane's report queue, processed sequentially. The database lookups that a report needs run in background
//! tasks.

use super::admission::Decision;
use super::built_in;
use super::convert::{DEFAULT_INTERVAL_S, ReportHeader, parse_header, report_interval};
use super::crashes::{MAX_CRASHES, Marker, QUARANTINE_REASON};
use super::deferred::DeferredQueue;
use super::incoming::{IncomingReport, Origin, Rejection};
use super::lane::{Lane, LaneError};
use super::late_samples;
use super::lookups::LookupResult;
use super::open_batch::SpoolCompletion;
use super::poison::PoisonState;
use super::rejections::RejectionEvents;
use super::report_keys::ReportKeys;
use super::resolve::ResolvedReport;
use elpis_monitor::alert::Cause;
use elpis_monitor::self_monitoring::Measurement;
use elpis_monitor::{
    Agent, AgentId, Context, Event, EventType, GroupId, ModuleId, Severity, Shard, Status, process,
};
use elpis_store::ServerKind;
use elpis_tentacle::spool::Entry;
use jiff::tz::TimeZone;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

pub(super) const DAY_S: i64 = 86_400;
/// Number of values evaluated before yielding to the writers. They run on the same thread, and the database
/// is waiting for their next statement.
const VALUES_PER_YIELD: usize = 200;
/// Maximum time spent on reports before the lane submits its batch and handles its other work.
const TIME_SLICE: Duration = Duration::from_millis(200);
/// Maximum number of reports waiting for stored samples. At this limit, no more reports are read.
const MAX_LATE_REPORTS: usize = 256;

/// The reports that are waiting to be processed, in order.
#[derive(Debug, Default)]
pub(super) struct ReportQueue {
    pub(super) waiting: VecDeque<IncomingReport>,
    /// Number of reports at the front of the queue that the last duplicate lookup covered.
    pub(super) dedup_checked: usize,
    /// Reports with late samples that are waiting for the stored series, at most one per agent.
    late: VecDeque<LateReport>,
    pub(super) deferred: DeferredQueue,
    /// Start time of the current report's evaluation.
    started: Option<Instant>,
    rejections: RejectionEvents,
    /// The result of the parent lookup for the first waiting report: its agent and the parent, if found.
    pub(super) parent_lookup: Option<(AgentId, Option<AgentId>)>,
}

impl ReportQueue {
    /// Returns whether so many reports are late or deferred that the lane must stop reading more.
    pub(super) fn is_full(&self) -> bool {
        self.late.len() >= MAX_LATE_REPORTS || self.deferred.is_full()
    }

    /// Returns whether the first report must stay first, because the parent lookup result belongs to it.
    pub(super) fn is_first_pinned(&self) -> bool {
        self.parent_lookup.is_some() && !self.waiting.is_empty()
    }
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
    time: i64,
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

/// Builds an error event about input that could not be processed. `module` is the module's name and may be
/// empty.
pub(super) fn error_event(
    agent: Option<&Agent>,
    id: Option<ModuleId>,
    module: &str,
    text: &str,
    now: i64,
) -> Event {
    let module = if module.is_empty() { String::new() } else { format!("Module '{module}': ") };
    Event {
        agent: agent.map_or(AgentId(0), |agent| agent.id),
        module: id.unwrap_or(ModuleId(0)),
        group: agent.map_or(GroupId(0), |agent| agent.group),
        event_type: EventType::Error,
        severity: Severity::Maintenance,
        text: format!("{module}{text}"),
        utimestamp: now,
        validated: false,
        validates_earlier: false,
        data: String::new(),
        status: Status::NotInit,
    }
}

/// Leaves a report to the new owner of its shard: a source has to redeliver it, and any other report stays
/// where it is.
fn leave_to_new_owner(origin: Origin) {
    match origin {
        Origin::Source(receipt) => receipt.redirect(),
        Origin::Spool(..) | Origin::Held { .. } => {}
    }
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

impl Lane {
    /// Adds reports to the open batch until one has to wait. A suspected poison report gets a batch of its
    /// own.
    pub(super) async fn process_reports(&mut self) -> Result<(), LaneError> {
        let deadline = Instant::now() + TIME_SLICE;
        while self.process_until_yield(deadline)? {
            tokio::task::yield_now().await;
            if Instant::now() >= deadline {
                break;
            }
        }
        Ok(())
    }

    /// Returns `true` if it stopped only to let other tasks run.
    fn process_until_yield(&mut self, deadline: Instant) -> Result<bool, LaneError> {
        let crashes = self.intake.crashes.clone();
        let (mut marker, mut values) = (crashes.marker(), 0);
        while !self.is_lookup_pending && self.open_batch.has_room() {
            let now = Instant::now();
            if now >= deadline {
                return Ok(true);
            }
            self.reports.started = Some(now);
            if self.is_isolating() && !self.open_batch.is_empty() {
                self.open_batch.is_urgent = true;
                break;
            }
            if self.process_late_report(&mut marker) {
                continue;
            }
            self.resume_after_creates();
            let Some(first) = self.reports.waiting.front() else { break };
            if !self.shards.is_active(first.shard()) {
                self.reports.dedup_checked = self.reports.dedup_checked.saturating_sub(1);
                if let Some(parsed) = self.reports.waiting.pop_front() {
                    leave_to_new_owner(parsed.origin);
                }
                continue;
            }
            if self.reports.dedup_checked == 0 {
                self.start_dedup_lookup();
                break;
            }
            let key = first.key.unique;
            let poison = self.poison_state(&key);
            let is_suspect = poison == Some(PoisonState::Suspected);
            if is_suspect && !self.open_batch.is_empty() {
                self.open_batch.is_urgent = true;
                break;
            }
            let Some(parsed) = self.reports.waiting.pop_front() else { break };
            self.reports.dedup_checked -= 1;
            values += parsed.value_count();
            marker.track(&key, || self.process_next(parsed, poison))?;
            self.open_batch.is_isolated = is_suspect && !self.open_batch.is_empty();
            if values >= VALUES_PER_YIELD {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns a report's poison state, based on database rejections and earlier crashes.
    fn poison_state(&self, key: &[u8; 32]) -> Option<PoisonState> {
        match self.intake.crashes.count(key) {
            0 => self.poison.state(key),
            MAX_CRASHES.. => Some(PoisonState::Confirmed(QUARANTINE_REASON.to_owned())),
            _ => self.poison.state(key).or(Some(PoisonState::Suspected)),
        }
    }

    /// Starts a lookup of which waiting reports are already committed.
    fn start_dedup_lookup(&mut self) {
        self.reports.dedup_checked = self.reports.waiting.len();
        self.dedup.begin_lookup();
        let keys = self.reports.waiting.iter().flat_map(IncomingReport::keys).collect();
        self.look_up_committed_keys(keys);
    }

    /// Returns when the next deferred report is due. Deferred reports resume one at a time, and only while
    /// the open batch is not full.
    pub(super) fn next_deferred_at(&self, now: Instant) -> Option<Instant> {
        let due = self.reports.deferred.due_at(now)?;
        let has_resumed_report = self.reports.waiting.iter().any(|parsed| parsed.permit.is_some());
        (!has_resumed_report && !self.open_batch.is_full() && !self.is_stopping()).then_some(due)
    }

    /// Moves the next deferred report to the back of the queue, if one is due.
    pub(super) fn resume_deferred(&mut self) {
        let now = Instant::now();
        if self.next_deferred_at(now).is_none_or(|due| due > now) {
            return;
        }
        self.reports.waiting.extend(self.reports.deferred.pop_next());
        if self.reports.dedup_checked == 0 && !self.is_lookup_pending {
            self.start_dedup_lookup();
        }
    }

    /// Returns whether the next report needs an empty batch to itself.
    pub(super) fn is_isolating(&self) -> bool {
        let is_due = |late: &LateReport| late.is_suspect && late.series_state == SeriesState::Loaded;
        self.reports.late.front().is_some_and(is_due) && !self.reports.is_first_pinned()
    }

    fn process_next(&mut self, parsed: IncomingReport, poison: Option<PoisonState>) -> Result<(), LaneError> {
        if self.pending_creates.has_earlier_report(&parsed) {
            self.pending_creates.park(parsed);
            return Ok(());
        }
        let received = parsed.received_ms.div_euclid(1000);
        if self.reports.deferred.applies_to(&parsed) {
            if let Origin::Spool(entry, _) = &parsed.origin
                && let Some(agent) = parsed.agent().and_then(|name| self.agent_ids.get(name))
            {
                self.spool_reader.deferred(entry, *agent);
            }
            self.reports.deferred.push(parsed);
            return Ok(());
        }
        if self.dedup.is_duplicate(&parsed.report_key(), received, self.retry_window_s(&parsed))
            || parsed.signed_keys().is_some_and(|key| self.dedup.is_duplicate(&key, received, 0))
        {
            // A duplicate: its samples are already committed, or will be before this copy is acknowledged.
            self.acknowledge(parsed.origin);
            return Ok(());
        }
        if parsed.parts.is_some() && self.dedup.is_duplicate(&parsed.key, received, 0) {
            self.complete(parsed, None);
            return Ok(());
        }
        let key = parsed.key;
        let outcome = match (&parsed.content, poison) {
            (Ok(report), Some(PoisonState::Confirmed(why))) => {
                let agent = report.agent_name().ok().map(str::to_owned);
                self.reject(parsed, Rejection { reason: why, line: None, agent });
                ReportOutcome::Done
            }
            (Ok(report), _) if tracing::enabled!(tracing::Level::DEBUG) => {
                let (agent, values) =
                    (report.agent_name().unwrap_or_default().to_owned(), parsed.value_count());
                let (file, started) = (parsed.name.clone(), Instant::now());
                let outcome = self.process_report(parsed)?;
                if let ReportOutcome::Done = outcome {
                    let duration_ms = started.elapsed().as_micros() as f64 / 1000.0;
                    tracing::debug!(file, agent, values, duration_ms, "report processed");
                }
                outcome
            }
            (Ok(_), _) => self.process_report(parsed)?,
            (Err(_), _) => {
                let IncomingReport { content, .. } = &parsed;
                let rejection = content.as_ref().err().cloned().unwrap_or_default();
                self.reject(parsed, rejection);
                ReportOutcome::Done
            }
        };
        if let ReportOutcome::Done = outcome {
            self.mark_processed(&key, received);
        }
        Ok(())
    }

    /// Adds a report's keys to the open batch, so that later copies are detected as duplicates.
    pub(super) fn mark_processed(&mut self, key: &ReportKeys, received: i64) {
        self.add_pending_keys(key, received);
        self.open_batch.builder.add_report_key(key.unique);
        if let Some(content) = key.content {
            self.open_batch.builder.add_content_key(content, received);
        }
    }

    /// Records that a signed report was accepted or held, so that copies under other names are duplicates.
    pub(super) fn mark_signed(&mut self, parsed: &IncomingReport) {
        let Some(key) = parsed.signed_keys() else { return };
        let received = parsed.received_ms.div_euclid(1000);
        self.add_pending_keys(&key, received);
        self.open_batch.builder.add_content_key(key.unique, received);
    }

    fn add_pending_keys(&mut self, key: &ReportKeys, received: i64) {
        self.dedup.add_pending(key, received);
        if self.dedup.stores_ordered_keys {
            self.open_batch.builder.stored_keys.extend(key.ordered_forms());
        }
    }

    /// Returns the number of seconds within which an identical report counts as a retry: half the agent's
    /// interval.
    fn retry_window_s(&self, parsed: &IncomingReport) -> i64 {
        let Ok(report) = &parsed.content else { return 0 };
        let cached_interval = || {
            let id = self.agent_ids.get(report.agent_name().ok()?.trim_end())?;
            Some(self.cache.get(*id)?.agent.interval_s)
        };
        i64::from(report_interval(report).or_else(cached_interval).unwrap_or(DEFAULT_INTERVAL_S) / 2)
    }

    fn process_report(&mut self, mut parsed: IncomingReport) -> Result<ReportOutcome, LaneError> {
        if let Some(why) = built_in::impersonation_error(&parsed) {
            self.reject(parsed, Rejection { reason: why, line: None, agent: None });
            return Ok(ReportOutcome::Done);
        }
        let Ok(report) = &parsed.content else { return Ok(ReportOutcome::Done) };
        if report.server_name().is_some() {
            // This is a server's heartbeat, not an agent's report.
            self.acknowledge(parsed.origin);
            return Ok(ReportOutcome::Done);
        }
        let received = parsed.received_ms.div_euclid(1000);
        let zone = elpis_store::zone(&self.settings);
        let header = match parse_header(report, received, &zone) {
            Ok(header) => header,
            Err(error) => {
                let rejection = Rejection { reason: error.to_string(), line: error.line(), agent: None };
                self.reject(parsed, rejection);
                return Ok(ReportOutcome::Done);
            }
        };
        let shard = Shard::of_agent(&header.name).number();
        if let Origin::Spool(entry, was_forwarded) = &parsed.origin
            && entry.shard != shard
        {
            if !was_forwarded {
                self.forward(entry.clone(), shard);
                return Ok(ReportOutcome::Forwarded);
            }
            let why = "the report was already forwarded once, but its agent belongs to yet another shard; \
                 send it again";
            let rejection = Rejection { reason: why.to_owned(), line: None, agent: Some(header.name) };
            self.reject(parsed, rejection);
            return Ok(ReportOutcome::Done);
        }
        if let Some((time, values)) = parsed.derived.as_deref() {
            self.record_derived(&header.name, *time, values);
            self.acknowledge(parsed.origin);
            return Ok(ReportOutcome::Done);
        }
        if let Some((check, call)) = parsed.push_call.as_deref() {
            if self.record_push_call(*check, call, parsed.received_ms).is_none() {
                // The console has just found the check enabled, so this process has yet to read the change.
                leave_to_new_owner(parsed.origin);
                return Ok(ReportOutcome::Forwarded);
            }
            self.acknowledge(parsed.origin);
            return Ok(ReportOutcome::Done);
        }
        let placement = match self.decide_admission(&parsed, &header) {
            Decision::Accept(placement) => placement,
            Decision::Hold => {
                self.mark_processed(&parsed.report_key(), received);
                self.hold(parsed, &header);
                return Ok(ReportOutcome::Held);
            }
            Decision::Refuse(refusal) => {
                self.refuse(parsed, &header.name, refusal);
                return Ok(ReportOutcome::Done);
            }
            // The agent was deleted after the lookup.
            Decision::Undecided => {
                self.reports.waiting.push_front(parsed);
                self.reports.dedup_checked = 0;
                return Ok(ReportOutcome::Waiting);
            }
        };
        if let Some(update) = parsed.trap_alert.clone() {
            return Ok(self.process_trap_alert(parsed, &update, (&header, placement.group)));
        }
        if let Some(mut request) = self.create_request_for(&header, report, parsed.key.unique) {
            if request.existing_agent.is_none() {
                (request.header.agent.group, parsed.group_notice) = (placement.group, placement.notice);
                request.is_approved =
                    matches!(parsed.origin, Origin::Held { .. }) || self.admission.is_approved(&header.name);
            }
            self.pending_creates.add(request);
            self.pending_creates.park(parsed);
            return Ok(ReportOutcome::Waiting);
        }
        if let Some((agent, name)) = self.parent_to_look_up(&header) {
            self.look_up_parent(agent, name);
            self.reports.waiting.push_front(parsed);
            self.reports.dedup_checked += 1;
            return Ok(ReportOutcome::Waiting);
        }
        self.finish_admission(&mut parsed, &header.name);
        Ok(self.process_values(parsed, &header, &zone, received))
    }

    /// Processes the values of a report whose agent and modules exist.
    fn process_values(
        &mut self,
        mut parsed: IncomingReport,
        header: &ReportHeader,
        zone: &TimeZone,
        received: i64,
    ) -> ReportOutcome {
        let IncomingReport { content: Ok(report), parts, budget, .. } = &mut parsed else {
            return ReportOutcome::Done;
        };
        let Some(resolved) = budget.run(|| self.resolve(header, (report, parts.as_deref()), zone, received))
        else {
            self.acknowledge(parsed.origin);
            return ReportOutcome::Done;
        };
        let needed = self.series_to_load(&resolved);
        if needed.iter().any(|modules| !modules.is_empty()) {
            // Uncommitted batches may contain samples of the same series, so wait for them before reading.
            let (batches, time) = (self.batches_so_far(), header.time);
            self.open_batch.is_urgent |= !self.open_batch.is_empty();
            let is_suspect = self.poison_state(&parsed.key.unique).is_some();
            self.reports.deferred.block_behind(&mut parsed);
            let series_state = SeriesState::Needed;
            self.reports.late.push_back(LateReport {
                parsed,
                resolved,
                needed,
                required_batches: batches,
                time,
                is_suspect,
                series_state,
            });
            return ReportOutcome::Waiting;
        }
        self.evaluate(parsed, resolved, header.time);
        ReportOutcome::Done
    }

    pub(super) fn evaluate(&mut self, mut parsed: IncomingReport, mut resolved: ResolvedReport, time: i64) {
        let over_limit = resolved.over_limit.take();
        let (is_from_agent, received) = (parsed.trap_alert.is_none(), parsed.received_ms.div_euclid(1000));
        if is_from_agent
            && self.settings.record_contacts
            && let Some(agent) = self.cache.get_mut(resolved.agent)
        {
            // The time of arrival is used, so that a backlog in the spool does not look like a loss of contact.
            agent.record_contact_minute(
                ServerKind::Data,
                received,
                &mut self.open_batch.builder.contact_minutes,
            );
        }
        parsed.budget.run(|| {
            self.evaluate_values(resolved, (time, received), parsed.measurements.as_deref(), is_from_agent);
        });
        self.complete(parsed, over_limit);
    }

    /// Called once the current part of a report is in the open batch or already committed. Queues the next
    /// part, or acknowledges the report. A report with modules `over_limit` is also copied to `bad/`.
    fn complete(&mut self, mut parsed: IncomingReport, over_limit: Option<String>) {
        let (now, reports) = (Instant::now(), &mut self.reports);
        reports.deferred.record_duration(&parsed, now - reports.started.unwrap_or(now), now);
        if parsed.advance() {
            return reports.deferred.push(parsed);
        }
        for next in reports.deferred.release_behind(&parsed, now).into_iter().rev() {
            reports.waiting.push_front(next);
            reports.dedup_checked = 0;
        }
        let Some(why) = over_limit else {
            self.mark_signed(&parsed);
            return self.acknowledge(parsed.origin);
        };
        let why = format!("{why}. The values of its other modules were stored");
        let agent = parsed.agent().map(str::to_owned);
        self.reject(parsed, Rejection { reason: why, line: None, agent });
    }

    /// Starts loading the series for the first late report, once all earlier batches are committed.
    pub(super) fn request_late_series(&mut self) {
        if let Some(late) = self.reports.late.front_mut()
            && late.series_state == SeriesState::Needed
            && self.committed_batches >= late.required_batches
        {
            late.series_state = SeriesState::Requested;
            let (agent, needed) = (late.resolved.agent, late.needed.clone());
            self.spawn_series_load(agent, needed);
        }
    }

    /// Evaluates the first late report if its series are loaded. Returns `false` if no late report is ready.
    fn process_late_report(&mut self, marker: &mut Marker<'_>) -> bool {
        if self.reports.is_first_pinned() {
            return false;
        }
        let Some(late) = self.reports.late.pop_front_if(|late| late.series_state == SeriesState::Loaded)
        else {
            return false;
        };
        let LateReport { parsed, resolved, time, is_suspect, .. } = late;
        if !self.shards.is_active(parsed.shard()) {
            leave_to_new_owner(parsed.origin);
            return true;
        }
        let (key, received) = (parsed.key, parsed.received_ms.div_euclid(1000));
        marker.track(&key.unique, || self.evaluate(parsed, resolved, time));
        self.mark_processed(&key, received);
        self.open_batch.is_isolated = is_suspect;
        true
    }

    /// Handles the result of a background request.
    pub(super) fn handle_lookup_result(&mut self, result: LookupResult) -> Result<(), LaneError> {
        // These kinds of request block only the affected reports, so they do not end a pending lookup.
        self.is_lookup_pending &= matches!(
            result,
            LookupResult::Created(_) | LookupResult::StoredSeries(..) | LookupResult::Released(_)
        );
        match result {
            LookupResult::Created(created) => self.handle_created(created)?,
            LookupResult::CommittedKeys(recorded, facts) => {
                self.dedup.finish_lookup(recorded);
                self.dedup.stores_ordered_keys = facts.allows_ordered_keys;
                self.admission.finish_lookup(*facts);
            }
            LookupResult::Released(reports) => self.handle_released(reports),
            LookupResult::Parent(agent, parent) => self.reports.parent_lookup = Some((agent, parent)),
            LookupResult::StoredSeries(agent, needed, stored) => {
                self.cache_series(agent, needed, stored);
                if let Some(late) = self.reports.late.front_mut() {
                    late.series_state = SeriesState::Loaded;
                }
            }
            LookupResult::Forwarded(entry, true) => {
                self.spool_reader.finished([(entry.shard, entry.id)].into_iter());
            }
            LookupResult::Forwarded(entry, false) => self.spool_reader.requeue(entry),
        }
        Ok(())
    }

    /// Acknowledges the report to its sender once the open batch is committed.
    pub(super) fn acknowledge(&mut self, origin: Origin) {
        match origin {
            Origin::Spool(entry, _) => self.open_batch.completions.push(SpoolCompletion::Done(entry)),
            Origin::Source(receipt) => self.open_batch.receipts.push(receipt),
            Origin::Held { id, agent, .. } => self.delete_held(id, agent),
        }
    }

    fn forward(&mut self, entry: Entry, shard: u16) {
        let (spool, file) = (self.spool.clone(), entry.clone());
        self.start_exclusive_lookup(async move {
            let forwarded = tokio::task::spawn_blocking(move || spool.forward(&file, shard)).await;
            if let Ok(Err(error)) = &forwarded {
                tracing::warn!(entry = %entry.id, %error, "cannot forward a report to its shard; retrying");
            }
            LookupResult::Forwarded(entry, matches!(forwarded, Ok(Ok(()))))
        });
    }

    pub(super) fn reject(&mut self, parsed: IncomingReport, rejection: Rejection) {
        self.reject_with_event(parsed, rejection, Some(Severity::Maintenance));
    }

    /// Rejects a report, with an event of this severity or without one.
    pub(super) fn reject_with_event(
        &mut self,
        parsed: IncomingReport,
        rejection: Rejection,
        severity: Option<Severity>,
    ) {
        let Rejection { reason: why, line, agent } = rejection;
        let IncomingReport { origin, name, received_ms, .. } = parsed;
        let now = self.server.link.cluster_now_ms().div_euclid(1000);
        let cached_agent = agent.as_deref().and_then(|agent| self.agent_ids.get(agent.trim_end()));
        let cached_agent = cached_agent.and_then(|id| self.cache.get(*id)).map(|cached| &cached.agent);
        let agent_suffix = agent.as_deref().map_or_else(String::new, |agent| format!(" (agent '{agent}')"));
        // A held report has left the spool, so it cannot be copied to `bad/`.
        let is_held = matches!(origin, Origin::Held { .. });
        let report = format!("{name}{agent_suffix}");
        let text = match is_held {
            true => format!("Report {report} was held, and is now discarded: {why}"),
            false => format!("Report {report} was rejected: {why}"),
        };
        if why == QUARANTINE_REASON {
            tracing::error!(file = name, agent, "report quarantined after two crashes");
            self.open_batch.builder.add_event(Event {
                severity: Severity::Critical,
                ..error_event(cached_agent, None, "", &text, now)
            });
        } else if let Some(severity) = severity
            && self.reports.rejections.admit(agent.as_deref(), &why, now)
        {
            self.open_batch
                .builder
                .add_event(Event { severity, ..error_event(cached_agent, None, "", &text, now) });
        }
        self.server.link.progress().add_rejected(1);
        match origin {
            Origin::Spool(entry, _) => {
                let reason = serde_json::json!({
                    "version": 1, "file": name, "received_ms": received_ms, "error": why, "line": line,
                    "agent": agent,
                });
                self.open_batch.completions.push(SpoolCompletion::Rejected(entry, reason.to_string()));
            }
            Origin::Source(receipt) => self.open_batch.receipts.push(receipt),
            Origin::Held { id, agent, .. } => self.delete_held(id, agent),
        }
    }

    /// Adds the summary event for rate-limited rejections, once it is due.
    pub(super) fn summarize_rejections(&mut self) {
        let now = self.server.link.cluster_now_ms().div_euclid(1000);
        if !self.open_batch.is_isolated
            && let Some(text) = self.reports.rejections.take_summary(&self.server.link.welcome().name, now)
        {
            self.open_batch.builder.add_event(error_event(None, None, "", &text, now));
        }
    }

    fn evaluate_values(
        &mut self,
        resolved: ResolvedReport,
        (time, received): (i64, i64),
        measurements: Option<&[Measurement]>,
        is_from_agent: bool,
    ) {
        let ResolvedReport { agent: id, mut values, update, attachments, .. } = resolved;
        let now_ms = self.server.link.cluster_now_ms();
        let now = now_ms.div_euclid(1000);
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        let Some(agent) = self.cache.get_mut(id) else { return };
        let batch = &mut self.open_batch.builder;
        if is_from_agent && let Some(event) = agent.record_report(&ctx) {
            batch.add_event(event);
        }
        let observations = measurements.map(|all| built_in::observations(agent, all, time, &mut values));
        let mut rejected = 0;
        if let Some(safe) = agent.safe_mode_module {
            // Evaluate the safe-mode module first, because its status determines whether the others are
            // evaluated.
            values.sort_by_key(|(module, _)| *module != safe);
        }
        for (module, reading) in values {
            let Some(index) = agent.module_index(module) else { continue };
            // A trap rule does not repeat its updates, so safe mode must not drop them.
            if is_from_agent && agent.safe_mode_trigger().is_some_and(|safe| safe != module) {
                continue;
            }
            let Some(cached) = agent.modules.get(index) else { continue };
            let module = self.module_copies.get(cached);
            let mut outcome = match observations.as_ref().and_then(|all| all.get(&module.id)) {
                Some((observed, note)) => {
                    observed.apply(note, (&agent.agent, module, &cached.state), reading.time, &ctx)
                }
                None => process(&agent.agent, module, &cached.state, &reading, &ctx),
            };
            if agent.is_covered_by_recovery_event(&cached.state, &outcome, now) {
                outcome.events.clear();
            }
            let Some(cached) = agent.modules.get_mut(index) else { continue };
            let why = if outcome.late {
                late_samples::merge_late_sample(&agent.agent, cached, &reading, &ctx, batch)
            } else {
                outcome.rejection.clone()
            };
            if let Some(why) = why {
                rejected += 1;
                // Raise at most one event per day. The module's page always shows the error.
                if now - cached.report_state.last_rejection_event > DAY_S {
                    cached.report_state.last_rejection_event = now;
                    let text = format!("a value was rejected: {why}");
                    batch.add_event(error_event(
                        Some(&agent.agent),
                        Some(module.id),
                        &module.name,
                        &text,
                        now,
                    ));
                }
            }
            if outcome.late {
                agent.last_samples.record(module, &cached.state);
                // A late reading of a counter can correct the current value.
                if cached.state.data != outcome.state.data {
                    self.alerts.on_state_change(agent, index, Cause::Recheck, (&ctx, now_ms), batch);
                }
                continue;
            }
            if outcome.state.utimestamp == now {
                cached.report_state.lag_s = crate::lag::clamp_lag(now - received);
            }
            late_samples::track_sample(&agent.agent, cached, &outcome, now, batch);
            self.alerts.apply_outcome(agent, (index, module), outcome, (&ctx, now_ms), batch);
        }
        if rejected > 0 {
            self.server.link.progress().add_rejected(rejected);
        }
        batch.record_contact(id, ServerKind::Data, None);
        batch.update_agent(update);
        batch.add_reported_texts(attachments.log_lines, attachments.inventory);
        tracing::trace!(agent = %agent.agent.name, time, "report processed");
    }
}
