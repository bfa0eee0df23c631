//! A module's history: the graph with its overlays, the table of values, and the export links.

mod query;

use super::module::module_id;
use super::{Oops, View, short, time_as};
use crate::api;
use crate::api::time_input::ClusterClock;
use crate::app::App;
use crate::error::Refused;
use crate::graph::{Line, Mark, Picture};
use crate::query::Query;
use axum::extract::{Path, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use elpis_monitor::format::number;
use elpis_monitor::graph::{Point, Window};
use elpis_monitor::time::{format_time_range, offset_at, zone_name};
use elpis_monitor::{Kind, Module, ModuleId, Threshold};
use elpis_store::{Happened, ModuleFilter, ModuleRow, Past, Store};
use maud::{Markup, html};
pub(crate) use query::{Asked, Choice};
use std::sync::Arc;

/// Maximum number of event markers; more could not be distinguished in the graph.
const MARKS: u32 = 100;
/// Maximum number of modules of the same agent that are offered for comparison.
const OFFERED: u32 = 200;

/// How a module's samples are plotted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Numbers,
    /// A point is 0 if any sample in its bucket is 0.
    Boolean,
    /// The number of stored value changes per bucket.
    Changes,
}

impl Shape {
    fn of(module: &Module) -> Shape {
        match module.module_type.kind() {
            _ if module.is_text() => Shape::Changes,
            Kind::Boolean => Shape::Boolean,
            _ => Shape::Numbers,
        }
    }
}

/// The data shown in a module's graph.
pub(crate) struct Plot {
    module: Module,
    choice: Choice,
    points: u32,
    past: Past,
    /// Whether the graph needs the history database and cannot reach it.
    away: bool,
    /// The plotted series: the module, then the same module in an earlier period, then the added modules.
    lines: Vec<Line>,
    others: Vec<ModuleRow>,
    marks: Vec<Mark>,
    /// Other modules of the same agent that can be added to the graph.
    offered: Vec<ModuleRow>,
}

fn line(class: &str, past: &Past) -> Line {
    Line { class: class.to_owned(), points: past.graph.points().to_vec(), last: past.graph.last }
}

fn mark(event: Happened) -> Mark {
    let class = match event.severity {
        4 | 6 => "critical",
        3 => "warning",
        5 => "unknown",
        _ => "normal",
    };
    let is_alert = event.event_type.starts_with("alert_");
    Mark { at: event.at, class, is_alert, text: event.text }
}

impl Plot {
    pub(crate) async fn read(store: &Store, row: &ModuleRow, choice: Choice, now: i64) -> Result<Plot, Oops> {
        let reader = store.past();
        let points = store.graph_points().await?;
        let window = |span| Window::new(span, now, points).map_err(Refused::bad);
        let past = reader.past(&row.module, window(choice.span)?).await?;
        let (mut lines, mut away) = (vec![line("", &past)], past.away);
        if choice.before {
            let earlier = choice.weeks_before() * 7 * 86_400;
            let (from, to) = choice.span;
            let mut line = Line { class: "before".to_owned(), points: Vec::new(), last: None };
            if from >= earlier {
                let past = reader.past(&row.module, window((from - earlier, to - earlier))?).await?;
                away |= past.away;
                let later = |p: &Point| Point { from: p.from + earlier, to: p.to + earlier, ..*p };
                (line.points, line.last) = (past.graph.points().iter().map(later).collect(), past.graph.last);
            }
            lines.push(line);
        }
        let mut others = Vec::new();
        for id in choice.with.iter().filter(|id| **id != row.module.id.0) {
            let other = api::modules::by_id(store, ModuleId(*id)).await?;
            if let Some(text) = [row, &other].into_iter().find(|one| one.module.is_text()) {
                return Err(Refused::bad(format!(
                    "{} is a text module, and only numeric modules can share a graph. Remove {id} from \
                     the URL",
                    text.module.name
                ))
                .into());
            }
            let past = reader.past(&other.module, window(choice.span)?).await?;
            away |= past.away;
            others.push(other);
            lines.push(line(&format!("with-{}", others.len()), &past));
        }
        let marks = match choice.marks {
            true => {
                let (happened, is_away) = reader.happened(row.module.id, choice.span, MARKS).await?;
                away |= is_away;
                happened.into_iter().map(mark).collect()
            }
            false => Vec::new(),
        };
        let of_agent =
            ModuleFilter { agent: Some(row.module.agent), limit: OFFERED, ..ModuleFilter::default() };
        let mut offered = if row.module.is_text() { Vec::new() } else { store.modules(&of_agent).await? };
        offered.retain(|one| {
            one.module.id != row.module.id && !one.module.is_text() && !choice.with.contains(&one.module.id.0)
        });
        Ok(Plot { module: row.module.clone(), choice, points, past, away, lines, others, marks, offered })
    }

