//! A module's history: the graph with its overlays, the table of values, and the export links.

use super::chart::{Chart, Marker, Series};
use super::query::{GraphOptions, GraphQuery};
use super::{query, service};
use crate::app::App;
use crate::features::modules;
use crate::features::modules::page::parse_module_id;
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::http::time_input::ClusterClock;
use crate::ui::{ErrorPage, View, ellipsize, format_utc};
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_monitor::format::format_number;
use elpis_monitor::graph::{Point, Window};
use elpis_monitor::time::{format_time_range, offset_at, zone_name};
use elpis_monitor::{Module, ModuleId, Threshold, ValueKind};
use elpis_store::{ModuleEvent, ModuleFilter, ModuleHistory, ModuleRow, ScopedStore};
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum number of event markers; more could not be distinguished in the graph.
const MAX_EVENT_MARKERS: u32 = 100;
/// Maximum number of modules of the same agent that are offered for comparison.
const MAX_COMPARABLE_MODULES: u32 = 200;

/// How a module's samples are plotted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PlotKind {
    Numeric,
    /// A point is 0 if any sample in its bucket is 0.
    Boolean,
    /// The number of stored value changes per bucket.
    Changes,
}

impl PlotKind {
    fn for_module(module: &Module) -> PlotKind {
        match module.module_type.kind() {
            _ if module.is_text() => PlotKind::Changes,
            ValueKind::Boolean => PlotKind::Boolean,
            _ => PlotKind::Numeric,
        }
    }
}

/// The data shown in a module's graph.
pub(crate) struct ModuleGraph {
    module: Module,
    options: GraphOptions,
    points: u32,
    history: ModuleHistory,
    /// Whether the graph needs the history database and cannot reach it.
    history_unavailable: bool,
    /// The plotted series: the module, then the same module in an earlier period, then the added modules.
    lines: Vec<Series>,
    added_modules: Vec<ModuleRow>,
    marks: Vec<Marker>,
    /// Other modules of the same agent that can be added to the graph.
    comparable: Vec<ModuleRow>,
}

fn line(class: &str, history: &ModuleHistory) -> Series {
    Series { class: class.to_owned(), points: history.graph.points().to_vec(), last: history.graph.last }
}

fn mark(event: ModuleEvent) -> Marker {
    let class = match event.severity {
        4 | 6 => "critical",
        3 => "warning",
        5 => "unknown",
        _ => "normal",
    };
    let is_alert = event.event_type.starts_with("alert_");
    Marker { at: event.at, class, is_alert, text: event.text }
}

impl ModuleGraph {
    pub(crate) async fn load(
        store: &ScopedStore,
        row: &ModuleRow,
        options: GraphOptions,
        now: i64,
    ) -> Result<ModuleGraph, ErrorPage> {
        let points = store.graph_points().await?;
        let window = |span| Window::new(span, now, points).map_err(ApiError::bad_request);
        let history = store.module_history(&row.module, window(options.span)?).await?;
        let (mut lines, mut history_unavailable) = (vec![line("", &history)], history.history_unavailable);
        if options.compare_earlier {
            let shift_s = options.comparison_weeks() * 7 * 86_400;
            let (from, to) = options.span;
            let mut line = Series { class: "before".to_owned(), points: Vec::new(), last: None };
            if from >= shift_s {
                let history =
                    store.module_history(&row.module, window((from - shift_s, to - shift_s))?).await?;
                history_unavailable |= history.history_unavailable;
                let shift_forward = |p: &Point| Point { from: p.from + shift_s, to: p.to + shift_s, ..*p };
                (line.points, line.last) =
                    (history.graph.points().iter().map(shift_forward).collect(), history.graph.last);
            }
            lines.push(line);
        }
        let mut added_modules = Vec::new();
        for id in options.added_modules.iter().filter(|id| **id != row.module.id.0) {
            let other = modules::service::find_by_id(store, ModuleId(*id)).await?;
            if let Some(text) = [row, &other].into_iter().find(|one| one.module.is_text()) {
                return Err(ApiError::bad_request(format!(
                    "{} is a text module, and only numeric modules can share a graph. Remove {id} from \
                     the URL",
                    text.module.name
                ))
                .into());
            }
            let history = store.module_history(&other.module, window(options.span)?).await?;
            history_unavailable |= history.history_unavailable;
            added_modules.push(other);
            lines.push(line(&format!("with-{}", added_modules.len()), &history));
        }
        let marks = match options.show_events {
            true => {
                let (events, is_unavailable) =
                    store.module_events(row.module.id, options.span, MAX_EVENT_MARKERS).await?;
                history_unavailable |= is_unavailable;
                events.into_iter().map(mark).collect()
            }
            false => Vec::new(),
        };
        let agent_filter = ModuleFilter {
            agent: Some(row.module.agent),
            limit: MAX_COMPARABLE_MODULES,
            ..ModuleFilter::default()
        };
        let mut comparable =
            if row.module.is_text() { Vec::new() } else { store.modules(&agent_filter).await? };
        comparable.retain(|one| {
            one.module.id != row.module.id
                && !one.module.is_text()
                && !options.added_modules.contains(&one.module.id.0)
        });
        Ok(ModuleGraph {
            module: row.module.clone(),
            options,
            points,
            history,
            history_unavailable,
            lines,
            added_modules,
            marks,
            comparable,
        })
    }

