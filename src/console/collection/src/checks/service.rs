//! Logic for network checks that the API and the pages share.

use super::agent::{AgentIndex, MissingAgent};
use super::default_names::{DefaultNames, omits_text, stored_checks};
use crate::mibs::names::OidResolver;
use crate::sites::vantage;
use crate::{placement, push};
use elpis_access::Permission::ManageCredentials;
use elpis_api::checks::{AddCheckRequest, AddedCheck};
use elpis_console_admin::credentials;
use elpis_console_core::auth::Caller;
use elpis_console_core::auth::batches::Batches;
use elpis_console_core::http::error::ApiError;
use elpis_console_core::http::time_input::ParseDuration;
use elpis_console_core::http::warnings;
use elpis_monitor::check::definition;
use elpis_monitor::check::plugin::name_shows_argument;
use elpis_monitor::format::{ellipsize, group_name_for};
use elpis_monitor::setting::{Invalid, apply_changes, module_settings};
use elpis_monitor::site::{qualify, selected_by};
use elpis_monitor::time::Unit;
use elpis_monitor::{Module, SettingValues, normalize_name};
use elpis_store::discovery::AddHost;
use elpis_store::{AddChecks, AddSiteChecks, Group, ModuleRow, NewCheck, ScopedStore};
use std::collections::{BTreeMap, HashSet};

/// Checks, and those of their agents that do not exist, by name.
pub(crate) type ParsedChecks = (Vec<NewCheck>, BTreeMap<String, MissingAgent>);

/// Returns the check's target as `host`, or `host:port` if it has a port.
pub fn target(row: &ModuleRow) -> String {
    match &row.module.check {
        Some(check) if check.port == 0 => check.target.clone(),
        Some(check) if check.target.contains(':') => format!("[{}]:{}", check.target, check.port),
        Some(check) => format!("{}:{}", check.target, check.port),
        None => String::new(),
    }
}

/// Parses the definition of a request, and applies its script and certificate authorities.
pub(crate) fn parse_request(request: &AddCheckRequest, interval_s: u32) -> Result<Module, Invalid> {
    let mut module = definition::parse(&request.check, request.name.as_deref(), interval_s)?;
    let documents = [("script", &request.script), ("ca", &request.ca)];
    let values: SettingValues =
        documents.into_iter().filter_map(|(name, text)| Some((name.to_owned(), text.clone()?))).collect();
    apply_changes(module_settings(), &mut module, &values)?;
    module.validate_check()?;
    Ok(module)
}

/// Reads the agents that the checks refer to. Only an alias, an ID or a name that may be mistyped requires reading all.
async fn read_agents(
    store: &ScopedStore,
    checks: &[(AddCheckRequest, Module)],
) -> Result<AgentIndex, ApiError> {
    let names: Vec<String> = checks
        .iter()
        .filter_map(|(request, module)| {
            request.agent.clone().or_else(|| Some(module.check.as_ref()?.target.clone()))
        })
        .collect();
    let found = store.agents_with_names(&names).await?;
    let index = AgentIndex::new(found.into_iter().map(|agent| (agent.id, agent.name, agent.alias)).collect());
    let is_complete = checks
        .iter()
        .filter_map(|(request, _)| request.agent.as_deref())
        .all(|key| index.contains(key) && !key.starts_with("id:"));
    Ok(if is_complete { index } else { AgentIndex::new(store.agent_names().await?) })
}

