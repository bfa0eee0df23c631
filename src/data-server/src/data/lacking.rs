//! Agents and modules that reports bring. They are made beside the loop, many at once, and only their own reports wait.

use super::agents::{described, missing};
use super::facts::Facts;
use super::lane::{Lane, Stop};
use super::limits::modules_allowed;
use super::parsed::{Bad, Parsed};
use elpis_agentxml::PackedReport;
use elpis_monitor::{AgentId, Module};
use elpis_store::{CommitError, Made, StoreError};
use std::collections::{HashSet, VecDeque};

/// Agents, and modules, that are made at once. The first agent may have more.
const AGENTS: usize = 256;
const MODULES: usize = 2_000;
/// Reports that wait, and their bytes; with more, no files are read until what they need is made.
const REPORTS: usize = 1_000;
const BYTES: usize = 8 << 20;

/// What a report needs before its values can be taken.
#[derive(Debug)]
pub(super) struct Lack {
    /// Its key.
    pub(super) report: [u8; 32],
    /// Its agent; `None` = that is lacking, too.
    pub(super) stands: Option<AgentId>,
    pub(super) facts: Facts,
    pub(super) modules: Vec<Module>,
}

/// What became of it: report, agent that stood, what stands now.
pub(super) type Outcome = ([u8; 32], Option<AgentId>, Result<Made, StoreError>);

/// Reports of which something cannot be made, and why.
type Refused = Vec<([u8; 32], StoreError)>;

/// What is lacking, and who waits for it.
#[derive(Debug, Default)]
pub(super) struct Lacking {
    next: Vec<Lack>,
    /// Modules of `next`.
    modules: usize,
    is_making: bool,
    /// In their order.
    reports: VecDeque<Parsed>,
    bytes: usize,
    /// Agents of these reports.
    agents: HashSet<String>,
    /// The last ones are made: the reports may go on, but for those that the database refused something of.
    made: Option<Refused>,
}

impl Lacking {
    pub(super) fn reports(&self) -> usize {
        self.reports.len()
    }

    /// No more files are to be read.
    pub(super) fn is_full(&self) -> bool {
        self.reports.len() >= REPORTS || self.bytes >= BYTES
    }

    /// An earlier report of its agent waits: it comes after that.
    pub(super) fn is_behind(&self, report: &Parsed) -> bool {
        !self.agents.is_empty() && report.agent().is_some_and(|agent| self.agents.contains(agent))
    }

    pub(super) fn wait(&mut self, report: Parsed) {
        self.agents.extend(report.agent().map(str::to_owned));
        self.bytes += report.bytes;
        self.reports.push_back(report);
    }

    /// It is made with the others, or asked for again after them.
    pub(super) fn add(&mut self, lack: Lack) {
        let has_room = self.next.len() < AGENTS && self.modules + lack.modules.len() <= MODULES;
        if !self.is_making && self.made.is_none() && (self.next.is_empty() || has_room) {
            self.modules += lack.modules.len();
            self.next.push(lack);
        }
    }

    /// What is to be made now. `is_last`: no other report is there that may add to it.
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

    /// Reports that may go on, and what cannot be made of them.
    fn back(&mut self) -> Option<(VecDeque<Parsed>, Refused)> {
        let refused = self.made.take()?;
        self.agents.clear();
        self.bytes = 0;
        Some((std::mem::take(&mut self.reports), refused))
    }
}

impl Lane {
    /// What has to be made before this report.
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

    /// Has made what the reports lack, if it is time.
    pub(super) fn make_lacking(&mut self) {
        if let Some(lacking) = self.lacking.begin(self.reports.waiting.is_empty()) {
            self.ask_lacking(lacking);
        }
    }

    /// Takes in what was made; its reports go on as soon as no question is open.
    pub(super) fn take_made(&mut self, made: Result<Vec<Outcome>, CommitError>) -> Result<(), Stop> {
        let made = made.map_err(|error| {
            tracing::warn!(%error, "agents could not be written");
            Stop::Again
        })?;
        let mut refused = Vec::new();
        for (report, agent, made) in made {
            match made {
                // Its shard was given away meanwhile.
                Ok(Made::Agent(made)) if !self.shards.is_held(made.agent.shard().number()) => {}
                Ok(Made::Agent(made)) => self.take_agent(*made),
                Ok(Made::Modules(agent, made)) => {
                    // A check's state is the database's to tell: its change has not been read yet.
                    if self.roster.add_modules(agent, made) {
                        self.reader.agents(vec![agent]);
                    }
                }
                // Deleted, and its change has not been read yet: the file makes it anew.
                Err(error) if error.is_absence() => agent.into_iter().for_each(|id| self.forget_agent(id)),
                Err(error) => refused.push((report, error)),
            }
        }
        self.lacking.end(refused);
        Ok(())
    }

    /// Reports whose agents and modules stand now come before those that wait.
    pub(super) fn take_back(&mut self) {
        if self.reports.is_first_pinned() {
            return;
        }
        let Some((reports, refused)) = self.lacking.back() else { return };
        for report in reports.into_iter().rev() {
            match refused.iter().find(|(key, _)| *key == report.key.own) {
                // It came twice, and was set aside just now.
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
        // Some may have been recorded since they were asked for.
        self.reports.asked = 0;
    }
}
