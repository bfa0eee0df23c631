//! Temporary log level overrides, passed from the node daemon to a process's logger.
//!
//! While an override is active, every line of the stream of lease updates carries it. When it expires, the
//! process reverts to its startup log level, even without the daemon. A process has one logger, so the
//! override is global: [`subscribe`] returns the same value everywhere in the process.

use serde::{Deserialize, Serialize};
use std::sync::LazyLock;
use tokio::sync::watch;

use crate::boottime_ms;

/// Maximum length of the directives, in bytes.
pub const MAX_DIRECTIVES_BYTES: usize = 500;
/// Maximum duration of an override, in seconds.
pub const MAX_DURATION_S: u64 = 24 * 3600;
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Log directives that apply until a deadline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOverride {
    /// Directives accepted by [`validate`].
    pub directives: String,
    /// `CLOCK_BOOTTIME` in milliseconds at which the process reverts to its startup log level.
    pub until_boot_ms: i64,
}

impl LogOverride {
    /// Returns the remaining time in milliseconds, or 0 if the override has expired.
    pub fn ms_left(&self) -> u64 {
        u64::try_from(self.until_boot_ms.saturating_sub(boottime_ms())).unwrap_or(0)
    }
}

static OVERRIDE: LazyLock<watch::Sender<Option<LogOverride>>> = LazyLock::new(watch::Sender::default);

/// Subscribes to this process's override; `None` means the startup log level.
pub fn subscribe() -> watch::Receiver<Option<LogOverride>> {
    OVERRIDE.subscribe()
}

/// Sets or clears this process's override.
pub fn set_override(log_override: Option<LogOverride>) {
    OVERRIDE.send_if_modified(|current| {
        let changed = *current != log_override;
        *current = log_override;
        changed
    });
}

/// Validates comma-separated directives of the form `LEVEL` or `TARGET=LEVEL`. Unknown levels are rejected,
/// because the log filter would treat a mistyped level as a target and enable all logging for it.
///
/// # Errors
/// If the directives are too long or invalid. The message describes the expected format.
pub fn validate(directives: &str) -> Result<(), String> {
    if directives.len() > MAX_DIRECTIVES_BYTES {
        return Err(format!(
            "log directives must be at most {MAX_DIRECTIVES_BYTES} bytes long, but {} were given",
            directives.len()
        ));
    }
    let levels = LEVELS.join(", ");
    for part in directives.split(',').map(str::trim) {
        let (target, level) =
            part.rsplit_once('=').map_or((None, part), |(target, level)| (Some(target), level));
        let escaped: String = part.chars().take(64).flat_map(char::escape_default).collect();
        if !LEVELS.contains(&level) {
            return Err(format!(
                "{escaped:?} is not a valid log directive; use a level ({levels}) or TARGET=LEVEL, e.g. \
                 debug or elpis_probe=trace,openraft=info"
            ));
        }
        let is_path = |target: &str| {
            !target.is_empty() && target.bytes().all(|b| b.is_ascii_alphanumeric() || b"_:".contains(&b))
        };
        if target.is_some_and(|target| !is_path(target)) {
            return Err(format!(
                "{escaped:?} has an invalid target; use a module path, e.g. elpis_data_server::network"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_mistyped_levels_and_invalid_targets() {
        for good in
            ["debug", "off", "info,elpis_probe=trace", "elpis_data_server::network=debug, openraft=warn"]
        {
            assert_eq!(validate(good), Ok(()), "{good}");
        }
        for bad in
            ["", "noisy", "DEBUG", "elpis_probe", "elpis[x{a=1}]=debug", "=debug", "info,,debug", "a b=info"]
        {
            let why = validate(bad).unwrap_err();
            assert!(
                why.contains("not a valid log directive") || why.contains("invalid target"),
                "{bad}: {why}"
            );
        }
        assert!(validate(&"a=info,".repeat(100)).unwrap_err().contains("at most"));
        assert!(!validate("\u{1b}[2J=info").unwrap_err().contains('\u{1b}'));
    }

    #[test]
    fn override_expires_at_its_deadline() {
        let log_override = |ms| LogOverride { directives: "debug".into(), until_boot_ms: boottime_ms() + ms };
        assert!((1..=60_000).contains(&log_override(60_000).ms_left()));
        assert_eq!((log_override(-1).ms_left(), LogOverride::default().ms_left()), (0, 0));
    }
}
