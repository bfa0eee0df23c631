//! Durations, times and time ranges.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;

/// An unparsed duration or time; empty if it was omitted. JSON may send it as a number or as text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct TimeInput(pub String);

impl TimeInput {
    /// Returns the trimmed input, unless it is blank.
    pub fn non_empty(&self) -> Option<&str> {
        Some(self.0.trim()).filter(|text| !text.is_empty())
    }

    /// Returns whether the input was omitted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<T: ToString> From<Option<T>> for TimeInput {
    fn from(value: Option<T>) -> TimeInput {
        TimeInput(value.map(|value| value.to_string()).unwrap_or_default())
    }
}

impl TryFrom<Value> for TimeInput {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<TimeInput, Self::Error> {
        match value {
            Value::Null => Ok(TimeInput::default()),
            Value::Number(number) => Ok(TimeInput(number.to_string())),
            Value::String(text) => Ok(TimeInput(text)),
            _ => Err("a duration or a time must be a number or a string"),
        }
    }
}

/// Integers are sent as numbers, because consoles of earlier releases accept nothing else in some fields.
impl From<TimeInput> for Value {
    fn from(TimeInput(text): TimeInput) -> Value {
        match text.parse::<i64>() {
            Ok(number) if number.to_string() == text => number.into(),
            _ => text.into(),
        }
    }
}

impl JsonSchema for TimeInput {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "TimeInput".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": ["integer", "string"] })
    }
}

/// A time range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct TimeRangeQuery {
    /// Start time, as Unix seconds or a time such as 2026-12-26 22:00 or 2h ago.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub from: TimeInput,
    /// End time, in the same format as the start time.
    #[serde(skip_serializing_if = "TimeInput::is_empty")]
    pub to: TimeInput,
}

/// The cluster's time, and its interpretation of a time range.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ResolvedTime {
    /// Current time, in Unix seconds.
    pub now: i64,
    /// The cluster's time zone.
    pub timezone: String,
    /// Start of the range, in Unix seconds.
    pub from: Option<i64>,
    /// End of the range, in Unix seconds.
    pub to: Option<i64>,
    /// The range as text; empty if it has neither start nor end.
    pub summary: String,
}

/// A jump of cluster time that no operator has confirmed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ClockStep {
    /// The last time before the jump, in Unix seconds.
    pub from: i64,
    /// The first time after it, in Unix seconds.
    pub to: i64,
    /// What happened, its effect, and what to do.
    pub description: String,
}

/// The result of confirming cluster time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ConfirmedTime {
    /// The time that was confirmed, in Unix seconds.
    pub now: i64,
}
