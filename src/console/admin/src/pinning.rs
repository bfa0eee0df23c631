//! Pins, which limit the checks of an agent or a group to a set of nodes. They are set like any other setting of an agent
//! or a group; this feature lists and explains them.

mod api;
pub mod service;
pub mod summary;

use elpis_access::Permission::View;
use elpis_api::common::PageQuery;
use elpis_api::pinning::Pin;
use elpis_console_core::feature::Feature;
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};

pub(super) static FEATURE: Feature =
    Feature { operations: OPERATIONS, manual: "how-to/checks#pin-checks-to-nodes", ..Feature::EMPTY };

operations! {
    LIST = op!("node pins", GET "/api/v1/pins", View, api::list, NO_PARAMS,
        "List the agents and groups whose checks are pinned to nodes")
        .query::<PageQuery>().response::<Vec<Pin>>();
}
