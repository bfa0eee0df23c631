//! PURE: The options of a module's graph. All of them are encoded in the URL, so that a view can be shared.

use elpis_api::time::TimeInput;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_console_core::ui::{View, ellipsize};
use elpis_monitor::graph::MAX_WINDOW_S;
use elpis_monitor::time::{Unit, offset_at, parse_duration_in};
use jiff::civil::DateTime;
use jiff::tz::{Disambiguation, TimeZone};
use serde::Deserialize;
use std::collections::BTreeSet;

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
/// Maximum length of the module picker's entry, in characters.
const MAX_SEARCH_LEN: usize = 200;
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
    thresholds: Option<String>,
    unknown: Option<String>,
    /// The default for both `events` and `alerts`.
    marks: Option<String>,
    events: Option<String>,
    alerts: Option<String>,
    p95: Option<String>,
    before: Option<String>,
    live: Option<String>,
    /// Comma-separated IDs of the added modules.
    with: Option<String>,
    /// One more module to add: its ID, or words of its name and its agent's alias.
    add: Option<String>,
}

/// A part of the graph that can be switched on and off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Overlay {
    Thresholds,
    Unknown,
    Events,
    Alerts,
    /// The level that the value did not exceed for 95 % of the time.
    Percentile,
    /// An earlier period with the same weekdays.
    Earlier,
    LiveRefresh,
}

/// Each overlay with its query parameter, and whether it is on by default.
pub(super) const OVERLAYS: [(Overlay, &str, bool); 7] = [
    (Overlay::Thresholds, "thresholds", true),
    (Overlay::Unknown, "unknown", true),
    (Overlay::Events, "events", true),
    (Overlay::Alerts, "alerts", true),
    (Overlay::Percentile, "p95", false),
    (Overlay::Earlier, "before", false),
    (Overlay::LiveRefresh, "live", true),
];

/// The validated graph options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GraphOptions {
    pub(super) span: (i64, i64),
    /// Length of the time range in seconds, if the range ends now.
    pub(super) length: Option<i64>,
    overlays: BTreeSet<Overlay>,
    pub(super) added_modules: Vec<u32>,
    /// The entry of the module picker; empty if there is none.
    pub(super) module_to_add: String,
    /// The viewer's time zone, in which times are entered and shown.
    pub(super) zone: TimeZone,
    /// The submitted start and end with the reason why they were rejected. The default range is shown instead.
    pub(super) rejected_range: Option<(String, String, String)>,
}

impl GraphQuery {
    /// Returns the query for a saved graph, which has its own modules and a default range of `range_s` seconds.
    pub(crate) fn for_saved_graph(self, range_s: u32) -> GraphQuery {
        let span = self.span.or_else(|| Some(range_s.to_string()));
        GraphQuery { span, with: None, add: None, ..self }
    }

    pub(super) fn to_options(&self, clock: &ClusterClock) -> Result<GraphOptions, ApiError> {
        let (span, length) = self.time_range(clock)?;
        let mut with: Vec<u32> = Vec::new();
        for id in self.with.iter().flat_map(|ids| ids.split(',')).map(str::trim).filter(|id| !id.is_empty()) {
            let id = id.parse().map_err(|_| {
                let id = ellipsize(id, 60);
                ApiError::bad_request(format!("{id:?} is not a module ID; separate multiple IDs with commas"))
            })?;
            if !with.contains(&id) {
                with.push(id);
            }
            if with.len() > MAX_ADDED_MODULES {
                return Err(ApiError::bad_request(format!(
                    "These modules are too many for one graph; at most {MAX_ADDED_MODULES} can be added"
                )));
            }
        }
        let is_on = |(overlay, _, default): &(Overlay, &str, bool)| {
            self.switch(*overlay).map_or(*default, |value| value == "on")
        };
        Ok(GraphOptions {
            span,
            length,
            overlays: OVERLAYS.into_iter().filter(is_on).map(|(overlay, ..)| overlay).collect(),
            added_modules: with,
            module_to_add: self
                .add
                .as_deref()
                .unwrap_or_default()
                .trim()
                .chars()
                .take(MAX_SEARCH_LEN)
                .collect(),
            zone: clock.zone.clone(),
            rejected_range: None,
        })
    }

    /// Returns the options in the viewer's time zone. An invalid range from the date inputs is not an error, so that the
    /// page can show the reason next to them.
    pub(crate) fn to_page_options(&self, view: &View) -> Result<GraphOptions, ApiError> {
        let clock = ClusterClock { now: view.now, zone: view.zone.clone() };
        let (from, to) = (self.from.clone().unwrap_or_default(), self.to.clone().unwrap_or_default());
        match self.time_range(&clock) {
            Err(error)
                if parse_date_input(&from).is_some()
                    && (to.is_empty() || parse_date_input(&to).is_some()) =>
            {
                let options = GraphQuery { from: None, to: None, ..self.clone() }.to_options(&clock)?;
                Ok(GraphOptions { rejected_range: Some((from, to, error.message)), ..options })
            }
            _ => self.to_options(&clock),
        }
    }

