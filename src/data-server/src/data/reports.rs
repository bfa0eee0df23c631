//! A lane's report queue, processed sequentially. The database lookups that a report needs run in background
//! tasks.

use super::built_in;
use super::convert::{Facts, INTERVAL_S, facts, interval_in};
use super::crashes::{MAX_CRASHES, QUARANTINE_REASON};
use super::deferred::Deferred;
use super::incoming::{Bad, Parsed, Whence};
use super::lane::{Lane, Stop};
use super::late_samples;
use super::lookups::Answer;
use super::open_batch::Finish;
use super::poison::Suspicion;
use super::rejections::RejectionEvents;
use super::resolve::Resolved;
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
const IN_A_ROW: usize = 200;
/// Maximum time spent on reports before the lane submits its batch and handles its other work.
const TIME_SLICE: Duration = Duration::from_millis(200);
/// Maximum number of reports waiting for stored samples. At this limit, no more reports are read.
const MAX_LATE: usize = 256;

/// The reports that are waiting to be processed, in order.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub(super) waiting: VecDeque<Parsed>,
    /// Number of reports at the front of the queue that the last duplicate lookup covered.
    pub(super) asked: usize,
    /// Reports with late samples that are waiting for the stored series, at most one per agent.
    late: VecDeque<Late>,
    pub(super) deferred: Deferred,
    /// Start time of the current report's evaluation.
    started: Option<Instant>,
    rejections: RejectionEvents,
    /// The result of the parent lookup for the first waiting report: its agent and the parent, if found.
    pub(super) parent: Option<(AgentId, Option<AgentId>)>,
}

impl Reports {
    /// Returns whether so many reports are late or deferred that the lane must stop reading more.
    pub(super) fn is_full(&self) -> bool {
        self.late.len() >= MAX_LATE || self.deferred.is_full()
    }

    /// Returns whether the first report must stay first, because the parent lookup result belongs to it.
    pub(super) fn is_first_pinned(&self) -> bool {
        self.parent.is_some() && !self.waiting.is_empty()
    }
}

