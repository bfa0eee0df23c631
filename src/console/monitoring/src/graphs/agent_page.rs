//! The Graphs tab of an agent: a small graph for each numeric module, all with the same time range.

use super::chart::Chart;
use super::query::{GraphOptions, GraphQuery, Overlay};
use super::{controls, service};
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_console_core::app::App;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::query::Query;
use elpis_console_core::lookup;
use elpis_console_core::ui::layout::LiveUpdate;
use elpis_console_core::ui::list::{Column, List, ListQuery, pager};
use elpis_console_core::ui::{ErrorPage, View, agent_tabs, badge, ellipsize};
use elpis_monitor::format::{format_number, natural_cmp};
use elpis_reports::graphs::axis::AxisUnit;
use elpis_reports::graphs::series::{Series, first_value_at, threshold_range};
use elpis_reports::value::format_value;
use elpis_store::{ModuleFilter, ModuleHistory, ModuleRow};
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum length of the time range, which limits the samples that the database reads for one page.
const MAX_RANGE_S: i64 = 31 * 86_400;
/// Minimum interval of live refresh, in seconds.
const MIN_REFRESH_S: u32 = 30;

pub(super) async fn show(
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    Query(graph_query): Query<GraphQuery>,
    list_query: ListQuery,
    view: View,
) -> Result<Response, ErrorPage> {
    let (store, options) = (view.caller.store(&app)?, graph_query.to_page_options(&view)?);
    let length_s = options.span.1 - options.span.0;
    if length_s > MAX_RANGE_S {
        let text = "The graphs of an agent cover at most 31 days. Choose a shorter range, or open a module's own graph.";
        return Err(ApiError::bad_request(text).into());
    }
    let agent = lookup::find_agent(&store, &key, view.now).await?;
    let mut rows =
        store.modules(&ModuleFilter { agent: Some(agent.agent.id), ..ModuleFilter::default() }).await?;
    rows.retain(|row| !row.module.is_text());
    rows.sort_by(|a, b| natural_cmp(&a.module.name, &b.module.name));
    let list = module_list();
    let page = list.paginate(&list_query, rows);
    if list_query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let modules: Vec<_> = page.rows.iter().collect();
    let mut histories = store.agent_graphs(&modules, options.span, view.now).await?;
    histories.iter_mut().for_each(|history| service::end_unknown_at(history, view.now));
    let search = list_query.search();
    let filter: Vec<_> = (!search.is_empty()).then(|| ("q", search.to_owned())).into_iter().collect();
    let downtime = Box::pin(crate::downtimes::notice::render(&view, &app, &agent.agent, None)).await?;
    let body = html! {
        (agent_tabs::header(&view, &agent, "/graphs"))
        (downtime)
        @if histories.iter().any(|history| history.history_unavailable) { (controls::history_unavailable_notice()) }
        section.panel.agent-graphs {
            div.pad.tools {
                form.tools method="get" role="search" aria-label="Filter modules" {
                    (controls::hidden_fields(&[options.time_params(), options.overlay_params()].concat()))
                    input type="search" name="q" value=(search) placeholder="Filter modules" aria-label="Filter modules" maxlength="200";
                    button.button { "Filter" }
                }
                nav.switches aria-label="Graph overlays" { @for overlay in [Overlay::Thresholds, Overlay::Unknown, Overlay::LiveRefresh] {
                    (controls::switch(&options, overlay, &filter))
                } }
                (controls::preset_ranges(&options, MAX_RANGE_S, &filter))
            }
            (controls::range_form(&options, &filter))
            @if !page.rows.is_empty() {
                div.graph-grid { @for (row, history) in page.rows.iter().zip(&histories) { (small_graph(row, history, &options)) } }
            } @else if page.total == 0 && search.is_empty() {
                div.empty { strong { "No numeric modules" } "Graphs appear here when the agent reports numbers or has a check." }
            } @else {
                div.empty { strong { "No matching modules" } a href=(options.query_string()) { "Show all" } }
            }
            (pager(&list_query, page.rows.len(), page.total, "numeric module"))
        }
    };
    let refresh_s = Some(options.refresh_s())
        .filter(|seconds| *seconds > 0)
        .map_or(0, |seconds| seconds.max(MIN_REFRESH_S));
    Ok(view.render(
        &format!("{} graphs", agent.agent.alias),
        "Agents",
        &LiveUpdate::Refresh(refresh_s),
        &body,
    ))
}

/// Describes what the filter searches and the CSV export contains.
fn module_list() -> List<'static, ModuleRow> {
    List::new(
        "module",
        vec![
            Column::new("name", "Module", |row: &ModuleRow| row.module.name.clone()),
            Column::new("status", "Status", |row: &ModuleRow| row.state.status.as_str().to_owned()),
            Column::new("value", "Last value", |row: &ModuleRow| row.module.format_value(&row.state.data)),
        ],
    )
}

fn small_graph(row: &ModuleRow, history: &ModuleHistory, options: &GraphOptions) -> Markup {
    let module = &row.module;
    let (name, lines) = (ellipsize(&module.name, 80), [Series::new("", module, history)]);
    let points = &lines[0].points;
    let extremes =
        points.iter().map(|point| (point.min, point.max)).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
    let title = match extremes {
        Some((min, max)) => format!(
            "{name}: from {} to {} {}",
            format_number(min),
            format_number(max),
            ellipsize(&module.unit, 20)
        ),
        None => format!("{name}: unknown"),
    };
    let range = |threshold| threshold_range(module, threshold).filter(|_| options.shows(Overlay::Thresholds));
    let chart = Chart {
        lines: &lines,
        span: options.span,
        zone: &options.zone,
        unit: AxisUnit::of(module),
        right_unit: None,
        unknown: if options.shows(Overlay::Unknown) { &history.unknown } else { &[] },
        first_value_at: first_value_at(module, history, options.span.0),
        warning: range(&module.warning),
        critical: range(&module.critical),
        p95: None,
        is_p95_estimated: false,
        marks: &[],
        title: &title,
        is_small: true,
    };
    html! {
        figure {
            figcaption {
                a href={"/modules/" (module.id) (options.query_string())} { (name) }
                span.end { (format_value(module, &row.state.data)) }
                @if module.disabled { span.muted { "disabled" } } @else { (badge(row.state.status.as_str())) }
            }
            @if points.is_empty() && chart.unknown.is_empty() { p.no-graph { "No data in this time range" } } @else { (chart.draw()) }
        }
    }
}
