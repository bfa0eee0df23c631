//! A module's history: the graph with its overlays, the table of values, and the export links.

use super::chart::{Chart, Line, Marker, Size};
use super::comparison::Comparison;
use super::query::{GraphOptions, GraphQuery, Overlay};
use super::{controls, picker, service};
use axum::extract::Path;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::query::Query;
use elpis_console_core::http::time_input::ClusterClock;
use elpis_console_core::lookup;
use elpis_console_core::lookup::parse_module_path;
use elpis_console_core::ui::{ErrorPage, View, count_of, ellipsize};
use elpis_i18n::{decimal, html, localize, tr, tr_in};
use elpis_monitor::Module;
use elpis_monitor::format::{format_quantity, plain_number};
use elpis_monitor::graph::{Point, Window};
use elpis_monitor::time::zone_name;
use elpis_reports::graphs::series::Series;
use elpis_reports::labels::{format_in_zone, module_label};
use elpis_store::{ModuleEvent, ModuleHistory, ModuleRow, ScopedStore, event_summary};
use maud::Html;

/// Maximum number of event markers; more could not be distinguished in the graph.
const MAX_EVENT_MARKERS: u32 = 100;
/// The zone's abbreviation distinguishes the two occurrences of a repeated hour.
const TABLE_TIME_FORMAT: &str = "%Y-%m-%d %H:%M:%S %Z";

/// The data shown in a module's graph.
pub(crate) struct ModuleGraph {
    module: Module,
    options: GraphOptions,
    points: u32,
    /// The module's history. Its flags for missing data apply to the whole graph.
    history: ModuleHistory,
    /// The lines are the module, then the added modules, then the module in an earlier period.
    chart: Chart,
    comparison: Comparison,
    /// Whether older events than the marked ones may exist within the range.
    has_more_events: bool,
    /// The ID, and the first module with its agent, if this is a saved graph. Its modules are then not part of the URL.
    saved: Option<(u32, String)>,
}

fn mark(module: &Module, event: &ModuleEvent) -> Marker {
    let class = match event.severity {
        4 | 6 => "critical",
        3 => "warning",
        5 => "unknown",
        _ => "normal",
    };
    let is_alert = event.event_type.starts_with("alert_");
    // The text of a status change ends with the bare value.
    let stored = event.text.strip_suffix(')').and_then(|text| text.rsplit('(').next());
    let value = stored.filter(|data| data.parse::<f64>().is_ok()).map(|data| module.display_value(data));
    let text = ellipsize(&event_summary(&event.text, &value.unwrap_or_default(), ""), 300);
    Marker { at: event.at, class, is_alert, text }
}

impl ModuleGraph {
    pub(crate) async fn load(
        store: &ScopedStore,
        row: &ModuleRow,
        mut options: GraphOptions,
        now: i64,
    ) -> Result<ModuleGraph, ErrorPage> {
        let (module, span, points) = (&row.module, options.range.span, store.graph_points().await?);
        let window = |span| Window::new(span, now, points).map_err(ApiError::bad_request);
        let mut history = store.module_history(module, window(span)?).await?;
        let comparison = Comparison::load(store, module, &mut options).await?;
        let added_rows: Vec<&ModuleRow> = comparison.drawn().map(|added| &added.row).collect();
        let mut others = store.module_histories(&added_rows, window(span)?).await?;
        let mut chart = Chart::of_modules(
            [(row, &history)].into_iter().chain(added_rows.into_iter().zip(&others)),
            &options.range,
        );
        chart.has_band = true;
        chart.show_states_of(row, &history);
        options.apply_to(&mut chart);
        if options.shows(Overlay::Percentile) && !chart.has_state_bars() {
            let remark = if history.is_downsampled { tr(" (estimate)") } else { "" };
            let label = |p95| format!("p95: {}{remark}", format_quantity(p95, &ellipsize(&module.unit, 20)));
            chart.p95 = history.graph.p95.map(|p95| (p95, label(p95)));
        }
        if options.shows(Overlay::Earlier) {
            let shift_s = options.comparison_shift_s();
            let earlier = match span.0 >= shift_s {
                true => store.module_history(module, window((span.0 - shift_s, span.1 - shift_s))?).await?,
                false => ModuleHistory::default(),
            };
            let mut series = Series::new(module, &earlier);
            for point in &mut series.points {
                (point.from, point.to) = (point.from + shift_s, point.to + shift_s);
            }
            let label = tr!("{} earlier", count_of(options.comparison_weeks(), "week"));
            chart.push(Line::new(module, series, label, "before".to_owned()));
            others.push(earlier);
        }
        let (events, events_unavailable) =
            match options.shows(Overlay::Events) || options.shows(Overlay::Alerts) {
                true => store.module_events(module.id, span, MAX_EVENT_MARKERS).await?,
                false => (Vec::new(), false),
            };
        let has_more_events = events.len() == MAX_EVENT_MARKERS as usize;
        let is_shown =
            |mark: &Marker| options.shows(if mark.is_alert { Overlay::Alerts } else { Overlay::Events });
        chart.marks = events.iter().map(|event| mark(module, event)).filter(is_shown).collect();
        history.truncated |= others.iter().any(|other| other.truncated);
        history.is_damaged |= others.iter().any(|other| other.is_damaged);
        history.is_discarded |= others.iter().any(|other| other.is_discarded);
        history.history_unavailable |=
            events_unavailable || others.iter().any(|other| other.history_unavailable);
        Ok(ModuleGraph {
            module: module.clone(),
            options,
            points,
            history,
            chart,
            comparison,
            has_more_events,
            saved: None,
        })
    }

