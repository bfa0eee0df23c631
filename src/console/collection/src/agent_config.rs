//! Remote configuration of agents.

mod api;
mod endpoint;
mod page;
mod service;
mod validate;

use axum::extract::DefaultBodyLimit;
use elpis_access::Permission::{UploadExecutables, View};
use elpis_api::agent_config::{
    AgentConfig, ApproveUploadRequest, ConfigDiffQuery, ConfigText, ConfigVersion, RestoreConfigRequest,
    SavedConfig, SetConfigRequest,
};
use elpis_api::common::{Changes, PageQuery};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{AGENT_NAME, Cli, op, operations, path};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::agent_tabs::AgentTab;

pub(super) static FEATURE: Feature = Feature {
    operations: OPERATIONS,
    pages: &[
        page!("/agents/{agent}/config", &SHOW, get(page::show)),
        page!("/agents/{agent}/config/versions/{version}", &RESTORE, get(page::show_version)),
    ],
    forms: &[
        page!(
            "/agents/{agent}/config",
            &SET,
            post(page::submit).layer(DefaultBodyLimit::max(page::MAX_FORM_BYTES))
        ),
        page!("/agents/{agent}/config/restore", &RESTORE, post(page::restore)),
        page!("/agents/{agent}/config/approve", &APPROVE, post(page::approve)),
        page!("/agents/{agent}/config/enable", &ENABLE, post(page::switch)),
        page!("/agents/{agent}/config/disable", &DISABLE, post(page::switch)),
    ],
    agent_tabs: &[AgentTab { position: 70, path: "/agents/{agent}/config", label: "Remote configuration" }],
    manual: "how-to/remote-configuration",
    public_routes: endpoint::routes,
    ..Feature::EMPTY
};

operations! {
    SHOW = op!("agent config show", GET "/api/v1/agents/{agent}/config", View, api::show, || vec![AGENT_NAME],
        "Show an agent's remote configuration, and whether the agent runs it")
        .response::<AgentConfig>();
    SET = op!("agent config set", PUT "/api/v1/agents/{agent}/config", UploadExecutables, api::set, || vec![AGENT_NAME],
        "Validate a remote configuration and save it as a new version")
        .body::<SetConfigRequest>().response::<SavedConfig>();
    HISTORY = op!("agent config history", GET "/api/v1/agents/{agent}/config/versions", View, api::history,
        || vec![AGENT_NAME], "List the versions of a remote configuration, the newest first")
        .query::<PageQuery>().response::<Vec<ConfigVersion>>();
    DIFF = op!("agent config diff", GET "/api/v1/agents/{agent}/config/versions/{version}", View, api::version,
        || vec![AGENT_NAME, path("version", "Version number")],
        "Show a version of a remote configuration, and how it differs from another")
        .query::<ConfigDiffQuery>().response::<ConfigText>();
    RESTORE = op!("agent config restore", POST "/api/v1/agents/{agent}/config/restore", UploadExecutables, api::restore,
        || vec![AGENT_NAME], "Save an earlier version of a remote configuration as the newest")
        .body::<RestoreConfigRequest>().response::<SavedConfig>();
    APPROVE = op!("agent config approve", POST "/api/v1/agents/{agent}/config/approve", UploadExecutables, api::approve,
        || vec![AGENT_NAME], "Save the file that a Pandora FMS agent has uploaded as a new version")
        .body::<ApproveUploadRequest>().response::<SavedConfig>();
    ENABLE = op!("agent config enable", POST "/api/v1/agents/{agent}/config/enable", UploadExecutables, api::switch,
        || vec![AGENT_NAME], "Serve an agent's remote configuration again")
        .response::<Changes>()
        .cli(Cli::message("remote configuration of {agent} is switched on"));
    DISABLE = op!("agent config disable", POST "/api/v1/agents/{agent}/config/disable", UploadExecutables, api::switch,
        || vec![AGENT_NAME], "Stop serving an agent's remote configuration; its versions remain")
        .response::<Changes>()
        .cli(Cli::message("remote configuration of {agent} is switched off"));
}
