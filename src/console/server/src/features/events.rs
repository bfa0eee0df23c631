//! Events.

pub(crate) mod api;
pub(crate) mod page;

use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, op, operations, path};
use crate::http::routing::{get, post};
use crate::ui::menu::{Menu, MenuEntry};
use elpis_access::Permission::{Acknowledge, View};
use elpis_api::events::{Event, EventQuery, MarkRequest, MarkedEvents};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/events", &LIST, get(page::list))],
    forms: &[page!("/events/mark", &MARK, post(page::set_status))],
    menu: &[MenuEntry::new(Menu::Main, 30, "/events", "Events")],
    manual: "reference/monitoring#events",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("event list", GET "/api/v1/events", View, api::list, NO_PARAMS,
        "List the newest events")
        .query::<EventQuery>().response::<Vec<Event>>();
    MARK = op!("event mark", POST "/api/v1/events/{id}", Acknowledge, api::mark,
        || vec![path("id", "Event ID, or several IDs separated by commas")],
        "Set an event's status or add a note to it")
        .body::<MarkRequest>().response::<MarkedEvents>();
}
