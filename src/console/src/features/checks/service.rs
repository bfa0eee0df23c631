//! Logic for network checks that the API and the pages share.

use super::parse;
use crate::app::App;
use crate::auth::Caller;
use crate::http::error::ApiError;
use crate::http::time_input::ParseDuration;
use elpis_api::checks::{AddCheckRequest, AddedCheck};
use elpis_monitor::time::Unit;
use elpis_monitor::{AgentId, Module};
use elpis_store::{AddChecks, ModuleRow, NewCheck, ScopedStore};
use std::collections::{HashMap, HashSet};

/// Returns the check's target as `host`, or `host:port` if it has a port.
pub(crate) fn target(row: &ModuleRow) -> String {
    match &row.module.check {
        Some(check) if check.port == 0 => check.target.clone(),
        Some(check) if check.target.contains(':') => format!("[{}]:{}", check.target, check.port),
        Some(check) => format!("{}:{}", check.target, check.port),
        None => String::new(),
    }
}

/// An index of agents by ID, name and alias, so that a bulk request needs only one query.
#[derive(Default)]
struct AgentIndex {
    by_id: HashMap<u32, String>,
    names: HashSet<String>,
    /// Agent names by alias.
    by_alias: HashMap<String, Vec<String>>,
}

impl AgentIndex {
    fn new(agents: Vec<(AgentId, String, String)>) -> AgentIndex {
        let mut names = AgentIndex::default();
        for (id, name, alias) in agents {
            names.by_id.insert(id.0, name.clone());
            names.by_alias.entry(alias).or_default().push(name.clone());
            names.names.insert(name);
        }
        names
    }

    /// Resolves `id:ID`, a name or an alias to an agent name. An unknown name is returned unchanged; that
    /// agent is then created, as it is for a check without an agent.
    fn resolve(&self, key: String) -> Result<String, ApiError> {
        if let Some(Ok(id)) = key.strip_prefix("id:").map(str::parse::<u32>) {
            let name = self.by_id.get(&id).cloned();
            return name.ok_or_else(|| ApiError::not_found(format!("agent {key} not found")));
        }
        if self.names.contains(&key) {
            return Ok(key);
        }
        match self.by_alias.get(&key).map(Vec::as_slice) {
            None | Some([]) => Ok(key),
            Some([one]) => Ok(one.clone()),
            Some(several) => {
                let names = several.join(", ");
                Err(ApiError::bad_request(format!(
                    "several agents have the alias {key:?}; use one of their names: {names}"
                )))
            }
        }
    }
}

/// Parses check requests and resolves their agents.
pub(crate) async fn parse_requests(
    store: &ScopedStore,
    requests: Vec<AddCheckRequest>,
) -> Result<Vec<NewCheck>, ApiError> {
    let is_bulk = requests.len() > 1;
    let names = match requests.iter().any(|request| request.agent.is_some()) {
        true => AgentIndex::new(store.agent_names().await?),
        false => AgentIndex::default(),
    };
    let mut checks = Vec::with_capacity(requests.len());
    for (number, request) in (1..).zip(requests) {
        let interval_s =
            request.interval_s.duration("interval_s", Unit::Seconds, 0..=parse::MAX_INTERVAL_S)?;
        let module =
            parse::parse(&request.check, request.name.as_deref(), interval_s.unwrap_or(0)).map_err(|e| {
                ApiError::bad_request(if is_bulk { format!("check {number}: {e}") } else { e.to_string() })
            })?;
        let agent = request.agent.map(|key| names.resolve(key)).transpose()?;
        checks.push(NewCheck { agent, module });
    }
    Ok(checks)
}

/// Adds a check. If the agent already has a check of that name, it is left unchanged.
pub(crate) async fn add_one(
    caller: &Caller,
    app: &App,
    request: AddCheckRequest,
) -> Result<AddedCheck, ApiError> {
    let store = caller.store(app)?;
    let check = parse_requests(&store, vec![request]).await?;
    let added = insert_checks(caller, app, &check).await?;
    let (module, new) =
        added.first().ok_or_else(|| ApiError::internal("the database did not add the check; try again"))?;
    let agent = store.resolve_agent(&format!("id:{}", module.agent), app.now()).await?;
    let agent = agent.map_or_else(|| module.agent.to_string(), |row| row.agent.name);
    Ok(AddedCheck { id: module.id.0, agent, name: module.name.clone(), new: *new })
}

/// Adds checks in batches and returns each stored module with `true` if it is new. After an error, the
/// batches already committed remain; repeating the whole request is safe.
pub(crate) async fn insert_checks(
    caller: &Caller,
    app: &App,
    checks: &[NewCheck],
) -> Result<Vec<(Module, bool)>, ApiError> {
    let mut stored = Vec::with_capacity(checks.len());
    for batch in checks.chunks(AddChecks::MAX_CHECKS) {
        stored.extend(caller.execute(app, &AddChecks(batch)).await?.output);
    }
    Ok(stored)
}
