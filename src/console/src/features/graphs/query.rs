//! PURE: The options of a module's graph. All of them are encoded in the URL, so that a view can be shared.

use crate::http::error::ApiError;
use crate::http::time_input::ClusterClock;
use elpis_api::time::TimeInput;
use elpis_monitor::graph::MAX_WINDOW_S;
use elpis_monitor::time::{Unit, parse_duration_in};
use jiff::tz::TimeZone;
use serde::Deserialize;

/// Preset time ranges that end now: length in seconds, and label.
pub(super) const PRESET_RANGES: [(i64, &str); 8] = [
    (3600, "1 h"),
    (6 * 3600, "6 h"),
    (86_400, "24 h"),
    (7 * 86_400, "7 d"),
    (30 * 86_400, "30 d"),
    (90 * 86_400, "90 d"),
    (365 * 86_400, "1 y"),
    (5 * 365 * 86_400, "5 y"),
];
const RANGE_HINT: &str = "Choose 1 h, 6 h, 24 h, 7 d, 30 d, 90 d, 1 y or 5 y, or specify a start and an end";
const MIN_RANGE_S: u32 = 60;
const WEEK_S: i64 = 7 * 86_400;
/// Maximum number of modules that can be added to a graph.
pub(super) const MAX_ADDED_MODULES: usize = 8;

/// The graph's query parameters, not yet validated.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct GraphQuery {
    /// Length of a time range that ends now.
    span: Option<String>,
    /// Start of the time range, such as Unix seconds or the value of a browser's date field:
    /// `2026-12-24T03:10`.
    from: Option<String>,
    to: Option<String>,
    marks: Option<String>,
    p95: Option<String>,
    before: Option<String>,
    /// Comma-separated IDs of the added modules.
    with: Option<String>,
    /// ID of one more module to add.
    add: Option<String>,
}

/// The validated graph options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GraphOptions {
    pub(super) span: (i64, i64),
    /// Length of the time range in seconds, if the range ends now.
    pub(crate) length: Option<i64>,
    /// Whether to show event and alert markers.
    pub(super) show_events: bool,
    /// Whether to show the 95th percentile: the level that the value did not exceed for 95 % of the time.
    pub(super) p95: bool,
    /// Whether to overlay an earlier period with the same weekdays.
    pub(super) compare_earlier: bool,
    pub(super) added_modules: Vec<u32>,
    /// The cluster's time zone, in which the range is entered.
    pub(super) zone: TimeZone,
}

impl GraphQuery {
    pub(crate) fn to_options(&self, clock: &ClusterClock) -> Result<GraphOptions, ApiError> {
        let (span, length) = self.time_range(clock)?;
        let listed = self.with.iter().chain(&self.add).flat_map(|ids| ids.split(','));
        let mut with: Vec<u32> = Vec::new();
        for id in listed.map(str::trim).filter(|id| !id.is_empty()) {
            let id = id.parse().map_err(|_| {
                ApiError::bad_request(format!("{id:?} is not a module ID; separate multiple IDs with commas"))
            })?;
            if !with.contains(&id) {
                with.push(id);
            }
        }
        if with.len() > MAX_ADDED_MODULES {
            return Err(ApiError::bad_request(format!(
                "{} modules are too many for one graph; at most {MAX_ADDED_MODULES} can be added",
                with.len()
            )));
        }
        let is_enabled =
            |param: &Option<String>, default_value: &str| param.as_deref().unwrap_or(default_value) == "on";
        let (marks, p95, before) =
            (is_enabled(&self.marks, "on"), is_enabled(&self.p95, "off"), is_enabled(&self.before, "off"));
        Ok(GraphOptions {
            span,
            length,
            show_events: marks,
            p95,
            compare_earlier: before,
            added_modules: with,
            zone: clock.zone.clone(),
        })
    }

    fn time_range(&self, clock: &ClusterClock) -> Result<((i64, i64), Option<i64>), ApiError> {
        let (now, input) = (clock.now, |param: &Option<String>| TimeInput(param.clone().unwrap_or_default()));
        match clock.parse_range(&input(&self.from), &input(&self.to))? {
            (None, None) => {}
            (Some(from), to) => {
                let to = to.unwrap_or(now);
                if from < 0 || to <= from || to - from > MAX_WINDOW_S {
                    return Err(ApiError::bad_request(format!(
                        "Invalid time range: the start must be before the end, and the range can span \
                         at most five years. {RANGE_HINT}."
                    )));
                }
                return Ok(((from, to), None));
            }
            _ => return Err(ApiError::bad_request(format!("Invalid time range. {RANGE_HINT}."))),
        }
        let span = match self.span.as_deref() {
            None => 6 * 3600,
            Some(param) => {
                let range = MIN_RANGE_S..=u32::try_from(MAX_WINDOW_S).unwrap_or(u32::MAX);
                let span = parse_duration_in(param, Unit::Seconds, range);
                i64::from(span.map_err(|why| {
                    ApiError::bad_request(format!("Invalid time range: {why}. {RANGE_HINT}."))
                })?)
            }
        };
        Ok(((now - span, now), Some(span)))
    }
}