    /// Loads a saved graph, whose modules must be numeric. Thresholds, events and the table of values refer to `first`.
    pub(crate) async fn load_saved(
        store: &ScopedStore,
        id: u32,
        first: &ModuleRow,
        others: &[&ModuleRow],
        options: GraphOptions,
        now: i64,
    ) -> Result<ModuleGraph, ErrorPage> {
        let with_others = options.with_modules(others.iter().map(|row| row.module.id.0).collect());
        let graph = Box::pin(ModuleGraph::load(store, first, with_others, now)).await?;
        let saved = Some((id, module_label(&first.module.name, &first.agent_alias)));
        Ok(ModuleGraph { options, saved, ..graph })
    }

    pub(crate) fn options(&self) -> &GraphOptions {
        &self.options
    }

    fn format_time(&self, at: i64, format: &str) -> String {
        format_in_zone(at, &self.options.range.zone, format)
    }

    fn describe_range(&self) -> String {
        let [from, to] =
            <[i64; 2]>::from(self.options.range.span).map(|at| self.format_time(at, "%Y-%m-%d %H:%M"));
        tr!("{from} to {to} {}", zone_name(&self.options.range.zone))
    }

    fn title(&self) -> String {
        tr!(
            "{module} from {range}",
            module = ellipsize(&self.module.name, 200),
            range = self.describe_range()
        )
    }

    /// Returns the explanations below the legend.
    fn notes(&self) -> Vec<String> {
        let chart = &self.chart;
        let is_aggregated = self.own_points().iter().any(|point| point.min != point.max);
        let notes = [
            (self.module.is_text(), tr("Value changes per interval")),
            (
                is_aggregated && chart.has_state_bars(),
                tr("An interval is down if it has at least one failure"),
            ),
            (is_aggregated && !chart.has_state_bars(), tr("Line: average; band: minimum to maximum")),
            (chart.marks.iter().any(|mark| !mark.is_alert), tr("▼ event")),
            (chart.marks.iter().any(|mark| mark.is_alert), tr("◆ alert")),
        ];
        let mut notes = Vec::from_iter(notes.into_iter().filter(|note| note.0).map(|note| note.1.to_owned()));
        if let Some((p95, _)) = chart.p95 {
            let remark = if self.history.is_downsampled {
                tr(" (estimate from downsampled data, likely too low)")
            } else {
                ""
            };
            notes.push(tr!(
                "95th percentile: {}{remark}",
                format_quantity(p95, &ellipsize(&self.module.unit, 20))
            ));
        }
        if let Some(first) = chart.first_value_at {
            let time = self.format_time(first, "%Y-%m-%d %H:%M");
            notes.push(tr!("First value at {time}; no earlier data in this range or the 48 hours before it"));
        }
        notes
    }

    fn own_points(&self) -> &[Point] {
        self.chart.lines.first().map(|line| line.series.points.as_slice()).unwrap_or_default()
    }

