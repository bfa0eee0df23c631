//! Scheduled downtimes.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, op, operations, path};
use crate::ui::menu::{Menu, MenuEntry, Topic};
use axum::routing::{get, post};
use elpis_api::downtimes::{AddedDowntime, Downtime, DowntimeRequest, EndedDowntime};
use elpis_monitor::Permission::{Change, Read};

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
    LIST = op!("downtime list", GET "/api/v1/downtimes", Read, api::list, NO_PARAMS, "List scheduled downtimes")
        .response::<Vec<Downtime>>();
    ADD = op!("downtime add", POST "/api/v1/downtimes", Change, api::add, NO_PARAMS,
        "Schedule a downtime, which suppresses alerts, starting now or later")
        .body::<DowntimeRequest>().response::<AddedDowntime>();
    END = op!("downtime end", DELETE "/api/v1/downtimes/{id}", Change, api::end, || vec![path("id", "Downtime ID")],
        "End an active downtime or cancel a scheduled one")
        .response::<EndedDowntime>();
}
