//! Creates the new agents and modules that reports introduce. They are created in batches in a background
//! task, and only the reports of the affected agents wait.

use super::convert::Facts;
use super::incoming::{Bad, Parsed};
use super::lane::{Lane, Stop};
use super::limits::modules_allowed;
use super::resolve::{described, missing};
use elpis_agentxml::PackedReport;
use elpis_monitor::{AgentId, Module};
use elpis_store::{CommitError, Made, StoreError};
use std::collections::{HashSet, VecDeque};

/// Maximum number of agents and of modules created in one batch. The first agent may exceed the module limit.
const AGENTS: usize = 256;
const MODULES: usize = 2_000;
/// Maximum number and size of waiting reports. At either limit, no more reports are read until the creation
/// has finished.
const REPORTS: usize = 1_000;
const BYTES: usize = 8 << 20;

/// The agent or modules that must be created before a report's values can be processed.
#[derive(Debug)]
pub(super) struct Lack {
    /// The report's key.
    pub(super) report: [u8; 32],
    /// The existing agent, or `None` if the agent must be created too.
    pub(super) stands: Option<AgentId>,
    pub(super) facts: Facts,
    pub(super) modules: Vec<Module>,
}

/// The result of a request: the report's key, the agent that already existed, and the created agent or
/// modules.
pub(super) type Outcome = ([u8; 32], Option<AgentId>, Result<Made, StoreError>);

/// The keys of reports whose agent or modules could not be created, with the error.
type Refused = Vec<([u8; 32], StoreError)>;

/// Pending creation requests and the reports that are waiting for them.
#[derive(Debug, Default)]
pub(super) struct Lacking {
    next: Vec<Lack>,
    /// Number of modules in `queued`.
    modules: usize,
    is_making: bool,
    /// The waiting reports, in order of arrival.
    reports: VecDeque<Parsed>,
    bytes: usize,
    /// Names of the agents that have waiting reports.
    agents: HashSet<String>,
    /// Set when a creation batch has finished. The waiting reports may then proceed, except for the listed
    /// failures.
    made: Option<Refused>,
}

impl Lacking {
    pub(super) fn reports(&self) -> usize {
        self.reports.len()
    }

    /// Returns whether the lane must stop reading reports.
    pub(super) fn is_full(&self) -> bool {
        self.reports.len() >= REPORTS || self.bytes >= BYTES
    }

    /// Returns whether an earlier report of the same agent is waiting, so that this one must queue behind it.
    pub(super) fn is_behind(&self, report: &Parsed) -> bool {
        !self.agents.is_empty() && report.agent().is_some_and(|agent| self.agents.contains(agent))
    }

    pub(super) fn wait(&mut self, report: Parsed) {
        self.agents.extend(report.agent().map(str::to_owned));
        self.bytes += report.bytes;
        self.reports.push_back(report);
    }

    /// Adds a request to the next batch if possible. Otherwise the request is dropped, and its report repeats
    /// it after the current batch.
    pub(super) fn add(&mut self, lack: Lack) {
        let has_room = self.next.len() < AGENTS && self.modules + lack.modules.len() <= MODULES;
        if !self.is_making && self.made.is_none() && (self.next.is_empty() || has_room) {
            self.modules += lack.modules.len();
            self.next.push(lack);
        }
    }

    /// Starts a batch and returns its requests, if one is due. `is_last` means that no queued report could
    /// add to the batch.
    fn begin(&mut self, is_last: bool) -> Option<Vec<Lack>> {
        let is_due = is_last || self.next.len() >= AGENTS || self.modules >= MODULES;
        if self.next.is_empty() || !is_due {
            return None;
        }
        (self.is_making, self.modules) = (true, 0);
        Some(std::mem::take(&mut self.next))
    }

    fn end(&mut self, refused: Refused) {
        (self.is_making, self.made) = (false, Some(refused));
    }

    /// Returns the waiting reports and the failures, once the batch has finished.
    fn back(&mut self) -> Option<(VecDeque<Parsed>, Refused)> {
        let refused = self.made.take()?;
        self.agents.clear();
        self.bytes = 0;
        Some((std::mem::take(&mut self.reports), refused))
    }
}

impl Lane {
    /// Returns a request for the agent or modules that this report needs, if any are missing.
    pub(super) fn lack(&self, facts: &Facts, report: &PackedReport, key: [u8; 32]) -> Option<Lack> {
        let stands = self.names.get(&facts.name).copied();
        let (mut modules, existing) = match stands {
            None => (described(report, facts.agent.interval_s, |_| true).0, 0),
            Some(id) => {
                let held = self.roster.get(id).filter(|held| held.learns())?;
                (missing(held, facts, report).0, held.modules.len())
            }
        };
        modules.truncate(modules_allowed(&self.settings, facts, existing));
        let is_any = stands.is_none() || !modules.is_empty();
        is_any.then(|| Lack { report: key, stands, facts: facts.clone(), modules })
    }

    /// Starts creating the missing agents and modules if a batch is due.
    pub(super) fn make_lacking(&mut self) {
        if let Some(lacking) = self.lacking.begin(self.reports.waiting.is_empty()) {
            self.ask_lacking(lacking);
        }
    }

    /// Caches the created agents and modules. Their reports resume as soon as no lookup is in progress.
    pub(super) fn take_made(&mut self, made: Result<Vec<Outcome>, CommitError>) -> Result<(), Stop> {
        let made = made.map_err(|error| {
            tracing::warn!(%error, "cannot create agents");
            Stop::Again
        })?;
        let mut refused = Vec::new();
        for (report, agent, made) in made {
            match made {
                // The agent's shard was released in the meantime.
                Ok(Made::Agent(made)) if !self.shards.is_held(made.agent.shard().number()) => {}
                Ok(Made::Agent(made)) => self.take_agent(*made),
                Ok(Made::Modules(agent, made)) => {
                    // A check already has that name, but its change has not been read yet. Its state must be
                    // loaded from the database.
                    if self.roster.add_modules(agent, made) {
                        self.reader.agents(vec![agent]);
                    }
                }
                // The agent was deleted, but the change has not been read yet. The report will create it
                // again.
                Err(error) if error.is_absence() => agent.into_iter().for_each(|id| self.forget_agent(id)),
                Err(error) => refused.push((report, error)),
            }
        }
        self.lacking.end(refused);
        Ok(())
    }

    /// Moves the reports whose agents and modules now exist to the front of the queue.
    pub(super) fn take_back(&mut self) {
        if self.reports.is_first_pinned() {
            return;
        }
        let Some((reports, refused)) = self.lacking.back() else { return };
        for report in reports.into_iter().rev() {
            match refused.iter().find(|(key, _)| *key == report.key.own) {
                // The report is a duplicate of one that has just been rejected.
                Some(_) if self.known.holds(&report.key, report.received_ms.div_euclid(1000), 0) => {
                    self.answer(report.whence);
                }
                Some((_, error)) => {
                    let (key, received) = (report.key, report.received_ms.div_euclid(1000));
                    let agent = report.agent().map(str::to_owned);
                    self.set_aside(report, Bad { why: error.to_string(), line: None, agent });
                    self.is_in(&key, received);
                }
                None => self.reports.waiting.push_front(report),
            }
        }
        // Repeat the duplicate lookup, because some reports may have been committed since the last one.
        self.reports.asked = 0;
    }
}
