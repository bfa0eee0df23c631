//! The form that adds or changes a resource.

use super::description::{Key, url};
use super::{Description, Resource, Save, find, list, require_future, resolve_times, time_settings};
use crate::auth::CsrfForm;
use crate::http::error::ApiError;
use crate::http::query::Query;
use crate::ui::form::{FormState, ORIGINAL_PREFIX, changed_values, default_input};
use crate::ui::format::singular_of;
use crate::ui::layout::LiveUpdate;
use crate::ui::list::ListQuery;
use crate::ui::{ErrorPage, View, flash};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use elpis_i18n::{html, localize, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::{FieldType, Invalid, Setting};
use elpis_monitor::time::{parse_optional_instant, zone_name};
use elpis_reports::labels::format_in_zone;
use elpis_store::SaveMode;
use maud::Html;

type PageResult = Result<Response, ErrorPage>;

/// The initial state of the form for a new object.
#[derive(Default)]
pub struct Draft<T> {
    pub object: T,
    /// Proposed values, which count as entered.
    pub values: SettingValues,
    /// A panel beside the form.
    pub aside: Option<Html>,
}

/// The parts of a form that a resource renders.
#[derive(Default)]
pub struct FormContent {
    /// Tabs or warnings above the panel.
    pub above: Html,
    /// Text before the fields.
    pub intro: Html,
    pub fields: Html,
}

impl From<Html> for FormContent {
    fn from(fields: Html) -> FormContent {
        FormContent { fields, ..FormContent::default() }
    }
}

/// Renders the usual field for each setting. One that rejects empty input is required.
pub(super) fn setting_fields<T: Clone>(
    view: &View,
    form: &FormState,
    settings: &[Setting<T>],
    object: &T,
) -> Html {
    html! { @for setting in settings {
        @if setting.field_type == FieldType::Time {
            @let hint = format!("{} ({}).", localize(setting.help), zone_name(&view.zone));
            (form.setting_with(setting, &(setting.get)(object), |field| field.hint(&hint).date_time()))
        } @else if (setting.set)(&mut object.clone(), "").is_err() {
            (form.setting_with(setting, &(setting.get)(object), |field| default_input(setting, field.required())))
        } @else { (form.setting(setting, object)) }
    } }
}

/// Converts a stored time to the value of its input.
fn local_time(view: &View, stored: &str) -> String {
    let at = parse_optional_instant(stored).ok().filter(|at| *at != 0);
    at.map_or_else(String::new, |at| format_in_zone(at, &view.zone, "%Y-%m-%dT%H:%M"))
}

/// Returns [`FormContent::above`] and the form.
pub(super) fn render<R: Resource>(
    view: &View,
    mut form: FormState,
    object: &R::Object,
    row: Option<&R::Row>,
) -> (Html, Html) {
    let (Description { short_noun, name_key, name_hint, .. }, routes) = (R::DESCRIPTION, R::ROUTES);
    for setting in R::SETTINGS.iter().filter(|one| one.field_type == FieldType::Time) {
        form.set_default(setting.name, local_time(view, &(setting.get)(object)));
    }
    let noun = singular_of(short_noun);
    let (button, action, back) = match row.map(R::key) {
        Some(key) => (tr!("Save {noun}"), url(routes.edit, &key), routes.back(&key)),
        None => (tr!("Add {noun}"), routes.add.to_owned(), routes.list.to_owned()),
    };
    let needs_name = row.is_none() && R::SETTINGS.iter().all(|setting| setting.name != name_key);
    let FormContent { above, intro, fields } = R::form(view, &form, object, row);
    let markup = html! { form.pad method="post" action=(action) {
        (view.csrf())
        (intro)
        (form.with_summary(&html! { @if needs_name { (form.field(name_key, tr("Name")).hint(tr(name_hint)).required().text()) } (fields) }))
        div.tools {
            button.button.main disabled[!view.writable] { (button) }
            @if action != back { a.button.quiet href=(back) { "Cancel" } }
        }
    } };
    (above, markup)
}

fn render_page<R: Resource>(
    view: &View,
    form: FormState,
    draft: &Draft<R::Object>,
    row: Option<&R::Row>,
) -> Response {
    let (noun, list_title) = (singular_of(R::DESCRIPTION.noun), tr(R::DESCRIPTION.title));
    let (title, object) = match row.map(R::parts) {
        Some((name, object)) => (tr!("Edit {noun} {name}"), object),
        None => (tr!("Add {noun}"), &draft.object),
    };
    let (above, form) = render::<R>(view, form, object, row);
    let body = html! {
        nav.crumbs aria-label="Breadcrumb" { a href=(R::ROUTES.list) { (list_title) } }
        div.head { h1 { (title) } }
        (above)
        @if let Some(aside) = &draft.aside { div.cols { section.panel { (form) } (aside) } } @else { section.panel { (form) } }
    };
    view.render(&title, &LiveUpdate::Refresh(0), &body)
}

/// Returns the settings that the user has edited, and their values when the form was opened. One that is submitted
/// without such a value counts as edited.
fn edits<R: Resource>(view: &View, input: &SettingValues) -> (SettingValues, SettingValues) {
    let (mut values, mut expected) = changed_values(input);
    for name in R::SETTINGS.iter().map(|setting| setting.name) {
        match (input.get(name), input.get(&format!("{ORIGINAL_PREFIX}{name}"))) {
            (Some(value), None) => drop(values.insert(name.to_owned(), value.clone())),
            (Some(value), Some(original))
                if time_settings::<R>().contains(&name) && *value == local_time(view, original) =>
            {
                drop(values.remove(name));
            }
            _ => {}
        }
    }
    expected.retain(|name, _| values.contains_key(name));
    (values, expected)
}

/// Returns the redirect, or else the status and the form to show again.
async fn save<R: Resource>(
    view: &View,
    key: &str,
    mode: SaveMode,
    input: &FormState,
) -> Result<Response, (StatusCode, FormState)> {
    let (entered, expected) = edits::<R>(view, input.values());
    let mut request = Save::new(key, entered.clone(), mode);
    if mode == SaveMode::Change {
        request.expected = expected;
    }
    let resolved = resolve_times::<R>(&mut request.values, |name, text| {
        let at = FormState::parse_date_time(name, text.trim(), view.now, &view.zone)
            .map_err(|why| Invalid::field(name, why))?;
        require_future(name, Some(at), view.now)
    });
    let result: Result<_, ApiError> = match resolved {
        Ok(()) => R::submit(view, request, input).await,
        Err(error) => Err(error),
    };
    match (result, R::DESCRIPTION.saved) {
        (Ok(result), "") => Ok(flash::redirect_after_save(&R::ROUTES.back(key), &result)),
        (Ok(_), text) => Ok(flash::redirect_with_text(view, &R::ROUTES.back(key), tr(text))),
        (Err(error), _) => {
            let mut form = FormState::new(entered).with_errors(&error);
            let secrets = R::SETTINGS.iter().filter(|setting| setting.field_type == FieldType::Secret);
            form.discard_secrets(&secrets.map(|setting| setting.name).collect::<Vec<_>>());
            Err((error.status, form))
        }
    }
}

pub(super) async fn show_new<R: Resource>(view: View, Query(query): Query<SettingValues>) -> PageResult {
    R::authorize(&view, R::OPERATIONS.add, None)?;
    let draft = R::draft(&view, &query).await?;
    Ok(render_page::<R>(&view, FormState::new(draft.values.clone()), &draft, None))
}

pub(super) async fn submit_new<R: Resource>(
    view: View,
    query: ListQuery,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> PageResult {
    R::authorize(&view, R::OPERATIONS.add, None)?;
    let (draft, input) = (R::draft(&view, &input).await?, FormState::new(input));
    let (name_key, is_below_list) = (R::DESCRIPTION.name_key, R::ROUTES.add == R::ROUTES.list);
    // Only beside the list can the user see which object a name would replace.
    let mode = if is_below_list { R::OPERATIONS.add_mode() } else { SaveMode::Add };
    let (status, mut form) = match save::<R>(&view, input.get(name_key), mode, &input).await {
        Ok(redirect) => {
            return Ok(R::page_after_adding(&view, input.get(name_key)).await.unwrap_or(redirect));
        }
        Err(refused) => refused,
    };
    form.set(name_key, input.get(name_key));
    let page = match is_below_list {
        true => list::render::<R>(&view, &query, form).await?,
        false => render_page::<R>(&view, form, &draft, None),
    };
    Ok((status, page).into_response())
}

async fn find_editable<R: Resource>(view: &View, key: &str) -> Result<R::Row, ApiError> {
    let row = find::<R>(&view.caller, key).await?;
    R::authorize(view, R::OPERATIONS.set, Some(&row))?;
    Ok(row)
}

pub(super) async fn show<R: Resource>(view: View, Key(key): Key, query: Query<SettingValues>) -> PageResult {
    if key.is_empty() && R::ROUTES.add == R::ROUTES.edit {
        return show_new::<R>(view, query).await;
    }
    let row = find_editable::<R>(&view, &key).await?;
    Ok(render_page::<R>(&view, FormState::default(), &Draft::default(), Some(&row)))
}

pub(super) async fn submit<R: Resource>(
    view: View,
    Key(key): Key,
    query: ListQuery,
    input: CsrfForm<SettingValues>,
) -> PageResult {
    if key.is_empty() && R::ROUTES.add == R::ROUTES.edit {
        return Box::pin(submit_new::<R>(view, query, input)).await;
    }
    let row = find_editable::<R>(&view, &key).await?;
    let saved = save::<R>(&view, &R::key(&row), SaveMode::Change, &FormState::new(input.0)).await;
    Ok(saved.unwrap_or_else(|(status, form)| {
        (status, render_page::<R>(&view, form, &Draft::default(), Some(&row))).into_response()
    }))
}
