//! Adds a waiting machine to the cluster, using the six-word join code on that machine's screen. The node
//! daemon performs the join, and the cluster status reports its progress.

use crate::access::{Caller, Filled};
use crate::api::{Answer, read};
use crate::app::App;
use crate::error::Refused;
use crate::node_status::Waiting;
use crate::pages::{Oops, View};
use crate::query::Query;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Machine {
    address: String,
    words: String,
}

async fn begin(caller: &Caller, app: &App, machine: &Machine) -> Result<Value, Refused> {
    let body = json!({ "address": machine.address, "words": machine.words });
    // Audit only the first word of the address: mistyped input may contain anything, including the join code.
    let address: String =
        machine.address.split_whitespace().next().unwrap_or_default().chars().take(64).collect();
    caller.cluster(app, "/v1/cluster/accept", &body, &format!("accept {address}")).await
}

/// `POST /api/v1/cluster/accept {"address": "10.0.0.7", "words": "…"}`. The join continues in the background
/// after the response.
pub(crate) async fn by_api(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let machine: Machine = read(&body)?;
    Ok(Json(begin(&caller, &app, &machine).await?).into_response())
}

/// `GET /api/v1/cluster/accept`: returns the waiting machines and the progress of the latest join.
pub(crate) async fn how_far(_: Caller, State(app): State<Arc<App>>) -> Answer {
    let status = app.node.get().await;
    let status = status.as_deref().map_err(|error| Refused::unavailable(error.to_string()))?;
    let line = |one: &Waiting| json!({ "name": one.name, "address": one.address, "live": one.live });
    let waiting: Vec<Value> = status.waiting.iter().map(line).collect();
    let accept = status.accept.as_ref().map(|one| {
        json!({
            "address": one.address, "name": one.name, "step": one.step, "seconds": one.seconds, "done": one.done,
            "error": one.error,
        })
    });
    Ok(Json(json!({ "waiting": waiting, "accept": accept })).into_response())
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Chosen {
    address: String,
}

pub(crate) async fn page(view: View, Query(chosen): Query<Chosen>) -> Response {
    view.accept(&chosen.address, "")
}

#[derive(Deserialize)]
pub(crate) struct Submitted {
    address: String,
    words: String,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(form): Filled<Submitted>,
) -> Result<Response, Oops> {
    let machine = Machine { address: form.address, words: form.words };
    Ok(match begin(&view.caller, &app, &machine).await {
        // The cluster page updates live and shows the progress of the join.
        Ok(_) => Redirect::to("/cluster").into_response(),
        Err(refused) => (refused.status, view.accept(&machine.address, &refused.text)).into_response(),
    })
}
