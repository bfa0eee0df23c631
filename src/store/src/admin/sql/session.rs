//! The settings that a client can choose for its connection, or for one statement. Performs no I/O.

/// A change to one of the [`SessionSettings`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// A time zone that needs no escaping.
    TimeZone(String),
    /// The most rows that a `SELECT` without `LIMIT` returns; `None` = all.
    RowLimit(Option<u64>),
    /// A time limit in seconds; `None` = the configured one.
    TimeLimit(Option<u32>),
}

/// What a client has chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionSettings {
    pub(super) time_zone: Option<String>,
    pub(super) row_limit: Option<u64>,
    pub(super) time_limit_s: Option<u32>,
}

impl SessionSettings {
    /// Returns the settings after these assignments.
    #[must_use]
    pub fn with(&self, assignments: &[Assignment]) -> SessionSettings {
        let mut settings = self.clone();
        for assignment in assignments {
            match assignment {
                Assignment::TimeZone(zone) => settings.time_zone = Some(zone.clone()),
                Assignment::RowLimit(rows) => settings.row_limit = *rows,
                Assignment::TimeLimit(seconds) => settings.time_limit_s = *seconds,
            }
        }
        settings
    }
}
