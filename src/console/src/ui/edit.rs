//! The settings pages of agents and modules, and bulk editing of one setting for many of them.

use super::layout::{LiveUpdate, View};
use super::module::parse_module_id;
use super::{ErrorPage, agents, flash, form, format, module, url_encode};
use crate::access::CsrfForm;
use crate::access::sign_in::{redirect, safe_redirect_path};
use crate::api;
use crate::app::App;
use crate::error::ApiError;
use crate::query::Query;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_monitor::setting::{AGENT_SETTINGS, MODULE_SETTINGS, Setting};
use elpis_monitor::{AgentId, ModuleId, SettingValues};
use elpis_store::{
    Applied, AuditChange, Command, DeleteAgent, DeleteModule, ModulePattern, SetAgents, SetModules,
    SettingsUpdate, Store,
};
use maud::{Markup, html};
use std::sync::Arc;

/// Maximum number of objects listed in the preview of a bulk edit.
const MAX_PREVIEW_OBJECTS: usize = 12;

/// Returns the form's fields without those named in `excluded`.
fn without_fields(form: &SettingValues, excluded: &[&str]) -> SettingValues {
    form.iter()
        .filter(|(name, _)| !excluded.contains(&name.as_str()))
        .map(|(n, v)| (n.clone(), v.clone()))
        .collect()
}

fn settings_form<T>(
    view: &View,
    settings: &'static [Setting<T>],
    object: &T,
    (input, error): (&SettingValues, &str),
    delete: &Markup,
) -> Markup {
    html! {
        div.cols {
            section.panel {
                header { h2 { "Settings" } }
                form.pad method="post" {
                    (form::error_summary(settings, error))
                    (view.csrf())
                    (form::fields(settings, object, input, error))
                    div.tools { button.button.main disabled[!view.writable] { "Save settings" } }
                }
            }
            (delete)
        }
    }
}

fn delete_form(view: &View, action: &str, object_name: &str, consequences: &str) -> Markup {
    html! {
        section.panel {
            header { h2 { "Delete" } }
            form.pad method="post" action=(action) {
                (view.csrf())
                p { (consequences) " This cannot be undone." }
                div.field {
                    label for="sure" { "Type " strong { (object_name) } " to confirm" }
                    input #sure name="sure" autocomplete="off" spellcheck="false" maxlength="700" required;
                }
                div.tools { button.button.danger disabled[!view.writable] { "Delete permanently" } }
            }
        }
    }
}

async fn agent_page(
    view: &View,
    app: &App,
    key: &str,
    input: &SettingValues,
    error: &str,
) -> Result<Response, ErrorPage> {
    let store = view.caller.store(app)?;
    let row = api::agents::find_by_key(&store, key, view.now).await?;
    let settings = api::agents::load_settings(&store, &row, view.now).await?;
    let modules = row.counts.total();
    let consequences = format!(
        "This deletes {} and its {modules} modules. If the agent is still reporting, its next report \
         will create it again.",
        row.agent.alias
    );
    let delete =
        delete_form(view, &format!("/agents/id:{}/delete", row.agent.id), &row.agent.name, &consequences);
    let body = html! { (agents::page_header(view, &row, "settings")) (settings_form(view, AGENT_SETTINGS, &settings, (input, error), &delete)) };
    // No auto-refresh: it would discard form input.
    Ok(view.render(&format!("{} settings", row.agent.alias), "Agents", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn agent(
    view: View,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
) -> Result<Response, ErrorPage> {
    agent_page(&view, &app, &key, &SettingValues::new(), "").await
}

pub(crate) async fn set_agent(
    view: View,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let row = api::agents::find_by_key(&view.caller.store(&app)?, &key, view.now).await?;
    let (values, expected) = form::changed_values(&input);
    let change =
        SettingsUpdate { id: row.agent.id, values: values.clone(), expected, clear_overrides: Vec::new() };
    Ok(match view.caller.execute(&app, &SetAgents(vec![change])).await {
        Ok(result) => {
            flash::redirect_with_undo(&view, &format!("/agents/id:{}/settings", row.agent.id), &result)
        }
        Err(error) => {
            // Fields that the user did not edit show their current values.
            (error.status, agent_page(&view, &app, &key, &values, &error.message).await?).into_response()
        }
    })
}

pub(crate) async fn delete_agent(
    view: View,
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let row = api::agents::find_by_key(&view.caller.store(&app)?, &key, view.now).await?;
    check_confirmation(&input, &row.agent.name)?;
    view.caller.execute_delete(&app, &DeleteAgent(row.agent.id)).await?;
    Ok(flash::redirect_with("/agents", "deleted"))
}

fn check_confirmation(input: &SettingValues, name: &str) -> Result<(), ApiError> {
    let confirmation = input.get("sure").map_or("", |confirmation| confirmation.trim());
    match confirmation == name.trim() {
        true => Ok(()),
        false => Err(ApiError::bad_request(format!(
            "Nothing was deleted: you entered {confirmation:?}, but the name is {name:?}."
        ))),
    }
}

async fn module_page(
    view: &View,
    app: &App,
    id: ModuleId,
    input: &SettingValues,
    error: &str,
) -> Result<Response, ErrorPage> {
    let row = api::modules::find_by_id(&view.caller.store(app)?, id).await?;
    let consequences = match row.module.is_check() {
        true => "The check will stop, and its samples will be deleted when their retention period ends.",
        false => {
            "The module's samples will be deleted when their retention period ends. If its agent still \
             reports the module, the next report will create it again."
        }
    };
    let delete = delete_form(view, &format!("/modules/{id}/delete"), &row.module.name, consequences);
    let body = html! { (module::page_header(view, &row, "settings")) (settings_form(view, MODULE_SETTINGS, &row.module, (input, error), &delete)) };
    Ok(view.render(&format!("{} settings", row.module.name), "Agents", &LiveUpdate::Refresh(0), &body))
}

pub(crate) async fn module(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
) -> Result<Response, ErrorPage> {
    module_page(&view, &app, parse_module_id(&id)?, &SettingValues::new(), "").await
}

pub(crate) async fn set_module(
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
            (error.status, module_page(&view, &app, id, &values, &error.message).await?).into_response()
        }
    })
}