    pub(crate) fn render(&self, view: &View) -> Html {
        let ((from, to), id) = (self.options.range.span, self.module.id);
        let csv = format!("/api/v1/modules/{id}/data?from={from}&to={to}&points={}&format=csv", self.points);
        let added = || self.comparison.added.iter().map(|added| added.row.module.id);
        let svg_query = self.options.with_modules(added().map(|id| id.0).collect()).query_string();
        let all_modules: Vec<_> = std::iter::once(id).chain(added()).collect();
        let is_editable = !self.module.is_text() && self.saved.is_none();
        html! {
            header { h2 { "Graph" } (picker::render(&self.options.range, &self.options.overlay_params())) }
            @if self.history.history_unavailable { div.pad { (controls::history_unavailable_notice()) } }
            @if self.history.is_damaged { div.pad { (controls::damage_notice()) } }
            @if self.history.is_discarded { div.pad { (controls::discard_notice()) } }
            @for notice in self.comparison.notices() { div.pad { p.note { (notice) } } }
            @if self.chart.is_empty() {
                div.empty { strong { "No data in this time range" } "Select another time range, or wait for the first sample." }
            } @else {
                figure.pad { (self.chart.render(Size::Large)) figcaption.keys {
                    @for note in self.notes() { span { (note) } }
                    @if self.history.truncated { span.stale { "too many samples: the end of the time range is missing; select a shorter range" } }
                } }
            }
            div.pad.tools {
                (controls::overlay_switches(&self.options, self.chart.has_state_bars()))
                span.graph-exports {
                    a href=(csv) download={"module-" (id) ".csv"} { "Save as CSV" }
                    a href={"/modules/" (id) "/graph.svg" (svg_query)} download={"module-" (id) ".svg"} { "Save as SVG" }
                    @if is_editable { (controls::save_link(view, &all_modules, to - from)) }
                    @if let Some(url) = controls::add_to_dashboard_url(view, self.saved.as_ref().map(|(id, _)| *id), &all_modules).filter(|_| !self.module.is_text()) {
                        a href=(url) data-dialog { "Add to dashboard…" }
                    }
                }
            }
            @if is_editable { (self.comparison.render(&self.options)) }
            @if let Some((_, label)) = self.saved.as_ref().filter(|_| all_modules.len() > 1) {
                p.pad.muted { "Overlays, the data table and the CSV file refer to " (label) "." }
            }
            @if !self.chart.marks.is_empty() { (self.event_table()) }
            @if !self.own_points().is_empty() { (self.value_table()) }
        }
    }

    fn event_table(&self) -> Html {
        html! { details #happened { summary { @let count = self.chart.marks.len(); @if self.has_more_events { "Events (" (count) " most recent)" } @else { "Events (" (count) ")" } }
            div.scroll { table {
                thead { tr { th { "Time" } th { "Event" } } }
                tbody { @for mark in &self.chart.marks { tr {
                    td.nowrap { (self.format_time(mark.at, TABLE_TIME_FORMAT)) }
                    td.text { @if mark.is_alert && !mark.text.to_lowercase().contains(&tr("Alert").to_lowercase()) { "Alert: " } (mark.text) }
                } } }
            } }
        } }
    }

    fn value_table(&self) -> Html {
        html! { details #value-table { summary { "Data table" } div.scroll { table #values {
            thead { tr { th { (tr_in("time range", "From")) } th.num { "Min" } th.num { "Avg" } th.num { "Max" } } }
            tbody { @for point in self.own_points().iter().rev() { (self.value_row(point)) } }
        } } } }
    }

    fn value_row(&self, point: &Point) -> Html {
        html! { tr data-at=(point.from) {
            td { (self.format_time(point.from, TABLE_TIME_FORMAT)) }
            @for value in [point.min, point.mean, point.max] { td.num { (decimal(plain_number(value))) } }
        } }
    }
}

/// Serves the graph as an SVG file.
pub(crate) async fn download_svg(
    Path(id): Path<String>,
    Query(query): Query<GraphQuery>,
    view: View,
) -> Result<Response, ErrorPage> {
    let (store, id) = (view.store()?, parse_module_path(&id)?);
    let row = lookup::find_module(&store, id).await?;
    let options = query.to_options(&ClusterClock { now: view.now, zone: view.zone.clone() })?;
    let plot = ModuleGraph::load(&store, &row, options, view.now).await?;
    let name = format!("attachment; filename=\"module-{id}.svg\"");
    let headers = [(CONTENT_TYPE, "image/svg+xml".to_owned()), (CONTENT_DISPOSITION, name)];
    let mut notes = plot.notes();
    notes.extend(service::warnings(&plot.history).map(localize));
    notes.extend(plot.comparison.notices());
    Ok((headers, plot.chart.to_svg_file(&plot.title(), notes)).into_response())
}