    fn switch(&self, overlay: Overlay) -> Option<&String> {
        match overlay {
            Overlay::Thresholds => self.thresholds.as_ref(),
            Overlay::Unknown => self.unknown.as_ref(),
            Overlay::Events => self.events.as_ref().or(self.marks.as_ref()),
            Overlay::Alerts => self.alerts.as_ref().or(self.marks.as_ref()),
            Overlay::Percentile => self.p95.as_ref(),
            Overlay::Earlier => self.before.as_ref(),
            Overlay::LiveRefresh => self.live.as_ref(),
        }
    }

    fn time_range(&self, clock: &ClusterClock) -> Result<((i64, i64), Option<i64>), ApiError> {
        let now = clock.now;
        // A date input cannot say which occurrence of a repeated hour is meant, so the range includes both.
        let input = |param: &Option<String>, choice| {
            let text = param.clone().unwrap_or_default();
            let time = parse_date_input(&text)
                .and_then(|time| clock.zone.to_ambiguous_timestamp(time).disambiguate(choice).ok());
            TimeInput(time.map_or(text, |time| time.to_string()))
        };
        let (from, to) = (input(&self.from, Disambiguation::Earlier), input(&self.to, Disambiguation::Later));
        match clock.parse_range(&from, &to)? {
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

/// Parses the value of a browser's input for a date and a time.
fn parse_date_input(text: &str) -> Option<DateTime> {
    DateTime::strptime("%Y-%m-%dT%H:%M", text).ok()
}

impl GraphOptions {
    pub(super) fn shows(&self, overlay: Overlay) -> bool {
        self.overlays.contains(&overlay)
    }

    pub(super) fn toggled(&self, overlay: Overlay) -> GraphOptions {
        GraphOptions { overlays: &self.overlays ^ &BTreeSet::from([overlay]), ..self.clone() }
    }

    pub(super) fn with_modules(&self, added_modules: Vec<u32>) -> GraphOptions {
        GraphOptions { added_modules, ..self.clone() }
    }

    /// Returns the query parameters other than the time range, omitting those with default values.
    pub(super) fn overlay_params(&self) -> Vec<(&'static str, String)> {
        let changed = OVERLAYS.into_iter().filter(|(overlay, _, default)| self.shows(*overlay) != *default);
        let mut params: Vec<_> =
            changed.map(|(_, name, default)| (name, if default { "off" } else { "on" }.to_owned())).collect();
        let ids: Vec<String> = self.added_modules.iter().map(u32::to_string).collect();
        params.extend((!ids.is_empty()).then(|| ("with", ids.join(","))));
        params
    }

    pub(super) fn time_params(&self) -> Vec<(&'static str, String)> {
        match self.length {
            Some(length) => vec![("span", length.to_string())],
            None => vec![("from", self.span.0.to_string()), ("to", self.span.1.to_string())],
        }
    }

    /// Returns the query string, including the leading `?`.
    pub(crate) fn query_string(&self) -> String {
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

    /// Returns how many seconds earlier the comparison period starts, at the same time of day.
    pub(super) fn comparison_shift_s(&self) -> i64 {
        let (from, weeks_s) = (self.span.0, self.comparison_weeks() * WEEK_S);
        weeks_s + offset_at(&self.zone, from - weeks_s) - offset_at(&self.zone, from)
    }

    /// Returns the auto-refresh interval in seconds, or 0 for a fixed time range or if live refresh is off.
    pub(crate) fn refresh_s(&self) -> u32 {
        match self.length.filter(|_| self.shows(Overlay::LiveRefresh)) {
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
        let pairs = query.split('&').filter_map(|part| part.split_once('='));
        let params: GraphQuery = serde_json::from_value(pairs.collect()).unwrap();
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
            (
                "from=1000&to=2000&p95=on&before=on&marks=off",
                "?from=1000&to=2000&events=off&alerts=off&p95=on&before=on",
            ),
            ("from=1970-01-01T01:10&to=1970-01-01T01:00Z", "?from=600&to=3600"),
            ("from=1799999000&to=", "?from=1799999000&to=1800000000"),
            ("with=3,4,3&live=off&thresholds=off", "?span=21600&thresholds=off&live=off&with=3,4"),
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
            ("with=1,2,3,4,5,6,7,8,9", "at most 8"),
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