impl GraphOptions {
    /// Returns the query parameters other than the time range, omitting those with default values.
    pub(super) fn overlay_params(&self) -> Vec<(&'static str, String)> {
        let mut params = Vec::new();
        let mut push_if =
            |is_enabled: bool, name, value: String| params.extend(is_enabled.then_some((name, value)));
        push_if(!self.show_events, "marks", "off".to_owned());
        push_if(self.p95, "p95", "on".to_owned());
        push_if(self.compare_earlier, "before", "on".to_owned());
        let ids: Vec<String> = self.added_modules.iter().map(u32::to_string).collect();
        push_if(!ids.is_empty(), "with", ids.join(","));
        params
    }

    pub(super) fn time_params(&self) -> Vec<(&'static str, String)> {
        match self.length {
            Some(length) => vec![("span", length.to_string())],
            None => vec![("from", self.span.0.to_string()), ("to", self.span.1.to_string())],
        }
    }

    /// Returns the query string, including the leading `?`.
    pub(super) fn query_string(&self) -> String {
        let parts = self.time_params().into_iter().chain(self.overlay_params());
        let parts: Vec<String> = parts.map(|(name, value)| format!("{name}={value}")).collect();
        format!("?{}", parts.join("&"))
    }

    /// Returns the same options with a time range of `length` seconds that ends now.
    pub(super) fn with_length(&self, length: i64) -> GraphOptions {
        GraphOptions { length: Some(length), ..self.clone() }
    }

    /// Returns how many weeks earlier the comparison period is. It has the same weekdays and does not overlap
    /// this time range.
    pub(super) fn comparison_weeks(&self) -> i64 {
        (self.span.1 - self.span.0 + WEEK_S - 1) / WEEK_S
    }

    /// Returns the auto-refresh interval in seconds, or 0 for a fixed time range.
    pub(crate) fn refresh_s(&self) -> u32 {
        match self.length {
            None => 0,
            Some(length) if length <= 86_400 => 5,
            Some(length) if length <= 30 * 86_400 => 60,
            Some(_) => 600,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    fn parse_query(query: &str) -> Result<GraphOptions, String> {
        let mut params = GraphQuery::default();
        for (name, value) in query.split('&').filter_map(|part| part.split_once('=')) {
            let field = match name {
                "span" => &mut params.span,
                "from" => &mut params.from,
                "to" => &mut params.to,
                "marks" => &mut params.marks,
                "p95" => &mut params.p95,
                "before" => &mut params.before,
                "with" => &mut params.with,
                _ => &mut params.add,
            };
            *field = Some(value.to_owned());
        }
        params
            .to_options(&ClusterClock { now: NOW, zone: TimeZone::fixed(jiff::tz::offset(1)) })
            .map_err(|error| error.message)
    }

    #[test]
    fn options_round_trip_through_query_string() {
        for (query, canonical) in [
            ("", "?span=21600"),
            ("span=3600&marks=on", "?span=3600"),
            ("span=2 hours", "?span=7200"),
            ("from=1000&to=2000&p95=on&before=on&marks=off", "?from=1000&to=2000&marks=off&p95=on&before=on"),
            ("from=1970-01-01T01:10&to=1970-01-01T01:00Z", "?from=600&to=3600"),
            ("from=1799999000&to=", "?from=1799999000&to=1800000000"),
            ("with=3,4,3&add=5", "?span=21600&with=3,4,5"),
        ] {
            let options = parse_query(query).unwrap();
            assert_eq!(options.query_string(), canonical, "{query}");
            assert_eq!(parse_query(options.query_string().trim_start_matches('?')).unwrap(), options);
        }
    }

    #[test]
    fn rejects_invalid_options_with_helpful_message() {
        for (query, expected) in [
            ("span=abc", "\"abc\" is not a duration"),
            ("span=99999999999", "is too long"),
            ("from=1&to=x", "to: \"x\" is not a time"),
            ("to=5", "Invalid time range"),
            ("from=9&to=9", "before the end"),
            ("from=0&to=1000000000", "at most five years"),
            ("with=3,x", "\"x\" is not a module ID"),
            ("with=1,2,3,4,5,6,7,8&add=9", "at most 8"),
        ] {
            let text = parse_query(query).unwrap_err();
            assert!(text.contains(expected), "{query}: {text}");
        }
    }

    #[test]
    fn comparison_offset_rounds_up_to_whole_weeks() {
        for (span, weeks) in [(3600, 1), (WEEK_S, 1), (30 * 86_400, 5), (365 * 86_400, 53)] {
            assert_eq!(parse_query(&format!("span={span}")).unwrap().comparison_weeks(), weeks);
        }
    }
}
