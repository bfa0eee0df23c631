//! The editor of a map's items. `web/maps.js` moves them through the API; the forms do the same without JavaScript.

use super::page::{PageResult, breadcrumbs, hidden_items_note};
use super::{NAV_ENTRY, drawing, page_url, service};
use crate::share_links::editor_notice;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::flash;
use elpis_console_core::ui::form::{FormState, Picker, shown_when};
use elpis_console_core::ui::layout::{LiveUpdate, View};
use elpis_monitor::SettingValues;
use elpis_reports::labels::group_label;
use elpis_store::maps::{ICONS, Item, ItemEdit, ItemKind, Map, SaveMap};
use elpis_store::share_links::SharedObject;
use maud::{Markup, html};
use std::sync::Arc;

const TYPES: [(&str, &str); 6] = [
    ("agent", "Agent"),
    ("module", "Module"),
    ("group", "Group"),
    ("map", "Nested map"),
    ("label", "Label"),
    ("line", "Line"),
];

fn editor_url(id: u32) -> String {
    format!("{}/edit", page_url(id))
}

/// Returns the fields that apply to an item of this type, other than its object.
fn fields_of(kind: &str) -> &'static [&'static str] {
    match kind {
        "line" => &["x", "y", "x2", "y2"],
        "label" => &["label", "x", "y"],
        _ => &["label", "icon", "x", "y"],
    }
}

fn values_of(form: &FormState, keys: &[&str]) -> SettingValues {
    keys.iter().map(|key| ((*key).to_owned(), form.get(key).to_owned())).collect()
}

fn label_field(form: &FormState) -> Markup {
    form.field("label", "Label").hint("An item without a label shows the name of its object.").text()
}

fn icon_field(form: &FormState) -> Markup {
    form.field("icon", "Icon").select([("", "Default")].into_iter().chain(ICONS.map(|icon| (icon, icon))))
}

fn position_fields(form: &FormState) -> Markup {
    html! { div.map-point { (form.field("x", "X").number()) (form.field("y", "Y").number()) } }
}

fn end_fields(form: &FormState) -> Markup {
    html! { div.map-point {
        (form.field("x2", "End X").default("300").number()) (form.field("y2", "End Y").default("200").number())
    } }
}

fn add_fields(form: &FormState, map: &Map, maps: &[Map]) -> Markup {
    let others = maps.iter().filter(|other| other.id != map.id);
    let others =
        others.map(|map| (format!("id:{}", map.id), format!("{} ({})", map.name, group_label(&map.group))));
    html! {
        (form.field("type", "Type").select(TYPES))
        (shown_when("type", &["agent"], &form.field("agent", "Agent").picker(Picker::Agent)))
        (shown_when("type", &["module"], &form.field("module", "Module").hint("Search by name, or enter a module ID.").picker(Picker::Module)))
        (shown_when("type", &["group"], &form.field("group", "Group").picker(Picker::Group)))
        (shown_when("type", &["map"], &form.field("map", "Map").select(others)))
        (shown_when("type", &["agent", "module", "group", "map", "label"], &label_field(form)))
        (shown_when("type", &["agent", "module", "group", "map"], &icon_field(form)))
        (position_fields(form))
        (shown_when("type", &["line"], &end_fields(form)))
    }
}

