//! Health checks and the servers of all nodes.

pub(crate) mod api;
pub(crate) mod page;
pub(crate) mod service;

use elpis_access::Permission::ViewSystem;
use elpis_api::cluster::{Health, Server};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{NO_PARAMS, op, operations};
use elpis_console_core::http::routing::get;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[page!("/cluster/servers", &SERVERS, get(page::show))],
    manual: "getting-started/concepts",
    ..Feature::EMPTY
};

operations! {
    HEALTH = op!("cluster health", GET "/api/v1/health", ViewSystem, api::show, NO_PARAMS,
        "Show whether this node can confirm that monitoring works, and if not, why")
        .response::<Health>();
    SERVERS = op!("cluster servers", GET "/api/v1/servers", ViewSystem, api::servers, NO_PARAMS,
        "List the data, network and trap server of each node, with status, queue and lag")
        .response::<Vec<Server>>();
}
