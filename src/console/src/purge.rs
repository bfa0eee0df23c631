//! The form and the API for manually purging old data of selected modules before its retention expires. The
//! rows are counted first, then the purge is requested.

use crate::access::{Caller, Filled};
use crate::api::time_input::TimeInput;
use crate::api::{Answer, read};
use crate::app::App;
use crate::error::Refused;
use crate::pages::{Oops, View, flash};
use crate::retention::MAX_DAYS;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elpis_monitor::ModuleType;
use elpis_monitor::time::Unit;
use elpis_store::{OrderPurge, PurgeOf};
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Asked {
    agent: String,
    group: String,
    #[serde(rename = "type")]
    kind: String,
    older_than: TimeInput,
    dry_run: bool,
}

/// Resolves the selection, counts the affected rows and returns the purge command.
async fn counted(caller: &Caller, app: &App, asked: &Asked) -> Result<OrderPurge, Refused> {
    let store = caller.store(app)?;
    let (mut agent, mut group, mut kind, mut whose) = (None, None, None, Vec::new());
    let typed = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
    if let Some(key) = typed(&asked.agent) {
        // A bare ID is accepted only for reads, not for deletion.
        let row = store.agent_called(&key, app.now()).await?;
        let row = row.ok_or_else(|| {
            Refused::missing(format!("agent {key} not found; `elpis agent list` shows all agents"))
        })?;
        whose.push(format!("agent {}", row.agent.name));
        agent = Some(row.agent.id);
    }
    if let Some(name) = typed(&asked.group) {
        let groups = store.groups().await?;
        let found = groups.iter().find(|one| one.name == name);
        let found = found.ok_or_else(|| {
            Refused::missing(format!("group {name} not found; `elpis group list` shows all groups"))
        })?;
        whose.push(format!("group {name}"));
        group = Some(found.id);
    }
    if let Some(name) = typed(&asked.kind) {
        let found = ModuleType::from_name(&name);
        kind = Some(found.ok_or_else(|| {
            Refused::bad(format!(
                "unknown module type {name}; valid types include generic_data and remote_icmp"
            ))
        })?);
        whose.push(format!("modules of type {name}"));
    }
    let days = asked.older_than.duration("older_than", Unit::Days, 1..=MAX_DAYS)?.unwrap_or(0);
    let of = PurgeOf::new(agent, group, kind, days, app.now())?;
    let counted = store.count_purge(&of).await?;
    Ok(OrderPurge { of, whose: whose.join(", "), days, counted })
}

/// `POST /api/v1/database/purge {"agent": "web-1", "older_than": 30, "dry_run": true}`.
pub(crate) async fn by_api(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let asked: Asked = read(&body)?;
    let order = counted(&caller, &app, &asked).await?;
    let begins = !asked.dry_run && order.counted.rows() > 0;
    if begins {
        caller.order(&app, &order).await?;
    }
    let count = order.counted;
    Ok(Json(json!({
        "of": order.whose, "older_than": order.days, "numbers": count.numbers, "texts": count.texts, "events": count.events,
        "kinds": count.kinds(), "begins": begins,
    }))
    .into_response())
}

/// The purge form.
#[derive(Debug, Deserialize)]
pub(crate) struct Typed {
    #[serde(default)]
    pub(crate) agent: String,
    #[serde(default)]
    pub(crate) group: String,
    #[serde(default, rename = "type")]
    pub(crate) kind: String,
    pub(crate) older_than: String,
    /// The row count that was shown, and the user's input to confirm it.
    rows: Option<String>,
    confirm: Option<String>,
}

pub(crate) async fn submit(
    view: View,
    State(app): State<Arc<App>>,
    Filled(typed): Filled<Typed>,
) -> Result<Response, Oops> {
    let older_than = TimeInput(typed.older_than.clone());
    let (agent, group, kind) = (typed.agent.clone(), typed.group.clone(), typed.kind.clone());
    let order =
        counted(&view.caller, &app, &Asked { agent, group, kind, older_than, dry_run: false }).await?;
    let wrong = match (&typed.rows, &typed.confirm) {
        (Some(rows), Some(confirm)) if confirm.trim() == rows => {
            view.caller.order(&app, &order).await?;
            return Ok(flash::with("/cluster/jobs", "purging"));
        }
        (_, Some(confirm)) => format!("{confirm:?} does not match the number of rows; nothing was deleted"),
        _ => String::new(),
    };
    Ok(view.purge(&typed, &order, &wrong))
}
