//! Roles: named sets of permissions.

pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;

use elpis_access::Permission::{ManageSecurity, View};
use elpis_api::access::{AddRoleRequest, Role, SetRoleRequest};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/roles", &LIST, get(page::list)),
        page!("/settings/roles/{name}", &LIST, get(page::show)),
    ],
    forms: &[
        page!("/settings/roles", &ADD, post(page::add)),
        page!("/settings/roles/{name}", &SET, post(page::submit), actions: [("delete", &DELETE)]),
    ],
    manual: "how-to/users#roles-and-permissions",
    ..Feature::EMPTY
};

operations! {
    LIST = op!("role list", GET "/api/v1/roles", View, api::list, NO_PARAMS, "List the roles and their permissions")
        .query::<PageQuery>().response::<Vec<Role>>();
    ADD = op!("role add", POST "/api/v1/roles", ManageSecurity, api::add, NO_PARAMS, "Add a role")
        .body::<AddRoleRequest>().response::<Role>();
    SET = op!("role set", PATCH "/api/v1/roles/{name}", ManageSecurity, api::set, || vec![path("name", "Role name")],
        "Change a role, for all users who have it")
        .body::<SetRoleRequest>().response::<Changes>();
    DELETE = op!("role delete", DELETE "/api/v1/roles/{name}", ManageSecurity, api::delete,
        || vec![path("name", "Role name")], "Delete a role that is not in use")
        .response::<Deleted>()
        .cli(Cli::message("role {name} deleted"));
}
