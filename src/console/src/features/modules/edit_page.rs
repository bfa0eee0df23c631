//! A module's settings page, and bulk editing of modules.

use super::page::parse_module_id;
use super::{page, service};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::auth::sign_in::{redirect, safe_redirect_path};
use crate::features::agents;
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::ui::count_of;
use crate::ui::edit::{
    FormPairs, Selection, apply_or_preview, bulk_edit_input, bulk_edit_page, check_confirmation, delete_form,
    selected_objects, selected_setting, settings_form, value,
};
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, flash, form, url_encode};
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_monitor::setting::MODULE_SETTINGS;
use elpis_monitor::{ModuleId, SettingValues};
use elpis_store::{DeleteModule, ModulePattern, ScopedStore, SetModules, SettingsUpdate};
use maud::html;
use std::sync::Arc;

async fn render_page(
    view: &View,
    app: &App,
    id: ModuleId,
    input: &SettingValues,
    error: &str,
) -> Result<Response, ErrorPage> {
    let row = service::find_by_id(&view.caller.store(app)?, id).await?;
    let consequences = match row.module.is_check() {
        true => "The check will stop, and its samples will be deleted when their retention period ends.",
        false => {
            "The module's samples will be deleted when their retention period ends. If its agent still \
             reports the module, the next report will create it again."
        }
    };
    let delete = delete_form(view, &format!("/modules/{id}/delete"), &row.module.name, consequences);
    let body = html! { (page::page_header(view, &row, "settings")) (settings_form(view, MODULE_SETTINGS, &row.module, (input, error), &delete)) };
    Ok(view.render(&format!("{} settings", row.module.name), "Agents", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    render_page(&view, &app, parse_module_id(&id)?, &SettingValues::new(), "").await
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let id = parse_module_id(&id)?;
    if input.get("order").is_some_and(|order| order == "try") {
        return Ok(redirect(&format!("/modules/{id}?{}#limits", threshold_preview_query(&input))));
    }
    let (values, expected) = form::changed_values(&input);
    let change = SettingsUpdate { id, values: values.clone(), expected, clear_overrides: Vec::new() };
    // The module's main page has a threshold form that also posts here.
    let settings = format!("/modules/{id}/settings");
    let back = input.get("back").map_or(settings.as_str(), |back| safe_redirect_path(Some(back)));
    Ok(match view.caller.execute(&app, &SetModules(vec![change])).await {
        Ok(result) => flash::redirect_with_undo(&view, back, &result),
        Err(error) => {
            (error.status, render_page(&view, &app, id, &values, &error.message).await?).into_response()
        }
    })
}

/// Returns the query string that makes the module's page preview the entered thresholds.
fn threshold_preview_query(input: &SettingValues) -> String {
    let threshold_keys = ["warning", "critical", "values_in_a_row"].into_iter();
    let parts = threshold_keys.filter_map(|name| Some(format!("{name}={}", url_encode(input.get(name)?))));
    parts.collect::<Vec<_>>().join("&")
}

pub(crate) async fn delete(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let row = service::find_by_id(&view.caller.store(&app)?, parse_module_id(&id)?).await?;
    check_confirmation(&input, &row.module.name)?;
    view.caller.execute_delete(&app, &DeleteModule(row.module.id)).await?;
    Ok(flash::redirect_with(&format!("/agents/id:{}", row.module.agent), "deleted"))
}

/// Returns the selected modules or, if none are selected, all that match the `name` and `agent` parameters.
async fn module_selection(store: &ScopedStore, pairs: &FormPairs) -> Result<Selection<ModuleId>, ApiError> {
    if let Some(selected) = selected_objects(pairs, "module", ModuleId) {
        return Ok(selected);
    }
    let (name, agent) = (value(pairs, "name"), value(pairs, "agent"));
    if name.is_empty() && agent.is_empty() {
        return Err(ApiError::bad_request("Select some modules first, or specify a name."));
    }
    let found = store
        .find_modules(&ModulePattern { name: name.to_owned(), agent: agent.to_owned(), kind: None })
        .await?;
    let hidden_fields =
        [("name", name), ("agent", agent)].map(|(of, value)| (of.to_owned(), value.to_owned())).to_vec();
    let of = if agent.is_empty() { String::new() } else { format!(" on {agent}") };
    let description = format!("{} named {name}{of}", count_of(found.len(), "module"));
    Ok(Selection { ids: found.into_iter().map(|(id, ..)| id).collect(), hidden_fields, description })
}

pub(crate) async fn show_bulk(
    view: View,
    State(app): State<Arc<App>>,
    Query(pairs): Query<FormPairs>,
) -> Result<Response, ErrorPage> {
    let selection = module_selection(&view.caller.store(&app)?, &pairs).await?;
    Ok(bulk_edit_page(&view, MODULE_SETTINGS, &selection, &SettingValues::new(), None))
}

pub(crate) async fn submit_bulk(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(pairs): CsrfForm<FormPairs>,
) -> Result<Response, ErrorPage> {
    let selection = module_selection(&view.caller.store(&app)?, &pairs).await?;
    let input = bulk_edit_input(&pairs);
    let command =
        SetModules(agents::service::changes(selection.ids.iter().copied(), &selected_setting(&input)));
    Ok(apply_or_preview(&view, &app, "/modules", &command, (MODULE_SETTINGS, &selection, &input)).await)
}