async fn render(view: &View, app: &App, id: u32, form: &FormState) -> PageResult {
    let store = view.caller.store(app)?;
    let (map, statuses) = service::find_with_statuses(app, &store, id).await?;
    view.require_in(&super::SET_ITEM, map.group_id)?;
    let fields = add_fields(form, &map, &store.map_headers().await?);
    let title = format!("Edit {}", map.name);
    let notice = editor_notice(view, app, SharedObject::Map(id)).await?;
    let body = html! {
        (breadcrumbs(Some(&map)))
        div.head.map-title { h1 { (title) } div.tools.end {
            a.button href={(page_url(id)) "/settings"} { "Settings" }
            a.button href=(page_url(id)) { "Done" }
        } }
        (notice)
        div.cols {
            section.panel.map-editor data-map-editor=[view.writable.then_some(id)] {
                header {
                    span.muted { "Drag an item, or focus it and press the arrow keys. Select it to edit or remove it." }
                    (hidden_items_note(&map))
                    span #map-save-state .end role="status" {}
                }
                (drawing::canvas(&map, &statuses, true))
            }
            section.panel {
                header { h2 { "Add an item" } }
                form.pad method="post" action=(editor_url(id)) {
                    (view.csrf())
                    (form.with_summary(&fields))
                    p.muted.small { "Leave X and Y empty to use a free position." }
                    div.tools { button.button.main disabled[!view.writable] { "Add item" } }
                }
            }
        }
    };
    Ok(view.render(&title, NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn show(view: View, State(app): State<Arc<App>>, Path(id): Path<u32>) -> PageResult {
    Box::pin(render(&view, &app, id, &FormState::default())).await
}

/// Returns the settings of the item to add. Fields of the other types are ignored.
fn read_new_item(form: &FormState) -> Result<SettingValues, ApiError> {
    let kind = form.get("type");
    if !TYPES.iter().any(|(name, _)| *name == kind) {
        return Err(ApiError::bad_request("type: choose one of the listed types"));
    }
    let required = if kind == "line" { "x2" } else { kind };
    if form.get(required).is_empty() {
        return Err(ApiError::bad_request(format!("{required}: this field is required")));
    }
    Ok(values_of(form, &[fields_of(kind), &[required]].concat()))
}

pub(super) async fn add_item(
    view: View,
    State(app): State<Arc<App>>,
    Path(id): Path<u32>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> PageResult {
    let form = FormState::new(input);
    let result = match read_new_item(&form) {
        Ok(values) => {
            service::save(&view.caller, &app, &SaveMap::edit_items(id, ItemEdit::Add(values))).await
        }
        Err(error) => Err(error),
    };
    match result {
        Ok(result) => Ok(flash::redirect_after_save(&editor_url(id), &result)),
        Err(error) => {
            let form = form.with_errors(&error);
            Ok((error.status, Box::pin(render(&view, &app, id, &form)).await?).into_response())
        }
    }
}

fn render_item(view: &View, map: &Map, item: &Item, form: &FormState) -> PageResult {
    view.require_in(&super::SET_ITEM, map.group_id)?;
    let (title, action) = (drawing::caption(item), format!("{}/items/{}", page_url(map.id), item.id));
    let fields = html! {
        @if item.kind != ItemKind::Line { (label_field(form)) }
        @if item.kind.has_object() { (icon_field(form)) }
        (position_fields(form))
        @if item.kind == ItemKind::Line { (end_fields(form)) }
    };
    let body = html! {
        (breadcrumbs(Some(map)))
        div.head.map-title { h1 { (title) } span.sub { (item.kind.name()) " " (service::object_name(item)) } }
        section.panel { form.pad method="post" action=(action) {
            (view.csrf())
            (form.with_summary(&fields))
            div.tools {
                button.button.main disabled[!view.writable] { "Save item" }
                a.button.quiet href=(editor_url(map.id)) { "Cancel" }
                button.button.end formaction={(action) "/delete"} disabled[!view.writable] { "Remove from map" }
            }
        } }
    };
    Ok(view.render(&title, NAV_ENTRY, &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn show_item(
    view: View,
    State(app): State<Arc<App>>,
    Path((id, item)): Path<(u32, u32)>,
) -> PageResult {
    let map = service::find(&view.caller.store(&app)?, id).await?;
    let (item, mut form) = (map.item(item)?, FormState::default());
    form.set("label", item.label.as_str());
    form.set("icon", item.icon.as_str());
    for (key, value) in
        [("x", item.position.0), ("y", item.position.1), ("x2", item.end.0), ("y2", item.end.1)]
    {
        form.set(key, value.to_string());
    }
    render_item(&view, &map, item, &form)
}

pub(super) async fn set_item(
    view: View,
    State(app): State<Arc<App>>,
    Path((id, item)): Path<(u32, u32)>,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> PageResult {
    let map = service::find(&view.caller.store(&app)?, id).await?;
    let (item, form) = (map.item(item)?, FormState::new(input));
    let edit = ItemEdit::Set(item.id, values_of(&form, fields_of(item.kind.name())));
    match service::save(&view.caller, &app, &SaveMap::edit_items(id, edit)).await {
        Ok(result) => Ok(flash::redirect_after_save(&editor_url(id), &result)),
        Err(error) => {
            Ok((error.status, render_item(&view, &map, item, &form.with_errors(&error))?).into_response())
        }
    }
}

pub(super) async fn remove_item(
    view: View,
    State(app): State<Arc<App>>,
    Path((id, item)): Path<(u32, u32)>,
    _: CsrfForm<EmptyForm>,
) -> PageResult {
    service::save(&view.caller, &app, &SaveMap::edit_items(id, ItemEdit::Remove(item))).await?;
    Ok(flash::redirect_with(&editor_url(id), "deleted"))
}
