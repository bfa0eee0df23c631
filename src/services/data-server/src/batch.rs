//! Builds a batch of database writes from evaluation outcomes. No I/O.

use elpis_monitor::clock::ClockHistory;
use elpis_monitor::export::Sample;
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::{
    Agent, AgentId, AgentInfo, Event, Module, ModuleId, ModuleState, Outcome, SampleKey, SampleMark,
    StatusCounts, Value,
};
use elpis_store::admission::{AdmissionChanges, HeldReport, PendingDetails, ReportedText};
use elpis_store::agent_contacts::ContactMinutes;
use elpis_store::availability::StatusHistoryChanges;
use elpis_store::problem_records::ProblemChanges;
use elpis_store::{AgentUpdate, Batch, Flush, LastSamples, ModuleUpdate, Row, ServerKind, States, Writer};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Large data counts as one value per this many bytes, which limits the size of a batch.
const BYTES_PER_VALUE: usize = 1_024;

/// Collects the outcomes for one transaction.
///
/// A module may be added several times: its last state wins, all its rows are kept, and its counters add up.
#[derive(Debug, Default)]
pub struct BatchBuilder {
    value_count: usize,
    rows: Vec<Row>,
    /// Positions in time series that late samples have changed. `None` deletes the row.
    late_rows: BTreeMap<(ModuleId, SampleKey), Option<Value>>,
    sample_marks: Vec<(ModuleId, SampleMark)>,
    ordinals: foldhash::HashMap<(ModuleId, i64), u16>,
    /// The (module, second) pairs that may already have stored samples.
    occupied_seconds: BTreeSet<(ModuleId, i64)>,
    states: States,
    counts: BTreeMap<AgentId, StatusCounts>,
    events: Vec<Event>,
    /// The agents that were in contact, each with the node that ran the service if it was another node.
    contacts: BTreeMap<(AgentId, ServerKind), Option<Arc<str>>>,
    /// The agents in `contacts` that only have new derived values.
    derived_only: BTreeSet<(AgentId, ServerKind)>,
    agent_updates: Vec<AgentUpdate>,
    module_updates: Vec<ModuleUpdate>,
    infos: BTreeMap<AgentId, AgentInfo>,
    executions: Vec<(ModuleId, i64)>,
    remote_runs: BTreeMap<Arc<str>, Vec<(ModuleId, i64)>>,
    clear_forced: BTreeSet<ModuleId>,
    schedules: Vec<(ModuleId, i64, u32)>,
    reports: Vec<[u8; 32]>,
    content_keys: Vec<([u8; 32], i64)>,
    /// The form in which each report key or content key is stored, if it differs.
    pub stored_keys: HashMap<[u8; 32], [u8; 32]>,
    /// The numeric samples received, including those that needed no row.
    pub sample_counts: elpis_store::SampleCounts,
    /// The additions to the status history.
    pub status_history: StatusHistoryChanges,
    /// The problems that began, changed or ended.
    pub problems: ProblemChanges,
    /// The minutes in which agents were in contact.
    pub contact_minutes: ContactMinutes,
    /// The alert states and notifications to write.
    pub alerts: elpis_store::AlertChanges,
    /// The held reports, address changes, logs and inventory to write.
    pub admission: AdmissionChanges,
    /// Every accepted sample, for the export targets; `None` = there are no targets.
    pub samples: Option<Vec<Sample>>,
}