    fn title(&self) -> String {
        let (from, to) = self.choice.span;
        let time = |at| time_as(at, "%Y-%m-%d %H:%M");
        format!("{} from {} to {} UTC", short(&self.module.name, 200), time(from), time(to))
    }

    fn picture<'a>(&'a self, title: &'a str) -> Picture<'a> {
        let shape = Shape::of(&self.module);
        Picture {
            lines: &self.lines,
            span: self.choice.span,
            unknown: &self.past.unknown,
            warning: range(&self.module.warning).filter(|_| shape == Shape::Numbers),
            critical: range(&self.module.critical).filter(|_| shape == Shape::Numbers),
            boolean: shape == Shape::Boolean && self.others.is_empty(),
            p95: self.past.graph.p95.filter(|_| self.choice.p95),
            marks: &self.marks,
            title,
        }
    }

    /// Returns the CSS class and the text of each legend entry.
    fn keys(&self, picture: &Picture<'_>) -> Vec<(String, String)> {
        let of_unit = |module: &Module| match module.unit.as_str() {
            "" => String::new(),
            unit => format!(" ({})", short(unit, 20)),
        };
        let nothing = |line: usize| match self.lines.get(line) {
            Some(line) if line.points.is_empty() => ": no data in this time range",
            _ => "",
        };
        let mut keys = Vec::new();
        let mut key = |class: &str, text: &str| keys.push((class.to_owned(), text.to_owned()));
        match Shape::of(&self.module) {
            Shape::Changes => key("", "value changes per interval"),
            Shape::Boolean if picture.boolean => key("", "1 = OK, 0 = failed at least once in the interval"),
            _ => {
                let name = if self.others.is_empty() { "avg" } else { &self.module.name };
                key("", &format!("{}{}", short(name, 80), of_unit(&self.module)));
                key("band", "min to max");
            }
        }
        if self.choice.before {
            match self.choice.weeks_before() {
                1 => key("before", &format!("1 week earlier{}", nothing(1))),
                weeks => key("before", &format!("{weeks} weeks earlier{}", nothing(1))),
            }
        }
        for (n, other) in self.others.iter().enumerate() {
            let name = short(&format!("{} on {}", other.module.name, other.agent_alias), 120);
            let nothing = nothing(n + 1 + usize::from(self.choice.before));
            key(&format!("with-{}", n + 1), &format!("{name}{}{nothing}", of_unit(&other.module)));
        }
        if let Some(p95) = picture.p95 {
            let unit = short(&self.module.unit, 20);
            key("p95", format!("95th percentile: {}\u{a0}{unit}", number(p95)).trim_end());
        }
        if !self.past.unknown.is_empty() {
            key("unknown band", "unknown");
        }
        keys
    }

