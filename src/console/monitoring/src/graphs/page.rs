//! A module's history: the graph with its overlays, the table of values, and the export links.

use super::chart::{Chart, Marker};
use super::comparison::{Comparison, Placement};
use super::query::{GraphOptions, GraphQuery, Overlay};
use super::{controls, service};
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::query::Query;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_console_core::lookup;
use elpis_console_core::lookup::parse_module_path;
use elpis_console_core::ui::{ErrorPage, View, ellipsize};
use elpis_monitor::Module;
use elpis_monitor::format::format_number;
use elpis_monitor::graph::{Point, Window};
use elpis_monitor::time::zone_name;
use elpis_reports::graphs::axis::AxisUnit;
use elpis_reports::graphs::series::{Series, first_value_at, threshold_range};
use elpis_reports::labels::{format_in_zone, module_label};
use elpis_reports::value::format_with_unit;
use elpis_store::{ModuleEvent, ModuleHistory, ModuleRow, ScopedStore};
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum number of event markers; more could not be distinguished in the graph.
const MAX_EVENT_MARKERS: u32 = 100;
/// The zone's abbreviation distinguishes the two occurrences of a repeated hour.
const TABLE_TIME_FORMAT: &str = "%Y-%m-%d %H:%M:%S %Z";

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
    comparison: Comparison,
    marks: Vec<Marker>,
    /// Whether older events than those in `marks` may exist within the range.
    has_more_events: bool,
    /// The first module with its agent, if this is a saved graph. Its modules are then not part of the URL.
    saved_label: Option<String>,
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
        mut options: GraphOptions,
        now: i64,
    ) -> Result<ModuleGraph, ErrorPage> {
        let (module, span, points) = (&row.module, options.span, store.graph_points().await?);
        let window = |span| Window::new(span, now, points).map_err(ApiError::bad_request);
        let mut history = store.module_history(module, window(span)?).await?;
        service::end_unknown_at(&mut history, now);
        let (mut lines, mut history_unavailable) =
            (vec![Series::new("", module, &history)], history.history_unavailable);
        if options.shows(Overlay::Earlier) {
            let shift_s = options.comparison_shift_s();
            let earlier = match span.0 >= shift_s {
                true => store.module_history(module, window((span.0 - shift_s, span.1 - shift_s))?).await?,
                false => ModuleHistory::default(),
            };
            history_unavailable |= earlier.history_unavailable;
            let mut line = Series::new("before", module, &earlier);
            for point in &mut line.points {
                (point.from, point.to) = (point.from + shift_s, point.to + shift_s);
            }
            lines.push(line);
        }
        let comparison = Comparison::load(store, module, &mut options).await?;
        let added_rows: Vec<&ModuleRow> = comparison.drawn().map(|added| &added.row).collect();
        let added_histories = store.module_histories(&added_rows, window(span)?).await?;
        history.truncated |= added_histories.iter().any(|added| added.truncated);
        for (added, history) in comparison.drawn().zip(added_histories) {
            history_unavailable |= history.history_unavailable;
            let is_on_right_axis = added.placement == Placement::RightAxis;
            lines.push(Series { is_on_right_axis, ..Series::new(&added.class, &added.row.module, &history) });
        }
        let (events, events_unavailable) =
            match options.shows(Overlay::Events) || options.shows(Overlay::Alerts) {
                true => store.module_events(module.id, span, MAX_EVENT_MARKERS).await?,
                false => (Vec::new(), false),
            };
        let has_more_events = events.len() == MAX_EVENT_MARKERS as usize;
        let is_shown =
            |mark: &Marker| options.shows(if mark.is_alert { Overlay::Alerts } else { Overlay::Events });
        let marks = events.into_iter().map(mark).filter(is_shown).collect();
        Ok(ModuleGraph {
            module: module.clone(),
            options,
            points,
            history,
            history_unavailable: history_unavailable || events_unavailable,
            lines,
            comparison,
            marks,
            has_more_events,
            saved_label: None,
        })
    }

    /// Loads a saved graph, whose modules must be numeric. Thresholds, events and the table of values refer to `first`.
    pub(crate) async fn load_saved(
        store: &ScopedStore,
        first: &ModuleRow,
        others: &[&ModuleRow],
        options: GraphOptions,
        now: i64,
    ) -> Result<ModuleGraph, ErrorPage> {
        let with_others = options.with_modules(others.iter().map(|row| row.module.id.0).collect());
        let graph = Box::pin(ModuleGraph::load(store, first, with_others, now)).await?;
        let saved_label = Some(module_label(&first.module.name, &first.agent_alias));
        Ok(ModuleGraph { options, saved_label, ..graph })
    }

    pub(crate) fn options(&self) -> &GraphOptions {
        &self.options
    }

    fn format_time(&self, at: i64, format: &str) -> String {
        format_in_zone(at, &self.options.zone, format)
    }

    fn describe_range(&self) -> String {
        let [from, to] = <[i64; 2]>::from(self.options.span).map(|at| self.format_time(at, "%Y-%m-%d %H:%M"));
        format!("{from} to {to} {}", zone_name(&self.options.zone))
    }

    fn title(&self) -> String {
        format!("{} from {}", ellipsize(&self.module.name, 200), self.describe_range())
    }

    fn chart<'a>(&'a self, title: &'a str) -> Chart<'a> {
        let (module, options) = (&self.module, &self.options);
        let range =
            |threshold| threshold_range(module, threshold).filter(|_| options.shows(Overlay::Thresholds));
        Chart {
            lines: &self.lines,
            span: options.span,
            zone: &options.zone,
            unit: AxisUnit::of(module),
            right_unit: self.comparison.right_unit.clone(),
            unknown: if options.shows(Overlay::Unknown) { &self.history.unknown } else { &[] },
            first_value_at: first_value_at(module, &self.history, options.span.0),
            warning: range(&module.warning),
            critical: range(&module.critical),
            p95: self.history.graph.p95.filter(|_| options.shows(Overlay::Percentile)),
            is_p95_estimated: self.history.is_downsampled,
            marks: &self.marks,
            title,
            is_small: false,
        }
    }

    /// Returns the CSS class and the text of each legend entry.
    fn legend(&self, chart: &Chart<'_>) -> Vec<(String, String)> {
        let unit_suffix = |module: &Module| match module.unit.as_str() {
            "" => String::new(),
            unit => format!(" ({})", ellipsize(unit, 20)),
        };
        let mut legend = Vec::new();
        let mut add_entry = |class: &str, text: &str| {
            let is_empty = self.lines.iter().any(|line| line.class == class && line.points.is_empty());
            legend.push((
                class.to_owned(),
                format!("{text}{}", if is_empty { ": no data in this time range" } else { "" }),
            ));
        };
        let name = self.saved_label.clone().unwrap_or_else(|| ellipsize(&self.module.name, 80));
        if self.module.is_text() {
            add_entry("", "value changes per interval");
        } else if chart.unit == AxisUnit::Boolean {
            add_entry("", &format!("{name} (down if it failed at least once in the interval)"));
        } else {
            let is_named = !self.comparison.added.is_empty() || self.saved_label.is_some();
            let name = if is_named { name.as_str() } else { "avg" };
            add_entry("", &format!("{name}{}", unit_suffix(&self.module)));
            add_entry("band", "min to max");
        }
        if self.options.shows(Overlay::Earlier) {
            add_entry(
                "before",
                &format!(
                    "{} earlier",
                    elpis_console_core::ui::count_of(self.options.comparison_weeks(), "week")
                ),
            );
        }
        for added in self.comparison.drawn() {
            let axis = if added.placement == Placement::RightAxis { ", right axis" } else { "" };
            add_entry(&added.class, &format!("{}{}{axis}", added.label(), unit_suffix(&added.row.module)));
        }
        if let Some(p95) = chart.p95 {
            let unit = ellipsize(&self.module.unit, 20);
            let remark =
                if chart.is_p95_estimated { " (estimate from downsampled data, likely too low)" } else { "" };
            add_entry("p95", &format!("95th percentile: {}{remark}", format_with_unit(p95, &unit)));
        }
        if !chart.unknown.is_empty() {
            add_entry("unknown band", "unknown");
        }
        if let Some(first) = chart.first_value_at {
            let time = self.format_time(first, "%Y-%m-%d %H:%M");
            add_entry(
                "missing",
                &format!("first value at {time}; no earlier data in this range or the 48 hours before it"),
            );
        }
        legend
    }

    pub(crate) fn render(&self, view: &View) -> Markup {
        let title = self.title();
        let chart = self.chart(&title);
        let is_empty = self.lines.iter().all(|line| line.points.is_empty()) && chart.unknown.is_empty();
        let ((from, to), id) = (self.options.span, self.module.id);
        let csv = format!("/api/v1/modules/{id}/data?from={from}&to={to}&points={}&format=csv", self.points);
        let added = || self.comparison.added.iter().map(|added| added.row.module.id);
        let svg_query = self.options.with_modules(added().map(|id| id.0).collect()).query_string();
        let all_modules: Vec<_> = std::iter::once(id).chain(added()).collect();
        let is_editable = !self.module.is_text() && self.saved_label.is_none();
        html! {
            header { h2 { "Graph" } (controls::preset_ranges(&self.options, i64::MAX, &[])) }
            @if self.history_unavailable { div.pad { (controls::history_unavailable_notice()) } }
            @for notice in self.comparison.notices() { div.pad { p.note { (notice) } } }
            @if is_empty {
                div.empty { strong { "No data in this time range" } "Select another time range, or wait for the first sample." }
            } @else {
                figure.pad { (chart.draw()) div.read aria-hidden="true" {}
                figcaption.keys {
                    @for (class, text) in self.legend(&chart) { span { (swatch(&class)) (text) } }
                    @if chart.warning.is_some() { span { i.warning {} "warning" } }
                    @if chart.critical.is_some() { span { i.critical {} "critical" } }
                    @if self.marks.iter().any(|mark| !mark.is_alert) { span { "▼ event" } }
                    @if self.marks.iter().any(|mark| mark.is_alert) { span { "◆ alert" } }
                    span { (self.describe_range()) }
                    @if self.history.truncated { span.stale { "too many samples: the end of the time range is missing; select a shorter range" } }
                } }
            }
            div.pad.tools {
                (controls::overlay_switches(&self.options))
                span.end.tools {
                    a href=(csv) download={"module-" (id) ".csv"} { "Save as CSV" }
                    a href={"/modules/" (id) "/graph.svg" (svg_query)} download={"module-" (id) ".svg"} { "Save as SVG" }
                    @if is_editable { (super::controls::save_link(view, &all_modules, to - from)) }
                }
            }
            @if is_editable { (self.comparison.render(&self.options)) }
            @if let Some(label) = self.saved_label.as_ref().filter(|_| all_modules.len() > 1) {
                p.pad.muted { "Overlays, the data table and the CSV file refer to " (label) "." }
            }
            (controls::range_form(&self.options, &[]))
            @if !self.marks.is_empty() { (self.event_table()) }
            @if self.lines.first().is_some_and(|line| !line.points.is_empty()) { (self.value_table()) }
        }
    }

    fn event_table(&self) -> Markup {
        html! { details #happened { summary { "Events (" (self.marks.len()) @if self.has_more_events { " most recent" } ")" }
            div.scroll { table {
                thead { tr { th { "Time" } th { "Event" } } }
                tbody { @for mark in &self.marks { tr data-mark=(mark.at) {
                    td.nowrap { (self.format_time(mark.at, TABLE_TIME_FORMAT)) }
                    td.text { @if mark.is_alert { "Alert: " } (ellipsize(&mark.text, 300)) }
                } } }
            } }
        } }
    }

    fn value_table(&self) -> Markup {
        html! { details #value-table { summary { "Data table" } div.scroll { table #values {
            thead { tr { th { "From" } th.num { "Min" } th.num { "Avg" } th.num { "Max" } } }
            tbody { @for point in self.lines.iter().take(1).flat_map(|line| line.points.iter().rev()) { (self.value_row(point)) } }
        } } } }
    }

    fn value_row(&self, point: &Point) -> Markup {
        let (time, unit) = (self.format_time(point.from, TABLE_TIME_FORMAT), &self.module.unit);
        let [min, mean, max] = [point.min, point.mean, point.max].map(format_number);
        html! {
            tr data-at=(point.from) data-until=(point.to)
                data-text={(time) "  " (format_with_unit(point.mean, unit)) @if point.min != point.max { " (" (min) " to " (max) ")" }} {
                td { (time) } td.num { (min) } td.num { (mean) } td.num { (max) }
            }
        }
    }
}