    fn title(&self) -> String {
        let (from, to) = self.options.span;
        let time = |at| format_utc(at, "%Y-%m-%d %H:%M");
        format!("{} from {} to {} UTC", ellipsize(&self.module.name, 200), time(from), time(to))
    }

    fn picture<'a>(&'a self, title: &'a str) -> Chart<'a> {
        let plot_kind = PlotKind::for_module(&self.module);
        Chart {
            lines: &self.lines,
            span: self.options.span,
            unknown: &self.history.unknown,
            warning: threshold_range(&self.module.warning).filter(|_| plot_kind == PlotKind::Numeric),
            critical: threshold_range(&self.module.critical).filter(|_| plot_kind == PlotKind::Numeric),
            boolean: plot_kind == PlotKind::Boolean && self.added_modules.is_empty(),
            p95: self.history.graph.p95.filter(|_| self.options.p95),
            marks: &self.marks,
            title,
        }
    }

    /// Returns the CSS class and the text of each legend entry.
    fn legend(&self, picture: &Chart<'_>) -> Vec<(String, String)> {
        let unit_suffix = |module: &Module| match module.unit.as_str() {
            "" => String::new(),
            unit => format!(" ({})", ellipsize(unit, 20)),
        };
        let no_data_suffix = |line: usize| match self.lines.get(line) {
            Some(line) if line.points.is_empty() => ": no data in this time range",
            _ => "",
        };
        let mut legend = Vec::new();
        let mut add_entry = |class: &str, text: &str| legend.push((class.to_owned(), text.to_owned()));
        match PlotKind::for_module(&self.module) {
            PlotKind::Changes => add_entry("", "value changes per interval"),
            PlotKind::Boolean if picture.boolean => {
                add_entry("", "1 = OK, 0 = failed at least once in the interval");
            }
            _ => {
                let name = if self.added_modules.is_empty() { "avg" } else { &self.module.name };
                add_entry("", &format!("{}{}", ellipsize(name, 80), unit_suffix(&self.module)));
                add_entry("band", "min to max");
            }
        }
        if self.options.compare_earlier {
            match self.options.comparison_weeks() {
                1 => add_entry("before", &format!("1 week earlier{}", no_data_suffix(1))),
                weeks => add_entry("before", &format!("{weeks} weeks earlier{}", no_data_suffix(1))),
            }
        }
        for (n, other) in self.added_modules.iter().enumerate() {
            let name = ellipsize(&format!("{} on {}", other.module.name, other.agent_alias), 120);
            let no_data_suffix = no_data_suffix(n + 1 + usize::from(self.options.compare_earlier));
            add_entry(
                &format!("with-{}", n + 1),
                &format!("{name}{}{no_data_suffix}", unit_suffix(&other.module)),
            );
        }
        if let Some(p95) = picture.p95 {
            let unit = ellipsize(&self.module.unit, 20);
            add_entry("p95", format!("95th percentile: {}\u{a0}{unit}", format_number(p95)).trim_end());
        }
        if !self.history.unknown.is_empty() {
            add_entry("unknown band", "unknown");
        }
        legend
    }

