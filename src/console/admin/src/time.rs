//! The cluster's time and time zone.

pub(crate) mod api;

use elpis_access::Permission::SignedIn;
use elpis_api::time::{ResolvedTime, TimeRangeQuery};
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};

pub(super) static FEATURE: Feature = Feature { operations: OPERATIONS, ..Feature::EMPTY };

operations! {
    RESOLVE = op!("time", GET "/api/v1/time", SignedIn, api::resolve, NO_PARAMS,
        "Show the cluster's time and time zone, and how a time range is interpreted")
        .query::<TimeRangeQuery>().response::<ResolvedTime>();
}
