//! Carries out a lane's admission decisions: holds and refuses reports, and releases held reports after approval.
//!
//! The facts for the decisions are read together with each duplicate lookup, so they are always newer than the
//! reports. A held report is committed with its key, like any other. On release it gets a second key, which is
//! committed together with its samples and the deletion of its row.

use super::admission::{Candidate, Decision, Refusal, decide};
use super::convert::ReportHeader;
use super::evaluation::{Evaluation, error_event};
use super::incoming::{IncomingReport, Origin, Rejection};
use super::lookups::{LookupResult, Lookups};
use super::reports::{ReportOutcome, Reports};
use elpis_monitor::{Event, EventType, Severity};
use elpis_store::admission::{
    AdmissionFacts, Approval, HeldReport, HeldUsage, MAX_HELD_BYTES, MAX_HELD_BYTES_PER_AGENT,
    MAX_HELD_REPORTS, MAX_HELD_REPORTS_PER_AGENT, MAX_PENDING_AGENTS, PendingDetails,
};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The name of their read in the database health.
pub(super) const OPERATION: &str = "held reports";
const RELEASE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum length of an agent's name, in characters.
const MAX_NAME_CHARS: usize = 255;
/// Minimum interval between events about the same refusal of the same agent, in seconds.
const REFUSAL_EVENT_INTERVAL_S: i64 = 3_600;
/// Maximum number of refusals that are remembered. Beyond it, only the general limit on events applies.
const MAX_REMEMBERED_REFUSALS: usize = 10_000;

/// A report that was held after the last lookup started, or whose batch was not committed by then.
#[derive(Debug)]
struct RecentHold {
    /// The number of batches that must be committed for it to be stored.
    batch: u64,
    bytes: u64,
    is_first: bool,
}

/// A lane's state for admission.
#[derive(Debug, Default)]
pub(super) struct Admission {
    facts: AdmissionFacts,
    /// The number of batches that were committed when the last lookup started.
    covered_batches: u64,
    recent_holds: Vec<RecentHold>,
    /// For each agent with recent holds: the batch of the latest, and all of the agent's held reports.
    recent_usage: HashMap<String, (u64, HeldUsage)>,
    /// The time of the last event about each refusal.
    refusal_events: HashMap<(String, Refusal), i64>,
    /// Alive while released reports are being read or processed.
    releasing: Weak<()>,
    /// The number of batches that must be committed before more reports are released.
    release_batches: u64,
    next_release: Option<Instant>,
}

impl Admission {
    pub(super) fn finish_lookup(&mut self, mut facts: AdmissionFacts) {
        let covered = self.covered_batches;
        self.recent_holds.retain(|hold| hold.batch > covered);
        self.recent_usage.retain(|_, (batch, _)| *batch > covered);
        // A batch that was committed during the lookup counts twice, so the cluster's limits may apply early.
        for hold in &self.recent_holds {
            count_hold(&mut facts, hold);
        }
        self.facts = facts;
    }

    fn usage(&self, agent: &str) -> HeldUsage {
        let stored = || self.facts.pending.get(agent).map(|(_, usage)| *usage);
        self.recent_usage.get(agent).map(|(_, usage)| *usage).or_else(stored).unwrap_or_default()
    }

    pub(super) fn is_approved(&self, agent: &str) -> bool {
        matches!(self.facts.pending.get(agent), Some((Approval::Approved(_), _)))
    }

    /// Counts a report against the limits on held reports. Returns whether it is the agent's first.
    fn reserve(&mut self, agent: &str, bytes: u64, batch: u64, is_accepted: bool) -> Result<bool, Refusal> {
        let (facts, usage) = (&self.facts, self.usage(agent));
        let is_first = !is_accepted && !facts.pending.contains_key(agent) && usage.reports == 0;
        // An accepted agent's reports only queue behind its held ones, which may have reached the limits.
        let factor = if is_accepted { 2 } else { 1 };
        let exceeds = |usage: HeldUsage, max_reports, max_bytes| {
            usage.reports >= factor * max_reports || usage.bytes + bytes > factor * max_bytes
        };
        if exceeds(usage, MAX_HELD_REPORTS_PER_AGENT, MAX_HELD_BYTES_PER_AGENT) {
            return Err(Refusal::AgentHoldFull);
        }
        if exceeds(facts.held, MAX_HELD_REPORTS, MAX_HELD_BYTES)
            || (is_first && facts.pending_agents >= MAX_PENDING_AGENTS)
        {
            return Err(Refusal::ClusterHoldFull);
        }
        let usage = HeldUsage { reports: usage.reports + 1, bytes: usage.bytes + bytes };
        self.recent_usage.insert(agent.to_owned(), (batch, usage));
        let hold = RecentHold { batch, bytes, is_first };
        count_hold(&mut self.facts, &hold);
        self.recent_holds.push(hold);
        Ok(is_first)
    }

