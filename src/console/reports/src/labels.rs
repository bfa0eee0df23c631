//! Names and times as reports and pages show them.

use elpis_monitor::format::ellipsize;
pub use elpis_monitor::format::{format_span, group_label};
use jiff::tz::TimeZone;

/// Formats a Unix time in a time zone, with a `strftime` format.
pub fn format_in_zone(at: i64, zone: &TimeZone, format: &str) -> String {
    jiff::Timestamp::from_second(at)
        .map_or_else(|_| "?".to_owned(), |time| time.to_zoned(zone.clone()).strftime(format).to_string())
}

/// Names a module with its agent.
pub fn module_label(module: &str, agent: &str) -> String {
    format!("{} on {}", ellipsize(module, 60), ellipsize(agent, 60))
}
