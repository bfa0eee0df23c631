//! The run history of network checks.

pub(crate) mod api;

use crate::feature::Feature;
use crate::http::operation::{NO_PARAMS, op, operations};
use elpis_access::Permission::ViewSystem;
use elpis_api::checks::RunHistoryReport;
use elpis_api::time::TimeRangeQuery;

pub(super) static FEATURE: Feature = Feature { operations: OPERATIONS, ..Feature::EMPTY };

operations! {
    CHECK = op!("ledger check", GET "/api/v1/run-history", ViewSystem, api::check, NO_PARAMS,
        "Check the run history: count the check runs that were due, recorded, missed and recorded twice")
        .query::<TimeRangeQuery>().response::<RunHistoryReport>();
}
