//! Console users, and the roles that are granted to them.

pub(crate) mod access_page;
pub(crate) mod agent_page;
pub(crate) mod api;
pub(crate) mod config;
pub(crate) mod page;
pub(crate) mod report;
pub(crate) mod service;

use elpis_access::Permission::{ManageUsers, SignedIn, View};
use elpis_api::access::{AgentAccess, ChangedGrant, GrantRequest, UserAccess};
use elpis_api::common::{Deleted, PageQuery};
use elpis_api::users::{
    AddUserRequest, AddedUser, ResetPassword, ResetPasswordRequest, SetUserRequest, User, UserRole,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{AGENT_NAME, Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::agent_tabs::AgentTab;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/settings/users", &LIST, get(page::show)),
        page!("/settings/users/role", &SET, get(page::confirm_switch)),
        page!("/settings/users/delete", &DELETE, get(page::confirm_delete)),
        page!("/settings/users/access", &SHOW, get(access_page::show)),
        page!("/account/access", &OWN_ACCESS, get(access_page::show_own)),
        page!("/agents/{key}/access", &AGENT_ACCESS, get(agent_page::show)),
    ],
    forms: &[
        page!("/settings/users", &SET, post(page::submit), actions: [("add", &ADD), ("delete", &DELETE)]),
        page!("/settings/users/access", &GRANT, post(access_page::submit), actions: [("revoke", &REVOKE)]),
    ],
    agent_tabs: &[AgentTab { position: 80, path: "/agents/{key}/access", label: "Access" }],
    manual: "how-to/users",
    ..Feature::EMPTY
};

const USER_NAME: fn() -> Vec<Field> = || vec![path("name", "User name")];

// Whom the reads return depends on further permissions: see `ScopedStore::directory`.
operations! {
    LIST = op!("user list", GET "/api/v1/users", View, api::list, NO_PARAMS,
        "List yourself and the users you manage, or all users if you have the permission view-system")
        .query::<PageQuery>().response::<Vec<User>>();
    SHOW = op!("user show", GET "/api/v1/users/{name}", View, api::show, USER_NAME,
        "Show a user's roles and permissions")
        .response::<UserAccess>();
    OWN_ACCESS = op!("account access", GET "/api/v1/account/access", SignedIn, api::show_own, NO_PARAMS,
        "Show your roles, and the permissions that you have on this node")
        .response::<UserAccess>();
    AGENT_ACCESS = op!("agent access", GET "/api/v1/agents/{agent}/access", ManageUsers, api::agent_access,
        || vec![AGENT_NAME], "List the users who can see an agent")
        .response::<AgentAccess>();
    ADD = op!("user add", POST "/api/v1/users", ManageUsers, api::add, NO_PARAMS,
        "Add a user")
        .body::<AddUserRequest>().response::<AddedUser>();
    SET = op!("user set", PATCH "/api/v1/users/{name}", ManageUsers, api::set, USER_NAME,
        "Replace a user's roles with one, or change the user's time zone or language")
        .body::<SetUserRequest>().response::<UserRole>();
    GRANT = op!("user grant", POST "/api/v1/users/{name}/grant", ManageUsers, api::change_grant, USER_NAME,
        "Grant a user a role, in addition to the user's other roles")
        .body::<GrantRequest>().response::<ChangedGrant>();
    REVOKE = op!("user revoke", POST "/api/v1/users/{name}/revoke", ManageUsers, api::change_grant, USER_NAME,
        "Revoke one of a user's grants")
        .body::<GrantRequest>().response::<ChangedGrant>();
    DELETE = op!("user delete", DELETE "/api/v1/users/{name}", ManageUsers, api::delete, USER_NAME,
        "Delete a user and end all of their sessions")
        .response::<Deleted>()
        .cli(Cli::message("user {name} deleted; all their sessions have ended"));
    RESET_PASSWORD = op!("user reset-password", POST "/api/v1/users/{name}/password", ManageUsers, api::reset_password,
        USER_NAME, "Reset a lost password", true, |route| route)
        .body::<ResetPasswordRequest>().response::<ResetPassword>();
}
