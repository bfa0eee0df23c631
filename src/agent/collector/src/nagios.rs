//! Interprets the exit code of a Nagios-style plugin.

use crate::report::Status;
pub(crate) use elpis_text::nagios::{Output, parse};

/// Returns the status for an exit code, and the code's conventional name. A report cannot set the status
/// "unknown", and a check that could not run must not look healthy, so exit code 3 is a warning for a text
/// module. A numeric module gets no value, which the server shows as unknown.
pub(crate) fn status(exit_code: i32) -> Option<(Status, &'static str)> {
    match exit_code {
        0 => Some((Status::Normal, "OK")),
        1 => Some((Status::Warning, "WARNING")),
        2 => Some((Status::Critical, "CRITICAL")),
        3 => Some((Status::Warning, "UNKNOWN")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exit_code_zero_is_healthy() {
        for code in -1..=255 {
            assert_eq!(matches!(status(code), Some((Status::Normal, _))), code == 0);
        }
    }
}
