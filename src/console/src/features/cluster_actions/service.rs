//! Administrative cluster actions from the console and the API, which the node daemon performs. Callers over
//! TLS are authenticated against the database, so only the CLI works while the database is down.

use crate::access::{Caller, CsrfForm, node_error};
use crate::api::{ApiResult, parse_body};
use crate::app::App;
use crate::error::ApiError;
use crate::pages::{ErrorPage, View};
use axum::Json;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_node_api::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

/// An administrative action on the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClusterAction {
    AddNode,
    Drain,
    Undrain,
    Switchover,
    Replace,
    Remove,
    AddAddress,
    RemoveAddress,
    Roles,
}

impl ClusterAction {
    pub(crate) const ALL: [ClusterAction; 9] = [
        ClusterAction::AddNode,
        ClusterAction::Drain,
        ClusterAction::Undrain,
        ClusterAction::Switchover,
        ClusterAction::Replace,
        ClusterAction::Remove,
        ClusterAction::AddAddress,
        ClusterAction::RemoveAddress,
        ClusterAction::Roles,
    ];

    /// Returns the action's name in forms and URL paths.
    pub(crate) fn name(self) -> &'static str {
        match self {
            ClusterAction::AddNode => "add-node",
            ClusterAction::Drain => "drain",
            ClusterAction::Undrain => "undrain",
            ClusterAction::Switchover => "switchover",
            ClusterAction::Replace => "replace",
            ClusterAction::Remove => "remove",
            ClusterAction::AddAddress => "add-address",
            ClusterAction::RemoveAddress => "remove-address",
            ClusterAction::Roles => "roles",
        }
    }

    /// Returns the description from which a user selects the action.
    pub(crate) fn description(self) -> &'static str {
        match self {
            ClusterAction::AddNode => "Add a node: shows the join code to enter on it",
            ClusterAction::Drain => "Drain a node: moves all its work to other nodes without interruption",
            ClusterAction::Undrain => "Undrain a node: assigns work to it again",
            ClusterAction::Switchover => "Make a node the primary database",
            ClusterAction::Replace => {
                "Replace a failed node: shows the join code to enter on the new machine"
            }
            ClusterAction::Remove => "Remove a node from the cluster permanently",
            ClusterAction::AddAddress => "Add a virtual IP",
            ClusterAction::RemoveAddress => "Remove a virtual IP",
            ClusterAction::Roles => "Set a node's roles to exactly those selected below",
        }
    }

    fn from_name(name: &str) -> Result<ClusterAction, ApiError> {
        let found = ClusterAction::ALL.into_iter().find(|action| action.name() == name);
        found.ok_or_else(|| {
            let known: Vec<&str> = ClusterAction::ALL.iter().map(|action| action.name()).collect();
            ApiError::not_found(format!("unknown action {name:?}; use one of {}", known.join(", ")))
        })
    }

    fn path(self) -> String {
        match self {
            ClusterAction::AddNode => "/v1/cluster/add-node".to_owned(),
            ClusterAction::Switchover => "/v1/database/switchover".to_owned(),
            ClusterAction::AddAddress | ClusterAction::RemoveAddress => "/v1/cluster/address".to_owned(),
            ClusterAction::Roles => "/v1/cluster/roles".to_owned(),
            other => format!("/v1/node/{}", other.name()),
        }
    }
}

/// Sends an action to the node daemon and returns its response. `node` is a node name or a virtual IP;
/// `roles` is used only by the `roles` action.
async fn perform(
    caller: &Caller,
    app: &App,
    action: ClusterAction,
    node: Option<&str>,
    roles: Option<&str>,
) -> Result<Value, ApiError> {
    let body = match (action, node) {
        (ClusterAction::AddNode, _) => json!({}),
        (ClusterAction::AddAddress | ClusterAction::RemoveAddress, Some(address)) => {
            json!({ "address": address, "keep": action == ClusterAction::AddAddress })
        }
        (ClusterAction::Roles, Some(node)) if !node.is_empty() => {
            let roles = roles.ok_or_else(|| {
                ApiError::bad_request(
                    "Specify the roles, such as data-server,console, or all, or none. You can also add \
                 no-database.",
                )
            })?;
            json!({ "node": node, "roles": roles })
        }
        (_, Some(node)) if !node.is_empty() => json!({ "node": node }),
        _ => return Err(ApiError::bad_request("Specify the name of the node.")),
    };
    let roles = roles.filter(|_| action == ClusterAction::Roles).unwrap_or_default();
    let description = format!("{} {} {roles}", action.name(), node.unwrap_or_default());
    caller.cluster_command(app, &action.path(), &body, description.trim_end()).await
}

