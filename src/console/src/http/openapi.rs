//! Generates the OpenAPI document from the features' operations.

use super::operation::{Field, ParamLocation};
use crate::compat;
use crate::feature::Feature;
use elpis_monitor::Permission;
use elpis_monitor::setting::FieldType;
use serde_json::{Map, Value, json};

fn schema(field: &Field) -> Value {
    let mut schema = match field.field_type {
        FieldType::Number => json!({ "type": "integer" }),
        FieldType::Duration | FieldType::Time => json!({ "type": ["integer", "string"] }),
        FieldType::Boolean => json!({ "type": "boolean" }),
        FieldType::Choice(choices) => json!({ "type": "string", "enum": choices }),
        FieldType::Secret => json!({ "type": "string", "format": "password" }),
        FieldType::Text | FieldType::Multiline | FieldType::Range => json!({ "type": "string" }),
    };
    schema["description"] = field.help.into();
    schema
}

fn object(fields: &[&Field]) -> Value {
    let properties: Map<String, Value> =
        fields.iter().map(|field| (field.name.to_owned(), schema(field))).collect();
    let required: Vec<&str> = fields.iter().filter(|field| field.required).map(|field| field.name).collect();
    let mut object = json!({ "type": "object", "properties": properties });
    if !required.is_empty() {
        object["required"] = json!(required);
    }
    object
}

/// Returns the OpenAPI document.
pub(crate) fn document(features: &[&Feature]) -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for op in features.iter().flat_map(|feature| feature.operations).filter(|op| !op.local) {
        let fields = op.fields();
        let fields_in = |location: ParamLocation| {
            fields.iter().filter(|field| field.location == location).collect::<Vec<_>>()
        };
        let parameter = |location: &str, field: &Field| json!({ "name": field.name, "in": location, "required": field.required, "description": field.help, "schema": schema(field) });
        let parameters: Vec<Value> = fields_in(ParamLocation::Path)
            .into_iter()
            .map(|field| parameter("path", field))
            .chain(fields_in(ParamLocation::Query).into_iter().map(|field| parameter("query", field)))
            .collect();
        let mut operation = json!({
            "summary": op.help,
            "parameters": parameters,
            "responses": {
                "2XX": { "description": "Success", "content": { "application/json": { "schema": {} } } },
                "default": { "$ref": "#/components/responses/Refused" },
            },
        });
        let (body, settings) = (fields_in(ParamLocation::Body), fields_in(ParamLocation::Settings));
        if !body.is_empty() || !settings.is_empty() {
            let mut schema = object(&body);
            if !settings.is_empty() {
                schema["properties"]["settings"] = object(&settings);
            }
            operation["requestBody"] = json!({ "content": { "application/json": { "schema": schema } } });
        }
        if op.permission != Permission::Read {
            operation["security"] = json!([{ "session": [], "csrf": [] }]);
        }
        let mut add = |path: &str, name: &str, mut operation: Value| {
            operation["operationId"] = name.replace([' ', '-'], "_").into();
            operation["tags"] = json!([name.split(' ').next().unwrap_or_default()]);
            paths.entry(path).or_insert_with(|| json!({}))[op.method.to_lowercase()] = operation;
        };
        match compat::released_path(op.path) {
            None => add(op.path, op.name, operation),
            // Generated clients depend on the released operation ID, so it stays with the released path.
            Some(released) => {
                add(op.path, compat::command_name(op.name), operation.clone());
                operation["deprecated"] = true.into();
                operation["description"] = format!("Deprecated: use {} {}.", op.method, op.path).into();
                add(released, op.name, operation);
            }
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Elpis",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "Sign in with POST /sign-in (name, password); the response sets a session cookie. Requests \
             that make changes also need the X-CSRF-Token header with the token from GET \
             /api/v1/session.",
        },
        "paths": paths,
        "security": [{ "session": [] }],
        "components": {
            "securitySchemes": {
                "session": { "type": "apiKey", "in": "cookie", "name": "__Host-elpis" },
                "csrf": { "type": "apiKey", "in": "header", "name": "X-CSRF-Token" },
            },
            "responses": { "Refused": {
                "description": "Error. The message says what happened, why, and what to do",
                "content": { "application/json": { "schema": {
                    "type": "object",
                    "properties": { "version": { "type": "integer" }, "error": { "type": "string" } },
                    "required": ["version", "error"],
                } } },
            } },
        },
    })
}
