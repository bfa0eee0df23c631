//! The definitions of custom fields as a resource.

use super::{DEFINE, DELETE, LIST, PAGE};
use bytes::Bytes;
use elpis_api::custom_fields as api;
use elpis_console_core::app::App;
use elpis_console_core::config::{Exporter, Object};
use elpis_console_core::http::error::ApiError;
use elpis_console_core::resource::{self, Description, FormContent, Operations, Resource, Routes, Save};
use elpis_console_core::ui::View;
use elpis_console_core::ui::form::FormState;
use elpis_console_core::ui::list::Column;
use elpis_i18n::{countable, tr};
use elpis_monitor::SettingValues;
use elpis_monitor::custom_field::{CustomFieldType, FieldDefinition};
use elpis_monitor::setting::{FieldType, Setting, apply_changes};
use elpis_store::custom_fields::{DefineCustomField, DeleteCustomField};
use elpis_store::{AnyCommand, ScopedStore};

pub(super) struct Definitions;

impl Resource for Definitions {
    type Row = FieldDefinition;
    type Object = FieldDefinition;
    type Response = api::CustomField;

    const DESCRIPTION: Description = Description {
        short_noun: countable("field"),
        subtitle: "their values are set on each agent, or reported by it",
        purpose: "Without a definition, a web address is a link, a field named TeamViewer ID opens TeamViewer, and any other value is text.",
        name_hint: "It applies to the field with this name on every agent. Enter a listed name to change its type.",
        deletion: "The agents keep their values, which no longer have this type.",
        ..Description::new(countable("custom field"), "Custom fields")
    };
    const OPERATIONS: Operations = Operations { list: &LIST, add: &DEFINE, set: &DEFINE, delete: &DELETE };
    const ROUTES: Routes = Routes::new(PAGE, PAGE, "", "/custom-fields/{name}/delete");
    const SETTINGS: &'static [Setting<FieldDefinition>] = &[Setting {
        name: "type",
        label: "Type",
        help: "Type of the field's values",
        field_type: FieldType::Choice(&CustomFieldType::NAMES),
        applies_to: |_| true,
        get: |one| one.field_type.name().to_owned(),
        set: |one, input| CustomFieldType::parse(input).map(|parsed| one.field_type = parsed),
    }];

    async fn load(store: &ScopedStore) -> Result<Vec<FieldDefinition>, ApiError> {
        Ok(store.custom_field_definitions().await?)
    }

    fn parts(row: &FieldDefinition) -> (&str, &FieldDefinition) {
        (&row.name, row)
    }

    fn describe(row: &FieldDefinition, _: &App) -> api::CustomField {
        api::CustomField { name: row.name.clone(), field_type: row.field_type.name().to_owned() }
    }

    fn columns(_: &View) -> Vec<Column<'_, api::CustomField>> {
        let label = |one: &api::CustomField| {
            tr(CustomFieldType::parse(&one.field_type).unwrap_or_default().label()).to_owned()
        };
        vec![
            Column::new("name", tr("Field"), |one: &api::CustomField| one.name.clone()).primary(),
            Column::new("type", tr("Type"), label),
        ]
    }

    fn save_command(save: Save) -> Result<AnyCommand, ApiError> {
        // This rejects unknown settings.
        apply_changes(Self::SETTINGS, &mut FieldDefinition::default(), &save.values)?;
        Ok(DefineCustomField::parse(&save.key, save.values.get("type").map_or("", String::as_str))?.into())
    }

    fn delete_command(key: String) -> AnyCommand {
        DeleteCustomField(key).into()
    }

    fn parse_request(body: &Bytes) -> Result<SettingValues, ApiError> {
        resource::api::parse_typed::<api::DefineCustomFieldRequest>(body)
    }

    fn export(_: &mut Exporter, _: &str, definition: &FieldDefinition) -> Option<Object> {
        Some(Exporter::all_settings(&[], Self::SETTINGS, definition))
    }

    fn form(_: &View, form: &FormState, _: &FieldDefinition, _: Option<&FieldDefinition>) -> FormContent {
        form.field("type", tr("Type"))
            .select(CustomFieldType::ALL.map(|one| (one.name(), tr(one.label()))))
            .into()
    }
}
