//! The pages that add, change and delete a widget.

use super::edit_page::{edit_path, find_editable};
use super::page::{breadcrumbs, path};
use super::{NAV_ENTRY, service};
use crate::widgets::form as widget_form;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::ui::deletion_dialog::DeletionDialog;
use elpis_console_core::ui::form::{FormState, advanced};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_monitor::SettingValues;
use elpis_store::dashboards::{Dashboard, Widget, WidgetChange};
use maud::html;
use std::sync::Arc;

fn widget_path(dashboard: &Dashboard, widget: Option<&Widget>) -> String {
    let key = widget.map_or_else(|| "new".to_owned(), |widget| widget.id.to_string());
    format!("{}/widgets/{key}", path(dashboard.summary.id))
}

fn is_restricted(widget: Option<&Widget>) -> bool {
    widget.is_some_and(|widget| service::settings(widget).is_none())
}

async fn render(
    view: &View,
    app: &App,
    dashboard: &Dashboard,
    widget: Option<&Widget>,
    form: FormState,
) -> Result<Response, ErrorPage> {
    let placement = html! {
        (form.field("width", "Width").hint("From 2 to 12 of the dashboard's 12 columns.").number())
        (form.field("height", "Height").hint("From 2 to 12 rows.").number())
        (form.field("position", "Position").hint("The place in reading order, from 1.").number())
    };
    let inputs = if is_restricted(widget) {
        html! {
            p.note.info { "You can only move and resize this widget. It refers to groups that you cannot view, or needs a newer version of Elpis." }
            (placement)
        }
    } else {
        let fields = Box::pin(widget_form::fields(&view.caller.store(app)?, &form)).await?;
        html! { (fields) (advanced("Size and position", &placement)) }
    };
    let title = if widget.is_some() { "Edit widget" } else { "Add a widget" };
    let body = html! {
        (breadcrumbs(Some(&dashboard.summary)))
        div.head { h1 { (title) } }
        section.panel { form.pad method="post" action=(widget_path(dashboard, widget)) {
            (view.csrf())
            (form.with_summary(&inputs))
            div.tools {
                button.button.main disabled[!view.writable] { "Save widget" }
                a.button.quiet href=(edit_path(dashboard.summary.id)) { "Cancel" }
            }
        } }
    };
    Ok(view.render(title, NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

async fn submit(
    view: &View,
    app: &App,
    dashboard: &Dashboard,
    widget: Option<&Widget>,
    input: SettingValues,
) -> Result<Response, ErrorPage> {
    let (id, mut values) = (dashboard.summary.id, widget_form::applicable(input.clone()));
    values.remove("csrf");
    let result = match service::put_widget(id, widget.map(|one| one.id), &values) {
        Ok(command) => view.caller.execute(app, &command).await,
        Err(error) => Err(error),
    };
    match result {
        Ok(result) => Ok(flash::redirect_after_save(&edit_path(id), &result)),
        Err(error) => {
            let form = FormState::new(input).with_errors(&error);
            Ok((error.status, Box::pin(render(view, app, dashboard, widget, form)).await?).into_response())
        }
    }
}

pub(super) async fn new(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    let dashboard = find_editable(&view, &app, &id).await?;
    render(&view, &app, &dashboard, None, FormState::default()).await
}

pub(super) async fn add(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let dashboard = find_editable(&view, &app, &id).await?;
    submit(&view, &app, &dashboard, None, input).await
}

pub(super) async fn edit(
    view: View,
    State(app): State<Arc<App>>,
    Path((id, widget)): Path<(String, String)>,
) -> Result<Response, ErrorPage> {
    let dashboard = find_editable(&view, &app, &id).await?;
    let widget = service::find_widget(&dashboard, &widget)?;
    let mut form = FormState::new(service::to_text(&service::settings(widget).unwrap_or_default()));
    let position = dashboard.widgets.iter().take_while(|one| one.id != widget.id).count() + 1;
    form.set("width", widget.width.to_string());
    form.set("height", widget.height.to_string());
    form.set("position", position.to_string());
    render(&view, &app, &dashboard, Some(widget), form).await
}

pub(super) async fn set(
    view: View,
    State(app): State<Arc<App>>,
    Path((id, widget)): Path<(String, String)>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let dashboard = find_editable(&view, &app, &id).await?;
    submit(&view, &app, &dashboard, Some(service::find_widget(&dashboard, &widget)?), input).await
}

pub(super) async fn confirm_deletion(
    view: View,
    State(app): State<Arc<App>>,
    Path((id, widget)): Path<(String, String)>,
) -> Result<Response, ErrorPage> {
    let dashboard = find_editable(&view, &app, &id).await?;
    let dialog = DeletionDialog {
        title: "Delete this widget?",
        consequence: "It is removed from the dashboard for all users. Modules and their data are not affected.",
        button: "Delete widget",
        action: &format!(
            "{}/delete",
            widget_path(&dashboard, Some(service::find_widget(&dashboard, &widget)?))
        ),
        back: &edit_path(dashboard.summary.id),
    };
    Ok(dialog.render(&view, NAV_ENTRY))
}

pub(super) async fn delete(
    view: View,
    State(app): State<Arc<App>>,
    Path((id, widget)): Path<(String, String)>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    let (id, widget) = (service::parse_id(&id)?, service::parse_widget_id(&widget)?);
    view.caller.execute(&app, &service::change_widgets(id, WidgetChange::Remove(widget))).await?;
    Ok(flash::redirect_with(&edit_path(id), "deleted"))
}