/// Parses check requests and resolves their agents. The companions of URLs follow all requested checks, unless the agent already
/// has a check of their name. Also returns the agents that do not exist, by name.
pub(crate) async fn parse_requests(
    store: &ScopedStore,
    requests: Vec<AddCheckRequest>,
) -> Result<ParsedChecks, ApiError> {
    let is_bulk = requests.len() > 1;
    let (mut parsed, mut oids) = (Vec::with_capacity(requests.len()), OidResolver::new(store));
    for (number, mut request) in (1..).zip(requests) {
        let interval_s =
            request.interval_s.duration("interval_s", Unit::Seconds, 0..=definition::MAX_INTERVAL_S)?;
        let resolved = oids.resolve_definition(&mut request.check).await?;
        let module = resolved
            .map_err(Invalid::from)
            .and_then(|()| parse_request(&request, interval_s.unwrap_or(0)))
            .map_err(|invalid| {
                ApiError::from(if is_bulk { invalid.within(&format!("check {number}")) } else { invalid })
            })?;
        // Each site has its own host at an address.
        let (site, target) =
            (vantage::parse(request.site.as_deref())?, module.check.as_ref().map(|check| &check.target));
        if let (None, Some(target)) =
            (&request.agent, target.filter(|one| !["", "auto"].contains(&one.as_str())))
            && !selected_by(&site).is_empty()
        {
            request.agent = Some(qualify(target, &site));
        }
        parsed.push((request, module));
    }
    let (agents, mut missing) = (read_agents(store, &parsed).await?, BTreeMap::new());
    let (mut checks, mut unnamed, mut companions) =
        (Vec::with_capacity(parsed.len()), Vec::new(), Vec::new());
    for (request, module) in parsed {
        let is_named = request.agent.is_some();
        let agent = agents.resolve_for(request.agent, &module)?;
        if !agents.contains(&agent) {
            // Searching all agents for each check of a bulk request would take too long.
            let absent = agents.missing(&agent, is_named && (!is_bulk || request.existing_agent));
            if request.existing_agent {
                return Err(absent.not_found());
            }
            missing.insert(agent.clone(), absent);
        }
        if request.name.is_none() && omits_text(&module) {
            unnamed.push((checks.len(), agent.clone(), request.check));
        } else {
            companions.extend(
                definition::companions(&request.check, &module).into_iter().map(|one| (agent.clone(), one)),
            );
        }
        checks.push(NewCheck { agent: Some(agent), module });
    }
    if !(unnamed.is_empty() && companions.is_empty()) {
        let agents: Vec<String> = checks.iter().filter_map(|new| new.agent.clone()).collect();
        let stored = stored_checks(store, &agents).await?;
        let mut names = DefaultNames::new(&stored);
        for (index, agent, line) in unnamed {
            let module = &mut checks[index].module;
            names.assign(&agent, &line, module);
            // Companions are named after their check.
            companions
                .extend(definition::companions(&line, module).into_iter().map(|one| (agent.clone(), one)));
        }
        let requested =
            checks.iter().filter_map(|new| Some((new.agent.clone()?, normalize_name(&new.module.name))));
        let mut used: HashSet<_> = requested.chain(stored.into_keys()).collect();
        companions.retain(|(agent, module)| used.insert((agent.clone(), normalize_name(&module.name))));
        checks.extend(companions.into_iter().map(|(agent, module)| NewCheck { agent: Some(agent), module }));
    }
    Ok((checks, missing))
}

/// Returns the name of the agent for a check, and the notice to show after creating that agent; empty if it exists.
pub(crate) async fn resolve_agent(
    store: &ScopedStore,
    key: Option<String>,
    module: &Module,
) -> Result<(String, String), ApiError> {
    let (agents, is_named) = (AgentIndex::new(store.agent_names().await?), key.is_some());
    let name = agents.resolve_for(key, module)?;
    let notice = (!agents.contains(&name)).then(|| agents.missing(&name, is_named).created_notice());
    Ok((name, notice.unwrap_or_default()))
}

/// Adds a check. If the agent already has a check of that name, it is left unchanged.
pub(crate) async fn add_one(caller: &Caller, request: AddCheckRequest) -> Result<AddedCheck, ApiError> {
    let warning = elpis_monitor::setting::definition_warning(&request.check);
    let site = vantage::parse(request.site.as_deref())?;
    let parsed = parse_and_warn(caller, vec![request]).await?;
    let is_exposed = parsed
        .0
        .iter()
        .any(|new| new.module.module_type.runs_plugin() && name_shows_argument(&new.module.name));
    let mut added = add_parsed(caller, &parsed, ("", &site)).await?;
    let exposure =
        "Viewers see the plugin's arguments in the check's name. If they contain a secret, rename the check";
    for warning in warning.into_iter().chain(is_exposed.then(|| exposure.to_owned())) {
        added.notice = if added.notice.is_empty() { warning } else { format!("{}. {warning}", added.notice) };
    }
    Ok(added)
}

/// Like [`parse_requests`], for callers who see no preview. Warns if a check without an agent goes to one that merely has
/// its target's name and may be a customer's.
pub(crate) async fn parse_and_warn(
    caller: &Caller,
    requests: Vec<AddCheckRequest>,
) -> Result<ParsedChecks, ApiError> {
    let store = caller.store()?;
    let is_implied: Vec<bool> =
        requests.iter().map(|request| request.agent.is_none() && request.site.is_none()).collect();
    let (checks, missing) = parse_requests(&store, requests).await?;
    let implied = checks
        .iter()
        .zip(is_implied)
        .filter_map(|(new, is_implied)| new.agent.clone().filter(|_| is_implied));
    let names: Vec<String> = implied.filter(|name| !missing.contains_key(name)).collect();
    if !names.is_empty() {
        let (agents, groups) =
            (store.agents_with_names(&names).await?, placement::writable_groups(caller, &store).await?);
        let warning = |group: &Group| {
            let own = agents.iter().filter(|agent| agent.group == group.id);
            let names: Vec<&str> = own.map(|agent| agent.name.as_str()).collect();
            (!names.is_empty() && placement::may_be_unintended(&groups, &group.name)).then(|| {
                format!(
                    "the users of {} see and edit the checks of {}; if that is not intended, delete the new ones and add \
                     them to another agent",
                    group.name,
                    ellipsize(&names.join(", "), 200)
                )
            })
        };
        warnings::add(groups.iter().filter_map(warning).collect());
    }
    Ok((checks, missing))
}

