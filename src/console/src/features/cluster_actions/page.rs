//! The cluster's Actions page: a form for administrative actions on nodes, with the result of the last one.

use super::service::{ClusterAction, perform};
use crate::app::App;
use crate::auth::CsrfForm;
use crate::ui::layout::{LiveUpdate, View};
use crate::ui::{ErrorPage, labelled_badge};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use elpis_node_api::{Role, RoleSelection};
use maud::html;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

#[derive(Deserialize)]
pub(crate) struct ActionForm {
    #[serde(rename = "order")]
    action: String,
    node: String,
    roles: Option<String>,
}

pub(crate) async fn show(view: View) -> Response {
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

/// PURE: Returns every combination of node roles, formatted by [`RoleSelection`]. Those that include a database
/// replica come first.
fn role_combinations() -> Vec<String> {
    let all = (1u8 << Role::SWITCHABLE.len()) - 1;
    let sets =
        [true, false].into_iter().flat_map(|has_replica| (0..=all).rev().map(move |set| (has_replica, set)));
    let format_roles = |(has_replica, set): (bool, u8)| {
        let roles = (0u8..).zip(Role::SWITCHABLE).filter(|(bit, _)| set & (1 << bit) != 0);
        RoleSelection { roles: roles.map(|(_, role)| role).collect(), replica: Some(has_replica) }.to_string()
    };
    sets.map(format_roles).collect()
}

impl View {
    /// Renders the Actions page. `message` or `error` holds the result of the last action; both are empty if
    /// there was none.
    pub(crate) fn actions_page(
        &self,
        last_action: Option<ClusterAction>,
        message: &str,
        error: &str,
    ) -> Response {
        let nodes = self.cluster.iter().flat_map(|status| &status.nodes);
        let body = html! {
            div.head { h1 { "Actions" } a href="/cluster" { "Back to cluster" } }
            @if !message.is_empty() { p.note role="status" { (message) } }
            section.panel.account {
                header { h2 { "Run an action" } span.muted { "enter the node's name to confirm" } }
                form.pad method="post" action="/cluster/actions" {
                    @if !error.is_empty() { p.error role="alert" { (labelled_badge("critical", "")) " " (error) } }
                    (self.csrf())
                    label { "Action"
                        select name="order" {
                            @for action in ClusterAction::ALL { option value=(action.name()) selected[last_action == Some(action)] { (action.description()) } }
                        }
                    }
                    label { "Node name or virtual IP (leave empty when adding a node)" input type="text" name="node" list="nodes" maxlength="150" autocomplete="off" spellcheck="false"; }
                    datalist #nodes { @for node in nodes { option value=(node.name) { (node.state) } } }
                    label { "Roles (used only when setting a node's roles)"
                        select name="roles" { @for choice in role_combinations() { option value=(choice) { (choice.replace(',', ", ")) } } }
                    }
                    button.button.main { "Run action" }
                }
            }
            p.muted { "CLI: " code { "elpis node drain NAME" } ", " code { "elpis database switchover NAME" } ". API: " code { "POST /api/v1/cluster/ACTION" } "." }
            p.muted { "If a disk is filling up, review the " a href="/cluster/retention" { "retention settings" } "." }
            p.muted { "If an appliance cannot be reached in any other way, use its " a href="/cluster/emergency" { "emergency login" } "." }
        };
        // No auto-refresh: it would discard form input.
        self.render("Actions", "Cluster", &LiveUpdate::Refresh(0), &body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_role_combination_parses() {
        let sets: std::collections::BTreeSet<_> = role_combinations()
            .iter()
            .map(|text| text.parse::<RoleSelection>().unwrap().to_string())
            .collect();
        assert_eq!((role_combinations().len(), sets.len(), role_combinations()[0].as_str()), (16, 16, "all"));
    }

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
