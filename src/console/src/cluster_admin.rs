//! Administrative cluster actions from the console and the API, which the node daemon performs. Callers over
//! TLS are authenticated against the database, so only the CLI works while the database is down.

use crate::access::{Caller, Filled, refusal};
use crate::api::{Answer, read};
use crate::app::App;
use crate::error::Refused;
use crate::pages::{Oops, View};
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
pub(crate) enum Order {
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

impl Order {
    pub(crate) const ALL: [Order; 9] = [
        Order::AddNode,
        Order::Drain,
        Order::Undrain,
        Order::Switchover,
        Order::Replace,
        Order::Remove,
        Order::AddAddress,
        Order::RemoveAddress,
        Order::Roles,
    ];

    /// Returns the action's name in forms and URL paths.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Order::AddNode => "add-node",
            Order::Drain => "drain",
            Order::Undrain => "undrain",
            Order::Switchover => "switchover",
            Order::Replace => "replace",
            Order::Remove => "remove",
            Order::AddAddress => "add-address",
            Order::RemoveAddress => "remove-address",
            Order::Roles => "roles",
        }
    }

    /// Returns the description from which a user selects the action.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Order::AddNode => "Add a node: shows the join code to enter on it",
            Order::Drain => "Drain a node: moves all its work to other nodes without interruption",
            Order::Undrain => "Undrain a node: assigns work to it again",
            Order::Switchover => "Make a node the primary database",
            Order::Replace => "Replace a failed node: shows the join code to enter on the new machine",
            Order::Remove => "Remove a node from the cluster permanently",
            Order::AddAddress => "Add a virtual IP",
            Order::RemoveAddress => "Remove a virtual IP",
            Order::Roles => "Set a node's roles to exactly those selected below",
        }
    }

    fn of(name: &str) -> Result<Order, Refused> {
        let found = Order::ALL.into_iter().find(|order| order.name() == name);
        found.ok_or_else(|| {
            let known: Vec<&str> = Order::ALL.iter().map(|order| order.name()).collect();
            Refused::missing(format!("unknown action {name:?}; use one of {}", known.join(", ")))
        })
    }

    fn path(self) -> String {
        match self {
            Order::AddNode => "/v1/cluster/add-node".to_owned(),
            Order::Switchover => "/v1/database/switchover".to_owned(),
            Order::AddAddress | Order::RemoveAddress => "/v1/cluster/address".to_owned(),
            Order::Roles => "/v1/cluster/roles".to_owned(),
            other => format!("/v1/node/{}", other.name()),
        }
    }
}

/// Sends an action to the node daemon and returns its response. `node` is a node name or a virtual IP;
/// `roles` is used only by the `roles` action.
async fn give(
    caller: &Caller,
    app: &App,
    order: Order,
    node: Option<&str>,
    roles: Option<&str>,
) -> Result<Value, Refused> {
    let body = match (order, node) {
        (Order::AddNode, _) => json!({}),
        (Order::AddAddress | Order::RemoveAddress, Some(address)) => {
            json!({ "address": address, "keep": order == Order::AddAddress })
        }
        (Order::Roles, Some(node)) if !node.is_empty() => {
            let roles = roles.ok_or_else(|| {
                Refused::bad(
                    "Specify the roles, such as data-server,console, or all, or none. You can also add \
                 no-database.",
                )
            })?;
            json!({ "node": node, "roles": roles })
        }
        (_, Some(node)) if !node.is_empty() => json!({ "node": node }),
        _ => return Err(Refused::bad("Specify the name of the node.")),
    };
    let roles = roles.filter(|_| order == Order::Roles).unwrap_or_default();
    let what = format!("{} {} {roles}", order.name(), node.unwrap_or_default());
    caller.cluster(app, &order.path(), &body, what.trim_end()).await
}

/// `GET /api/v1/cluster`: returns the node daemon's status response unchanged.
pub(crate) async fn status(_: Caller, State(app): State<Arc<App>>) -> Answer {
    let status = elpis_node_api::request::<Value>(&app.node.socket, Method::GET, "/v1/status", None::<&()>);
    Ok(Json(status.await.map_err(refusal)?).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Named {
    node: Option<String>,
    roles: Option<String>,
}

/// `POST /api/v1/cluster/ACTION`.
pub(crate) async fn by_api(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(order): Path<String>,
    body: Bytes,
) -> Answer {
    let named: Named = read(&body)?;
    let (node, roles) = (named.node.as_deref(), named.roles.as_deref());
    let done = give(&caller, &app, Order::of(&order)?, node, roles).await?;
    Ok(Json(done).into_response())
}

#[derive(Deserialize)]
pub(crate) struct Ordered {
    order: String,
    node: String,
    roles: Option<String>,
}

pub(crate) async fn page(view: View) -> Response {
    view.orders(None, "", "")
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Ordered>,
) -> Result<Response, Oops> {
    let order = Order::of(&form.order)?;
    let node = form.node.trim();
    Ok(match give(&view.caller, &app, order, Some(node), form.roles.as_deref()).await {
        Ok(done) => view.orders(Some(order), &said(order, node, &done), ""),
        Err(refused) => (refused.status, view.orders(Some(order), "", &refused.text)).into_response(),
    })
}

/// Returns the message that describes the result of an action.
fn said(order: Order, node: &str, done: &Value) -> String {
    let text = |name: &str| done[name].as_str().unwrap_or_default();
    let (address, words) = (text("address"), text("words"));
    match order {
        Order::AddNode => {
            format!("On the new machine, press j or run elpis join, and enter: {address} {words}")
        }
        Order::Replace => {
            format!(
                "On the machine that replaces {node}, press j or run elpis join, and enter: {address} \
                 {words}"
            )
        }
        Order::Drain => format!("{node} is being drained."),
        Order::Undrain => format!("{node} accepts work again."),
        Order::Switchover => format!("{node} is becoming the primary database."),
        Order::Remove => format!("{node} was removed from the cluster."),
        Order::AddAddress => {
            format!("The virtual IP {node} will be assigned to a node shortly; the Cluster page shows which.")
        }
        Order::RemoveAddress => format!("The virtual IP {node} was removed."),
        Order::Roles => format!("The roles of {node} were set; its other work is moving to other nodes."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_shown_and_orders_are_known_by_name() {
        let text = said(Order::AddNode, "", &json!({ "address": "10.0.0.1:7946", "words": "a b" }));
        assert_eq!(text, "On the new machine, press j or run elpis join, and enter: 10.0.0.1:7946 a b");
        assert!(Order::ALL.iter().all(|order| Order::of(order.name()).is_ok_and(|of| of == *order)));
        assert!(Order::of("reboot").is_err());
    }
}