    /// Returns whether this refusal gets an event.
    fn is_event_due(&mut self, agent: &str, refusal: Refusal, now: i64) -> bool {
        let key = (agent.chars().take(MAX_NAME_CHARS).collect(), refusal);
        let is_due = !self.refusal_events.contains_key(&key);
        if is_due && self.refusal_events.len() < MAX_REMEMBERED_REFUSALS {
            self.refusal_events.insert(key, now);
        }
        is_due
    }

    pub(super) fn decide(
        &self,
        eval: &Evaluation,
        parsed: &IncomingReport,
        header: &ReportHeader,
    ) -> Decision {
        let candidate = Candidate {
            header,
            sender: parsed.sender,
            agent_group: eval.agent_named(&header.name).map(|cached| cached.agent.group),
            is_released: matches!(parsed.origin, Origin::Held { .. }),
            has_held_reports: self.usage(&header.name).reports > 0,
        };
        decide(&candidate, &self.facts)
    }

    /// Called for an accepted report whose agent exists. Ends the agent's wait for approval, and raises the event
    /// about its group if this report created it.
    pub(super) fn finish(&self, eval: &mut Evaluation, parsed: &mut IncomingReport, agent: &str) {
        if self.facts.pending.contains_key(agent) {
            eval.batches.open.builder.admission.admitted.insert(agent.to_owned());
        }
        if let Some(notice) = parsed.group_notice.take() {
            let cached = eval.agent_named(agent).map(|cached| &cached.agent);
            let text = format!(
                "Agent '{agent}' was created in the default group, because {notice}. Move it to the right group"
            );
            let event = error_event(cached, None, "", &text, eval.env.now());
            eval.batches.open.builder.add_event(event);
        }
    }

    /// Deletes a held report with the open batch.
    pub(super) fn delete_held(&mut self, eval: &mut Evaluation, id: u64, agent: String) {
        if eval.agent_ids.contains_key(&agent) {
            eval.batches.open.builder.admission.admitted.insert(agent);
        }
        eval.batches.open.builder.admission.released.push(id);
        self.release_batches = eval.batches.open_number();
    }

    /// Starts reading the held reports that no longer need approval, once the previous ones are committed.
    pub(super) fn start_release(&mut self, eval: &Evaluation, lookups: &Lookups) {
        let now = Instant::now();
        if self.next_release.is_some_and(|at| now < at)
            || !eval.env.server.has_held_reports.load(Ordering::Relaxed)
            || self.releasing.strong_count() > 0
            || eval.batches.committed < self.release_batches
        {
            return;
        }
        let releasing = Arc::new(());
        (self.releasing, self.next_release) = (Arc::downgrade(&releasing), Some(now + RELEASE_POLL_INTERVAL));
        let shards: HashSet<u16> = eval.shards.active().map(|(shard, _)| shard).collect();
        let server = eval.env.server.clone();
        lookups.spawn(&eval.env, async move {
            let held = match server.store.released_reports(|shard| shards.contains(&shard)).await {
                Ok(held) => held,
                Err(error) => {
                    server.health.failed(OPERATION, &error);
                    return LookupResult::Released(Vec::new());
                }
            };
            server.health.succeeded(OPERATION);
            if held.is_empty() {
                return LookupResult::Released(Vec::new());
            }
            let parse = move |(id, report)| IncomingReport::from_held(id, report, releasing.clone());
            let parsed = tokio::task::spawn_blocking(move || held.into_iter().map(parse).collect()).await;
            LookupResult::Released(parsed.unwrap_or_else(|error| {
                tracing::error!(%error, "cannot parse held reports; retrying");
                Vec::new()
            }))
        });
    }

    pub(super) fn expire(&mut self, now: i64) {
        self.refusal_events.retain(|_, at| now - *at < REFUSAL_EVENT_INTERVAL_S);
    }
}

fn count_hold(facts: &mut AdmissionFacts, hold: &RecentHold) {
    facts.pending_agents += u64::from(hold.is_first);
    facts.held.reports += 1;
    facts.held.bytes += hold.bytes;
}

impl Reports {
    /// Returns the agent names of the waiting reports, and whether any of these agents is new.
    pub(super) fn begin_admission_lookup(&mut self, eval: &Evaluation) -> (BTreeSet<String>, bool) {
        self.admission.covered_batches = eval.batches.committed;
        let mut names: BTreeSet<String> =
            self.waiting.iter().filter_map(IncomingReport::agent).map(str::to_owned).collect();
        let has_new = names.iter().any(|name| eval.agent_named(name).is_none());
        names.retain(|name| name.chars().count() <= MAX_NAME_CHARS);
        (names, has_new)
    }

