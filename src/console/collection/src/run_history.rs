//! The run history of network checks.

pub(crate) mod api;

use elpis_access::Permission::ViewSystem;
use elpis_api::checks::RunHistoryReport;
use elpis_api::time::TimeRangeQuery;
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};

pub(super) static FEATURE: Feature = Feature { operations: OPERATIONS, ..Feature::EMPTY };

operations! {
    CHECK = op!("ledger check", GET "/api/v1/run-history", ViewSystem, api::check, NO_PARAMS,
        "Check the run history: count the check runs that were due, recorded, missed and recorded twice")
        .query::<TimeRangeQuery>().response::<RunHistoryReport>();
}
