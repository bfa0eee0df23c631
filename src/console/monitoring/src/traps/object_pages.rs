//! The list, the form and the deletion of trap rules, filters and SNMPv3 users.

use super::object::{self, Entry, ObjectType, TrapObject};
use super::tabs::{self, NAV_ENTRY};
use super::{detail_page, service};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_api::traps::Trap;
use elpis_console_collection::mibs;
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::query::Query;
use elpis_console_core::ui::deletion_dialog::DeletionDialog;
use elpis_console_core::ui::form::{self, FormState, Picker};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, flash, labelled_badge, url_encode};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::{FieldType, Setting};
use elpis_store::{CreateOnly, StoreError};
use maud::{Markup, html};
use serde::Deserialize;
use std::sync::Arc;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ObjectQuery {
    /// The name of the stored object; empty = a new one.
    name: String,
    /// The ID of the trap from which a new object is created; empty = none.
    trap: String,
}

fn url(kind: &ObjectType, action: &str, name: &str) -> String {
    format!("{}/{action}?name={}", kind.path, url_encode(name))
}

fn find_setting<T: TrapObject>(name: &str) -> Option<&'static Setting<T>> {
    T::settings().iter().find(|setting| setting.name == name)
}

fn name_cell<T: TrapObject>(Entry { object, warnings }: &Entry<T>) -> Markup {
    let is_disabled = find_setting::<T>("disabled").is_some_and(|setting| (setting.get)(object) == "yes");
    html! {
        (object.name())
        @if is_disabled { " " (labelled_badge("held", "disabled")) }
        @if !warnings.is_empty() { " " (labelled_badge("warning", "needs attention")) }
        @for warning in warnings { span.under-line { (warning) } }
    }
}

fn columns<T: TrapObject>(view: &View) -> Vec<Column<'static, Entry<T>>> {
    let kind = T::object_type();
    let name = Column::new("name", "Name", |entry: &Entry<T>| entry.object.name().to_owned());
    let mut columns = vec![name.primary().markup(name_cell::<T>)];
    for (index, setting) in kind.columns.iter().filter_map(|name| find_setting::<T>(name)).enumerate() {
        let column =
            Column::new(setting.name, setting.label, move |entry: &Entry<T>| (setting.get)(&entry.object));
        columns.push(if index == 0 { column } else { column.hide_on_phone() });
    }
    if view.caller.may_in_all_groups(kind.set) {
        columns.push(Column::actions(move |entry: &Entry<T>| {
            let name = entry.object.name();
            html! {
                a.button href=(url(kind, "edit", name)) { "Edit" span.vh { " " (name) } }
                a.button href=(url(kind, "delete", name)) data-dialog { "Delete…" span.vh { " " (name) } }
            }
        }));
    }
    columns
}