/// Adds a check with its companions. See [`insert_in_group`] for `place`.
pub(crate) async fn add_parsed(
    caller: &Caller,
    (check, missing): &ParsedChecks,
    place: (&str, &str),
) -> Result<AddedCheck, ApiError> {
    let store = caller.store()?;
    if check.iter().any(|new| new.module.is_push()) {
        push::urls::require_support(caller.app())?;
    }
    let added = insert_in_group(caller, check, place).await?;
    let (module, new) =
        added.first().ok_or_else(|| ApiError::internal("the database did not add the check; try again"))?;
    let agent = store.resolve_agent(&format!("id:{}", module.agent), caller.now()).await?;
    let (agent, group) =
        agent.map_or_else(|| (module.agent.to_string(), String::new()), |row| (row.agent.name, row.group));
    let notices = missing.values().next().map(MissingAgent::created_notice).into_iter();
    let notice = Vec::from_iter(notices.chain(module.threshold_warning())).join(". ");
    let url =
        if module.is_push() { push::urls::issue(caller, module.id, false).await? } else { String::new() };
    Ok(AddedCheck {
        url,
        id: module.id.0,
        agent,
        group,
        name: module.name.clone(),
        new: *new,
        also_added: added.iter().skip(1).map(|(module, _)| module.name.clone()).collect(),
        agent_created: !missing.is_empty(),
        notice,
    })
}

/// Adds the checks that a form has defined for one agent, which is created in `group` if necessary. Their community
/// becomes a credential if the caller may store one. Without a group, or with a site, this is [`insert_checks`].
pub(crate) async fn insert_in_group(
    caller: &Caller,
    checks: &[NewCheck],
    (group, site): (&str, &str),
) -> Result<Vec<(Module, bool)>, ApiError> {
    let Some(name) =
        checks.first().and_then(|new| new.agent.clone()).filter(|_| !group.is_empty() && site.is_empty())
    else {
        return insert_checks(caller, checks, site).await;
    };
    let (store, mut checks) = (caller.store()?, checks.to_vec());
    let (existing, groups) =
        (store.agents_with_names(std::slice::from_ref(&name)).await?.pop(), store.groups().await?);
    let group = group_name_for(group, groups.iter().map(|one| &one.name));
    let group = groups
        .into_iter()
        .find(|one| existing.as_ref().map_or(one.name == group, |agent| agent.group == one.id));
    let group = group.ok_or_else(|| Invalid::field("group", "choose an existing group"))?;
    let site = match &existing {
        Some(agent) => store.agent_site(agent.id).await?,
        None => store.group_site(group.id).await?,
    };
    let address =
        existing.map_or_else(|| NewCheck::agent_address(&name, checks.iter()), |agent| agent.address);
    let mut credential = None;
    // The credential would be for that address in the cluster's own network.
    if site.is_empty()
        && caller.access().has_in(ManageCredentials, group.id.0)
        && credentials::ensure_supported(caller.app()).is_ok()
    {
        credential = super::community::extract(&store, &mut checks, (&name, &address, &group.name)).await?;
    }
    let command =
        AddHost { name, address, group: group.name, credential, checks: &checks, ..AddHost::default() };
    Ok(caller.execute(&command).await?.output)
}

/// Adds checks in batches and returns each stored module with `true` if it is new. After an error, the
/// batches already committed remain; repeating the whole request is safe.
pub(crate) async fn insert_checks(
    caller: &Caller,
    checks: &[NewCheck],
    site: &str,
) -> Result<Vec<(Module, bool)>, ApiError> {
    let mut stored = Vec::with_capacity(checks.len());
    let mut batches = Batches::new(checks.len(), AddChecks::MAX_CHECKS);
    while let Some(batch) = batches.pending() {
        match batches.execute(caller, &AddSiteChecks { checks: &checks[batch], site }).await {
            Ok(result) => stored.extend(result.into_iter().flat_map(|result| result.output)),
            Err(error) if stored.is_empty() => return Err(error),
            Err(error) => {
                let (done, total) = (stored.len(), checks.len());
                let text = format!(
                    "{error}. The first {done} of this request's {total} checks were added; repeating it is safe"
                );
                return Err(ApiError::new(error.status, text));
            }
        }
    }
    Ok(stored)
}
