//! Adding a waiting machine to the cluster.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::cluster::{JoinRequest, JoinStatus, NodeDocument};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/cluster/accept", &ACCEPT, get(page::show))],
    forms: &[page!("/cluster/accept", &ACCEPT, post(page::submit))],
    manual: "reference/appliance#joining-a-cluster",
    ..Feature::EMPTY
};

operations! {
    PROGRESS = op!("cluster accepted", GET "/api/v1/cluster/accept", ViewSystem, api::progress, NO_PARAMS,
        "List the machines that are waiting to join, and the progress of the latest join")
        .response::<JoinStatus>();
    ACCEPT = op!("cluster accept", POST "/api/v1/cluster/accept", ManageCluster, api::start, NO_PARAMS,
        "Add a waiting appliance to the cluster")
        .body::<JoinRequest>().response::<NodeDocument>();
}
