//! Durations and times on the command line and in tables.

use super::monitor::encoded;
use crate::cli::Scope;
use crate::find::Cluster;
use crate::output;
use anyhow::Result;
use elpis_monitor::time::{Unit, parse_duration_in};
use elpis_node_api::Method;
use jiff::Timestamp;
use std::ops::RangeInclusive;

/// An option parser for a duration that is stored as a whole number of `unit`.
pub(crate) fn duration_in(
    unit: Unit,
    range: RangeInclusive<u32>,
) -> impl Fn(&str) -> Result<u32, String> + Clone {
    move |text| parse_duration_in(text, unit, range.clone())
}

/// An option parser for a duration in seconds.
pub(crate) fn seconds_in(range: RangeInclusive<u32>) -> impl Fn(&str) -> Result<u32, String> + Clone {
    duration_in(Unit::Seconds, range)
}

/// Has the cluster resolve `--from` and `--to` into Unix seconds, because its clock and zone apply rather than the user's.
/// The result is stated on standard error, which leaves the table on standard output as scripts know it.
pub(super) async fn resolve_range(
    cluster: &Cluster,
    scope: &Scope,
    from: Option<String>,
    to: Option<String>,
) -> Result<(Option<i64>, Option<i64>)> {
    if from.is_none() && to.is_none() {
        return Ok((None, None));
    }
    let [from, to] = [from, to].map(|text| encoded(&text.unwrap_or_default()));
    let range = cluster.api(Method::GET, &format!("/api/v1/time?from={from}&to={to}"), None).await?;
    if !scope.json {
        eprintln!("time range: {}", output::cell(&range, "summary"));
    }
    Ok((range["from"].as_i64(), range["to"].as_i64()))
}

/// Unix seconds in UTC, with the zone, so that the text means the same when it is pasted into an option; 0 and less: "never".
pub(crate) fn show(seconds: i64) -> String {
    match Timestamp::from_second(seconds) {
        Ok(time) if seconds > 0 => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        _ => "never".to_owned(),
    }
}

/// Unix milliseconds as UTC.
pub(crate) fn show_ms(ms: i64) -> String {
    show(ms.div_euclid(1_000))
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_monitor::time::{Direction, parse_time};
    use jiff::tz::{TimeZone, offset};

    #[test]
    fn a_printed_time_means_the_same_in_every_zone() {
        assert_eq!((show(0), show(86_400)), ("never".to_owned(), "1970-01-02 00:00:00 UTC".to_owned()));
        assert_eq!(parse_time(&show(86_400), 0, &TimeZone::fixed(offset(9)), Direction::Past), Ok(86_400));
    }
}
