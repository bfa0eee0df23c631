//! Names and times as reports and pages show them.

use elpis_monitor::format::ellipsize;
use jiff::tz::TimeZone;

/// Returns the label of an agent group. The default group is named "Unknown", as in Pandora FMS, which would
/// read like the status.
pub fn group_label(name: &str) -> &str {
    if name == "Unknown" { "Ungrouped" } else { name }
}

/// Formats a Unix time in a time zone, with a `strftime` format.
pub fn format_in_zone(at: i64, zone: &TimeZone, format: &str) -> String {
    jiff::Timestamp::from_second(at)
        .map_or_else(|_| "?".to_owned(), |time| time.to_zoned(zone.clone()).strftime(format).to_string())
}

/// Names a module with its agent.
pub fn module_label(module: &str, agent: &str) -> String {
    format!("{} on {}", ellipsize(module, 60), ellipsize(agent, 60))
}

/// Formats a number of seconds in one or two units.
pub fn format_span(seconds: i64) -> String {
    let s = seconds.max(0);
    match s {
        0..60 => format!("{s} s"),
        60..3600 => format!("{} min", s / 60),
        3600..86_400 => format!("{} h {:02} min", s / 3600, s % 3600 / 60),
        86_400..864_000 => format!("{} d {} h", s / 86_400, s % 86_400 / 3600),
        _ => format!("{} d", s / 86_400),
    }
}