    pub(crate) fn render(&self) -> Markup {
        let (from, to) = self.options.span;
        let title = self.title();
        let picture = self.picture(&title);
        let is_empty = self.lines.iter().all(|line| line.points.is_empty());
        html! {
            header { h2 { "Graph" } nav.spans.end aria-label="Time range" { @for (seconds, label) in query::PRESET_RANGES {
                a href=(self.options.with_length(seconds).query_string())
                    aria-current=[(self.options.length == Some(seconds)).then_some("true")] { (label) }
            } } }
            @if self.history_unavailable { div.pad { p.note role="status" { strong { "The history database is unreachable. " } "Older samples or events are missing until it is available again." } } }
            @if is_empty {
                div.empty { strong { "No data in this time range" } "Select another time range, or wait for the first sample." }
            } @else {
                figure.pad { (picture.draw()) div.read aria-hidden="true" {}
                figcaption.keys {
                    @for (class, text) in self.legend(&picture) { span { (swatch(&class)) (text) } }
                    @if picture.warning.is_some() { span { i.warning {} "warning" } }
                    @if picture.critical.is_some() { span { i.critical {} "critical" } }
                    @if self.marks.iter().any(|mark| !mark.is_alert) { span { "▼ event" } }
                    @if self.marks.iter().any(|mark| mark.is_alert) { span { "◆ alert" } }
                    span { (format_utc(from, "%Y-%m-%d %H:%M")) " to " (format_utc(to, "%Y-%m-%d %H:%M")) " UTC" }
                    @if zone_name(&self.options.zone) != "UTC" { span { (format_time_range(from, to, to, &self.options.zone)) } }
                    @if self.history.truncated { span.stale { "too many samples: the end of the time range is missing; select a shorter range" } }
                } }
            }
            (self.overlay_controls())
            @if !self.marks.is_empty() { (self.event_table()) }
            @if !is_empty { (self.value_table()) }
            (self.range_and_module_forms())
        }
    }

    /// Renders the overlay toggles and the export links.
    fn overlay_controls(&self) -> Markup {
        let options = &self.options;
        let before = match options.comparison_weeks() {
            1 => "Previous week".to_owned(),
            weeks => format!("{weeks} weeks earlier"),
        };
        let overlays = [
            (
                "Events",
                options.show_events,
                GraphOptions { show_events: !options.show_events, ..options.clone() },
            ),
            ("95th percentile", options.p95, GraphOptions { p95: !options.p95, ..options.clone() }),
            (
                before.as_str(),
                options.compare_earlier,
                GraphOptions { compare_earlier: !options.compare_earlier, ..options.clone() },
            ),
        ];
        // Omit the comparison for ranges over a year: few installations retain enough data, such as two
        // five-year periods.
        let is_long = options.comparison_weeks() > 53 && !options.compare_earlier;
        let visible = overlays.iter().take(if is_long { 2 } else { 3 });
        let ((from, to), id) = (options.span, self.module.id);
        let csv = format!("/api/v1/modules/{id}/data?from={from}&to={to}&points={}&format=csv", self.points);
        html! {
            div.pad.tools {
                nav.spans aria-label="Graph overlays" { @for (label, is_on, other) in visible {
                    a href=(other.query_string()) aria-current=[is_on.then_some("true")] { (label) }
                } }
                span.end.tools {
                    a href=(csv) download={"module-" (id) ".csv"} { "Save as CSV" }
                    a href={"/modules/" (id) "/graph.svg" (options.query_string())} download={"module-" (id) ".svg"} { "Save as SVG" }
                }
            }
        }
    }

