//! The cluster's time and time zone.

pub(crate) mod api;
pub(crate) mod page;

use elpis_access::Permission::{ManageCluster, SignedIn, ViewSystem};
use elpis_api::common::PageQuery;
use elpis_api::time::{ClockStep, ConfirmedTime, ResolvedTime, TimeRangeQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, NO_PARAMS, op, operations};
use elpis_console_core::http::routing::post;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    forms: &[page!("/settings/clock/confirm", &CONFIRM, post(page::confirm))],
    manual: "how-to/clock",
    ..Feature::EMPTY
};

operations! {
    RESOLVE = op!("time", GET "/api/v1/time", SignedIn, api::resolve, NO_PARAMS,
        "Show the cluster's time and time zone, and how a time range is interpreted")
        .query::<TimeRangeQuery>().response::<ResolvedTime>();
    STEPS = op!("clock steps", GET "/api/v1/clock/steps", ViewSystem, api::steps, NO_PARAMS,
        "Show the latest unconfirmed jump of cluster time")
        .query::<PageQuery>().response::<Vec<ClockStep>>()
        .cli(Cli::table(&["description"], "cluster time has no unconfirmed jump"));
    CONFIRM = op!("clock confirm", POST "/api/v1/clock/confirm", ManageCluster, api::confirm, NO_PARAMS,
        "Confirm that cluster time is right, so that data expires by its date again")
        .response::<ConfirmedTime>()
        .cli(Cli::message("cluster time is confirmed; expired data will be deleted within an hour"));
}
