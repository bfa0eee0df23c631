//! Incidents, with their notes, attachments, links and timeline.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The filter of the incident list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentQuery {
    /// Filter by status: open, in_progress, closed, or active for all but closed.
    pub status: Option<String>,
    /// Filter by priority: critical, high, medium or low.
    pub priority: Option<String>,
    /// Filter by the owner's user name.
    pub owner: Option<String>,
    /// Filter by group name, without subgroups.
    pub group: Option<String>,
    /// Only incidents whose number, title, owner or source contains this text.
    pub search: Option<String>,
    /// Maximum number of incidents, by default 100 and at most 10,000; the X-Total-Count header has the total.
    pub limit: Option<u32>,
    /// Number of incidents to skip.
    pub offset: Option<u32>,
}

/// An incident.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Incident {
    /// Incident ID.
    pub id: u32,
    /// One-line summary.
    pub title: String,
    /// `critical`, `high`, `medium` or `low`.
    pub priority: String,
    /// `open`, `in_progress` or `closed`.
    pub status: String,
    /// How the incident was discovered; may be empty.
    pub source: String,
    /// The user who is responsible; empty = unassigned.
    pub owner: String,
    /// The group's name, or `id:ID` if it was deleted; empty = none.
    pub group: String,
    /// The user who opened it.
    pub opened_by: String,
    /// When it was opened, in Unix seconds.
    pub opened_at: i64,
    /// When it, a note, an attachment or a link last changed, in Unix seconds.
    pub updated_at: i64,
    /// When it was closed, in Unix seconds; null = it is not closed.
    pub closed_at: Option<i64>,
}

/// An incident with everything that the caller may see of it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentDetails {
    /// The incident.
    #[serde(flatten)]
    pub incident: Incident,
    /// Free text.
    pub description: String,
    /// The linked problems and events, oldest first.
    pub links: Vec<IncidentLink>,
    /// The attachments, oldest first.
    pub attachments: Vec<IncidentAttachment>,
    /// The notes, changes, problems, events and notifications, oldest first.
    pub timeline: Vec<IncidentTimelineEntry>,
    /// Whether the timeline lacks older events or notifications because there are too many.
    pub timeline_truncated: bool,
}

/// A linked problem or event, as it was when it was linked.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentLink {
    /// Link ID.
    pub id: u32,
    /// `problem` or `event`.
    pub kind: String,
    /// The ID of the problem or event.
    pub target: u64,
    /// The ID of its module; null if it has none, or the module is deleted or not visible.
    pub module: Option<u32>,
    /// When the problem began or the event occurred, in Unix seconds.
    pub at: i64,
    /// `critical`, `warning`, `minor`, `normal` or `notice`.
    pub severity: String,
    /// What happened, and on which agent.
    pub text: String,
}

/// An attachment without its content.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentAttachment {
    /// Attachment ID.
    pub id: u32,
    /// File name.
    pub name: String,
    /// Size in bytes.
    pub size: u32,
    /// SHA-256 of the content, in hex.
    pub sha256: String,
    /// The user who attached it.
    pub user: String,
    /// When it was attached, in Unix seconds.
    pub at: i64,
}

/// An entry of an incident's timeline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentTimelineEntry {
    /// When it happened, in Unix seconds.
    pub at: i64,
    /// `change`, `note`, `problem`, `event` or `notification`.
    pub kind: String,
    /// The ID of the note, problem, event or notification; 0 for a change.
    pub id: u64,
    /// The user who wrote the note or made the change; otherwise empty.
    pub user: String,
    /// The severity of a problem or event; otherwise empty.
    pub severity: String,
    /// The note, or what happened.
    pub text: String,
}

/// A new incident.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IncidentRequest {
    /// One line that says what is affected.
    pub title: String,
    /// What is known so far.
    pub description: Option<String>,
    /// critical, high, medium (default) or low.
    pub priority: Option<String>,
    /// open (default), in_progress or closed.
    pub status: Option<String>,
    /// One of the incident sources.
    pub source: Option<String>,
    /// The user who is responsible.
    pub owner: Option<String>,
    /// The group; by default the one that all linked problems and events share, otherwise the caller's.
    pub group: Option<String>,
    /// IDs of current problems to link.
    #[serde(default)]
    pub problems: Vec<u32>,
    /// IDs of events to link.
    #[serde(default)]
    pub events: Vec<u64>,
}

/// Changes to an incident. Omitted fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IncidentChanges {
    /// One line that says what is affected.
    pub title: Option<String>,
    /// What is known so far.
    pub description: Option<String>,
    /// critical, high, medium or low.
    pub priority: Option<String>,
    /// open, in_progress or closed.
    pub status: Option<String>,
    /// One of the incident sources; empty = none.
    pub source: Option<String>,
    /// The user who is responsible; empty = unassigned.
    pub owner: Option<String>,
    /// The group; empty = none, so that only users with access to all groups see the incident.
    pub group: Option<String>,
}

/// Problems and events to link to an incident.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct IncidentLinkRequest {
    /// IDs of current problems.
    pub problems: Vec<u32>,
    /// IDs of events.
    pub events: Vec<u64>,
}

/// A note to add to an incident.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IncidentNoteRequest {
    /// The text, up to 4,000 characters.
    pub note: String,
}

/// An attachment with its content.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct IncidentFile {
    /// File name.
    pub name: String,
    /// The content, in Base64; up to 4 MiB before encoding.
    pub content: String,
}

/// The result of creating an incident, a note or an attachment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentItemId {
    /// The ID of the new object.
    pub id: u32,
}

/// A way in which incidents are discovered.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct IncidentSource {
    /// The source's name.
    pub name: String,
}