impl BatchBuilder {
    /// Returns whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.value_count == 0
            && self.events.is_empty()
            && self.states.is_empty()
            && self.reports.is_empty()
            && self.problems.is_empty()
            && self.alerts.is_empty()
            && self.admission.is_empty()
    }

    /// Reserves space for as many samples as the previous batch has, which avoids growing in steps.
    pub fn reserve_like(&mut self, previous: &BatchBuilder) {
        self.rows.reserve(previous.rows.len());
        self.ordinals.reserve(previous.ordinals.len());
        self.states.reserve_like(&previous.states);
    }

    /// Returns the number of values added, which limits the size of a batch.
    pub fn value_count(&self) -> usize {
        self.value_count
    }

    /// Returns the number of samples and states to write, a measure of the batch's cost to the database.
    pub fn write_count(&self) -> usize {
        self.rows.len() + self.late_rows.len() + self.sample_marks.len() + self.states.len()
    }

    /// Returns the number of events, problems, alert states and notifications to write.
    pub fn alert_row_count(&self) -> usize {
        self.events.len() + self.problems.len() + self.alerts.states.len() + self.alerts.notifications.len()
    }

    /// Returns whether a status changes, or there is an event, a problem or an alert to write.
    pub fn has_status_changes(&self) -> bool {
        self.alert_row_count() > 0 || !self.counts.is_empty()
    }

    /// Adds the outcome of a sample or a timer check, and returns the module's new state.
    pub fn add_outcome(&mut self, agent: &Agent, module: &Module, outcome: Outcome) -> ModuleState {
        let Outcome { state, sample, row, increment_changed, events, status_change: changed, .. } = outcome;
        if outcome.duplicate {
            return state;
        }
        self.value_count += 1;
        if module.history_data && matches!(sample, Some((_, Value::Number(_)))) && !is_built_in(&agent.name) {
            self.sample_counts.count(row.is_some());
        }
        self.add_sample(module.id, sample);
        if let Some((utimestamp, value)) = row {
            let next = self.ordinals.entry((module.id, utimestamp)).or_insert(0);
            // The batch's first new sample in a second settles this for the others.
            let may_be_first = *next == 0 || !self.late_rows.is_empty();
            if may_be_first && !outcome.is_newest_row {
                self.occupied_seconds.insert((module.id, utimestamp));
            }
            self.rows.push(Row { module: module.id, utimestamp, n: *next, value });
            *next = next.saturating_add(1);
        }
        if let (true, Some((raw, time))) = (increment_changed, state.increment) {
            self.states.set_base(module.id, raw, time);
        }
        if outcome.only_value_changed {
            self.states.save_value(module, state.clone());
        } else if outcome.state_row_changed {
            self.states.save(agent.id, module.id, state.clone());
        } else {
            self.states.update_times(module.id, &state);
        }
        if let Some((from, to)) = changed {
            self.counts.entry(agent.id).or_default().merge(StatusCounts::change(from, to));
            self.status_history.set_status(module.id, state.last_status_change, to);
        }
        self.events.extend(events);
        state
    }

    /// Adds a state whose times were in the future.
    pub fn add_rewound_state(&mut self, module: &Module, state: ModuleState, now: i64) {
        self.status_history.set_status(module.id, now, state.status);
        self.states.save_rewound(module, state);
        self.record_contact(module.agent, ServerKind::of(module), None);
    }

    /// Adds an accepted sample's time and value for the export targets, if there are any.
    pub fn add_sample(&mut self, module: ModuleId, sample: Option<(i64, Value)>) {
        if let (Some(samples), Some((time, value))) = (&mut self.samples, sample) {
            samples.push(Sample { module, time, value });
        }
    }

    /// Records a contact with the agent's modules of this kind. `remote_node` is the node that ran the
    /// service, if it was another node.
    pub fn record_contact(&mut self, agent: AgentId, kind: ServerKind, remote_node: Option<&Arc<str>>) {
        self.contacts.insert((agent, kind), remote_node.cloned());
        self.derived_only.remove(&(agent, kind));
    }

    /// Records the last samples of an agent's derived modules or performance data, without changing the time of its last report.
    pub fn record_derived_samples(&mut self, agent: AgentId) {
        if self.contacts.insert((agent, ServerKind::Data), None).is_none() {
            self.derived_only.insert((agent, ServerKind::Data));
        }
    }

    /// Adds an update of an agent's row.
    pub fn update_agent(&mut self, update: AgentUpdate) {
        self.agent_updates.push(update);
    }

    /// Adds an update of a module's row.
    pub fn update_module(&mut self, update: ModuleUpdate) {
        self.module_updates.push(update);
    }

    /// Sets the agent info from the agent's latest report.
    pub fn set_agent_info(&mut self, agent: AgentId, info: AgentInfo) {
        self.infos.insert(agent, info);
    }

    /// Adds the changes that late samples made to a module's time series.
    pub fn add_late_rows(&mut self, module: ModuleId, rows: Vec<(SampleKey, Option<Value>)>) {
        self.value_count += 1;
        for ((second, n), value) in rows {
            // This batch may already have written or deleted the same position.
            self.rows.retain(|row| (row.module, row.utimestamp, row.n) != (module, second, n));
            let next = self.ordinals.entry((module, second)).or_insert(0);
            *next = (*next).max(n.saturating_add(1));
            self.late_rows.insert((module, (second, n)), value);
        }
    }

    /// Adds samples next to which late samples may arrive.
    pub fn add_marks(&mut self, module: ModuleId, marks: Vec<SampleMark>) {
        self.sample_marks.extend(marks.into_iter().map(|mark| (module, mark)));
    }

    /// Adds a late sample's correction of a state, and returns the new state.
    pub fn add_correction(&mut self, agent: &Agent, module: &Module, outcome: Outcome) -> ModuleState {
        self.states.rewrite_values(module);
        self.add_outcome(agent, module, outcome)
    }

    /// Records that a check ran for this slot. `remote_node` is the node that ran it, if it was another node.
    pub fn record_execution(
        &mut self,
        module: ModuleId,
        slot: i64,
        forced: bool,
        remote_node: Option<&Arc<str>>,
    ) {
        match remote_node {
            None => self.executions.push((module, slot)),
            Some(node) => self.remote_runs.entry(node.clone()).or_default().push((module, slot)),
        }
        if forced {
            self.clear_forced.insert(module);
        }
    }

    /// Records that a check runs every `interval_s` seconds from time `from` on. An interval of 0 means that
    /// it does not run.
    pub fn set_schedule(&mut self, module: ModuleId, from: i64, interval_s: u32) {
        self.schedules.push((module, from, interval_s));
    }

    /// Adds a report that waits for the approval of its agent.
    pub fn hold_report(&mut self, report: HeldReport, mut details: PendingDetails) {
        self.value_count += 1 + report.content.len() / BYTES_PER_VALUE;
        if let Some(earlier) = self.admission.pending.get(&report.agent) {
            details.first_seen = earlier.first_seen;
        }
        self.admission.pending.insert(report.agent.clone(), details);
        self.admission.held.push(report);
    }

    /// Adds the log lines and inventory sections of a report.
    pub fn add_reported_texts(&mut self, log_lines: Vec<ReportedText>, inventory: Vec<ReportedText>) {
        let rows = log_lines.iter().chain(&inventory);
        self.value_count += rows.map(|row| 1 + row.text.len() / BYTES_PER_VALUE).sum::<usize>();
        self.admission.log_lines.extend(log_lines);
        self.admission.inventory.extend(inventory);
    }

    /// Adds an event that is not part of an outcome.
    pub fn add_event(&mut self, event: Event) {
        self.events.push(event);
    }

    /// Adds the key of a report that this batch contains.
    pub fn add_report_key(&mut self, key: [u8; 32]) {
        self.reports.push(key);
    }

    /// Adds the content key of a report without a timestamp, with its receive time in Unix seconds.
    pub fn add_content_key(&mut self, key: [u8; 32], received: i64) {
        self.content_keys.push((key, received));
    }

    /// Finishes the batch. `last_samples` returns an agent's last sample times, and `number` must be unique
    /// among the writer's batches.
    pub fn seal<'a>(
        self,
        writer: Writer,
        number: u64,
        now: i64,
        last_samples: impl Fn(AgentId) -> Option<&'a LastSamples>,
    ) -> SealedBatch {
        // Report keys make a batch idempotent. A batch without them needs a flush record for that, and check
        // executions always need one.
        let has_executions = !(self.executions.is_empty() && self.remote_runs.is_empty());
        let needs_flush = has_executions || (self.reports.is_empty() && !self.is_empty());
        let (mut late_rows, mut obsolete) = (Vec::new(), Vec::new());
        for ((module, (utimestamp, n)), value) in self.late_rows {
            match value {
                Some(value) => late_rows.push(Row { module, utimestamp, n, value }),
                None => obsolete.push((module, utimestamp, n)),
            }
        }
        let mut states = self.states;
        for ((agent, kind), remote_node) in self.contacts {
            if let Some(last_samples) = last_samples(agent) {
                // 0 leaves the stored time unchanged.
                let at = if self.derived_only.contains(&(agent, kind)) { 0 } else { now };
                states.record_contact_by(remote_node, agent, kind, at, last_samples);
            }
        }
        let batch = Batch {
            reports: self.reports,
            untimed_reports: self.content_keys,
            remote_runs: self.remote_runs,
            sealed_at: now,
            flush: needs_flush.then_some(Flush { number, executions: self.executions, now }),
            stored_keys: self.stored_keys,
            rows: self.rows,
            late_rows,
            redundant_samples: obsolete,
            sample_marks: self.sample_marks,
            sample_counts: self.sample_counts,
            states,
            counts: self.counts.into_iter().filter(|(_, counts)| !counts.is_zero()).collect(),
            agents: self.agent_updates,
            modules: self.module_updates,
            agent_infos: self.infos.into_iter().collect(),
            events: self.events,
            status_history: self.status_history,
            problems: self.problems,
            contact_minutes: self.contact_minutes,
            clear_forced: self.clear_forced.into_iter().collect(),
            alerts: self.alerts,
            admission: self.admission,
            schedules: self.schedules,
            ..Batch::new(writer)
        };
        SealedBatch { batch, occupied_seconds: self.occupied_seconds.into_iter().collect() }
    }
}

