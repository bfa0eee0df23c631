//! API handlers that list and add network checks.

use super::time_input::TimeInput;
use super::{Answer, json_text, read};
use crate::access::Caller;
use crate::app::App;
use crate::error::Refused;
use crate::operations::{Field, Place};
use crate::parse_check;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use bytes::Bytes;
use elpis_monitor::setting::Typed;
use elpis_monitor::time::Unit;
use elpis_monitor::{AgentId, Module, interval_of};
use elpis_store::{AddChecks, AgentFilter, ModuleFilter, ModuleRow, NewCheck, ServerKind, Store};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// Maximum number of checks in one bulk request.
const BULK: usize = 5_000;

/// Returns the parameters of the `check add` operation.
pub(crate) fn fields() -> Vec<Field> {
    let field = |name, typed, required, help| Field { name, help, place: Place::Body, typed, required };
    vec![
        field("check", Typed::Text, true, "Check definition, such as ping 10.0.0.1 or tcp mail:25"),
        field(
            "agent",
            Typed::Text,
            false,
            "Agent to add the check to, created if necessary. Defaults to an agent named after the \
             target",
        ),
        field("name", Typed::Text, false, "Name of the check. Defaults to the check definition"),
        field(
            "interval_s",
            Typed::Duration,
            false,
            "Interval between runs, in seconds or as a duration such as 5m. Defaults to the agent's \
             interval",
        ),
    ]
}

pub(crate) async fn list(caller: Caller, State(app): State<Arc<App>>) -> Answer {
    let store = caller.store(&app)?;
    let agents = store.agents(&AgentFilter::default(), app.now()).await?;
    let agents: HashMap<_, _> = agents.into_iter().map(|row| (row.agent.id, row.agent)).collect();
    let filter = ModuleFilter { kind: Some(ServerKind::Network), ..ModuleFilter::default() };
    let rows = store.modules(&filter).await?;
    let check = |row: &ModuleRow| {
        let interval = agents
            .get(&row.module.agent)
            .map_or(row.module.interval_s, |agent| interval_of(agent, &row.module));
        json!({
            "id": row.module.id.0, "agent": row.agent, "name": row.module.name, "type": row.module.module_type.name(),
            "target": target(row), "interval": interval, "status": row.state.status.word(),
        })
    };
    Ok(json_text(&rows.iter().map(check).collect()))
}

/// Returns the check's target as `host`, or `host:port` if it has a port.
pub(crate) fn target(row: &ModuleRow) -> String {
    match &row.module.check {
        Some(check) if check.port == 0 => check.target.clone(),
        Some(check) if check.target.contains(':') => format!("[{}]:{}", check.target, check.port),
        Some(check) => format!("{}:{}", check.target, check.port),
        None => String::new(),
    }
}

/// A request to add a check, in the syntax of [`parse_check`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct CheckOrder {
    pub(crate) check: String,
    pub(crate) agent: Option<String>,
    pub(crate) name: Option<String>,
    #[serde(default)]
    pub(crate) interval_s: TimeInput,
}

/// A check that was added or already existed.
#[derive(Serialize)]
pub(crate) struct Added {
    pub(crate) id: u32,
    /// The name of the check's agent.
    pub(crate) agent: String,
    pub(crate) name: String,
    /// `false` if the check already existed and nothing was changed.
    pub(crate) new: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct BulkOrder {
    checks: Vec<CheckOrder>,
}

/// An index of agents by ID, name and alias, so that a bulk request needs only one query.
#[derive(Default)]
struct Names {
    by_id: HashMap<u32, String>,
    names: HashSet<String>,
    /// Agent names by alias.
    shown: HashMap<String, Vec<String>>,
}

impl Names {
    fn of(agents: Vec<(AgentId, String, String)>) -> Names {
        let mut names = Names::default();
        for (id, name, alias) in agents {
            names.by_id.insert(id.0, name.clone());
            names.shown.entry(alias).or_default().push(name.clone());
            names.names.insert(name);
        }
        names
    }

