//! API handlers for agent groups.

use super::{Answer, json_text, read, touched, wanted};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_store::{AddGroup, DeleteGroup, Group, SetGroup};
use serde_json::{Value, json};
use std::sync::Arc;

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let groups = caller.store(&app)?.groups().await?;
    let name = |id| groups.iter().find(|group| group.id == id).map(|group| group.name.as_str());
    let group = |group: &Group| json!({ "id": group.id.0, "name": group.name, "parent": name(group.parent) });
    Ok(json_text(&groups.iter().map(group).collect()))
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let mut wanted = wanted(&read::<Value>(&body)?)?;
    let name = wanted
        .remove("name")
        .ok_or_else(|| Refused::bad("a group needs a name, such as {\"name\": \"Web\"}"))?;
    let order = AddGroup { name, wanted };
    let id = caller.order(&app, &order).await?.done;
    Ok((StatusCode::CREATED, Json(json!({ "id": id.0, "name": order.name.trim() }))).into_response())
}

pub(crate) async fn set(
    caller: Caller,
    State(app): State<Arc<App>>,
    Path(group): Path<String>,
    body: Bytes,
) -> Answer {
    let order = SetGroup { group, wanted: wanted(&read(&body)?)? };
    Ok(Json(touched(&caller.order(&app, &order).await?)).into_response())
}

pub(crate) async fn delete(caller: Caller, State(app): State<Arc<App>>, Path(group): Path<String>) -> Answer {
    caller.remove(&app, &DeleteGroup(group.clone())).await?;
    Ok(Json(json!({ "deleted": group })).into_response())
}
