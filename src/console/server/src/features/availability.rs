//! Availability and SLA reports.

mod api;
mod chart;
pub(crate) mod form;
mod page;
pub(crate) mod panel;
pub(crate) mod request;
pub(crate) mod section;
pub(crate) mod service;
pub(crate) mod statistics;
pub(crate) mod summary;

use crate::feature::{Feature, page};
use crate::http::operation::{NO_PARAMS, op, operations};
use crate::http::routing::get;
use crate::ui::menu::{Menu, MenuEntry};
use elpis_access::Permission::View;
use elpis_api::availability::{AvailabilityQuery, AvailabilityReport};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/availability", &REPORT, get(page::show))],
    menu: &[MenuEntry::new(Menu::Reports, 20, "/availability", "Availability")],
    manual: "how-to/availability",
    ..Feature::EMPTY
};

operations! {
    REPORT = op!("report sla", GET "/api/v1/availability", View, api::report, NO_PARAMS,
        "Calculate the availability of modules, with their outages and the error budget")
        .query::<AvailabilityQuery>().response::<AvailabilityReport>();
}
