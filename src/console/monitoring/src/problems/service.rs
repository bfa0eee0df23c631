//! Logic for current problems that the API and the pages share.

use elpis_api::time::TimeInput;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::time_input::{ClusterClock, ParseDuration};
use elpis_monitor::time::{Direction, Unit};

/// Maximum snooze duration, in seconds: ten years.
const MAX_SNOOZE_S: u32 = 3650 * 86_400;

/// Returns the Unix time at which an acknowledgement ends, from `length` or else from `until`; 0 means when
/// the problem is resolved.
pub(crate) fn snooze_end(
    clock: &ClusterClock,
    length: &TimeInput,
    until: &TimeInput,
) -> Result<i64, ApiError> {
    Ok(match length.duration("for", Unit::Seconds, 1..=MAX_SNOOZE_S)? {
        Some(seconds) => clock.now + i64::from(seconds),
        None => clock.parse("until", until, Direction::Future)?.unwrap_or(0),
    })
}
