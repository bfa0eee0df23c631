//! Agent groups.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;
pub mod tree;

use elpis_access::Permission::{EditChecks, View};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::groups::{AddedGroup, Group};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{
    Cli, Field, NO_PARAMS, ParamLocation, op, operations, path, settings,
};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::delete_by_api;
use elpis_store::{DeleteGroup, GROUP_SETTINGS};

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/groups", &LIST, get(page::show)),
        page!("/settings/groups/{id}", &SET, get(page::show_edit)),
        page!("/settings/groups/{id}/delete", &DELETE, get(page::show_delete)),
    ],
    forms: &[
        page!("/settings/groups", &SET, post(page::submit), actions: [("add", &ADD), ("delete", &DELETE)]),
    ],
    manual: "how-to/agents#what-reports-change",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("group list", GET "/api/v1/groups", View, api::list, NO_PARAMS, "List agent groups")
        .query::<PageQuery>().response::<Vec<Group>>()
        .cli(Cli::table(&["id", "name", "parent"], "no groups yet"));
    ADD = op!("group add", POST "/api/v1/groups", EditChecks, api::add,
        || settings(ParamLocation::Body, GROUP_SETTINGS).map(|field| Field { required: field.name == "name", ..field }).collect(), "Add a group")
        .response::<AddedGroup>();
    SET = op!("group set", PATCH "/api/v1/groups/{group}", EditChecks, api::set,
        || std::iter::once(path("group", "Group name")).chain(settings(ParamLocation::Body, GROUP_SETTINGS)).collect(),
        "Rename a group or change its settings")
        .response::<Changes>();
    DELETE = op!("group delete", DELETE "/api/v1/groups/{group}", EditChecks, delete_by_api(DeleteGroup),
        || vec![path("group", "Group name")], "Delete an empty group")
        .response::<Deleted>()
        .cli(Cli::message("group {group} deleted"));
}
