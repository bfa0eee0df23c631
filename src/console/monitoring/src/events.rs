//! Events.

pub(crate) mod api;
pub(crate) mod page;

use elpis_access::Permission::{Acknowledge, View};
use elpis_api::events::{Event, EventQuery, MarkRequest, MarkedEvents};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/events", &LIST, get(page::list))],
    forms: &[page!("/events/mark", &MARK, post(page::set_status))],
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
