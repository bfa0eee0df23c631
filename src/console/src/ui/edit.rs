//! Components of the pages that edit or delete one object, or change one setting for many objects.

use super::count_of;
use super::layout::{LiveUpdate, View};
use super::{flash, form, format};
use crate::app::App;
use crate::http::error::ApiError;
use axum::response::{IntoResponse, Response};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::Setting;
use elpis_store::{Applied, AuditChange, Command};
use maud::{Markup, html};

/// Maximum size of an agent or module settings form, in bytes. Each text may be long and is sent with its
/// previous value.
pub(crate) const MAX_SETTINGS_FORM_BYTES: usize = 1 << 20;
/// Maximum number of objects listed in the preview of a bulk edit.
const MAX_PREVIEW_OBJECTS: usize = 12;

/// Returns the form's fields without those named in `excluded`.
fn without_fields(form: &SettingValues, excluded: &[&str]) -> SettingValues {
    form.iter()
        .filter(|(name, _)| !excluded.contains(&name.as_str()))
        .map(|(n, v)| (n.clone(), v.clone()))
        .collect()
}

pub(crate) fn settings_form<T>(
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

pub(crate) fn delete_form(view: &View, action: &str, object_name: &str, consequences: &str) -> Markup {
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

pub(crate) fn check_confirmation(input: &SettingValues, name: &str) -> Result<(), ApiError> {
    let confirmation = input.get("sure").map_or("", |confirmation| confirmation.trim());
    match confirmation == name.trim() {
        true => Ok(()),
        false => Err(ApiError::bad_request(format!(
            "Nothing was deleted: you entered {confirmation:?}, but the name is {name:?}."
        ))),
    }
}

/// The objects that a bulk edit applies to.
pub(crate) struct Selection<Id> {
    pub(crate) ids: Vec<Id>,
    /// Hidden form fields that identify the same objects in the next request.
    pub(crate) hidden_fields: Vec<(String, String)>,
    pub(crate) description: String,
}

pub(crate) type FormPairs = Vec<(String, String)>;

pub(crate) fn value<'a>(pairs: &'a FormPairs, name: &str) -> &'a str {
    pairs.iter().find(|(of, _)| of == name).map_or("", |(_, value)| value.trim())
}

/// Returns the objects that were selected in a list, if any.
pub(crate) fn selected_objects<Id>(
    pairs: &FormPairs,
    noun: &str,
    to_id: fn(u32) -> Id,
) -> Option<Selection<Id>> {
    let ids = pairs.iter().filter(|(name, _)| name == "id").filter_map(|(_, id)| id.parse().ok());
    let ids: Vec<u32> = ids.collect();
    let hidden_fields = ids.iter().map(|id| ("id".to_owned(), id.to_string())).collect();
    let description = count_of(ids.len(), &format!("selected {noun}"));
    (!ids.is_empty()).then(|| Selection {
        ids: ids.into_iter().map(to_id).collect(),
        hidden_fields,
        description,
    })
}

/// Renders the bulk edit form, with a preview of the changes if `preview` is set. Previewing and applying are
/// two buttons, so there is no confirmation dialog.
pub(crate) fn bulk_edit_page<T, Id>(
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

pub(crate) fn bulk_edit_input(pairs: &FormPairs) -> SettingValues {
    without_fields(&pairs.iter().cloned().collect(), &["csrf", "id", "name", "agent"])
}

/// Returns the selected setting with its new value.
pub(crate) fn selected_setting(input: &SettingValues) -> SettingValues {
    let get = |name: &str| input.get(name).cloned().unwrap_or_default();
    [(get("setting"), get("value"))].into()
}

/// Applies a bulk edit and redirects to `list_url`, or renders a preview if the user requested one.
pub(crate) async fn apply_or_preview<C: Command, T, Id>(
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
