//! Scheduled downtimes.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, body, op, operations, path, required_body};
use crate::ui::menu::{Menu, MenuEntry, Topic};
use axum::routing::{get, post};
use elpis_monitor::Permission::{Change, Read};
use elpis_monitor::setting::FieldType;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/downtimes", &LIST, get(page::list)), page!("/downtimes/new", &ADD, get(page::form))],
    forms: &[
        page!("/downtimes/new", &ADD, post(page::submit)),
        page!("/downtimes/{id}/end", &END, post(page::end)),
    ],
    menu: &[MenuEntry::new(Menu::Settings(Topic::Alerts), 20, "/downtimes", "Downtimes")
        .with_summary("suppress notifications during maintenance")],
    ..Feature::EMPTY
};

operations! {
    LIST = op!("downtime list", GET "/api/v1/downtimes", Read, api::list, NO_PARAMS, "List scheduled downtimes");
    ADD = op!("downtime add", POST "/api/v1/downtimes", Change, api::add,
        || vec![body("agent", FieldType::Text, "Agent name pattern; * is a wildcard"),
            body("module", FieldType::Text, "Module name pattern, to limit the downtime to some of the agents' modules"),
            body("group", FieldType::Text, "Agent group, including its subgroups"),
            required_body("for", FieldType::Duration, "Duration, such as 30 min, 1h30m or 1 d"),
            body("from", FieldType::Time, "Start time, as Unix seconds or a time such as +2h or 2026-12-26 22:00; 0 = now"),
            body("every", FieldType::Text, "Repeat: daily 02:00, mon-fri 22:00, 1 02:00 (the first of each month), last 23:00 or a cron pattern"),
            body("reason", FieldType::Text, "Reason for the downtime, shown to other users")],
        "Schedule a downtime, which suppresses alerts, starting now or later");
    END = op!("downtime end", DELETE "/api/v1/downtimes/{id}", Change, api::end, || vec![path("id", "Downtime ID")],
        "End an active downtime or cancel a scheduled one");
}
