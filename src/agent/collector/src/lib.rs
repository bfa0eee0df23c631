//! Schedules and runs the software agent's modules, and writes their results as an XML report.
//!
//! Invariants: a report is always well-formed and within the server's limits, whatever a module prints. A slow
//! module delays no other. Every failure is returned in [`Cycle::failures`] and named in the report.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod collector;
mod describe;
mod errors;
mod event_log;
mod execute;
mod header;
mod module_xml;
mod nagios;
mod plugin;
mod pool;
mod report;
mod run_times;
mod saved;
mod schedule;
mod task;
mod xml;

use std::path::PathBuf;

pub use collector::Collector;
pub use describe::describe;

/// Facts about the running agent that do not come from its configuration file.
#[derive(Clone, Debug)]
pub struct Context {
    /// The agent's name, which identifies it to the server.
    pub name: String,
    /// The agent's display name.
    pub alias: Option<String>,
    /// The program's version.
    pub version: String,
    /// The directory that contains `plugins` and `collections`.
    pub home: PathBuf,
    /// The directory for state that survives a restart. With `None`, nothing is read or written.
    pub state_dir: Option<PathBuf>,
}

/// How long a cycle waits for its modules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Waits for a fraction of the cycle period. Later results go into the next report.
    Scheduled,
    /// Waits for every module's result or timeout, and always produces a report.
    Once,
}

/// The result of one cycle.
#[derive(Clone, Debug, Default)]
pub struct Cycle {
    /// The XML report, or `None` if there is nothing to report and no keep-alive report is due.
    pub report: Option<Vec<u8>>,
    /// The number of modules in the report, including "Agent errors".
    pub module_count: usize,
    /// The failures that occurred since the previous cycle.
    pub failures: Vec<ModuleFailure>,
}

/// A module that produced no value, or only some of its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleFailure {
    /// The module's name. A plugin without one is named after its program.
    pub module: String,
    /// What went wrong. It can quote the command's error output, but the agent adds no command line.
    pub reason: String,
}

/// A description of one configured module, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleSummary {
    /// The module's name.
    pub name: String,
    /// Where its value comes from.
    pub source: String,
    /// When it runs.
    pub schedule: String,
    /// Why it may need more privileges than an ordinary user has.
    pub privilege_note: Option<String>,
}