/// A report whose late samples need a stored time series.
#[derive(Debug)]
struct Late {
    parsed: Parsed,
    resolved: Resolved,
    /// The numeric and the text modules whose series are needed, with their start times.
    wanted: [Vec<(ModuleId, i64)>; 2],
    /// The series are read once this many batches are committed, so that they include all earlier samples.
    batches: u64,
    time: i64,
    /// Whether the report is suspected of being poison and needs a batch of its own.
    is_suspect: bool,
    curves: Curves,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Curves {
    Needed,
    Requested,
    Loaded,
}

/// Builds an error event about input that could not be processed. `module` is the module's name and may be
/// empty.
pub(super) fn trouble(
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

/// Leaves a report to the new owner of its shard: a source has to redeliver it, and a spool entry stays in
/// the spool.
fn leave_to_next(whence: Whence) {
    match whence {
        Whence::Source(receipt) => receipt.back(),
        Whence::File(..) => {}
    }
}

/// The result of processing a report.
enum Taken {
    /// The report was added to the open batch, as accepted or rejected.
    Done,
    /// The report belongs to another shard and is being forwarded.
    HandedOn,
    /// The report is waiting for a background request.
    Waits,
}

impl Lane {
    /// Adds reports to the open batch until one has to wait. A suspected poison report gets a batch of its
    /// own.
    pub(super) async fn take_reports(&mut self) -> Result<(), Stop> {
        let (mut values, begin) = (0, Instant::now());
        while !self.is_asking && self.open.has_room() {
            let now = Instant::now();
            if now - begin >= TIME_SLICE {
                tokio::task::yield_now().await;
                break;
            }
            self.reports.started = Some(now);
            if self.is_isolating() && !self.open.is_empty() {
                self.open.hurries = true;
                break;
            }
            if self.take_late() {
                continue;
            }
            self.take_back();
            let Some(first) = self.reports.waiting.front() else { break };
            if !self.shards.is_held(first.shard()) {
                self.reports.asked = self.reports.asked.saturating_sub(1);
                if let Some(parsed) = self.reports.waiting.pop_front() {
                    leave_to_next(parsed.whence);
                }
                continue;
            }
            if self.reports.asked == 0 {
                self.ask_for_waiting();
                break;
            }
            let key = first.key.own;
            let suspicion = self.suspicion(&key);
            let is_suspect = suspicion == Some(Suspicion::Alone);
            if is_suspect && !self.open.is_empty() {
                self.open.hurries = true;
                break;
            }
            let Some(parsed) = self.reports.waiting.pop_front() else { break };
            self.reports.asked -= 1;
            values += parsed.values();
            self.intake.crashes.clone().track(&key, || self.take_next(parsed, suspicion))?;
            self.open.is_alone = is_suspect && !self.open.is_empty();
            if values >= IN_A_ROW {
                values = 0;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Returns a report's poison state, based on database rejections and earlier crashes.
    fn suspicion(&self, key: &[u8; 32]) -> Option<Suspicion> {
        match self.intake.crashes.count(key) {
            0 => self.suspects.of(key),
            MAX_CRASHES.. => Some(Suspicion::Guilty(QUARANTINE_REASON.to_owned())),
            _ => self.suspects.of(key).or(Some(Suspicion::Alone)),
        }
    }

    /// Starts a lookup of which waiting reports are already committed.
    fn ask_for_waiting(&mut self) {
        self.reports.asked = self.reports.waiting.len();
        self.known.ask();
        let keys = self.reports.waiting.iter().flat_map(Parsed::keys).collect();
        self.ask_known(keys);
    }

    /// Returns when the next deferred report is due. Deferred reports resume one at a time, and only while
    /// the open batch is not full.
    pub(super) fn next_turn_at(&self, now: Instant) -> Option<Instant> {
        let due = self.reports.deferred.due_at(now)?;
        let is_in_turn = self.reports.waiting.iter().any(|parsed| parsed.permit.is_some());
        (!is_in_turn && !self.open.is_full() && !self.is_stopping()).then_some(due)
    }

    /// Moves the next deferred report to the back of the queue, if one is due.
    pub(super) fn resume_deferred(&mut self) {
        let now = Instant::now();
        if self.next_turn_at(now).is_none_or(|due| due > now) {
            return;
        }
        self.reports.waiting.extend(self.reports.deferred.next_turn());
        if self.reports.asked == 0 && !self.is_asking {
            self.ask_for_waiting();
        }
    }

    /// Returns whether the next report needs an empty batch to itself.
    pub(super) fn is_isolating(&self) -> bool {
        let is_due = |late: &Late| late.is_suspect && late.curves == Curves::Loaded;
        self.reports.late.front().is_some_and(is_due) && !self.reports.is_first_pinned()
    }

    fn take_next(&mut self, parsed: Parsed, suspicion: Option<Suspicion>) -> Result<(), Stop> {
        if self.lacking.is_behind(&parsed) {
            self.lacking.wait(parsed);
            return Ok(());
        }
        let received = parsed.received_ms.div_euclid(1000);
        if self.reports.deferred.applies_to(&parsed) {
            self.reports.deferred.push(parsed);
            return Ok(());
        }
        if self.known.holds(&parsed.report_key(), received, self.retry_s(&parsed)) {
            // A duplicate: its samples are already committed, or will be before this copy is acknowledged.
            self.answer(parsed.whence);
            return Ok(());
        }
        if parsed.parts.is_some() && self.known.holds(&parsed.key, received, 0) {
            self.complete(parsed, None);
            return Ok(());
        }
        let key = parsed.key;
        let taken = match (&parsed.content, suspicion) {
            (Ok(report), Some(Suspicion::Guilty(why))) => {
                let agent = report.agent_name().ok().map(str::to_owned);
                self.set_aside(parsed, Bad { why, line: None, agent });
                Taken::Done
            }
            (Ok(_), _) => self.take_report(parsed)?,
            (Err(_), _) => {
                let Parsed { content, .. } = &parsed;
                let bad = content.as_ref().err().cloned().unwrap_or_default();
                self.set_aside(parsed, bad);
                Taken::Done
            }
        };
        if let Taken::Done = taken {
            self.is_in(&key, received);
        }
        Ok(())
    }

    /// Adds a report's keys to the open batch, so that later copies are detected as duplicates.
    pub(super) fn is_in(&mut self, key: &super::incoming::Key, received: i64) {
        self.known.begin(key, received);
        self.open.pack.report(key.own);
        if let Some(content) = key.content {
            self.open.pack.repeat(content, received);
        }
    }

    /// Returns the number of seconds within which an identical report counts as a retry: half the agent's
    /// interval.
    fn retry_s(&self, parsed: &Parsed) -> i64 {
        let Ok(report) = &parsed.content else { return 0 };
        let held = || {
            let id = self.names.get(report.agent_name().ok()?.trim_end())?;
            Some(self.roster.get(*id)?.agent.interval_s)
        };
        i64::from(interval_in(report).or_else(held).unwrap_or(INTERVAL_S) / 2)
    }

    fn take_report(&mut self, parsed: Parsed) -> Result<Taken, Stop> {
        if let Some(why) = built_in::impersonation(&parsed) {
            self.set_aside(parsed, Bad { why, line: None, agent: None });
            return Ok(Taken::Done);
        }
        let Ok(report) = &parsed.content else { return Ok(Taken::Done) };
        if report.server_name().is_some() {
            // This is a server's heartbeat, not an agent's report.
            self.answer(parsed.whence);
            return Ok(Taken::Done);
        }
        let received = parsed.received_ms.div_euclid(1000);
        let zone = elpis_store::zone(&self.settings);
        let facts = match facts(report, received, &zone) {
            Ok(facts) => facts,
            Err(error) => {
                let bad = Bad { why: error.to_string(), line: error.line(), agent: None };
                self.set_aside(parsed, bad);
                return Ok(Taken::Done);
            }
        };
        let shard = Shard::of_agent(&facts.name).number();
        if let Whence::File(entry, was_handed_on) = &parsed.whence
            && entry.shard != shard
        {
            if !was_handed_on {
                self.hand_on(entry.clone(), shard);
                return Ok(Taken::HandedOn);
            }
            let why = "the report was already forwarded once, but its agent belongs to yet another shard; \
                 send it again";
            let bad = Bad { why: why.to_owned(), line: None, agent: Some(facts.name) };
            self.set_aside(parsed, bad);
            return Ok(Taken::Done);
        }
        if let Some(lack) = self.lack(&facts, report, parsed.key.own) {
            self.lacking.add(lack);
            self.lacking.wait(parsed);
            return Ok(Taken::Waits);
        }
        if let Some((agent, name)) = self.parent_to_find(&facts) {
            self.ask_parent(agent, name);
            self.reports.waiting.push_front(parsed);
            self.reports.asked += 1;
            return Ok(Taken::Waits);
        }
        Ok(self.take_values(parsed, &facts, &zone, received))
    }

    /// Processes the values of a report whose agent and modules exist.
    fn take_values(&mut self, mut parsed: Parsed, facts: &Facts, zone: &TimeZone, received: i64) -> Taken {
        let Parsed { content: Ok(report), parts, budget, .. } = &mut parsed else { return Taken::Done };
        let Some(resolved) = budget.run(|| self.resolve(facts, (report, parts.as_deref()), zone, received))
        else {
            self.answer(parsed.whence);
            return Taken::Done;
        };
        let wanted = self.curves_wanted(&resolved);
        if wanted.iter().any(|modules| !modules.is_empty()) {
            // Uncommitted batches may contain samples of the same series, so wait for them before reading.
            let (batches, time) = (self.batches_so_far(), facts.time);
            self.open.hurries |= !self.open.is_empty();
            let is_suspect = self.suspicion(&parsed.key.own).is_some();
            self.reports.deferred.block_behind(&mut parsed);
            let curves = Curves::Needed;
            self.reports.late.push_back(Late { parsed, resolved, wanted, batches, time, is_suspect, curves });
            return Taken::Waits;
        }
        self.evaluate(parsed, resolved, facts.time);
        Taken::Done
    }

    fn evaluate(&mut self, mut parsed: Parsed, mut resolved: Resolved, time: i64) {
        let over_limit = resolved.over_limit.take();
        parsed.budget.run(|| self.judge(resolved, time, parsed.measurements.as_deref()));
        self.complete(parsed, over_limit);
    }

    /// Called once the current part of a report is in the open batch or already committed. Queues the next
    /// part, or acknowledges the report. A report with modules `over_limit` is also copied to `bad/`.
    fn complete(&mut self, mut parsed: Parsed, over_limit: Option<String>) {
        let (now, reports) = (Instant::now(), &mut self.reports);
        reports.deferred.record_duration(&parsed, now - reports.started.unwrap_or(now), now);
        if parsed.advance() {
            return reports.deferred.push(parsed);
        }
        for next in reports.deferred.release_behind(&parsed, now).into_iter().rev() {
            reports.waiting.push_front(next);
            reports.asked = 0;
        }
        let Some(why) = over_limit else { return self.answer(parsed.whence) };
        let why = format!("{why}. The values of its other modules were stored");
        let agent = parsed.agent().map(str::to_owned);
        self.set_aside(parsed, Bad { why, line: None, agent });
    }

    /// Starts loading the series for the first late report, once all earlier batches are committed.
    pub(super) fn ask_for_late(&mut self) {
        if let Some(late) = self.reports.late.front_mut()
            && late.curves == Curves::Needed
            && self.done >= late.batches
        {
            late.curves = Curves::Requested;
            let (agent, wanted) = (late.resolved.agent, late.wanted.clone());
            self.ask_curves(agent, wanted);
        }
    }

    /// Evaluates the first late report if its series are loaded. Returns `false` if no late report is ready.
    fn take_late(&mut self) -> bool {
        if self.reports.is_first_pinned() {
            return false;
        }
        let Some(late) = self.reports.late.pop_front_if(|late| late.curves == Curves::Loaded) else {
            return false;
        };
        let Late { parsed, resolved, time, is_suspect, .. } = late;
        if !self.shards.is_held(parsed.shard()) {
            leave_to_next(parsed.whence);
            return true;
        }
        let (key, received) = (parsed.key, parsed.received_ms.div_euclid(1000));
        self.intake.crashes.clone().track(&key.own, || self.evaluate(parsed, resolved, time));
        self.is_in(&key, received);
        self.open.is_alone = is_suspect;
        true
    }

    /// Handles the result of a background request.
    pub(super) fn take_answer(&mut self, answer: Answer) -> Result<(), Stop> {
        // These two kinds of request block only the affected reports, so they do not end a pending lookup.
        self.is_asking &= matches!(answer, Answer::Made(_) | Answer::Curves(..));
        match answer {
            Answer::Made(made) => self.take_made(made)?,
            Answer::Known(recorded) => self.known.answer(recorded),
            Answer::Parent(agent, parent) => self.reports.parent = Some((agent, parent)),
            Answer::Curves(agent, wanted, stored) => {
                self.take_curves(agent, wanted, &stored);
                if let Some(late) = self.reports.late.front_mut() {
                    late.curves = Curves::Loaded;
                }
            }
            Answer::HandedOn(entry, true) => self.spooled.finished([(entry.shard, entry.id)].into_iter()),
            Answer::HandedOn(entry, false) => self.spooled.again(entry),
        }
        Ok(())
    }

    /// Acknowledges the report to its sender once the open batch is committed.
    pub(super) fn answer(&mut self, whence: Whence) {
        match whence {
            Whence::File(entry, _) => self.open.finish.push(Finish::Done(entry)),
            Whence::Source(receipt) => self.open.receipts.push(receipt),
        }
    }

    fn hand_on(&mut self, entry: Entry, shard: u16) {
        let (spool, file) = (self.spool.clone(), entry.clone());
        self.ask(async move {
            let handed_on = tokio::task::spawn_blocking(move || spool.forward(&file, shard)).await;
            if let Ok(Err(error)) = &handed_on {
                tracing::warn!(entry = %entry.id, %error, "cannot forward a report to its shard; retrying");
            }
            Answer::HandedOn(entry, matches!(handed_on, Ok(Ok(()))))
        });
    }

    pub(super) fn set_aside(&mut self, parsed: Parsed, bad: Bad) {
        let Bad { why, line, agent } = bad;
        let Parsed { whence, name, received_ms, .. } = parsed;
        let now = self.base.link.cluster_now_ms().div_euclid(1000);
        let known = agent.as_deref().and_then(|agent| self.names.get(agent.trim_end()));
        let known = known.and_then(|id| self.roster.get(*id)).map(|held| &held.agent);
        let whose = agent.as_deref().map_or_else(String::new, |agent| format!(" (agent '{agent}')"));
        let text = format!("Report {name}{whose} was rejected: {why}");
        if why == QUARANTINE_REASON {
            tracing::error!(file = name, agent, "report quarantined after two crashes");
            self.open
                .pack
                .event(Event { severity: Severity::Critical, ..trouble(known, None, "", &text, now) });
        } else if self.reports.rejections.admit(agent.as_deref(), &why, now) {
            self.open.pack.event(trouble(known, None, "", &text, now));
        }
        self.base.link.progress().refused(1);
        match whence {
            Whence::File(entry, _) => {
                let reason = serde_json::json!({
                    "version": 1, "file": name, "received_ms": received_ms, "error": why, "line": line,
                    "agent": agent,
                });
                self.open.finish.push(Finish::Bad(entry, reason.to_string()));
            }
            Whence::Source(receipt) => self.open.receipts.push(receipt),
        }
    }

    /// Adds the summary event for rate-limited rejections, once it is due.
    pub(super) fn summarize_rejections(&mut self) {
        let now = self.base.link.cluster_now_ms().div_euclid(1000);
        if !self.open.is_alone
            && let Some(text) = self.reports.rejections.take_summary(&self.base.link.welcome().name, now)
        {
            self.open.pack.event(trouble(None, None, "", &text, now));
        }
    }

    fn judge(&mut self, resolved: Resolved, time: i64, measurements: Option<&[Measurement]>) {
        let Resolved { agent: id, mut values, learn, .. } = resolved;
        let now_ms = self.base.link.cluster_now_ms();
        let now = now_ms.div_euclid(1000);
        let ctx = Context { now, local_offset_s: self.offset_s, mute: false, settings: &self.settings };
        let Some(agent) = self.roster.get_mut(id) else { return };
        let pack = &mut self.open.pack;
        if let Some(event) = agent.is_heard(&ctx) {
            pack.event(event);
        }
        let observations = measurements.map(|all| built_in::observations(agent, all, time, &mut values));
        let mut refused = 0;
        if let Some(safe) = agent.safe {
            // Evaluate the safe-mode module first, because its status determines whether the others are
            // evaluated.
            values.sort_by_key(|(module, _)| *module != safe);
        }
        for (module, reading) in values {
            let Some(at) = agent.position(module) else { continue };
            if agent.stopped_but().is_some_and(|safe| safe != module) {
                continue;
            }
            let Some(held) = agent.modules.get(at) else { continue };
            let module = held.module();
            let mut outcome = match observations.as_ref().and_then(|all| all.get(&module.id)) {
                Some((observed, note)) => {
                    observed.apply(note, (&agent.agent, &module, &held.state), reading.time, &ctx)
                }
                None => process(&agent.agent, &module, &held.state, &reading, &ctx),
            };
            if agent.says_nothing_new(&held.state, &outcome, now) {
                outcome.events.clear();
            }
            let Some(held) = agent.modules.get_mut(at) else { continue };
            let why = if outcome.late {
                late_samples::join(&agent.agent, held, &reading, &ctx, pack)
            } else {
                outcome.refused.clone()
            };
            if let Some(why) = why {
                refused += 1;
                // Raise at most one event per day. The module's page always shows the error.
                if now - held.fed.refusal_told > DAY_S {
                    held.fed.refusal_told = now;
                    let text = format!("a value was rejected: {why}");
                    pack.event(trouble(Some(&agent.agent), Some(module.id), &module.name, &text, now));
                }
            }
            if outcome.late {
                // A late reading of a counter can correct the current value.
                if held.state.data != outcome.state.data {
                    self.alerts.state_changed(agent, at, Cause::Recheck, (&ctx, now_ms), pack);
                }
                continue;
            }
            // A sample that is newer than all earlier ones cannot share its second with a stored row. Any
            // other sample might.
            let newest = held.state.timestamp.max(held.state.last_try);
            if let Some((second, _)) = outcome.row.as_ref().filter(|(second, _)| *second <= newest) {
                pack.may_stand(module.id, *second);
            }
            late_samples::follow(&agent.agent, held, &outcome, now);
            self.alerts.settle(agent, (at, &module), outcome, (&ctx, now_ms), pack);
        }
        if refused > 0 {
            self.base.link.progress().refused(refused);
        }
        pack.touch(id, ServerKind::Data, None);
        pack.learn(learn);
        tracing::trace!(agent = %agent.agent.name, time, "report processed");
    }
}