/// Renders a legend swatch in the same line style as its series, so that series can be distinguished without
/// colour.
pub fn swatch(class: &str) -> Markup {
    let is_line = class == "p95" || class == "before" || class.starts_with("with-");
    html! {
        @if is_line { svg aria-hidden="true" { line class=(class) x2="24" y1="4" y2="4" {} } } @else if class != "missing" { i class=(class) {} }
    }
}

/// Serves the graph as an SVG file.
pub(crate) async fn download_svg(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(query): Query<GraphQuery>,
    view: View,
) -> Result<Response, ErrorPage> {
    let (store, id) = (view.caller.store(&app)?, parse_module_path(&id)?);
    let row = lookup::find_module(&store, id).await?;
    let options = query.to_options(&ClusterClock { now: view.now, zone: view.zone.clone() })?;
    let plot = ModuleGraph::load(&store, &row, options, view.now).await?;
    let title = plot.title();
    let chart = plot.chart(&title);
    let name = format!("attachment; filename=\"module-{id}.svg\"");
    let headers = [(CONTENT_TYPE, "image/svg+xml".to_owned()), (CONTENT_DISPOSITION, name)];
    let mut legend = plot.legend(&chart);
    // Any series may be missing old samples, so the notice covers the whole graph.
    let combined = ModuleHistory {
        history_unavailable: plot.history_unavailable,
        truncated: plot.history.truncated,
        ..ModuleHistory::default()
    };
    legend.extend(service::warnings(&combined).map(|text| ("missing".to_owned(), text.to_owned())));
    legend.extend(plot.comparison.notices().map(|text| ("missing".to_owned(), text)));
    Ok((headers, chart.to_svg_file(&legend)).into_response())
}