    /// Resolves `id:ID`, a name or an alias to an agent name. An unknown name is returned unchanged; that
    /// agent is then created, as it is for a check without an agent.
    fn find(&self, key: String) -> Result<String, Refused> {
        if let Some(Ok(id)) = key.strip_prefix("id:").map(str::parse::<u32>) {
            let name = self.by_id.get(&id).cloned();
            return name.ok_or_else(|| Refused::missing(format!("agent {key} not found")));
        }
        if self.names.contains(&key) {
            return Ok(key);
        }
        match self.shown.get(&key).map(Vec::as_slice) {
            None | Some([]) => Ok(key),
            Some([one]) => Ok(one.clone()),
            Some(several) => {
                let names = several.join(", ");
                Err(Refused::bad(format!(
                    "several agents have the alias {key:?}; use one of their names: {names}"
                )))
            }
        }
    }
}

/// Parses check requests and resolves their agents.
async fn orders(store: &Store, orders: Vec<CheckOrder>) -> Result<Vec<NewCheck>, Refused> {
    let many = orders.len() > 1;
    let names = match orders.iter().any(|order| order.agent.is_some()) {
        true => Names::of(store.agent_names().await?),
        false => Names::default(),
    };
    let mut checks = Vec::with_capacity(orders.len());
    for (number, order) in (1..).zip(orders) {
        let interval_s =
            order.interval_s.duration("interval_s", Unit::Seconds, 0..=parse_check::LONGEST_INTERVAL)?;
        let module = parse_check::parse(&order.check, order.name.as_deref(), interval_s.unwrap_or(0))
            .map_err(|e| Refused::bad(if many { format!("check {number}: {e}") } else { e.to_string() }))?;
        let agent = order.agent.map(|key| names.find(key)).transpose()?;
        checks.push(NewCheck { agent, module });
    }
    Ok(checks)
}

pub(crate) async fn add(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    Ok((StatusCode::CREATED, Json(add_one(&caller, &app, read(&body)?).await?)).into_response())
}

/// Adds a check. If the agent already has a check of that name, it is left unchanged.
pub(crate) async fn add_one(caller: &Caller, app: &App, order: CheckOrder) -> Result<Added, Refused> {
    let store = caller.store(app)?;
    let check = orders(&store, vec![order]).await?;
    let added = place(caller, app, &check).await?;
    let (module, new) =
        added.first().ok_or_else(|| Refused::internal("the database did not add the check; try again"))?;
    let agent = store.agent_called(&format!("id:{}", module.agent), app.now()).await?;
    let agent = agent.map_or_else(|| module.agent.to_string(), |row| row.agent.name);
    Ok(Added { id: module.id.0, agent, name: module.name.clone(), new: *new })
}

pub(crate) async fn add_many(caller: Caller, State(app): State<Arc<App>>, body: Bytes) -> Answer {
    let order: BulkOrder = read(&body)?;
    if order.checks.len() > BULK {
        return Err(Refused::bad(format!(
            "a request may contain at most {BULK} checks; split them into several requests"
        )));
    }
    let checks = orders(&caller.store(&app)?, order.checks).await?;
    let stand = place(&caller, &app, &checks).await?;
    let new = stand.iter().filter(|(_, new)| *new).count();
    Ok(Json(json!({ "added": stand.len(), "new": new })).into_response())
}

/// Adds checks in batches and returns each stored module with `true` if it is new. After an error, the
/// batches already committed remain; repeating the whole request is safe.
async fn place(caller: &Caller, app: &App, checks: &[NewCheck]) -> Result<Vec<(Module, bool)>, Refused> {
    let mut placed = Vec::with_capacity(checks.len());
    for part in checks.chunks(AddChecks::MOST) {
        placed.extend(caller.order(app, &AddChecks(part)).await?.done);
    }
    Ok(placed)
}
