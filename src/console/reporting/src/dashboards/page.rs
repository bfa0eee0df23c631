//! The list of dashboards, and the page that shows one.

use super::board::{Mode, render_grid};
use super::{NAV_ENTRY, PAGE, service};
use crate::share_links::share_button;
use axum::extract::{Path, State};
use axum::response::Response;
use elpis_console_core::app::App;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::ErrorPage;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::wall::{stale_after_s, stale_banner};
use elpis_monitor::time::{Unit, format_duration, parse_duration_in};
use elpis_reports::labels::group_label;
use elpis_reports::widgets::definition::{Definition, Kind, Tiles};
use elpis_store::ScopedStore;
use elpis_store::dashboards::{DEFAULT_RANGE_S, Dashboard, DashboardSummary, RANGES_S, Widget};
use elpis_store::share_links::SharedObject;
use elpis_store::widgets::SourceNames;
use maud::{Markup, html};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

/// The ID of the built-in overview. No stored dashboard has it.
const OVERVIEW_ID: u32 = 0;
const PRESET_RANGES_S: [u32; 5] = [3600, 6 * 3600, 86_400, 7 * 86_400, 30 * 86_400];

/// Returns the interval of live updates for a time range, in seconds.
pub(crate) fn refresh_s(range_s: u32) -> u32 {
    if range_s <= 86_400 { 10 } else { 60 }
}

pub(super) fn path(id: u32) -> String {
    if id == OVERVIEW_ID { format!("{PAGE}/overview") } else { format!("{PAGE}/{id}") }
}

pub(super) fn breadcrumbs(parent: Option<&DashboardSummary>) -> Markup {
    html! { nav.crumbs.dashboard-crumbs aria-label="Breadcrumb" {
        a href=(PAGE) { "Dashboards" }
        @if let Some(parent) = parent { " / " a href=(path(parent.id)) { (parent.name) } }
    } }
}

/// Returns the dashboard that exists without any set-up.
fn built_in_overview() -> Dashboard {
    let layout = [
        (Kind::StatusSummary, 6, 3),
        (Kind::StatusGrid { tiles: Tiles::Groups }, 6, 3),
        (Kind::Problems { limit: 20 }, 6, 8),
        (Kind::StatusGrid { tiles: Tiles::Agents }, 6, 8),
    ];
    let widget = |(id, (kind, width, height))| {
        let options = json!(Definition { title: String::new(), kind });
        Widget { id, width, height, options, names: Some(SourceNames::default()), ..Widget::default() }
    };
    let widgets: Vec<Widget> = (1..).zip(layout).map(widget).collect();
    let summary = DashboardSummary {
        id: OVERVIEW_ID,
        name: "Overview".to_owned(),
        group: "All your groups (built in)".to_owned(),
        range_s: DEFAULT_RANGE_S,
        widget_count: widgets.len(),
        ..DashboardSummary::default()
    };
    Dashboard { summary, widgets }
}

fn may_edit(view: &View, dashboard: &DashboardSummary) -> bool {
    dashboard.id != OVERVIEW_ID && view.may_in(&super::SET, dashboard.group_id)
}

fn dashboard_list(view: &View) -> List<'_, DashboardSummary> {
    let actions = move |one: &DashboardSummary| {
        html! {
            a.button href={(path(one.id)) "?screen=full"} { "Full screen" span.vh { " " (one.name) } }
            @if may_edit(view, one) { a.button href={(path(one.id)) "/edit"} { "Edit" span.vh { " " (one.name) } } }
        }
    };
    let columns = vec![
        Column::new("name", "Dashboard", |one: &DashboardSummary| one.name.clone())
            .markup(|one| html! { a href=(path(one.id)) { (one.name) } })
            .primary(),
        Column::new("group", "Group", |one: &DashboardSummary| group_label(&one.group).to_owned()),
        Column::new("widgets", "Widgets", |one: &DashboardSummary| one.widget_count.to_string())
            .hide_on_phone(),
        Column::actions(actions),
    ];
    List::new("dashboard", columns)
}

