//! Request bodies that have the same fields as a form, so that one function reads both.

use bytes::Bytes;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::json::parse_body;
use elpis_console_core::http::operation::{Field, Operation, ParamLocation, body};
use elpis_console_core::ui::form::FormState;
use elpis_monitor::SettingValues;
use elpis_monitor::setting::{FieldType, Invalid};

pub(crate) fn required(name: &'static str, help: &'static str) -> Field {
    Field { required: true, ..body(name, FieldType::Text, help) }
}

/// Parses a JSON object of texts, which must have the operation's required fields and no others than its own.
pub(crate) fn parse_fields(operation: &Operation, body: &Bytes) -> Result<FormState, ApiError> {
    let (values, mut fields): (SettingValues, _) = (parse_body(body)?, operation.fields());
    fields.retain(|field| field.location == ParamLocation::Body);
    let known: Vec<&str> = fields.iter().map(|field| field.name).collect();
    if let Some(name) = values.keys().find(|name| !known.contains(&name.as_str())) {
        return Err(ApiError::bad_request(format!("unknown field {name:?}; use {}", known.join(", "))));
    }
    let form = FormState::new(values);
    match fields.iter().find(|field| field.required && form.get(field.name).is_empty()) {
        Some(field) => Err(Invalid::field(field.name, "enter a value").into()),
        None => Ok(form),
    }
}
