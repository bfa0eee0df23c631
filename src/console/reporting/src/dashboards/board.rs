//! The grid of a dashboard's widgets, for viewing and for editing.

use super::{page, service};
use crate::widgets::html::{RenderContext, render};
use crate::widgets::load::{WidgetRequest, load};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::error_page::without_driver_text;
use elpis_console_core::ui::layout::View;
use elpis_reports::widgets::definition::Definition;
use elpis_store::ScopedStore;
use elpis_store::dashboards::{Dashboard, DashboardSummary, Widget};
use maud::{Markup, html};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    View,
    Edit,
}

fn edit_links(dashboard: &Dashboard, widget: &Widget, title: &str) -> Markup {
    let path = format!("{}/widgets/{}", page::path(dashboard.summary.id), widget.id);
    html! { span.widget-links {
        a href=(path) { "Edit" span.vh { " " (title) } }
        @if service::settings(widget).is_some() || widget.is_orphaned { a href={(path) "/delete"} data-dialog { "Delete" span.vh { " " (title) } } }
    } }
}

/// Loads and renders all widgets for the last `range_s` seconds.
pub(super) async fn render_grid(
    view: &View,
    store: &ScopedStore,
    dashboard: &Dashboard,
    range_s: u32,
    mode: Mode,
) -> Result<Markup, ApiError> {
    if dashboard.widgets.is_empty() && view.may_in(&super::ADD_WIDGET, dashboard.summary.group_id) {
        let url = format!("{}/widgets/new", page::path(dashboard.summary.id));
        return Ok(empty_panel(&html! { div.tools { a.button href=(url) { "Add a widget" } } }));
    }
    let context = RenderContext {
        now: view.now,
        zone: &view.zone,
        is_monitoring: view.fault.is_none(),
        cluster: view.cluster.as_deref(),
    };
    render_widgets(store, dashboard, range_s, mode, &context).await
}

/// Returns a dashboard and its widgets for a share link, which always has the default time range.
pub(crate) async fn render_shared(
    store: &ScopedStore,
    id: u32,
    context: &RenderContext<'_>,
) -> Result<(DashboardSummary, Markup), ApiError> {
    let dashboard = service::find(store, &id.to_string()).await?;
    let grid = render_widgets(store, &dashboard, dashboard.summary.range_s, Mode::View, context).await?;
    Ok((dashboard.summary, grid))
}

fn empty_panel(tools: &Markup) -> Markup {
    html! { section.panel { div.empty { strong { "No widgets" } "This dashboard is empty." (tools) } } }
}

async fn render_widgets(
    store: &ScopedStore,
    dashboard: &Dashboard,
    range_s: u32,
    mode: Mode,
    context: &RenderContext<'_>,
) -> Result<Markup, ApiError> {
    let widgets = &dashboard.widgets;
    if widgets.is_empty() {
        return Ok(empty_panel(&html! {}));
    }
    let definitions: Vec<Definition> =
        widgets.iter().map(|widget| Definition::from_stored(&widget.options)).collect();
    let requests: Vec<WidgetRequest<'_>> = widgets
        .iter()
        .zip(&definitions)
        .map(|(widget, definition)| WidgetRequest {
            definition,
            source: &widget.source,
            is_restricted: widget.names.is_none(),
        })
        .collect();
    let now = context.now;
    let mut loaded =
        Box::pin(load(store, &requests, (now - i64::from(range_s), now), now, context.cluster)).await?;
    for why in loaded.iter_mut().filter_map(|widget| widget.content.as_mut().err()) {
        *why = without_driver_text(why);
    }
    let is_editing = mode == Mode::Edit;
    Ok(html! { div.widget-grid.editing[is_editing] {
        @for ((widget, definition), loaded) in widgets.iter().zip(&definitions).zip(&loaded) {
            // The title of a restricted widget is likely to name what the viewer may not see.
            @let has_title = widget.names.is_some() && !definition.title.is_empty();
            @let title = if has_title { &definition.title } else { &loaded.subject };
            article.widget id={"widget-" (widget.id)} data-widget=(widget.id) data-width=(widget.width) data-height=(widget.height) {
                header {
                    @if is_editing { button.widget-move.needs-script type="button" aria-label={"Move " (title)} aria-describedby="layout-help" { "⠿" } }
                    h2 title=(title) { (title) }
                    @if is_editing { (edit_links(dashboard, widget, title)) }
                }
                (render(loaded, context))
                @if widget.names.is_none() && loaded.content.is_ok() { p.widget-notes { "Other groups are not shown." } }
                @if is_editing { button.widget-resize.needs-script type="button" aria-label={"Resize " (title)} aria-describedby="layout-help" {} }
            }
        }
    } })
}