    fn event_table(&self) -> Markup {
        html! { details #happened { summary { "Events (" (self.marks.len()) @if self.marks.len() == MAX_EVENT_MARKERS as usize { " most recent" } ")" }
            div.scroll { table {
                thead { tr { th { "Time (UTC)" } th { "Event" } } }
                tbody { @for mark in &self.marks { tr data-mark=(mark.at) {
                    td.nowrap { (format_utc(mark.at, "%Y-%m-%d %H:%M:%S")) }
                    td.text { @if mark.is_alert { "Alert: " } (ellipsize(&mark.text, 300)) }
                } } }
            } }
        } }
    }

    fn value_table(&self) -> Markup {
        let unit = &self.module.unit;
        let points = self.history.graph.points();
        html! { details #value-table { summary { "Data table" } div.scroll { table #values {
            thead { tr { th { "From (UTC)" } th.num { "Min" } th.num { "Avg" } th.num { "Max" } } }
            tbody { @for point in points.iter().rev() { (value_row(point, unit)) } }
        } } } }
    }

    /// Renders the forms for a custom time range and for adding modules to the graph.
    fn range_and_module_forms(&self) -> Markup {
        let options = &self.options;
        let hidden = |parts: Vec<(&str, String)>| {
            html! { @for (name, value) in parts { input type="hidden" name=(name) value=(value); } }
        };
        let field = |at| format_utc(at + offset_at(&options.zone, at), "%Y-%m-%dT%H:%M");
        html! { details #other-time { summary { "Set a time range or compare modules" }
            form.pad.tools method="get" {
                (hidden(options.overlay_params()))
                label for="past-from" { "From" } input #past-from type="datetime-local" name="from" value=(field(options.span.0)) required;
                label for="past-to" { "to" } input #past-to type="datetime-local" name="to" value=(field(options.span.1));
                span.muted { (zone_name(&options.zone)) }
                button.button { "Apply time range" }
            }
            @if !self.added_modules.is_empty() { div.pad.tools {
                @for other in &self.added_modules {
                    @let remaining = options.added_modules.iter().copied().filter(|id| *id != other.module.id.0).collect();
                    a.button.quiet href=(GraphOptions { added_modules: remaining, ..options.clone() }.query_string()) { "Remove " (ellipsize(&other.module.name, 40)) }
                }
            } }
            @if !self.comparable.is_empty() && options.added_modules.len() < query::MAX_ADDED_MODULES {
                form.pad.tools method="get" {
                    (hidden(options.time_params())) (hidden(options.overlay_params()))
                    label for="past-add" { "Another module of this agent" }
                    select #past-add name="add" { @for one in &self.comparable {
                        option value=(one.module.id) { (ellipsize(&one.module.name, 80)) }
                    } }
                    button.button { "Add to graph" }
                }
            }
        } }
    }
}

/// Renders a legend swatch in the same line style as its series, so that series can be distinguished without
/// colour.
fn swatch(class: &str) -> Markup {
    let is_line = class == "p95" || class == "before" || class.starts_with("with-");
    html! {
        @if is_line { svg aria-hidden="true" { line class=(class) x2="24" y1="4" y2="4" {} } } @else { i class=(class) {} }
    }
}

/// Serves the graph as an SVG file.
pub(crate) async fn download_svg(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(query): Query<GraphQuery>,
    view: View,
) -> Result<Response, ErrorPage> {
    let (store, id) = (view.caller.store(&app)?, parse_module_id(&id)?);
    let row = modules::service::find_by_id(&store, id).await?;
    let options = query.to_options(&ClusterClock::read(&store, view.now).await?)?;
    let plot = ModuleGraph::load(&store, &row, options, view.now).await?;
    let title = plot.title();
    let picture = plot.picture(&title);
    let name = format!("attachment; filename=\"module-{id}.svg\"");
    let headers = [(CONTENT_TYPE, "image/svg+xml".to_owned()), (CONTENT_DISPOSITION, name)];
    let mut legend = plot.legend(&picture);
    // Any series may be missing old samples, so the notice covers the whole graph.
    let combined = ModuleHistory {
        history_unavailable: plot.history_unavailable,
        truncated: plot.history.truncated,
        ..ModuleHistory::default()
    };
    legend.extend(service::warnings(&combined).map(|text| ("missing".to_owned(), text.to_owned())));
    Ok((headers, picture.to_svg_file(&legend)).into_response())
}

fn value_row(point: &Point, unit: &str) -> Markup {
    let time = format_utc(point.from, "%Y-%m-%d %H:%M:%S");
    let mean = format_number(point.mean);
    let text = match point.min == point.max {
        true => format!("{time}  {mean} {unit}"),
        false => {
            format!("{time}  {mean} {unit} ({} to {})", format_number(point.min), format_number(point.max))
        }
    };
    html! {
        tr data-at=(point.from) data-text=(text) {
            td { (time) } td.num { (format_number(point.min)) } td.num { (mean) } td.num { (format_number(point.max)) }
        }
    }
}

/// Returns the value range to shade for a threshold; `None` if the threshold is off or is not a single
/// absolute range.
fn threshold_range(threshold: &Threshold) -> Option<(f64, f64)> {
    if threshold.percentage || threshold.min == threshold.max {
        return None;
    }
    match (threshold.inverse, threshold.max > threshold.min) {
        (false, true) => Some((threshold.min, threshold.max)),
        (false, false) => Some((threshold.min, f64::INFINITY)),
        (true, false) => Some((f64::NEG_INFINITY, threshold.min)),
        (true, true) => None,
    }
}
