//! Creates the new agents and modules that reports introduce. They are created in batches in a background
//! task, and only the reports of the affected agents wait.

use super::convert::ReportHeader;
use super::evaluation::Evaluation;
use super::incoming::{IncomingReport, Rejection};
use super::limits::modules_allowed;
use super::reports::Reports;
use super::resolve::{collect_modules, missing_modules};
use elpis_agentxml::PackedReport;
use elpis_monitor::{AgentId, Module, ModuleId};
use elpis_store::{CommitError, Created, StoreError};
use std::collections::{HashSet, VecDeque};

/// Maximum number of agents and of modules created in one batch. The first agent may exceed the module limit.
const MAX_BATCH_AGENTS: usize = 256;
const MAX_BATCH_MODULES: usize = 2_000;
/// Maximum number and size of waiting reports. At either limit, no more reports are read until the creation
/// has finished.
const MAX_WAITING_REPORTS: usize = 1_000;
const MAX_WAITING_BYTES: usize = 8 << 20;

/// The agent or modules that must be created before a report's values can be processed.
#[derive(Debug)]
pub(super) struct PendingCreate {
    /// The report's key.
    pub(super) report: [u8; 32],
    /// The existing agent, or `None` if the agent must be created too.
    pub(super) existing_agent: Option<AgentId>,
    pub(super) header: ReportHeader,
    pub(super) modules: Vec<Module>,
    /// The ended series that are deleted to make room for the modules.
    pub(super) replaced: Vec<ModuleId>,
    /// Whether the agent was approved, which exempts it from the hourly limit on new agents.
    pub(super) is_approved: bool,
    /// The site of a new agent; empty = that of its group.
    pub(super) site: String,
}

/// The result of a request: the report's key, the agent that already existed, and the created agent or
/// modules.
pub(super) type CreateOutcome = ([u8; 32], Option<AgentId>, Result<Created, StoreError>);

/// The result of a batch of requests.
pub(super) type CreateResult = Result<Vec<CreateOutcome>, CommitError>;

/// The keys of reports whose agent or modules could not be created, with the error.
pub(super) type CreateFailures = Vec<([u8; 32], StoreError)>;

/// Pending creation requests and the reports that are waiting for them.
#[derive(Debug, Default)]
pub(super) struct PendingCreates {
    queued: Vec<PendingCreate>,
    /// Number of modules in `queued`.
    modules: usize,
    is_creating: bool,
    /// The waiting reports, in order of arrival.
    reports: VecDeque<IncomingReport>,
    bytes: usize,
    /// Names of the agents that have waiting reports.
    agents: HashSet<String>,
    /// Set when a creation batch has finished. The waiting reports may then proceed, except for the listed
    /// failures.
    finished: Option<CreateFailures>,
}

impl PendingCreates {
    pub(super) fn reports(&self) -> usize {
        self.reports.len()
    }

    /// Returns whether the lane must stop reading reports.
    pub(super) fn is_full(&self) -> bool {
        self.reports.len() >= MAX_WAITING_REPORTS || self.bytes >= MAX_WAITING_BYTES
    }

    /// Returns whether an earlier report of the same agent is waiting, so that this one must queue behind it.
    pub(super) fn has_earlier_report(&self, report: &IncomingReport) -> bool {
        !self.agents.is_empty() && report.agent().is_some_and(|agent| self.agents.contains(agent))
    }

    /// Returns whether no creation is queued or in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.queued.is_empty() && !self.is_creating && self.finished.is_none()
    }

    pub(super) fn park(&mut self, report: IncomingReport) {
        self.agents.extend(report.agent().map(str::to_owned));
        self.bytes += report.bytes;
        self.reports.push_back(report);
    }

    /// Adds a request to the next batch if possible. Otherwise the request is dropped, and its report repeats
    /// it after the current batch.
    pub(super) fn add(&mut self, request: PendingCreate) {
        let has_room =
            self.queued.len() < MAX_BATCH_AGENTS && self.modules + request.modules.len() <= MAX_BATCH_MODULES;
        if !self.is_creating && self.finished.is_none() && (self.queued.is_empty() || has_room) {
            self.modules += request.modules.len();
            self.queued.push(request);
        }
    }

    /// Starts a batch and returns its requests, if one is due. `is_last` means that no queued report could
    /// add to the batch.
    fn start_batch(&mut self, is_last: bool) -> Option<Vec<PendingCreate>> {
        let is_due = is_last || self.queued.len() >= MAX_BATCH_AGENTS || self.modules >= MAX_BATCH_MODULES;
        if self.queued.is_empty() || !is_due {
            return None;
        }
        (self.is_creating, self.modules) = (true, 0);
        Some(std::mem::take(&mut self.queued))
    }

    pub(super) fn finish_batch(&mut self, failures: CreateFailures) {
        (self.is_creating, self.finished) = (false, Some(failures));
    }

    /// Returns the waiting reports and the failures, once the batch has finished.
    fn take_finished(&mut self) -> Option<(VecDeque<IncomingReport>, CreateFailures)> {
        let failures = self.finished.take()?;
        self.agents.clear();
        self.bytes = 0;
        Some((std::mem::take(&mut self.reports), failures))
    }
}

/// Returns a request for the agent or modules that this report needs, if any are missing.
pub(super) fn create_request_for(
    eval: &Evaluation,
    header: &ReportHeader,
    report: &PackedReport,
    key: [u8; 32],
) -> Option<PendingCreate> {
    let existing_agent = eval.agent_ids.get(&header.name).copied();
    let (mut modules, existing) = match existing_agent {
        None => (collect_modules(report, header.agent.interval_s, |_| true).0, 0),
        Some(id) => {
            let cached = eval.cache.get(id).filter(|cached| cached.is_learning())?;
            (missing_modules(cached, header, report).0, cached.modules.len())
        }
    };
    modules.truncate(modules_allowed(&eval.env.settings, header, existing));
    let is_needed = existing_agent.is_none() || !modules.is_empty();
    is_needed.then(|| PendingCreate {
        report: key,
        existing_agent,
        header: header.clone(),
        modules,
        replaced: Vec::new(),
        is_approved: false,
        site: String::new(),
    })
}

impl Reports {
    /// Starts creating the missing agents and modules if a batch is due.
    pub(super) fn start_creates(&mut self, eval: &Evaluation) {
        if let Some(requests) = self.creates.start_batch(self.waiting.is_empty()) {
            self.lookups.spawn_creates(&eval.env, requests);
        }
    }

    /// Moves the reports whose agents and modules now exist to the front of the queue.
    pub(super) fn resume_after_creates(&mut self, eval: &mut Evaluation) {
        if self.is_first_pinned() {
            return;
        }
        let Some((reports, failures)) = self.creates.take_finished() else { return };
        for report in reports.into_iter().rev() {
            match failures.iter().find(|(key, _)| *key == report.key.unique) {
                // The report is a duplicate of one that has just been rejected.
                Some(_) if self.dedup.is_duplicate(&report.key, report.received_ms.div_euclid(1000), 0) => {
                    self.acknowledge(eval, report.origin);
                }
                Some((_, error)) => {
                    let (key, received) = (report.key, report.received_ms.div_euclid(1000));
                    let agent = report.agent().map(str::to_owned);
                    self.reject(eval, report, Rejection::new(error.to_string(), agent));
                    self.mark_processed(eval, &key, received);
                }
                None => self.waiting.push_front(report),
            }
        }
        // Repeat the duplicate lookup, because some reports may have been committed since the last one.
        self.dedup_checked = 0;
    }
}