/// A finished batch that still lacks the ordinals of samples whose second may already have stored samples.
#[derive(Debug)]
pub struct SealedBatch {
    /// The writes to commit.
    pub batch: Batch,
    /// The (module, second) pairs to query right before the write, for [`SealedBatch::shift_ordinals`].
    pub occupied_seconds: Vec<(ModuleId, i64)>,
}

impl SealedBatch {
    /// Keeps the batch from replacing what was recorded before the clock was set back.
    pub fn protect_history(&mut self, clock: &ClockHistory) {
        self.batch.status_history.postpone_to(clock.recorded_until());
        let rows = self.batch.rows.iter().filter(|row| clock.may_repeat(row.utimestamp));
        self.occupied_seconds.extend(rows.map(|row| (row.module, row.utimestamp)));
    }

    /// Shifts the ordinals of new samples past those of the samples already stored in the same second.
    pub fn shift_ordinals(&mut self, next: &HashMap<(ModuleId, i64), u16>) {
        for row in &mut self.batch.rows {
            if let Some(first) = next.get(&(row.module, row.utimestamp)) {
                row.n = row.n.saturating_add(*first);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::{Context, GlobalSettings, ModuleType, Reading, Status, Value, process};

    /// Evaluates the (time, raw value) samples of one module and collects them in one batch.
    fn build_batch(module_type: &str, samples: &[(i64, &str)]) -> (Batch, ModuleState) {
        let agent = Agent { id: AgentId(7), interval_s: 300, ..Agent::default() };
        let mut module = Module::with_defaults(agent.id, "m", ModuleType::from_name(module_type).unwrap());
        module.id = ModuleId(3);
        module.check = module.module_type.is_network().then(elpis_monitor::Check::default);
        let settings = GlobalSettings::default();
        let mut state = ModuleState::new(&module);
        let mut builder = BatchBuilder::default();
        for (time, raw) in samples {
            let ctx = Context { now: *time, local_offset_s: 0, mute: false, settings: &settings };
            let reading = Reading { time: *time, raw: (*raw).to_owned(), given_status: None };
            let outcome = process(&agent, &module, &state, &reading, &ctx);
            if !outcome.duplicate {
                builder.record_execution(module.id, *time, false, None);
                builder.record_contact(agent.id, ServerKind::Network, None);
            }
            state = builder.add_outcome(&agent, &module, outcome);
        }
        let writer = Writer { name: "n1/network-server".into(), session: 1, incarnation: 2 };
        let seen = LastSamples::default();
        let sealed = builder.seal(writer, 9, 5000, |_| Some(&seen));
        assert_eq!(sealed.occupied_seconds, [], "punctual samples need no lookup");
        (sealed.batch, state)
    }

    #[test]
    fn unchanged_value_only_updates_contact() {
        let (batch, _) =
            build_batch("remote_tcp_proc", &[(1000, "1"), (1300, "1"), (1300, "1"), (1600, "1")]);
        assert_eq!((batch.rows.len(), batch.states.len()), (1, 1));
        // The duplicate result for slot 1300 does not count as an execution.
        let flush = batch.flush.unwrap();
        assert_eq!((flush.number, flush.executions.len()), (9, 3));
    }

    #[test]
    fn changes_add_up_and_the_last_state_wins() {
        let (batch, state) =
            build_batch("remote_tcp_proc", &[(1000, "1"), (1300, "0"), (1600, "1"), (1900, "0")]);
        assert_eq!((batch.rows.len(), batch.events.len()), (4, 3));
        assert_eq!((state.status, state.timestamp), (Status::Critical, 1900));
        let counts = StatusCounts { not_init: -1, critical: 1, ..StatusCounts::default() };
        assert_eq!(batch.counts, [(AgentId(7), counts)]);
    }

    #[test]
    fn computes_rates_and_numbers_samples_within_one_second() {
        let (batch, _) = build_batch("remote_snmp_inc", &[(1000, "10"), (1100, "210")]);
        assert_eq!(batch.rows[0].value, Value::Number(2.0));
        let (batch, _) = super::tests::build_batch("generic_data", &[(1000, "1"), (1000, "2"), (1000, "3")]);
        assert_eq!(batch.rows.iter().map(|row| row.n).collect::<Vec<_>>(), [0, 1, 2]);
    }

    #[test]
    fn self_monitoring_does_not_count_for_the_disk_forecast() {
        let settings = GlobalSettings::default();
        let ctx = Context { now: 1000, local_offset_s: 0, mute: false, settings: &settings };
        let reading = Reading { time: 1000, raw: "1".to_owned(), given_status: None };
        for (name, received) in [("web-1", 1), (elpis_monitor::self_monitoring::AGENT_NAME, 0)] {
            let agent = Agent { name: name.into(), interval_s: 300, ..Agent::default() };
            let module = Module::with_defaults(agent.id, "m", ModuleType::GENERIC_DATA);
            let mut builder = BatchBuilder::default();
            builder.add_outcome(
                &agent,
                &module,
                process(&agent, &module, &ModuleState::new(&module), &reading, &ctx),
            );
            assert_eq!(builder.sample_counts.received, received);
        }
    }
}