/// `GET /api/v1/cluster`: returns the node daemon's status response unchanged.
pub(crate) async fn status(_: Caller, State(app): State<Arc<App>>) -> ApiResult {
    let status = elpis_node_api::request::<Value>(&app.node.socket, Method::GET, "/v1/status", None::<&()>);
    Ok(Json(status.await.map_err(node_error)?).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ActionRequest {
    node: Option<String>,
    roles: Option<String>,
}

/// `POST /api/v1/cluster/ACTION`.
pub(crate) async fn api_perform(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(action): Path<String>,
    body: Bytes,
) -> ApiResult {
    let request: ActionRequest = parse_body(&body)?;
    let (node, roles) = (request.node.as_deref(), request.roles.as_deref());
    let response = perform(&caller, &app, ClusterAction::from_name(&action)?, node, roles).await?;
    Ok(Json(response).into_response())
}

#[derive(Deserialize)]
pub(crate) struct ActionForm {
    #[serde(rename = "order")]
    action: String,
    node: String,
    roles: Option<String>,
}

pub(crate) async fn page(view: View) -> Response {
    view.actions_page(None, "", "")
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    CsrfForm(form): CsrfForm<ActionForm>,
) -> Result<Response, ErrorPage> {
    let action = ClusterAction::from_name(&form.action)?;
    let node = form.node.trim();
    Ok(match perform(&view.caller, &app, action, Some(node), form.roles.as_deref()).await {
        Ok(response) => view.actions_page(Some(action), &result_message(action, node, &response), ""),
        Err(error) => (error.status, view.actions_page(Some(action), "", &error.message)).into_response(),
    })
}

/// Returns the message that describes the result of an action.
fn result_message(action: ClusterAction, node: &str, response: &Value) -> String {
    let text = |name: &str| response[name].as_str().unwrap_or_default();
    let (address, join_code) = (text("address"), text("words"));
    match action {
        ClusterAction::AddNode => {
            format!("On the new machine, press j or run elpis join, and enter: {address} {join_code}")
        }
        ClusterAction::Replace => {
            format!(
                "On the machine that replaces {node}, press j or run elpis join, and enter: {address} \
                 {join_code}"
            )
        }
        ClusterAction::Drain => format!("{node} is being drained."),
        ClusterAction::Undrain => format!("{node} accepts work again."),
        ClusterAction::Switchover => format!("{node} is becoming the primary database."),
        ClusterAction::Remove => format!("{node} was removed from the cluster."),
        ClusterAction::AddAddress => {
            format!("The virtual IP {node} will be assigned to a node shortly; the Cluster page shows which.")
        }
        ClusterAction::RemoveAddress => format!("The virtual IP {node} was removed."),
        ClusterAction::Roles => {
            format!("The roles of {node} were set; its other work is moving to other nodes.")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_join_code_and_parses_action_names() {
        let text = result_message(
            ClusterAction::AddNode,
            "",
            &json!({ "address": "10.0.0.1:7946", "words": "a b" }),
        );
        assert_eq!(text, "On the new machine, press j or run elpis join, and enter: 10.0.0.1:7946 a b");
        assert!(
            ClusterAction::ALL
                .iter()
                .all(|action| ClusterAction::from_name(action.name()).is_ok_and(|parsed| parsed == *action))
        );
        assert!(ClusterAction::from_name("reboot").is_err());
    }
}
