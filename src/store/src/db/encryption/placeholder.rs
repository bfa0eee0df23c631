//! Keeps the placeholders of unreadable values from being sent or shown. Performs no I/O.

use super::codec::is_unreadable;

/// The text that is shown in place of an unreadable value.
pub const UNREADABLE_LABEL: &str = "(cannot be decrypted)";

/// Checks a value before it is used. `what` names it, as in "the SMTP password".
///
/// # Errors
/// If the value is [unreadable](is_unreadable).
pub fn require_readable(what: &str, value: &str) -> Result<(), String> {
    if is_unreadable(value) {
        return Err(format!("{what} cannot be decrypted; see `elpis secret status`, or enter it again"));
    }
    Ok(())
}

/// Returns a stored channel target or heartbeat URL without its secrets.
pub fn redact_stored_target(target: &str) -> String {
    if is_unreadable(target) {
        UNREADABLE_LABEL.to_owned()
    } else {
        elpis_monitor::channel::redact_target(target)
    }
}