pub(super) async fn list<T: TrapObject>(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    let (kind, entries) = (T::object_type(), T::load(&view.caller.store(&app)?).await?);
    let list = List::new(kind.noun, columns::<T>(&view))
        .empty(html! { strong { "No " (kind.noun) "s" } (kind.purpose) });
    let page = list.paginate(&query, entries);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let body = html! {
        div.head {
            h1 { (kind.title) }
            @if view.caller.may_in_all_groups(kind.set) {
                div.tools.end { a.button.main href={(kind.path) "/edit"} { "Add " (kind.noun) } }
            }
        }
        (tabs::render(&view, kind.path))
        section.panel.stacked-list { (list.render(&view, &query, &page)) }
    };
    Ok(view.render(kind.title, NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

/// What a form is about.
struct Subject<T> {
    /// `None` = a new object.
    stored: Option<Entry<T>>,
    /// The trap from which the new object is created.
    trap: Option<Trap>,
}

async fn load_subject<T: TrapObject>(
    view: &View,
    app: &App,
    query: &ObjectQuery,
) -> Result<Subject<T>, ErrorPage> {
    if !view.caller.may_in_all_groups(T::object_type().set) {
        return Err(ApiError::from(StoreError::needs_all_groups()).into());
    }
    let mut subject = Subject { stored: None, trap: None };
    if !query.name.is_empty() {
        subject.stored = Some(object::find::<T>(&view.caller, app, &query.name).await?);
    } else if !query.trap.is_empty() {
        let store = view.caller.store(app)?;
        let index = mibs::index_of(&store).await?;
        subject.trap = Some(service::find(&store, &index, &query.trap).await?);
    }
    Ok(subject)
}

fn render_form<T: TrapObject>(view: &View, subject: &Subject<T>, form: &FormState) -> Response {
    let (kind, default) = (T::object_type(), T::default());
    let object = subject.stored.as_ref().map_or(&default, |entry| &entry.object);
    let is_new = subject.stored.is_none();
    let (title, action) = match is_new {
        true => (format!("Add {}", kind.noun), format!("{}/edit", kind.path)),
        false => (format!("Edit {} {}", kind.noun, object.name()), url(kind, "edit", object.name())),
    };
    let settings = |is_advanced: bool| {
        html! { @for setting in T::settings().iter().filter(|one| kind.advanced.contains(&one.name) == is_advanced) {
            @if setting.name == "notify" {
                (form.setting_with(setting, &(setting.get)(object), |field| field.list_picker(Picker::Channel)))
            } @else { (form.setting(setting, object)) }
        } }
    };
    let fields = html! {
        @if is_new { (form.field("name", "Name").hint(kind.name_hint).required().text()) }
        (settings(false))
        @if !kind.advanced.is_empty() { (form::advanced("Advanced settings", &settings(true))) }
    };
    let panel = html! {
        section.panel { form.pad method="post" action=(action) {
            (view.csrf())
            p { (kind.purpose) }
            (form.with_summary(&fields))
            div.tools {
                button.button.main disabled[!view.writable] { (if is_new { "Add " } else { "Save " }) (kind.noun) }
                a.button.quiet href=(kind.path) { "Cancel" }
            }
        } }
    };
    let body = html! {
        nav.crumbs aria-label="Breadcrumb" { a href="/traps" { "Traps" } " / " a href=(kind.path) { (kind.title) } }
        div.head { h1 { (title) } }
        @for warning in subject.stored.iter().flat_map(|entry| &entry.warnings) { p.note { (warning) } }
        @if let Some(trap) = &subject.trap { div.cols { (panel) (detail_page::side_panel(trap)) } } @else { (panel) }
    };
    view.render(&title, NAV_ENTRY, &LiveUpdate::Refresh(0), &body)
}

pub(super) async fn edit<T: TrapObject>(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<ObjectQuery>,
) -> Result<Response, ErrorPage> {
    let subject = load_subject::<T>(&view, &app, &query).await?;
    let form = FormState::new(subject.trap.as_ref().map(T::prefill).unwrap_or_default());
    Ok(render_form(&view, &subject, &form))
}

pub(super) async fn save<T: TrapObject>(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<ObjectQuery>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let subject = load_subject::<T>(&view, &app, &query).await?;
    let (values, _) = form::changed_values(&input);
    let name = match &subject.stored {
        Some(entry) => entry.object.name(),
        None => input.get("name").map_or("", String::as_str),
    };
    let command = T::put(name.to_owned(), values.clone());
    let result = match subject.stored.is_some() {
        true => Box::pin(view.caller.execute(&app, &command)).await,
        false => Box::pin(view.caller.execute(&app, &CreateOnly(command))).await,
    };
    let Err(error) = result else {
        return Ok(flash::redirect_with_text(
            &view,
            T::object_type().path,
            "Saved. It takes effect within seconds.",
        ));
    };
    let mut form = FormState::new(values).with_errors(&error.message);
    form.set("name", name);
    let secrets = T::settings().iter().filter(|setting| setting.field_type == FieldType::Secret);
    form.discard_secrets(&secrets.map(|setting| setting.name).collect::<Vec<_>>());
    Ok((error.status, render_form(&view, &subject, &form)).into_response())
}

pub(super) async fn confirm_deletion<T: TrapObject>(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<ObjectQuery>,
) -> Result<Response, ErrorPage> {
    let (kind, entry) = (T::object_type(), object::find::<T>(&view.caller, &app, &query.name).await?);
    let title = format!("Delete the {} {}?", kind.noun, entry.object.name());
    let action = &url(kind, "delete", entry.object.name());
    let dialog = DeletionDialog {
        title: &title,
        consequence: kind.deletion,
        button: "Delete",
        action,
        back: kind.path,
    };
    Ok(dialog.render(&view, NAV_ENTRY))
}

pub(super) async fn delete<T: TrapObject>(
    view: View,
    State(app): State<Arc<App>>,
    Query(query): Query<ObjectQuery>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute_delete(&app, &T::delete(query.name)).await?;
    Ok(flash::redirect_with(T::object_type().path, "deleted"))
}
