//! The pages that add, arrange, change and delete a dashboard.

use super::board::{Mode, render_grid};
use super::page::{breadcrumbs, path};
use super::{NAV_ENTRY, PAGE, service};
use crate::share_links::editor_notice;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::deletion_dialog::DeletionDialog;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_monitor::SettingValues;
use elpis_reports::labels::group_label;
use elpis_store::dashboards::{
    DEFAULT_RANGE_S, Dashboard, DashboardSummary, DeleteDashboard, SaveDashboard, WidgetChange, WidgetInput,
};
use elpis_store::share_links::SharedObject;
use maud::html;
use std::sync::Arc;

pub(super) fn edit_path(id: u32) -> String {
    format!("{}/edit", path(id))
}

pub(super) async fn find_editable(view: &View, app: &App, id: &str) -> Result<Dashboard, ApiError> {
    let dashboard = service::find(&view.caller.store(app)?, id).await?;
    view.require_in(&super::SET, dashboard.summary.group_id)?;
    Ok(dashboard)
}

pub(super) async fn edit_layout(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let (store, dashboard) = (view.caller.store(&app)?, find_editable(&view, &app, &id).await?);
    let grid =
        Box::pin(render_grid(&view, &store, &dashboard, dashboard.summary.range_s, Mode::Edit)).await?;
    let (id, title) = (dashboard.summary.id, format!("Edit {}", dashboard.summary.name));
    let notice = editor_notice(&view, &app, SharedObject::Dashboard(id)).await?;
    let body = html! { div.dashboard.is-stale[view.fault.is_some()] {
        (breadcrumbs(Some(&dashboard.summary)))
        div.head {
            h1 { (title) }
            form #layout-form.tools.end method="post" action=(edit_path(id)) {
                (view.csrf())
                input type="hidden" name="layout" value="";
                a.button href={(path(id)) "/widgets/new"} { "Add a widget" }
                a.button href={(path(id)) "/settings"} { "Settings" }
                button.button.main disabled[!view.writable] { "Save layout" }
                a.button.quiet href=(path(id)) { "Close" }
            }
        }
        (notice)
        p.layout-help.needs-script {
            span #layout-help { "Drag a widget's heading to move it and its corner to resize it, or focus a handle and press the arrow keys." }
            " " strong #layout-status role="status" {}
        }
        (grid)
    } };
    Ok(view.render(&title, NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

/// Parses entries of the form `ID:WIDTH:HEIGHT`, which are separated by spaces.
fn parse_layout(text: &str) -> Option<Vec<WidgetInput>> {
    let parse = |entry: &str| {
        let numbers: Vec<u32> = entry.split(':').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        let [id, width, height] = <[u32; 3]>::try_from(numbers).ok()?.map(Some);
        Some(WidgetInput { id, width, height, ..WidgetInput::default() })
    };
    text.split_whitespace().map(parse).collect()
}

pub(super) async fn save_layout(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let id = service::parse_id(&id)?;
    let layout = parse_layout(input.get("layout").map_or("", String::as_str));
    let layout = layout
        .ok_or_else(|| ApiError::bad_request("The layout is invalid. Reload the page and try again."))?;
    let result =
        view.caller.execute(&app, &service::change_widgets(id, WidgetChange::Arrange(layout))).await?;
    Ok(flash::redirect_after_save(&path(id), &result))
}

async fn render_settings(
    view: &View,
    app: &App,
    dashboard: Option<&DashboardSummary>,
    form: FormState,
) -> Result<Response, ErrorPage> {
    let mut groups = view.caller.store(app)?.groups().await?;
    groups.retain(|group| view.may_in(&super::ADD, group.id));
    let inputs = html! {
        (form.field("name", "Name").required().text())
        (form.field("group", "Group").hint("Users who can view this group can open the dashboard. They see only the data of their own groups.")
            .select(groups.iter().map(|group| (group.name.as_str(), group_label(&group.name)))))
        (form.field("range", "Default time range").hint("Applies to graphs and availability. At most 31 days.").duration())
    };
    let (title, back, action) = match dashboard {
        Some(one) => ("Dashboard settings", edit_path(one.id), format!("{}/settings", path(one.id))),
        None => ("Add a dashboard", PAGE.to_owned(), format!("{PAGE}/new")),
    };
    let body = html! {
        (breadcrumbs(dashboard))
        div.head { h1 { (title) } }
        section.panel { form.pad method="post" action=(action) {
            (view.csrf())
            (form.with_summary(&inputs))
            div.tools {
                button.button.main disabled[!view.writable] { "Save dashboard" }
                a.button.quiet href=(back) { "Cancel" }
                @if let Some(one) = dashboard { a.button.danger.end href={(path(one.id)) "/delete"} data-dialog { "Delete…" } }
            }
        } }
    };
    Ok(view.render(title, NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

async fn submit(
    view: &View,
    app: &App,
    dashboard: Option<&DashboardSummary>,
    input: SettingValues,
) -> Result<Response, ErrorPage> {
    let form = FormState::new(input);
    let command = SaveDashboard {
        id: dashboard.map(|one| one.id),
        name: Some(form.get("name").to_owned()),
        group: Some(form.get("group").to_owned()),
        range: Some(form.duration_text("range")).filter(|range| !range.is_empty()),
        widgets: None,
    };
    match view.caller.execute(app, &command).await {
        Ok(result) => Ok(flash::redirect_after_save(&edit_path(result.output), &result)),
        Err(error) => {
            let page = Box::pin(render_settings(view, app, dashboard, form.with_errors(&error))).await?;
            Ok((error.status, page).into_response())
        }
    }
}

pub(super) async fn new(view: View, State(app): State<Arc<App>>) -> Result<Response, ErrorPage> {
    let mut form = FormState::default();
    form.set_duration("range", DEFAULT_RANGE_S);
    render_settings(&view, &app, None, form).await
}

pub(super) async fn add(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    submit(&view, &app, None, input).await
}

pub(super) async fn settings(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let summary = find_editable(&view, &app, &id).await?.summary;
    let mut form = FormState::default();
    form.set("name", summary.name.as_str());
    form.set("group", summary.group.as_str());
    form.set_duration("range", summary.range_s);
    render_settings(&view, &app, Some(&summary), form).await
}

pub(super) async fn set(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let summary = find_editable(&view, &app, &id).await?.summary;
    submit(&view, &app, Some(&summary), input).await
}

pub(super) async fn confirm_deletion(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let summary = find_editable(&view, &app, &id).await?.summary;
    let dialog = DeletionDialog {
        title: &format!("Delete the dashboard {}?", summary.name),
        consequence: "It is deleted for all users. Modules, their data and saved graphs are not affected.",
        button: "Delete dashboard",
        action: &format!("{}/delete", path(summary.id)),
        back: &path(summary.id),
    };
    Ok(dialog.render(&view, NAV_ENTRY))
}

pub(super) async fn delete(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute_delete(&app, &DeleteDashboard(service::parse_id(&id)?)).await?;
    Ok(flash::redirect_with(PAGE, "deleted"))
}