    pub(super) fn handle_released(&mut self, reports: Vec<IncomingReport>) {
        if !reports.is_empty() {
            // More may follow, and new reports of these agents are held until none is left.
            self.admission.next_release = None;
        }
        self.waiting.extend(reports);
    }

    /// Moves a report to `bad/`.
    pub(super) fn refuse(
        &mut self,
        eval: &mut Evaluation,
        parsed: IncomingReport,
        agent: &str,
        refusal: Refusal,
    ) -> ReportOutcome {
        let now = eval.env.now();
        let rejection = Rejection::new(refusal.to_string(), Some(agent.to_owned()));
        let severity = self.admission.is_event_due(agent, refusal, now).then_some(Severity::Warning);
        self.reject_with_event(eval, parsed, rejection, severity)
    }

    /// Adds a report to the open batch as held, or refuses it if a limit is reached.
    pub(super) fn hold(&mut self, eval: &mut Evaluation, mut parsed: IncomingReport, header: &ReportHeader) {
        let (agent, received) = (&header.name, parsed.received_ms.div_euclid(1000));
        if agent.chars().count() > MAX_NAME_CHARS {
            let reason = format!("the agent name must have 1 to {MAX_NAME_CHARS} characters");
            self.reject(eval, parsed, Rejection::new(reason, None));
            return;
        }
        let is_accepted = self.admission.is_approved(agent) || eval.agent_named(agent).is_some();
        let reserved =
            self.admission.reserve(agent, parsed.file.len() as u64, eval.batches.open_number(), is_accepted);
        let is_first = match reserved {
            Ok(is_first) => is_first,
            Err(refusal) => {
                self.refuse(eval, parsed, agent, refusal);
                return;
            }
        };
        self.mark_signed(eval, &parsed);
        let os_name = parsed.content.as_ref().ok().and_then(|report| report.attribute("os_name"));
        let details = PendingDetails {
            first_seen: received,
            last_seen: received,
            alias: header.agent.alias.clone(),
            address: header.agent.address.clone(),
            group: header.group.clone(),
            os: format!("{} {}", os_name.unwrap_or_default(), header.agent.os_version).trim().to_owned(),
            agent_version: header.agent.agent_version.clone(),
        };
        let report = HeldReport {
            agent: agent.clone(),
            key: parsed.report_key().unique,
            file_name: std::mem::take(&mut parsed.name),
            received_ms: parsed.received_ms,
            content: std::mem::take(&mut parsed.file),
        };
        eval.batches.open.builder.hold_report(report, details);
        if is_first {
            let text = format!(
                "Agent '{agent}' is waiting for approval and is not monitored yet. Approve or reject it under \
                 Setup > Agent deployment > Pending agents"
            );
            let event = error_event(None, None, "", &text, eval.env.now());
            let event = Event { event_type: EventType::System, severity: Severity::Warning, ..event };
            eval.batches.open.builder.add_event(event);
        }
        self.acknowledge(eval, parsed.origin);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_holds_that_a_lookup_may_have_missed() {
        let mut admission = Admission::default();
        assert_eq!(
            (admission.reserve("a", 10, 1, false), admission.reserve("a", 10, 1, false)),
            (Ok(true), Ok(false))
        );
        admission.finish_lookup(AdmissionFacts::default());
        assert_eq!(admission.usage("a"), HeldUsage { reports: 2, bytes: 20 });
        assert_eq!(admission.reserve("a", MAX_HELD_BYTES_PER_AGENT, 2, false), Err(Refusal::AgentHoldFull));
        admission.covered_batches = 1;
        admission.finish_lookup(AdmissionFacts {
            pending_agents: MAX_PENDING_AGENTS,
            ..AdmissionFacts::default()
        });
        assert_eq!(admission.usage("a"), HeldUsage::default());
        assert_eq!(admission.reserve("b", 10, 2, false), Err(Refusal::ClusterHoldFull));
    }

    #[test]
    fn repeats_a_refusal_event_after_an_hour() {
        let mut admission = Admission::default();
        let mut is_due = |refusal, now| {
            admission.expire(now);
            admission.is_event_due("a", refusal, now)
        };
        assert!(is_due(Refusal::Unsigned, 0) && is_due(Refusal::WrongKey, 1));
        assert!(!is_due(Refusal::Unsigned, 3_599) && is_due(Refusal::Unsigned, 3_600));
    }
}
