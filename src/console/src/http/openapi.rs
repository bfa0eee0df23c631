//! Generates the OpenAPI document from the features' operations.

use super::operation::{Field, Operation, ParamLocation};
use crate::compat;
use crate::feature::Feature;
use elpis_api::schema::{REFERENCE_PREFIX, ResponseSchemas};
use elpis_monitor::Permission;
use elpis_monitor::setting::FieldType;
use elpis_monitor::setting::compat::current_name;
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

/// Adds the fields that are in a body, or in its `settings` object, to the body's schema.
fn add_properties(body: &mut Value, fields: &[Field]) {
    for field in fields {
        let object = match field.location {
            ParamLocation::Body => &mut *body,
            ParamLocation::Settings => &mut body["properties"]["settings"],
            ParamLocation::Path | ParamLocation::Query => continue,
        };
        object["type"] = "object".into();
        object["properties"][field.name] = schema(field);
        if field.required {
            let others = object["required"].as_array().into_iter().flatten().cloned();
            object["required"] = others.chain([field.name.into()]).collect();
        }
    }
}

/// Adds the current name of each renamed setting to a body's schema, and deprecates its released name.
fn add_current_names(body: &mut Value, fields: &[Field]) {
    for field in fields.iter().filter(|field| current_name(field.name) != field.name) {
        let properties = match field.location {
            ParamLocation::Body => &mut body["properties"],
            ParamLocation::Settings => &mut body["properties"]["settings"]["properties"],
            ParamLocation::Path | ParamLocation::Query => continue,
        };
        properties[current_name(field.name)] = schema(field);
        properties[field.name]["deprecated"] = true.into();
    }
}

/// Returns the schema of an operation's request body, if it has one.
fn request_body(op: &Operation) -> Option<Value> {
    let mut body = op.types.body.map_or(Value::Null, |describe| describe().schema);
    let fields = (op.fields)();
    add_properties(&mut body, &fields);
    add_current_names(&mut body, &fields);
    (!body.is_null()).then_some(body)
}

/// Returns a setting as responses send it: always as text, and not at all if it is a secret.
fn response_setting(field: Field) -> Option<Field> {
    (field.field_type != FieldType::Secret).then_some(Field { field_type: FieldType::Text, ..field })
}

/// Returns the name of the component that a response is, or is a list of.
fn component_name(response: &Value) -> Option<&str> {
    response.get("items").unwrap_or(response)["$ref"].as_str()?.strip_prefix(REFERENCE_PREFIX)
}

/// Returns the OpenAPI document.
pub(crate) fn document(features: &[&Feature]) -> Value {
    let mut paths: Map<String, Value> = Map::new();
    let (mut responses, mut settings_by_component) = (ResponseSchemas::default(), Vec::new());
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
        let response = op.types.response.map_or_else(|| json!({}), |add| add(&mut responses));
        if let Some(name) = component_name(&response) {
            let settings: Vec<Field> =
                (op.types.response_settings)().into_iter().filter_map(response_setting).collect();
            settings_by_component.push((name.to_owned(), settings));
        }
        let mut operation = json!({
            "summary": op.help,
            "parameters": parameters,
            "responses": {
                "2XX": { "description": "Success", "content": { "application/json": { "schema": response } } },
                "default": { "$ref": "#/components/responses/Refused" },
            },
        });
        if let Some(schema) = request_body(op) {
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
    let mut schemas = responses.into_components();
    for (name, settings) in settings_by_component {
        if let Some(component) = schemas.get_mut(&name) {
            add_properties(component, &settings);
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
            "schemas": schemas,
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
