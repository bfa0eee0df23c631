//! Request parsing and response helpers for the JSON API.

use super::error::ApiError;
use super::json_limits::JsonLimits;
use axum::body::to_bytes;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_api::common::{ChangedObject, Changes};
use elpis_monitor::SettingValues;
use elpis_monitor::setting::compat::released_key;
use elpis_store::{AuditAction, AuditChange, CommandResult};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Response header that is set if the history database was unreachable, so older samples or events may be
/// missing.
pub const HISTORY_UNREACHABLE_HEADER: HeaderName = HeaderName::from_static("x-history-away");
/// Response header that is set if samples are missing because their block is damaged.
pub const DAMAGED_SAMPLES_HEADER: HeaderName = HeaderName::from_static("x-samples-damaged");
/// Response header that is set if samples are missing because their damaged block was discarded.
pub const DISCARDED_SAMPLES_HEADER: HeaderName = HeaderName::from_static("x-samples-discarded");

/// Maximum size of a request body, in bytes.
pub const MAX_BODY_BYTES: usize = 4 << 20;
/// Maximum number of events or samples in one response.
pub const MAX_ROWS: u32 = 10_000;
/// Maximum number of changed objects listed in the response to a command.
const MAX_LISTED_OBJECTS: usize = 100;

/// The settings whose comma-separated values may also be sent as a list.
pub(crate) const LIST_SETTINGS: [&str; 3] = ["tags", "other_addresses", "pinned_nodes"];

pub type ApiResult = Result<Response, ApiError>;

/// Fallback handler for unknown API paths.
pub async fn not_found() -> ApiError {
    ApiError::not_found("unknown API path; the client and the server may run different versions")
}

/// Converts the plain-text rejections of axum's extractors to the API's error format.
pub(crate) async fn rejection_as_json(response: Response) -> Response {
    let status = response.status();
    let is_text =
        response.headers().get(CONTENT_TYPE).is_some_and(|value| value.as_bytes().starts_with(b"text/plain"));
    if !is_text || !status.is_client_error() {
        return response;
    }
    let message = match status {
        StatusCode::PAYLOAD_TOO_LARGE => {
            format!(
                "the request body is too large; the limit is {MAX_BODY_BYTES} bytes, so split the request"
            )
        }
        _ => match to_bytes(response.into_body(), MAX_BODY_BYTES).await {
            Ok(text) => String::from_utf8_lossy(&text).into_owned(),
            Err(_) => status.to_string(),
        },
    };
    ApiError::new(status, message).into_response()
}

/// Builds a JSON response with sorted keys.
pub fn json_response(body: &impl Serialize) -> Response {
    ([(CONTENT_TYPE, "application/json")], json!(body).to_string()).into_response()
}

/// Parses a JSON request body, and reports failures in the API's error format.
pub fn parse_body<T: DeserializeOwned>(body: &Bytes) -> Result<T, ApiError> {
    parse_body_within(body, JsonLimits::REQUEST)
}

/// Like [`parse_body`], with other limits.
pub fn parse_body_within<T: DeserializeOwned>(body: &Bytes, limits: JsonLimits) -> Result<T, ApiError> {
    limits.check(body).map_err(|excess| {
        ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the request body has {excess}; split the request"),
        )
    })?;
    serde_json::from_slice(body).map_err(|e| ApiError::bad_request(format!("invalid request body: {e}")))
}

/// Joins the items of one of the [`LIST_SETTINGS`]. YAML reads the tag `env: prod` as an object.
fn join_list(name: &str, value: &Value) -> Result<String, ApiError> {
    let word = |value: &Value| match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(ApiError::field(name, "write a list of words, such as [a, b]")),
    };
    let mut words = Vec::new();
    for item in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
        match item {
            Value::Object(pairs) if name == "tags" => {
                for (key, value) in pairs {
                    words.push(format!("{key}:{}", word(value)?));
                }
            }
            _ => words.push(word(item)?),
        }
    }
    Ok(words.join(", "))
}

/// Converts a JSON object to setting values in text form. API clients may also send numbers, booleans and
/// `null`. A renamed setting may be given by either name.
pub fn parse_settings(settings: &Value) -> Result<SettingValues, ApiError> {
    let Some(settings) = settings.as_object() else {
        return Err(ApiError::bad_request("settings must be an object, such as {\"interval\": 60}"));
    };
    let to_text = |(name, value): (&String, &Value)| {
        let value = match value {
            Value::String(text) => text.clone(),
            Value::Bool(flag) => if *flag { "yes" } else { "no" }.to_owned(),
            Value::Number(number) => number.to_string(),
            Value::Null => String::new(),
            _ if LIST_SETTINGS.contains(&name.as_str()) => join_list(name, value)?,
            _ => {
                let why = "the value must not be a list or an object; write one text, with commas between several values";
                return Err(ApiError::field(name, why));
            }
        };
        let key = released_key(name);
        if key != name && settings.contains_key(key) {
            return Err(ApiError::bad_request(format!(
                "{name} and {key} are the same setting; send only {name}"
            )));
        }
        Ok((key.to_owned(), value))
    };
    settings.iter().map(to_text).collect()
}

/// Returns the objects that a command changed, and the audit entry with which to undo it.
pub fn command_changes<T>(result: &CommandResult<T>) -> Changes {
    Changes { undo: Some(result.undo_id()), ..list_changes(&result.affected) }
}

/// Returns changed objects without an audit entry to undo, such as those of a dry run.
pub fn list_changes(changes: &[AuditChange]) -> Changes {
    let objects = changes.iter().take(MAX_LISTED_OBJECTS).cloned().map(changed_object).collect();
    Changes { changed: changes.len(), objects, undo: None }
}

/// Like [`changed_object`], but with the settings of a created or deleted object, which can name other groups.
pub fn audited_object(mut change: AuditChange) -> ChangedObject {
    ChangedObject { values: std::mem::take(&mut change.values), ..changed_object(change) }
}

pub fn changed_object(change: AuditChange) -> ChangedObject {
    let AuditChange { kind, id, name, agent_name, action, changes, overrides, summary, values: _ } = change;
    let action = match action {
        AuditAction::Added => "added",
        AuditAction::Changed => "changed",
        AuditAction::Deleted => "deleted",
        AuditAction::Run => "run",
    };
    ChangedObject {
        kind,
        id,
        name,
        agent: agent_name,
        action: action.to_owned(),
        values: Vec::new(),
        changes,
        overrides,
        summary,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_may_be_a_list_or_pairs() {
        let tags = |value: Value| {
            parse_settings(&json!({ "tags": value })).ok().map(|values| values["tags"].clone())
        };
        for value in [
            json!(["env:prod", "rack:7"]),
            json!([{ "env": "prod" }, "rack:7"]),
            json!({ "env": "prod", "rack": 7 }),
        ] {
            assert_eq!(tags(value).as_deref(), Some("env:prod, rack:7"));
        }
        assert_eq!([tags(json!([])), tags(json!([["a"]]))], [Some(String::new()), None]);
        assert!(parse_settings(&json!({ "alias": ["a"] })).is_err());
    }
}