    pub(crate) fn show(&self) -> Markup {
        let (from, to) = self.choice.span;
        let title = self.title();
        let picture = self.picture(&title);
        let is_empty = self.lines.iter().all(|line| line.points.is_empty());
        html! {
            header { h2 { "Graph" } nav.spans.end aria-label="Time range" { @for (seconds, label) in query::SPANS {
                a href=(self.choice.of_length(seconds).query())
                    aria-current=[(self.choice.length == Some(seconds)).then_some("true")] { (label) }
            } } }
            @if self.away { div.pad { p.note role="status" { strong { "The history database is unreachable. " } "Older samples or events are missing until it is available again." } } }
            @if is_empty {
                div.empty { strong { "No data in this time range" } "Select another time range, or wait for the first sample." }
            } @else {
                figure.pad { (picture.draw()) div.read aria-hidden="true" {}
                figcaption.keys {
                    @for (class, text) in self.keys(&picture) { span { (swatch(&class)) (text) } }
                    @if picture.warning.is_some() { span { i.warning {} "warning" } }
                    @if picture.critical.is_some() { span { i.critical {} "critical" } }
                    @if self.marks.iter().any(|mark| !mark.is_alert) { span { "▼ event" } }
                    @if self.marks.iter().any(|mark| mark.is_alert) { span { "◆ alert" } }
                    span { (time_as(from, "%Y-%m-%d %H:%M")) " to " (time_as(to, "%Y-%m-%d %H:%M")) " UTC" }
                    @if zone_name(&self.choice.zone) != "UTC" { span { (format_time_range(from, to, to, &self.choice.zone)) } }
                    @if self.past.cut { span.stale { "too many samples: the end of the time range is missing; select a shorter range" } }
                } }
            }
            (self.layers())
            @if !self.marks.is_empty() { (self.happened()) }
            @if !is_empty { (self.values()) }
            (self.other_time())
        }
    }

    /// Renders the overlay toggles and the export links.
    fn layers(&self) -> Markup {
        let choice = &self.choice;
        let before = match choice.weeks_before() {
            1 => "Previous week".to_owned(),
            weeks => format!("{weeks} weeks earlier"),
        };
        let layers = [
            ("Events", choice.marks, Choice { marks: !choice.marks, ..choice.clone() }),
            ("95th percentile", choice.p95, Choice { p95: !choice.p95, ..choice.clone() }),
            (before.as_str(), choice.before, Choice { before: !choice.before, ..choice.clone() }),
        ];
        // Omit the comparison for ranges over a year: few installations retain enough data, such as two
        // five-year periods.
        let is_long = choice.weeks_before() > 53 && !choice.before;
        let shown = layers.iter().take(if is_long { 2 } else { 3 });
        let ((from, to), id) = (choice.span, self.module.id);
        let csv = format!("/api/v1/modules/{id}/data?from={from}&to={to}&points={}&format=csv", self.points);
        html! {
            div.pad.tools {
                nav.spans aria-label="Graph overlays" { @for (label, is_on, other) in shown {
                    a href=(other.query()) aria-current=[is_on.then_some("true")] { (label) }
                } }
                span.end.tools {
                    a href=(csv) download={"module-" (id) ".csv"} { "Save as CSV" }
                    a href={"/modules/" (id) "/graph.svg" (choice.query())} download={"module-" (id) ".svg"} { "Save as SVG" }
                }
            }
        }
    }