/// Returns the query string that makes the module's page preview the entered thresholds.
fn threshold_preview_query(input: &SettingValues) -> String {
    let threshold_keys = ["warning", "critical", "values_in_a_row"].into_iter();
    let parts = threshold_keys.filter_map(|name| Some(format!("{name}={}", url_encode(input.get(name)?))));
    parts.collect::<Vec<_>>().join("&")
}

pub(crate) async fn delete_module(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<String>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let row = api::modules::find_by_id(&view.caller.store(&app)?, parse_module_id(&id)?).await?;
    check_confirmation(&input, &row.module.name)?;
    view.caller.execute_delete(&app, &DeleteModule(row.module.id)).await?;
    Ok(flash::redirect_with(&format!("/agents/id:{}", row.module.agent), "deleted"))
}

/// The objects that a bulk edit applies to.
struct Selection<Id> {
    ids: Vec<Id>,
    /// Hidden form fields that identify the same objects in the next request.
    hidden_fields: Vec<(String, String)>,
    description: String,
}

type FormPairs = Vec<(String, String)>;

fn value<'a>(pairs: &'a FormPairs, name: &str) -> &'a str {
    pairs.iter().find(|(of, _)| of == name).map_or("", |(_, value)| value.trim())
}

/// Returns the objects that were selected in a list, if any.
fn selected_objects<Id>(pairs: &FormPairs, noun: &str, to_id: fn(u32) -> Id) -> Option<Selection<Id>> {
    let ids = pairs.iter().filter(|(name, _)| name == "id").filter_map(|(_, id)| id.parse().ok());
    let ids: Vec<u32> = ids.collect();
    let hidden_fields = ids.iter().map(|id| ("id".to_owned(), id.to_string())).collect();
    let description = format!("{} selected {noun}", ids.len());
    (!ids.is_empty()).then(|| Selection {
        ids: ids.into_iter().map(to_id).collect(),
        hidden_fields,
        description,
    })
}

