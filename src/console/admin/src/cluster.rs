//! The cluster status.

pub(crate) mod api;
pub(crate) mod database;
mod failovers;
pub(crate) mod nodes;
pub(crate) mod page;
pub(crate) mod sse;
mod warnings;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::node_documents::ClusterStatus;
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::json::not_found;
use elpis_console_core::http::operation::{NO_PARAMS, Operation, op, operations};
use elpis_console_core::http::routing::get;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/cluster", &STATUS, get(page::show)),
        page!("/live/cluster", &STATUS, get(sse::cluster_stream)),
    ],
    local_routes: &[
        page!("/v1/status", &STATUS, get(api::status)),
        // Callers with write permission send these commands to the node daemon directly, so this route exists
        // to give viewers a permission error.
        page!("/v1/{*rest}", &NODE_COMMAND, get(not_found).post(not_found).put(not_found)),
    ],
    manual: "how-to/troubleshooting#cluster-status",
    ..Feature::EMPTY
};

operations! {
    STATUS = op!("cluster status", GET "/api/v1/cluster", ViewSystem, api::status, NO_PARAMS, "Show nodes, leases, shards and failovers")
        .response::<ClusterStatus>();
}

static NODE_COMMAND: Operation = Operation::without_api("node order", ManageCluster);
