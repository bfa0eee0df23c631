//! Events.

pub(crate) mod api;
pub(crate) mod page;

use crate::feature::{Feature, page};
use crate::http::operation::{AGENT_FILTER, body, op, operations, path, query};
use crate::ui::menu::{Menu, MenuEntry};
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/events", &LIST, get(page::list))],
    forms: &[page!("/events/mark", &MARK, post(page::set_status))],
    menu: &[MenuEntry::new(Menu::Main, 30, "/events", "Events")],
    ..Feature::EMPTY
};

operations! {
    LIST = op!("event list", GET "/api/v1/events", Read, api::list, || vec![AGENT_FILTER, query("limit", FieldType::Number, "Maximum number of events"),
            query("kind", FieldType::Text, "Filter by type: states, alerts, cluster or agents"),
            query("severity", FieldType::Text, "Filter by severity: critical, warning, minor, normal or notice"),
            query("search", FieldType::Text, "Only events that contain this text"),
            query("before", FieldType::Number, "Only events older than the one with this ID"),
            query("format", FieldType::Text, "Output format: json (default) or csv")],
        "List the newest events");
    MARK = op!("event mark", POST "/api/v1/events/{id}", Change, api::mark,
        || vec![path("id", "Event ID, or several IDs separated by commas"), body("state", FieldType::Text, "New status: validated, in_process or new; empty = unchanged"),
            body("note", FieldType::Text, "Note for other users")],
        "Set an event's status or add a note to it");
}
