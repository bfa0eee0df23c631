//! An incident's editable fields and their validation.

use elpis_i18n::mark;
use elpis_monitor::GroupId;
use elpis_monitor::setting::{FieldType, Setting, check_length, parse_line};

/// The priorities, highest first.
pub const PRIORITIES: &[&str] = &["critical", mark("high"), mark("medium"), mark("low")];
/// The status of an incident that needs no more work.
pub const CLOSED: &str = mark("closed");
/// The statuses, in their usual order.
pub const STATUSES: &[&str] = &[mark("open"), "in_progress", CLOSED];

/// An incident without its notes, attachments and links.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncidentRow {
    /// Incident ID.
    pub id: u32,
    /// The group's ID; 0 = none.
    pub group_id: GroupId,
    /// The group's name, or `id:ID` if it was deleted; empty = none.
    pub group: String,
    /// One-line summary.
    pub title: String,
    /// Free text; empty in lists.
    pub description: String,
    /// One of [`PRIORITIES`].
    pub priority: String,
    /// One of [`STATUSES`].
    pub status: String,
    /// How the incident was discovered; may be empty.
    pub source: String,
    /// The user who is responsible; empty = unassigned.
    pub owner: String,
    /// The user who opened it.
    pub opened_by: String,
    /// When it was opened, in Unix seconds.
    pub opened_at: i64,
    /// When it or one of its parts last changed, in Unix seconds.
    pub updated_at: i64,
    /// When it was closed, in Unix seconds; 0 = it is not closed.
    pub closed_at: i64,
}

/// Parses a text that may have several lines. It has no CR or NUL afterwards, because a browser changes those, which the
/// edit form would report as a concurrent change.
pub(super) fn parse_text(input: &str, max_chars: usize) -> Result<String, String> {
    if input.contains('\0') {
        return Err("the text contains a NUL character; attach binary data as a file".to_owned());
    }
    check_length(input.replace("\r\n", "\n").replace('\r', "\n").trim(), max_chars)
}

/// Parses one of `choices`. Case is ignored, and `-` or a space may replace `_`.
pub(super) fn parse_choice(input: &str, choices: &[&str]) -> Result<String, String> {
    let name = input.trim().to_lowercase().replace(['-', ' '], "_");
    if choices.contains(&name.as_str()) {
        Ok(name)
    } else {
        Err(format!("use one of {}", choices.join(", ")))
    }
}

fn parse_title(input: &str) -> Result<String, String> {
    Some(parse_line(input, 200)?).filter(|title| !title.is_empty()).ok_or_else(|| "enter a title".to_owned())
}

macro_rules! field {
    ($name:ident, $label:literal, $field_type:expr, $help:literal, |$input:ident| $parsed:expr) => {
        Setting {
            name: stringify!($name),
            label: $label,
            help: $help,
            field_type: $field_type,
            applies_to: |_| true,
            get: |incident| incident.$name.clone(),
            set: |incident, $input| {
                incident.$name = $parsed?;
                Ok(())
            },
        }
    };
}

/// The editable fields of incidents.
pub static INCIDENT_SETTINGS: &[Setting<IncidentRow>] = &[
    field!(title, "Title", FieldType::Text, "One line that says what is affected", |input| parse_title(
        input
    )),
    field!(description, "Description", FieldType::Multiline, "What is known so far", |input| parse_text(
        input, 10_000
    )),
    field!(priority, "Priority", FieldType::Choice(PRIORITIES), "How urgent the incident is", |input| {
        parse_choice(input, PRIORITIES)
    }),
    field!(status, "Status", FieldType::Choice(STATUSES), "A closed incident can be reopened", |input| {
        parse_choice(input, STATUSES)
    }),
    field!(source, "Source", FieldType::Text, "How the incident was discovered", |input| parse_line(
        input, 100
    )),
    field!(owner, "Owner", FieldType::Text, "The user who is responsible; empty = unassigned", |input| {
        parse_line(input, 150)
    }),
    field!(group, "Group", FieldType::Text, "Users who can view this group can see the incident", |input| {
        parse_line(input, 100)
    }),
];
