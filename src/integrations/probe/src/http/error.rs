//! Separates failures of the monitored service from those that say nothing about it.

use crate::Failure;

/// The reason why a transaction did not complete.
#[derive(Debug)]
pub(super) enum Error {
    /// The service failed the check. The text starts with the category of the failure.
    Target(String),
    /// A problem of this node or of the settings, which must not be recorded as an outage.
    Local(Failure),
}

impl Error {
    pub(super) fn target(category: &str, reason: impl std::fmt::Display) -> Error {
        Error::Target(format!("{category}: {reason}"))
    }

    pub(super) fn local(reason: impl Into<String>) -> Error {
        Error::Local(Failure::failed(reason))
    }

    /// Names the step that failed, unless it is the only one.
    pub(super) fn in_step(self, index: usize, steps: usize) -> Error {
        let prefixed = |reason: String| format!("step {} of {steps}: {reason}", index + 1);
        match self {
            Error::Target(reason) if steps > 1 => Error::Target(prefixed(reason)),
            Error::Local(Failure::Failed(reason)) if steps > 1 => Error::local(prefixed(reason)),
            error => error,
        }
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        Error::Local(failure)
    }
}
