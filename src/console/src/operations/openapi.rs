//! Generates the OpenAPI document from the operations table.

use super::{Field, OPERATIONS, Place};
use elpis_monitor::Right;
use elpis_monitor::setting::Typed;
use serde_json::{Map, Value, json};

fn schema(field: &Field) -> Value {
    let mut schema = match field.typed {
        Typed::Number => json!({ "type": "integer" }),
        Typed::Duration | Typed::Time => json!({ "type": ["integer", "string"] }),
        Typed::Flag => json!({ "type": "boolean" }),
        Typed::Choice(words) => json!({ "type": "string", "enum": words }),
        Typed::Secret => json!({ "type": "string", "format": "password" }),
        Typed::Text | Typed::Lines | Typed::Range => json!({ "type": "string" }),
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
pub(crate) fn document() -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for one in OPERATIONS.iter().filter(|one| !one.local) {
        let fields = one.takes();
        let at = |place: Place| fields.iter().filter(|field| field.place == place).collect::<Vec<_>>();
        let parameter = |place: &str, field: &Field| json!({ "name": field.name, "in": place, "required": field.required, "description": field.help, "schema": schema(field) });
        let parameters: Vec<Value> = at(Place::Path)
            .into_iter()
            .map(|field| parameter("path", field))
            .chain(at(Place::Query).into_iter().map(|field| parameter("query", field)))
            .collect();
        let mut operation = json!({
            "operationId": one.name.replace([' ', '-'], "_"),
            "summary": one.help,
            "tags": [one.name.split(' ').next().unwrap_or_default()],
            "parameters": parameters,
            "responses": {
                "2XX": { "description": "Success", "content": { "application/json": { "schema": {} } } },
                "default": { "$ref": "#/components/responses/Refused" },
            },
        });
        let (body, settings) = (at(Place::Body), at(Place::Settings));
        if !body.is_empty() || !settings.is_empty() {
            let mut schema = object(&body);
            if !settings.is_empty() {
                schema["properties"]["settings"] = object(&settings);
            }
            operation["requestBody"] = json!({ "content": { "application/json": { "schema": schema } } });
        }
        if one.needs != Right::Read {
            operation["security"] = json!([{ "session": [], "csrf": [] }]);
        }
        let path = paths.entry(one.path).or_insert_with(|| json!({}));
        path[one.method.to_lowercase()] = operation;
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
