//! Status pages.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A status page.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatusPage {
    /// The page's name.
    pub name: String,
    /// The path at which it is published.
    pub path: String,
    /// The public heading.
    pub title: String,
    /// Public text below the heading.
    pub description: String,
    /// The code of the language that visitors see, such as `es`; empty = English.
    pub language: String,
    /// The group whose users manage the page, and whose agents it can show; empty = all groups.
    pub group: String,
    /// Whether the page announces downtimes.
    pub downtimes: bool,
    /// Whether the status listener serves the page too.
    pub listener: bool,
    /// Whether the page has a logo.
    pub has_logo: bool,
    /// The overall state that visitors see, such as `All systems operational`.
    pub status: String,
    /// The components, in display order.
    pub components: Vec<StatusComponent>,
}

/// A row of a status page.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatusComponent {
    /// The public name.
    pub name: String,
    /// `AGENT` or `AGENT/MODULE`; `(missing)` if that was deleted or has left the page's group.
    pub source: String,
    /// The current state, such as `Operational`.
    pub status: String,
}

/// The components in a request to add or change a status page, which also has the page's settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatusComponentsRequest {
    /// Replaces the components. Each is a host, a service or `AGENT/MODULE`, optionally after `PUBLIC NAME=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub components: Option<Vec<String>>,
}

/// A request to replace the logo of a status page.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StatusPageLogo {
    /// A PNG or JPEG file of up to 256 KiB, in Base64.
    pub content: String,
}

/// A public message about an incident.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StatusUpdate {
    /// The update's ID.
    pub id: u32,
    /// The incident's title.
    pub title: String,
    /// `investigating`, `identified`, `monitoring` or `resolved`.
    pub state: String,
    /// Plain text, which may have several lines.
    pub text: String,
    /// When it was posted, in Unix seconds.
    pub posted_at: i64,
}
