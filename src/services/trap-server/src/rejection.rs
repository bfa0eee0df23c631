//! The reasons for which a datagram is rejected.

/// Why a datagram was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rejection {
    Malformed,
    NotNotification,
    Community,
    UnknownEngine,
    UnknownUser,
    SecurityLevel,
    Authentication,
    Decryption,
    TimeWindow,
}

impl Rejection {
    /// Returns the name of the reason's counter.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::NotNotification => "not a trap or inform",
            Self::Community => "wrong community",
            Self::UnknownEngine => "wrong engine ID",
            Self::UnknownUser => "unknown user",
            Self::SecurityLevel => "wrong security level",
            Self::Authentication => "authentication failed",
            Self::Decryption => "decryption failed",
            Self::TimeWindow => "outside the time window",
        }
    }
}
