//! Installation and enrollment of agents: tokens, identities, and the HTTPS API that enrolled agents use.

mod agent_api;
mod api;
mod identity_pages;
mod install_page;
mod installer;
mod key_rotation;
mod packages;
pub(crate) mod recent_commands;
mod service;
mod token_pages;

pub(crate) use agent_api::servers;
pub use identity_pages::identity_line;
pub(crate) use installer::poller_command;
pub(crate) use service::{default_server, is_overdue, parse_server};

use elpis_access::Permission::{EnrollAgents, ManageSecurity, View, ViewSystem};
use elpis_api::common::{Changes, Deleted, PageQuery};
use elpis_api::enrollment::{
    ActivateAgentKeysRequest, AgentIdentity, AgentKeyStatus, CreatedEnrollmentToken, EnrollmentToken,
    IdentityQuery, NewEnrollmentToken,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{Cli, Field, NO_PARAMS, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::resource::{delete_by_api, delete_by_form};
use elpis_store::enrollment::DeleteIdentity;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/agents/install", &CREATE_TOKEN, get(install_page::show)),
        page!("/agents/tokens", &LIST_TOKENS, get(token_pages::list)),
        page!("/agents/tokens/{id}", &LIST_TOKENS, get(token_pages::show)),
        page!("/agents/identities", &LIST_IDENTITIES, get(identity_pages::list)),
        page!("/agents/identities/{name}/revoke", &REVOKE_IDENTITY, get(identity_pages::confirm_revocation)),
        page!("/agents/identities/{name}/delete", &DELETE_IDENTITY, get(identity_pages::confirm_deletion)),
        page!("/settings/agent-keys", &KEY_STATUS, get(key_rotation::show)),
    ],
    forms: &[
        page!("/settings/agent-keys/rotate", &ROTATE_KEYS, post(key_rotation::rotate_by_form)),
        page!("/settings/agent-keys/activate", &ACTIVATE_KEYS, post(key_rotation::activate_by_form)),
        page!("/agents/install", &CREATE_TOKEN, post(install_page::submit)),
        page!("/agents/tokens/{id}/revoke", &REVOKE_TOKEN, post(token_pages::revoke)),
        page!("/agents/identities/{name}/revoke", &REVOKE_IDENTITY, post(identity_pages::revoke)),
        page!(
            "/agents/identities/{name}/delete",
            &DELETE_IDENTITY,
            post(delete_by_form(DeleteIdentity, "/agents/identities"))
        ),
    ],
    manual: "how-to/install-agent",
    public_routes: agent_api::routes,
    ..Feature::EMPTY
};

fn name_in_path() -> Vec<Field> {
    vec![path("name", "Agent name, exactly as it was enrolled")]
}

operations! {
    LIST_TOKENS = op!("agent token list", GET "/api/v1/enrollment/tokens", View, api::list_tokens, NO_PARAMS,
        "List the enrollment tokens, without their secrets")
        .query::<PageQuery>().response::<Vec<EnrollmentToken>>()
        .cli(Cli::table(&["id", "state", "group", "names", "used", "uses", "expires_at", "description"],
            "no enrollment tokens; `elpis agent token create` creates one"));
    CREATE_TOKEN = op!("agent token create", POST "/api/v1/enrollment/tokens", EnrollAgents, api::create_token, NO_PARAMS,
        "Create an enrollment token, and return the command that installs an agent with it")
        .body::<NewEnrollmentToken>().response::<CreatedEnrollmentToken>();
    REVOKE_TOKEN = op!("agent token revoke", POST "/api/v1/enrollment/tokens/{id}/revoke", EnrollAgents, api::revoke_token,
        || vec![path("id", "Token ID")], "Revoke an enrollment token; the agents that it has enrolled are not affected")
        .response::<Changes>()
        .cli(Cli::message("token {id} revoked"));
    LIST_IDENTITIES = op!("agent identity list", GET "/api/v1/enrollment/identities", View, api::list_identities, NO_PARAMS,
        "List the identities of enrolled agents")
        .query::<IdentityQuery>().response::<Vec<AgentIdentity>>();
    REVOKE_IDENTITY = op!("agent identity revoke", POST "/api/v1/enrollment/identities/{name}/revoke", EnrollAgents,
        api::revoke_identity, name_in_path, "Revoke an agent's identity; all reports in its name are refused until it enrolls again")
        .response::<Changes>()
        .cli(Cli::message("identity of {name} revoked; reports in this name are refused"));
    DELETE_IDENTITY = op!("agent identity delete", DELETE "/api/v1/enrollment/identities/{name}", EnrollAgents,
        delete_by_api(DeleteIdentity), name_in_path, "Delete an agent's identity; unsigned reports in its name are accepted again")
        .response::<Deleted>()
        .cli(Cli::message("identity of {name} deleted; the agent and its data remain"));
    KEY_STATUS = op!("agent key status", GET "/api/v1/enrollment/keys", ViewSystem, key_rotation::status, NO_PARAMS,
        "Show the keys that enrolled agents trust, and the agents for which a rotation is waiting")
        .response::<AgentKeyStatus>();
    ROTATE_KEYS = op!("agent key rotate", POST "/api/v1/enrollment/keys/rotate", ManageSecurity, key_rotation::rotate, NO_PARAMS,
        "Create the next keys, and announce them to enrolled agents; the current keys stay in use")
        .response::<Changes>()
        .cli(Cli::message("rotation started; agents confirm the next keys within an hour. Follow it with `elpis agent key status`"));
    ACTIVATE_KEYS = op!("agent key activate", POST "/api/v1/enrollment/keys/activate", ManageSecurity, key_rotation::activate,
        NO_PARAMS, "Switch to the next keys, and delete the current ones")
        .body::<ActivateAgentKeysRequest>().response::<Changes>();
}