/// Returns the selected modules or, if none are selected, all that match the `name` and `agent` parameters.
async fn module_selection(store: &Store, pairs: &FormPairs) -> Result<Selection<ModuleId>, ApiError> {
    if let Some(selected) = selected_objects(pairs, "modules", ModuleId) {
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
    let description = format!("{} modules named {name}{of}", found.len());
    Ok(Selection { ids: found.into_iter().map(|(id, ..)| id).collect(), hidden_fields, description })
}

async fn agent_selection(store: &Store, pairs: &FormPairs) -> Result<Selection<AgentId>, ApiError> {
    if let Some(selected) = selected_objects(pairs, "agents", AgentId) {
        return Ok(selected);
    }
    let name = value(pairs, "name");
    if name.is_empty() {
        return Err(ApiError::bad_request("Select some agents first, or specify a name."));
    }
    let found = store.find_agents(name).await?;
    let description = format!("{} agents named {name}", found.len());
    let hidden_fields = vec![("name".to_owned(), name.to_owned())];
    Ok(Selection { ids: found.into_iter().map(|(id, _)| id).collect(), hidden_fields, description })
}

/// Renders the bulk edit form, with a preview of the changes if `preview` is set. Previewing and applying are
/// two buttons, so there is no confirmation dialog.
fn bulk_edit_page<T, Id>(
    view: &View,
    settings: &'static [Setting<T>],
    selection: &Selection<Id>,
    input: &SettingValues,
    preview: Option<Result<&[AuditChange], &str>>,
) -> Response {
    let error = preview.as_ref().and_then(|preview| preview.as_ref().err()).map_or("", |error| *error);
    let body = html! {
        div.head { h1 { "Bulk edit" } span.sub { "for " (selection.description) } }
        section.panel.sheet {
            form.pad method="post" {
                (form::error_summary(settings, error))
                (view.csrf())
                @for (name, value) in &selection.hidden_fields { input type="hidden" name=(name) value=(value); }
                (form::bulk_edit_fields(settings, input))
                @if let Some(Ok(affected)) = &preview { (change_preview(affected)) }
                div.tools {
                    button.button.main name="order" value="change" disabled[!view.writable] { "Apply to all " (selection.ids.len()) }
                    button.button name="order" value="try" { "Preview changes" }
                }
            }
        }
    };
    view.render("Bulk edit", "Agents", &LiveUpdate::Refresh(0), &body)
}

fn change_preview(affected: &[AuditChange]) -> Markup {
    html! {
        div.note.info role="status" {
            strong { @match affected.len() { 0 => { "Nothing would change." } 1 => { "1 would change:" } n => { (n) " would change:" } } }
            ul { @for one in affected.iter().take(MAX_PREVIEW_OBJECTS) { li {
                (one.name) @if !one.agent_name.is_empty() { " on " (one.agent_name) }
                @for (_, before, after) in &one.changes { ": " (format::ellipsize(before, 60)) " → " (format::ellipsize(after, 60)) }
            } } }
            @if affected.len() > MAX_PREVIEW_OBJECTS { p { "and " (affected.len() - MAX_PREVIEW_OBJECTS) " more" } }
        }
    }
}

fn bulk_edit_input(pairs: &FormPairs) -> SettingValues {
    without_fields(&pairs.iter().cloned().collect(), &["csrf", "id", "name", "agent"])
}

/// Returns the selected setting with its new value.
fn selected_setting(input: &SettingValues) -> SettingValues {
    let get = |name: &str| input.get(name).cloned().unwrap_or_default();
    [(get("setting"), get("value"))].into()
}

pub(crate) async fn modules(
    view: View,
    State(app): State<Arc<App>>,
    Query(pairs): Query<FormPairs>,
) -> Result<Response, ErrorPage> {
    let selection = module_selection(&view.caller.store(&app)?, &pairs).await?;
    Ok(bulk_edit_page(&view, MODULE_SETTINGS, &selection, &SettingValues::new(), None))
}

pub(crate) async fn set_modules(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(pairs): CsrfForm<FormPairs>,
) -> Result<Response, ErrorPage> {
    let selection = module_selection(&view.caller.store(&app)?, &pairs).await?;
    let input = bulk_edit_input(&pairs);
    let command = SetModules(api::agents::changes(selection.ids.iter().copied(), &selected_setting(&input)));
    Ok(apply_or_preview(&view, &app, "/modules", &command, (MODULE_SETTINGS, &selection, &input)).await)
}

pub(crate) async fn agents(
    view: View,
    State(app): State<Arc<App>>,
    Query(pairs): Query<FormPairs>,
) -> Result<Response, ErrorPage> {
    let selection = agent_selection(&view.caller.store(&app)?, &pairs).await?;
    Ok(bulk_edit_page(&view, AGENT_SETTINGS, &selection, &SettingValues::new(), None))
}

pub(crate) async fn set_agents(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(pairs): CsrfForm<FormPairs>,
) -> Result<Response, ErrorPage> {
    let selection = agent_selection(&view.caller.store(&app)?, &pairs).await?;
    let input = bulk_edit_input(&pairs);
    let command = SetAgents(api::agents::changes(selection.ids.iter().copied(), &selected_setting(&input)));
    Ok(apply_or_preview(&view, &app, "/agents", &command, (AGENT_SETTINGS, &selection, &input)).await)
}

/// Applies a bulk edit and redirects to `list_url`, or renders a preview if the user requested one.
async fn apply_or_preview<C: Command, T, Id>(
    view: &View,
    app: &App,
    list_url: &str,
    order: &C,
    (settings, selection, input): (&'static [Setting<T>], &Selection<Id>, &SettingValues),
) -> Response {
    let preview = match input.get("order").is_some_and(|order| order == "try") {
        true => view.caller.dry_run(app, order).await.map(|Applied { affected, .. }| affected),
        false => match view.caller.execute(app, order).await {
            Ok(result) => return flash::redirect_with_undo(view, list_url, &result),
            Err(error) => Err(error),
        },
    };
    match preview {
        Ok(affected) => bulk_edit_page(view, settings, selection, input, Some(Ok(&affected))),
        Err(error) => {
            (error.status, bulk_edit_page(view, settings, selection, input, Some(Err(&error.message))))
                .into_response()
        }
    }
}
