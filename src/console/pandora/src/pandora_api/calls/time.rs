//! Times as scripts write and read them, in the cluster's time zone.

use elpis_console_core::http::error::ApiError;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

/// Parses a Unix time, or a date with an optional time, such as `20270130T22:00` or `2027/01/30 22:00:00`.
pub(super) fn parse_local(input: &str, zone: &TimeZone) -> Result<i64, ApiError> {
    const DATE_DIGITS: usize = 8;
    let input = input.trim();
    if let Some(time) = input.parse::<u32>().ok().filter(|_| input.len() != DATE_DIGITS) {
        return Ok(time.into());
    }
    let time = input.replace('/', "-").parse::<DateTime>().and_then(|local| zone.to_timestamp(local));
    time.map(Timestamp::as_second).map_err(|_| {
        ApiError::bad_request("A date or time is not valid. Write it like 2027/01/30 and 22:00:00.")
    })
}

pub(super) fn format_local(time: i64, zone: &TimeZone) -> String {
    zone.to_datetime(Timestamp::from_second(time).unwrap_or_default())
        .strftime("%Y-%m-%d %H:%M:%S")
        .to_string()
}