    fn happened(&self) -> Markup {
        html! { details #happened { summary { "Events (" (self.marks.len()) @if self.marks.len() == MARKS as usize { " most recent" } ")" }
            div.scroll { table {
                thead { tr { th { "Time (UTC)" } th { "Event" } } }
                tbody { @for mark in &self.marks { tr data-mark=(mark.at) {
                    td.nowrap { (time_as(mark.at, "%Y-%m-%d %H:%M:%S")) }
                    td.text { @if mark.is_alert { "Alert: " } (short(&mark.text, 300)) }
                } } }
            } }
        } }
    }

    fn values(&self) -> Markup {
        let unit = &self.module.unit;
        let points = self.past.graph.points();
        html! { details #value-table { summary { "Data table" } div.scroll { table #values {
            thead { tr { th { "From (UTC)" } th.num { "Min" } th.num { "Avg" } th.num { "Max" } } }
            tbody { @for point in points.iter().rev() { (value_row(point, unit)) } }
        } } } }
    }

    /// Renders the forms for a custom time range and for adding modules to the graph.
    fn other_time(&self) -> Markup {
        let choice = &self.choice;
        let hidden = |parts: Vec<(&str, String)>| {
            html! { @for (name, value) in parts { input type="hidden" name=(name) value=(value); } }
        };
        let field = |at| time_as(at + offset_at(&choice.zone, at), "%Y-%m-%dT%H:%M");
        html! { details #other-time { summary { "Custom time range and more modules" }
            form.pad.tools method="get" {
                (hidden(choice.layers()))
                label for="past-from" { "From" } input #past-from type="datetime-local" name="from" value=(field(choice.span.0)) required;
                label for="past-to" { "to" } input #past-to type="datetime-local" name="to" value=(field(choice.span.1));
                span.muted { (zone_name(&choice.zone)) }
                button.button { "Apply time range" }
            }
            @if !self.others.is_empty() { div.pad.tools {
                @for other in &self.others {
                    @let without = choice.with.iter().copied().filter(|id| *id != other.module.id.0).collect();
                    a.button.quiet href=(Choice { with: without, ..choice.clone() }.query()) { "Remove " (short(&other.module.name, 40)) }
                }
            } }
            @if !self.offered.is_empty() && choice.with.len() < query::MOST {
                form.pad.tools method="get" {
                    (hidden(choice.time())) (hidden(choice.layers()))
                    label for="past-add" { "Another module of this agent" }
                    select #past-add name="add" { @for one in &self.offered {
                        option value=(one.module.id) { (short(&one.module.name, 80)) }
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
pub(crate) async fn file(
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(asked): Query<Asked>,
    view: View,
) -> Result<Response, Oops> {
    let (store, id) = (view.caller.store(&app)?, module_id(&id)?);
    let row = api::modules::by_id(&store, id).await?;
    let choice = asked.choice(&ClusterClock::read(&store, view.now).await?)?;
    let plot = Plot::read(&store, &row, choice, view.now).await?;
    let title = plot.title();
    let picture = plot.picture(&title);
    let name = format!("attachment; filename=\"module-{id}.svg\"");
    let headers = [(CONTENT_TYPE, "image/svg+xml".to_owned()), (CONTENT_DISPOSITION, name)];
    let mut keys = plot.keys(&picture);
    // Any series may be missing old samples, so the notice covers the whole graph.
    let whole = Past { away: plot.away, cut: plot.past.cut, ..Past::default() };
    keys.extend(api::series::missing(&whole).map(|text| ("missing".to_owned(), text.to_owned())));
    Ok((headers, picture.file(&keys)).into_response())
}

fn value_row(point: &Point, unit: &str) -> Markup {
    let time = time_as(point.from, "%Y-%m-%d %H:%M:%S");
    let mean = number(point.mean);
    let text = match point.min == point.max {
        true => format!("{time}  {mean} {unit}"),
        false => format!("{time}  {mean} {unit} ({} to {})", number(point.min), number(point.max)),
    };
    html! {
        tr data-at=(point.from) data-text=(text) {
            td { (time) } td.num { (number(point.min)) } td.num { (mean) } td.num { (number(point.max)) }
        }
    }
}

/// Returns the value range to shade for a threshold; `None` if the threshold is off or is not a single
/// absolute range.
fn range(t: &Threshold) -> Option<(f64, f64)> {
    if t.percentage || t.min == t.max {
        return None;
    }
    match (t.inverse, t.max > t.min) {
        (false, true) => Some((t.min, t.max)),
        (false, false) => Some((t.min, f64::INFINITY)),
        (true, false) => Some((f64::NEG_INFINITY, t.min)),
        (true, true) => None,
    }
}
