//! Rolls up module counts into the status of an agent or a group (docs/reference/monitoring.md, "Roll-up").

use crate::{Agent, Module, Status};

/// The number of an agent's modules in each accepted status (`tagent.*_count`). When used as a delta, the
/// counts may be negative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[allow(missing_docs)] // self-explanatory
pub struct StatusCounts {
    pub normal: i64,
    pub critical: i64,
    pub warning: i64,
    pub unknown: i64,
    pub not_init: i64,
    /// Modules with a fired alert that has not been validated.
    pub fired: i64,
}

impl StatusCounts {
    /// Adds `n` modules with this status.
    pub fn add(&mut self, status: Status, n: i64) {
        let field = match status {
            Status::Normal => &mut self.normal,
            Status::Critical => &mut self.critical,
            Status::Warning => &mut self.warning,
            Status::Unknown => &mut self.unknown,
            Status::NotInit => &mut self.not_init,
        };
        *field += n;
    }

    /// Returns the delta for one module's status change.
    pub fn change(from: Status, to: Status) -> StatusCounts {
        let mut counts = StatusCounts::default();
        counts.add(from, -1);
        counts.add(to, 1);
        counts
    }

    /// Adds `other` field by field.
    pub fn merge(&mut self, other: StatusCounts) {
        self.normal += other.normal;
        self.critical += other.critical;
        self.warning += other.warning;
        self.unknown += other.unknown;
        self.not_init += other.not_init;
        self.fired += other.fired;
    }

    /// Returns the total number of modules.
    pub fn total(&self) -> i64 {
        self.normal + self.critical + self.warning + self.unknown + self.not_init
    }

    /// Returns whether all counts are zero.
    pub fn is_zero(&self) -> bool {
        *self == StatusCounts::default()
    }
}

/// The overall status of an agent, a group or a policy, ordered from least to most severe.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum RollupStatus {
    /// No module has had a value yet.
    #[default]
    NotInit,
    /// All modules that have a value are normal.
    Normal,
    /// A module or the whole agent is not reporting.
    Unknown,
    /// A module is in warning.
    Warning,
    /// A module is critical.
    Critical,
    /// An alert has fired and has not been validated.
    AlertFired,
}

impl RollupStatus {
    /// Returns the status name.
    pub fn as_str(self) -> &'static str {
        match self {
            RollupStatus::NotInit => "not_init",
            RollupStatus::Normal => "normal",
            RollupStatus::Unknown => "unknown",
            RollupStatus::Warning => "warning",
            RollupStatus::Critical => "critical",
            RollupStatus::AlertFired => "alert_fired",
        }
    }

    /// Returns the most severe status that has a positive count.
    pub fn from_counts(counts: &StatusCounts) -> RollupStatus {
        [
            (counts.fired, RollupStatus::AlertFired),
            (counts.critical, RollupStatus::Critical),
            (counts.warning, RollupStatus::Warning),
            (counts.unknown, RollupStatus::Unknown),
            (counts.normal, RollupStatus::Normal),
        ]
        .into_iter()
        .find(|(n, _)| *n > 0)
        .map_or(RollupStatus::NotInit, |(_, status)| status)
    }

    /// Returns an agent's status from its counts, or unknown if it has synchronous modules and has not
    /// reported for more than twice its interval. A fired alert takes precedence.
    pub fn for_agent(counts: &StatusCounts, agent: &Agent, has_synchronous: bool, now: i64) -> RollupStatus {
        let is_overdue = agent.last_contact + 2 * i64::from(agent.interval_s) < now;
        match RollupStatus::from_counts(counts) {
            RollupStatus::AlertFired => RollupStatus::AlertFired,
            _ if has_synchronous && is_overdue && agent.last_contact != 0 => RollupStatus::Unknown,
            status => status,
        }
    }

    /// Returns a group's status: the most severe of its agents' statuses.
    pub fn for_group(agents: impl IntoIterator<Item = RollupStatus>) -> RollupStatus {
        agents.into_iter().max().unwrap_or_default()
    }
}

impl Module {
    /// Returns whether the module reports at regular intervals, and so counts towards detecting that its
    /// agent has stopped reporting.
    pub fn is_synchronous(&self) -> bool {
        !self.module_type.is_async() && self.module_type != crate::ModuleType::KEEP_ALIVE
    }
}
