//! Scheduled downtimes.

pub(crate) mod api;
pub(crate) mod config;
mod end_page;
mod form_page;
mod list_page;
pub(crate) mod notice;
mod preview;
mod schedule;
pub(crate) mod service;

use elpis_access::Permission::{ScheduleDowntimes, View};
use elpis_api::common::{Changes, PageQuery};
use elpis_api::downtimes::{
    AddedDowntime, Downtime, DowntimeChanges, DowntimeRequest, EndedDowntime, ExtendRequest, ExtendedDowntime,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/downtimes", &LIST, get(list_page::show)),
        page!("/downtimes/new", &ADD, get(form_page::show_new)),
        page!("/downtimes/{id}/edit", &SET, get(form_page::show_existing)),
        page!("/downtimes/{id}/end", &END, get(end_page::show)),
    ],
    forms: &[
        page!("/downtimes/new", &ADD, post(form_page::submit_new)),
        page!("/downtimes/{id}/edit", &SET, post(form_page::submit_existing)),
        page!("/downtimes/{id}/extend", &EXTEND, post(list_page::extend)),
        page!("/downtimes/{id}/end", &END, post(end_page::submit), actions: [("occurrence", &END_OCCURRENCE)]),
    ],
    manual: "how-to/downtimes#schedule-a-downtime",
    ..Feature::EMPTY
};

const ID: fn() -> Vec<Field> = || vec![path("id", "Downtime ID")];

operations! {
    LIST = op!("downtime list", GET "/api/v1/downtimes", View, api::list, NO_PARAMS, "List scheduled downtimes")
        .query::<PageQuery>().response::<Vec<Downtime>>();
    ADD = op!("downtime add", POST "/api/v1/downtimes", ScheduleDowntimes, api::add, NO_PARAMS,
        "Schedule a downtime, which suppresses alerts, starting now or later")
        .body::<DowntimeRequest>().response::<AddedDowntime>();
    SET = op!("downtime set", PATCH "/api/v1/downtimes/{id}", ScheduleDowntimes, api::set, ID,
        "Change a downtime, or the whole series of a recurring one")
        .body::<DowntimeChanges>().response::<Changes>();
    EXTEND = op!("downtime extend", POST "/api/v1/downtimes/{id}/extend", ScheduleDowntimes, api::extend, ID,
        "Extend a downtime, or the active occurrence of a recurring one")
        .body::<ExtendRequest>().response::<ExtendedDowntime>();
    END = op!("downtime end", DELETE "/api/v1/downtimes/{id}", ScheduleDowntimes, api::end, ID,
        "End an active downtime, cancel a scheduled one, or delete a recurring series")
        .response::<EndedDowntime>();
    END_OCCURRENCE = op!("downtime end occurrence", DELETE "/api/v1/downtimes/{id}/occurrence", ScheduleDowntimes, api::end_occurrence, ID,
        "End the active occurrence of a recurring downtime; later ones remain")
        .response::<EndedDowntime>();
}
