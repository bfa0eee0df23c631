//! The administration of remote access: the Connect tab of agents, remote targets, the session log and recording.

mod api;
mod config;
pub(crate) mod connect_page;
mod connection_methods;
pub(crate) mod links;
mod recording;
mod recording_page;
mod service;
mod sessions_page;
mod status;
mod target_form;
mod target_panel;
mod targets_page;
pub(crate) mod teamviewer;
mod test_result;

use crate::remote_sessions::TEST;
use elpis_access::Permission::{ManageRemoteAccess, View, ViewSystem};
use elpis_api::common::{Changes, Deleted};
use elpis_api::remote_access::{
    EndedRemoteSession, RemoteSession, RemoteSessionQuery, RemoteStatus, RemoteTarget, RemoteTargetQuery,
    SetRecordingRequest,
};
use elpis_console_core::feature::{Feature, page};
use elpis_console_core::http::operation::{
    AGENT_NAME, Cli, Field, NO_PARAMS, ParamLocation, op, operations, path, settings,
};
use elpis_console_core::http::routing::{get, post};
use elpis_console_core::ui::agent_tabs::AgentTab;
use elpis_store::remote::TARGET_SETTINGS;

pub(super) static FEATURE: Feature = Feature {
    config: config::SECTIONS,
    operations: OPERATIONS,
    pages: &[
        page!("/agents/{key}/connect", &LIST_TARGETS, get(connect_page::show)),
        page!("/agents/{key}/remote-targets/{protocol}", &SET_TARGET, get(target_form::show))
            .manual("how-to/remote-sessions#configure-a-target"),
        page!(
            "/agents/{key}/remote-targets/{protocol}/delete",
            &DELETE_TARGET,
            get(target_form::confirm_deletion)
        ),
        page!(
            "/agents/{key}/remote-targets/{protocol}/reset-key",
            &RESET_HOST_KEY,
            get(target_form::confirm_reset)
        )
        .manual("how-to/remote-sessions#host-keys"),
        page!("/remote/sessions", &LIST_SESSIONS, get(sessions_page::show)),
        page!("/remote/sessions/{id}/end", &END_SESSION, get(sessions_page::confirm_end)),
        page!("/remote/targets", &LIST_TARGETS, get(targets_page::show)),
        page!("/remote/recording", &SET_RECORDING, get(recording_page::show))
            .manual("how-to/remote-sessions#recording"),
    ],
    forms: &[
        page!(
            "/agents/{key}/teamviewer",
            &elpis_console_monitoring::custom_fields::SET,
            post(teamviewer::submit)
        ),
        page!("/agents/{key}/connect", &TEST, post(connect_page::test)),
        page!("/agents/{key}/remote-targets/{protocol}", &SET_TARGET, post(target_form::submit)),
        page!("/agents/{key}/remote-targets/{protocol}/delete", &DELETE_TARGET, post(target_form::delete)),
        page!("/agents/{key}/remote-targets/{protocol}/reset-key", &RESET_HOST_KEY, post(target_form::reset)),
        page!("/remote/sessions/{id}/end", &END_SESSION, post(sessions_page::end)),
        page!("/remote/recording", &SET_RECORDING, post(recording_page::submit)),
    ],
    agent_tabs: &[AgentTab { position: 60, path: "/agents/{key}/connect", label: "Connect" }],
    manual: "how-to/remote-sessions",
    ..Feature::EMPTY
};

operations! {
    LIST_TARGETS = op!("remote target list", GET "/api/v1/remote/targets", View, api::list_targets, NO_PARAMS,
        "List the remote targets in the groups where you may open sessions or manage remote access")
        .query::<RemoteTargetQuery>().response::<Vec<RemoteTarget>>();
    SET_TARGET = op!("remote target set", PUT "/api/v1/agents/{agent}/remote-targets/{protocol}", ManageRemoteAccess,
        api::set_target, || target_in_path().into_iter().chain(settings(ParamLocation::Body, TARGET_SETTINGS)).collect(),
        "Add or change an agent's remote target, which confirms its address")
        .response::<Changes>();
    DELETE_TARGET = op!("remote target delete", DELETE "/api/v1/agents/{agent}/remote-targets/{protocol}",
        ManageRemoteAccess, api::delete_target, target_in_path, "Delete an agent's remote target")
        .response::<Deleted>();
    RESET_HOST_KEY = op!("remote host-key reset", DELETE "/api/v1/agents/{agent}/remote-targets/{protocol}/host-key",
        ManageRemoteAccess, api::reset_host_key, target_in_path,
        "Forget a target's pinned host key, so that the next session pins a new one")
        .response::<Changes>();
    LIST_SESSIONS = op!("remote session list", GET "/api/v1/remote/sessions", View, api::list_sessions, NO_PARAMS,
        "List your own remote sessions, and all in the groups where you manage remote access; open ones first")
        .query::<RemoteSessionQuery>().response::<Vec<RemoteSession>>();
    END_SESSION = op!("remote session end", POST "/api/v1/remote/sessions/{id}/end", ManageRemoteAccess,
        api::end_session, session_in_path, "End an open remote session")
        .response::<EndedRemoteSession>()
        .cli(Cli::message("remote session {id} ends within a few seconds"));
    RECORDING = op!("remote recording play", GET "/api/v1/remote/sessions/{id}/recording", ManageRemoteAccess,
        recording::download, session_in_path, "Download the recording of a terminal session in asciicast v2 format")
        .file_response(&[recording::MEDIA_TYPE]);
    SET_RECORDING = op!("remote recording set", PUT "/api/v1/groups/{group}/remote-recording", ManageRemoteAccess,
        api::set_recording, || vec![path("group", "Group name")],
        "Turn the recording of terminal sessions on or off for a group and its subgroups")
        .body::<SetRecordingRequest>().response::<Changes>();
    STATUS = op!("remote status", GET "/api/v1/remote/status", ViewSystem, api::status, NO_PARAMS,
        "Show whether remote access is on, the state of each node's gateway, and the recorded groups")
        .response::<RemoteStatus>();
}

fn target_in_path() -> Vec<Field> {
    vec![AGENT_NAME, path("protocol", "Protocol: ssh, telnet or vnc")]
}

fn session_in_path() -> Vec<Field> {
    vec![path("id", "Remote session ID")]
}
