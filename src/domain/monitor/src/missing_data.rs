//! Why a module lacks data, or part of it (docs/reference/monitoring.md, "Missing data").
//!
//! Every source describes a gap with a [`MissingData`], and every decision about a gap depends on it. It is stored and
//! transmitted as the start of the module's remark, which earlier versions display unchanged. Only this module knows
//! those words.

pub mod absence;
pub mod dismissal;
mod inherited;

pub use inherited::InheritedGaps;

use crate::{ModuleState, Status};

/// The reason why a module has no current value, or why its value does not cover all that was asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum MissingData {
    /// The source still reports, but not this module. A series has this reason only if it had an open problem.
    NoLongerReported,
    /// A check has never had a value.
    NoFirstValue,
    /// A job's run was due while its call could not be received.
    Interrupted,
    /// A selection of a check matches nothing.
    NoSeries,
    /// Values were left out because of a limit.
    LimitReached,
    /// Values were left out because they contradict each other or cannot be read.
    Discarded,
    /// The target often fails, but not when a second node repeats the check.
    Unreliable,
    /// A series was normal when it vanished, or its problem was dismissed. It is deleted unless it returns.
    Retired,
    /// A short-lived series, such as a container's, has ended. It is deleted unless it returns.
    Removed,
    /// A series exists, but does not meet its rule's condition, so it has no problem. It is deleted unless it does again.
    Unmet,
    /// The check that feeds the module fails, and is the problem.
    SourceFailed,
    /// The value is undefined in this interval, such as a ratio without requests.
    Undefined,
    /// The last value was copied from another system.
    Imported,
    /// Another module of the agent is critical, and is the problem.
    SafeMode,
    /// A user has dismissed the problem of a module that is no series.
    Dismissed,
    /// No poller of the check's site is connected, which is the problem.
    SiteUnreachable,
}

impl MissingData {
    /// All reasons.
    pub const ALL: [MissingData; 16] = [
        MissingData::NoLongerReported,
        MissingData::NoFirstValue,
        MissingData::Interrupted,
        MissingData::NoSeries,
        MissingData::LimitReached,
        MissingData::Discarded,
        MissingData::Unreliable,
        MissingData::Retired,
        MissingData::Removed,
        MissingData::Unmet,
        MissingData::SourceFailed,
        MissingData::Undefined,
        MissingData::Imported,
        MissingData::SafeMode,
        MissingData::Dismissed,
        MissingData::SiteUnreachable,
    ];

    /// Returns the reason's name in JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            MissingData::NoLongerReported => "no_longer_reported",
            MissingData::NoFirstValue => "no_first_value",
            MissingData::Interrupted => "interrupted",
            MissingData::NoSeries => "no_series",
            MissingData::LimitReached => "limit_reached",
            MissingData::Discarded => "discarded",
            MissingData::Unreliable => "unreliable",
            MissingData::Retired => "retired",
            MissingData::Removed => "removed",
            MissingData::Unmet => "unmet",
            MissingData::SourceFailed => "source_failed",
            MissingData::Undefined => "undefined",
            MissingData::Imported => "imported",
            MissingData::SafeMode => "safe_mode",
            MissingData::Dismissed => "dismissed",
            MissingData::SiteUnreachable => "site_unreachable",
        }
    }

    /// Returns the start of the remark. Stored remarks are read by it, so it must never change.
    pub const fn label(self) -> &'static str {
        match self {
            MissingData::NoLongerReported => "No longer reported",
            MissingData::NoFirstValue => "No first value",
            MissingData::Interrupted => "Monitoring was interrupted",
            MissingData::NoSeries => "No matching series",
            MissingData::LimitReached => "Limit reached",
            MissingData::Discarded => "Values discarded",
            MissingData::Unreliable => "Unreliable target",
            MissingData::Retired => "Retired: no check collects this series any more",
            MissingData::Removed => "Removed: this short-lived series has ended",
            MissingData::Unmet => "No value: the series does not meet the condition of its rule",
            MissingData::SourceFailed => {
                "Not measured: the check that collects this series fails or is disabled"
            }
            MissingData::Undefined => {
                "Not measured: the value is undefined in this interval, for example without requests"
            }
            MissingData::Imported => "Last value imported from Pandora FMS; Elpis has received none yet",
            MissingData::SafeMode => "paused by safe mode",
            MissingData::Dismissed => "Not measured: its problem was dismissed",
            MissingData::SiteUnreachable => "Site unreachable",
        }
    }

    /// Returns the remark that records this reason with its particulars.
    pub fn remark(self, detail: &str) -> String {
        format!("{}: {detail}", self.label())
    }

    /// Returns the reason that a remark records.
    pub fn from_remark(remark: &str) -> Option<MissingData> {
        if remark.is_empty() {
            return None;
        }
        MissingData::ALL.into_iter().find(|reason| {
            remark.strip_prefix(reason.label()).is_some_and(|rest| {
                rest.is_empty() || rest.starts_with(": ") || *reason == MissingData::SafeMode
            })
        })
    }

    /// Returns the least severe status of a module with this reason, if the reason is a problem of its own. The other
    /// reasons are harmless, or another module reports their cause.
    pub fn problem_status(self) -> Option<Status> {
        use MissingData::*;
        match self {
            NoLongerReported | NoFirstValue | Interrupted => Some(Status::Unknown),
            NoSeries | LimitReached | Discarded | Unreliable => Some(Status::Warning),
            Retired | Removed | Unmet | SourceFailed | Undefined | Imported | SafeMode | Dismissed
            | SiteUnreachable => None,
        }
    }
}

impl ModuleState {
    /// Returns why the module lacks data, if that is known. A module that has merely timed out has no reason.
    pub fn missing_data(&self) -> Option<MissingData> {
        MissingData::from_remark(&self.last_error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_is_read_back_from_its_remark() {
        for reason in MissingData::ALL {
            assert_eq!(MissingData::from_remark(reason.label()), Some(reason));
            assert_eq!(MissingData::from_remark(&reason.remark("why")), Some(reason));
        }
        assert_eq!(MissingData::from_remark("Limit reached on port 3"), None);
        assert_eq!(MissingData::from_remark(""), None);
    }

    #[test]
    fn reads_released_remarks() {
        for (remark, reason) in [
            ("Retired: no check collects this series any more", MissingData::Retired),
            ("paused by safe mode while 'ping' is critical", MissingData::SafeMode),
            ("Last value imported from Pandora FMS; Elpis has received none yet", MissingData::Imported),
        ] {
            assert_eq!(MissingData::from_remark(remark), Some(reason));
        }
    }
}
