//! News on the start page.

use crate::time::TimeInput;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A news item.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NewsItem {
    /// The item's ID.
    pub id: u32,
    /// The title, which no other item has.
    pub title: String,
    /// Plain text, which may have several lines.
    pub text: String,
    /// When the item was posted, in Unix seconds.
    pub posted_at: i64,
    /// When the item leaves the start page, in Unix seconds; `null` = never.
    pub expires_at: Option<i64>,
    /// Whether the item has left the start page.
    pub expired: bool,
}

/// A request to post or change a news item. When an item is changed, omitted fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SaveNewsRequest {
    /// The title, of up to 100 characters. A new item needs one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// Plain text of up to 1,000 characters and 10 lines.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// When the item leaves the start page, such as `7d`, `2027-01-30 22:00` or `never`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<TimeInput>,
}
