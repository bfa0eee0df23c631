//! The list of defined custom fields, with the forms that define and delete one.

use super::PAGE;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use elpis_api::url_encode;
use elpis_console_core::app::App;
use elpis_console_core::auth::CsrfForm;
use elpis_console_core::auth::sign_in::EmptyForm;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::ui::deletion_dialog::DeletionDialog;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::layout::{LiveUpdate, View, breadcrumbs};
use elpis_console_core::ui::list::{Column, List, ListQuery};
use elpis_console_core::ui::{ErrorPage, flash};
use elpis_monitor::SettingValues;
use elpis_monitor::custom_field::{CustomFieldType, FieldDefinition, is_same_name};
use elpis_store::custom_fields::{DefineCustomField, DeleteCustomField};
use maud::{Markup, html};
use std::sync::Arc;

fn delete_path(name: &str) -> String {
    format!("{PAGE}/{}/delete", url_encode(name))
}

/// A definition applies to all agents, so changing one needs the permission in all groups.
fn may_change(view: &View) -> bool {
    view.caller.may_in_all_groups(&super::DEFINE)
}

fn list(view: &View) -> List<'static, FieldDefinition> {
    let mut columns = vec![
        Column::new("name", "Field", |one: &FieldDefinition| one.name.clone()).primary(),
        Column::new("type", "Type", |one: &FieldDefinition| one.field_type.label().to_owned()),
    ];
    if may_change(view) {
        columns.push(Column::actions(|one: &FieldDefinition| {
            html! { a.button href=(delete_path(&one.name)) data-dialog { "Delete…" span.vh { " " (one.name) } } }
        }));
    }
    List::new("field", columns).empty(html! {
        strong { "No fields are defined" }
        "Without a definition, a web address is a link, a field named TeamViewer ID opens TeamViewer, and any other value is text."
    })
}

fn definition_form(view: &View, form: &FormState) -> Markup {
    let inputs = html! {
        (form.field("name", "Name").hint("It applies to the field with this name on every agent. Enter a listed name to change its type.").required().text())
        (form.field("type", "Type").select(CustomFieldType::ALL.map(|one| (one.name(), one.label()))))
    };
    html! {
        section.panel {
            header { h2 { "Define a field" } }
            form.pad method="post" action=(PAGE) {
                (view.csrf())
                (form.with_summary(&inputs))
                div.tools { button.button.main disabled[!view.writable] { "Save field" } }
            }
        }
    }
}

async fn render(view: &View, app: &App, query: &ListQuery, form: &FormState) -> Result<Response, ErrorPage> {
    let definitions = view.caller.store(app)?.custom_field_definitions().await?;
    let list = list(view);
    let page = list.paginate(query, definitions);
    if query.wants_csv() {
        return Ok(list.csv(&page)?);
    }
    let body = html! {
        (breadcrumbs())
        div.head { h1 { "Custom fields" } span.sub { "their values are set on each agent, or reported by it" } }
        div.stack {
            section.panel { (list.render(view, query, &page)) }
            @if may_change(view) { (definition_form(view, form)) }
        }
    };
    Ok(view.render("Custom fields", "Settings", &LiveUpdate::Refresh(0), &body))
}

pub(super) async fn show(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
) -> Result<Response, ErrorPage> {
    render(&view, &app, &query, &FormState::default()).await
}

pub(super) async fn define(
    view: View,
    State(app): State<Arc<App>>,
    query: ListQuery,
    CsrfForm(input): CsrfForm<SettingValues>,
) -> Result<Response, ErrorPage> {
    let form = FormState::new(input);
    let result = match DefineCustomField::parse(form.get("name"), form.get("type")) {
        Ok(command) => view.caller.execute(&app, &command).await,
        Err(error) => Err(error.into()),
    };
    match result {
        Ok(result) => Ok(flash::redirect_after_save(PAGE, &result)),
        Err(error) => {
            Ok((error.status, render(&view, &app, &query, &form.with_errors(&error.message)).await?)
                .into_response())
        }
    }
}

pub(super) async fn confirm_deletion(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Response, ErrorPage> {
    let definitions = view.caller.store(&app)?.custom_field_definitions().await?;
    if !definitions.iter().any(|one| is_same_name(&one.name, &name)) {
        return Err(ApiError::not_found(format!("the custom field {name} is not defined")).into());
    }
    let dialog = DeletionDialog {
        title: &format!("Delete the definition of {name}?"),
        consequence: "The agents keep their values, which no longer have this type.",
        button: "Delete definition",
        action: &delete_path(&name),
        back: PAGE,
    };
    Ok(dialog.render(&view, "Settings"))
}

pub(super) async fn delete(
    view: View,
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    _: CsrfForm<EmptyForm>,
) -> Result<Response, ErrorPage> {
    view.caller.execute_delete(&app, &DeleteCustomField(name)).await?;
    Ok(flash::redirect_with(PAGE, "deleted"))
}