pub(super) async fn list(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    let stored = view.caller.store(&app)?.dashboard_summaries().await?;
    let has_table = stored.is_some();
    let list = dashboard_list(&view);
    let rows: Vec<_> =
        std::iter::once(built_in_overview().summary).chain(stored.unwrap_or_default()).collect();
    let page = list.paginate(&query, rows);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let body = html! {
        (view.dashboard_tabs("/dashboards"))
        div.head {
            h1 { "Dashboards" }
            @if has_table && view.may(&super::ADD) { div.tools.end { a.button href="/dashboards/new" { "Add a dashboard" } } }
        }
        @if !has_table { p.note.info {
            strong { "Only the overview is available. " }
            "You can add dashboards once all nodes are updated and the database schema has been migrated."
        } }
        section.panel.stacked-list { (list.render(&view, &query, &page)) }
    };
    Ok(view.render("Dashboards", NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

#[derive(Deserialize)]
pub(super) struct DashboardQuery {
    /// Length of the time range, which ends now.
    span: Option<String>,
    /// `full` hides the navigation.
    screen: Option<String>,
}

fn range_links(default_s: u32, range_s: u32, url: impl Fn(u32) -> String) -> Markup {
    let mut ranges = [PRESET_RANGES_S.as_slice(), &[default_s, range_s]].concat();
    ranges.sort_unstable();
    ranges.dedup();
    html! { nav.spans aria-label="Time range" { @for seconds in ranges {
        a href=(url(seconds)) aria-current=[(seconds == range_s).then_some("true")] { (format_duration(seconds)) }
    } } }
}

async fn render(
    view: &View,
    store: &ScopedStore,
    dashboard: &Dashboard,
    query: &DashboardQuery,
) -> Result<Response, ErrorPage> {
    let summary = &dashboard.summary;
    let span = query.span.as_ref().map(|text| parse_duration_in(text, Unit::Seconds, RANGES_S)).transpose();
    let span = span.map_err(|why| ApiError::bad_request(format!("Invalid time range: {why}")))?;
    let (range_s, is_full) = (span.unwrap_or(summary.range_s), query.screen.as_deref() == Some("full"));
    let refresh_s = refresh_s(range_s);
    let grid = Box::pin(render_grid(view, store, dashboard, range_s, Mode::View)).await?;
    let url = |seconds: u32| format!("{}?span={seconds}", path(summary.id));
    // The overview shows only current states.
    let has_range = summary.id != OVERVIEW_ID;
    let updated = view.format_time(view.now, "%a %H:%M:%S");
    let body = html! {
        div #dashboard.dashboard.full-screen[is_full].is-stale[view.fault.is_some()] data-stale-after=(stale_after_s(refresh_s)) {
            @if !is_full { (breadcrumbs(None)) }
            div.head {
                h1 { (summary.name) }
                span.sub { @if is_full && has_range { "Last " (format_duration(range_s)) " · " } "Updated " (updated) }
                div.tools.end {
                    @if is_full {
                        button #fill-screen.button.quiet.needs-script type="button" { "Hide browser toolbars" }
                        a.button href=(url(range_s)) { "Exit full screen" }
                    } @else {
                        @if has_range { (range_links(summary.range_s, range_s, url)) }
                        a.button href={(url(range_s)) "&screen=full"} { "Full screen" }
                        @if may_edit(view, summary) {
                            (share_button(view, SharedObject::Dashboard(summary.id), summary.group_id))
                            a.button href={(path(summary.id)) "/edit"} { "Edit" }
                        }
                    }
                }
            }
            (stale_banner("dashboard", &updated, view.fault.is_none()))
            (grid)
        }
    };
    Ok(view.render(&summary.name, NAV_ENTRY, &LiveUpdate::Refresh(refresh_s), &body))
}

pub(super) async fn overview(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<DashboardQuery>,
) -> Result<Response, ErrorPage> {
    render(&view, &view.caller.store(&app)?, &built_in_overview(), &query).await
}

pub(super) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    Query(query): Query<DashboardQuery>,
) -> Result<Response, ErrorPage> {
    let store = view.caller.store(&app)?;
    let dashboard = service::find(&store, &id).await?;
    render(&view, &store, &dashboard, &query).await
}
