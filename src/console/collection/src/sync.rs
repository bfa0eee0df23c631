//! Sync remotes: collection points in isolated networks, from which the cluster fetches reports.

mod connection_test;
mod resource;

use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::sync::{SyncRemote, SyncTest};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::post;
use elpis_console_core::resource::{api, pages, section};
use resource::Remotes;

pub(super) static FEATURE: Feature = Feature {
    config: &[section::<Remotes>("sync_remotes", "Collection points from which reports are fetched", 65)],
    operations: OPERATIONS,
    forms: &[page!("/sync/{name}/test", &TEST, post(connection_test::by_form))],
    resources: &[pages::<Remotes>()],
    manual: "how-to/isolated-networks",
    ..Feature::EMPTY
};

const NAME: Field = path("name", "Name of the remote");

operations! {
    LIST = op!("sync list", GET "/api/v1/sync/remotes", ViewSystem, api::list::<Remotes>, NO_PARAMS, "List the sync remotes with their status")
        .query::<PageQuery>().response::<Vec<SyncRemote>>();
    ADD = op!("sync add", POST "/api/v1/sync/remotes", ManageCluster, api::create::<Remotes>,
        || api::add_fields::<Remotes>(NAME, &["address"]),
        "Add a sync remote, which is polled from then on")
        .response::<Changes>()
        .cli(Cli::message("sync remote {name} added; `elpis sync list` shows its status")
            .arguments(&["name", "address"]).example("plant-1 10.140.70.110"));
    SET = op!("sync set", PATCH "/api/v1/sync/remotes/{name}", ManageCluster, api::set::<Remotes>,
        || api::set_fields::<Remotes>(NAME),
        "Change the settings of a sync remote")
        .response::<Changes>()
        .cli(Cli::CHANGES);
    TEST = op!("sync test", POST "/api/v1/sync/remotes/{name}/test", ManageCluster, connection_test::by_api, || vec![NAME],
        "Connect to a sync remote and count its reports, without fetching any")
        .response::<SyncTest>();
    DELETE = op!("sync delete", DELETE "/api/v1/sync/remotes/{name}", ManageCluster, api::delete::<Remotes>, || vec![NAME],
        "Delete a sync remote; its agents and their data remain")
        .response::<Deleted>()
        .cli(Cli::message("sync remote {name} deleted; its agents and their data remain"));
}
