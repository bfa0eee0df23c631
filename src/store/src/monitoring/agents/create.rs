//! Creates agents and modules, many in one transaction.

use crate::admin::sites::assignment::{place_new, site_groups};
use crate::db::bulk::{Binder, Bulk, KEYS_PER_QUERY, in_list_sql, pad_keys, truncate};
#[cfg(feature = "testdb")]
use crate::db::changes::write::{CHANGES, SCHEDULE};
use crate::db::changes::write::{record_change, schedule};
use crate::db::columns::{
    self, MODULE_PLACEHOLDERS, Reader, agent_columns, bind_module, module_columns, module_names,
};
use crate::db::command::DEFAULT_GROUP;
use crate::db::encryption::modules::{decrypt_modules, encrypt_modules};
use crate::db::error::{DUPLICATE, number};
use crate::db::keep_alive::KeepAlive;
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::transaction::{MAX_CONFLICT_RETRIES, TxAbort, fenced};
use crate::{CommitError, LoadedAgent, Store, StoreError, Writer, boxed};
use elpis_monitor::tags::Tags;
use elpis_monitor::{
    Agent, AgentId, Event, EventType, GroupId, Module, ModuleId, ModuleState, Severity, Shard, StatusCounts,
    effective_interval, normalize_name,
};
use elpis_regex::Budget;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

statements! {
    AGENT_ID_BY_NAME = "SELECT id_agent FROM tagent WHERE name=?";
    COUNT_ROW = "INSERT INTO tagent_count (id_agent) VALUES (?) ON DUPLICATE KEY UPDATE id_agent=id_agent";
    LOCK = concat!("SELECT ", agent_columns!(), " FROM tagent a WHERE a.id_agent=? FOR UPDATE");
    /// The list is first in the join and sorted by key, so the rows are locked in key order.
    LOCK_ALL = concat!("SELECT ", agent_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id FOR UPDATE /*!80000 OF a */");
    POSITIONS = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', np SMALLINT UNSIGNED PATH '$[1]')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id SET a.next_position=v.np";
}

const BY_NAME: &str = concat!("SELECT ", agent_columns!(), " FROM tagent a WHERE a.name IN (");
const MODULES_OF: &str = concat!(
    "SELECT ",
    module_columns!(),
    " FROM tagent_module m WHERE m.delete_pending=0 AND m.id_agent IN ("
);
/// Number of placeholders in a short key list.
const SHORT_LIST_KEYS: usize = 4;

const AGENTS: Bulk = Bulk {
    head: "INSERT INTO tagent (name, alias, address, id_group, `interval`, mode, disabled, quiet, ignore_unknown, \
        fixed_ip, id_os, os_version, agent_version, comments, custom_id, id_parent, timezone_offset, last_contact, \
        last_remote_contact, shard) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: "",
    idempotent: false,
};

pub(crate) const COUNT_ROWS: Bulk = Bulk {
    head: "INSERT INTO tagent_count (id_agent) VALUES ",
    row: "(?)",
    tail: " ON DUPLICATE KEY UPDATE id_agent=VALUES(id_agent)",
    idempotent: true,
};

pub(crate) const MODULES: Bulk = Bulk {
    head: concat!("INSERT INTO tagent_module (", module_names!(), ") VALUES "),
    row: MODULE_PLACEHOLDERS,
    tail: "",
    idempotent: false,
};

#[cfg(feature = "testdb")]
pub(crate) fn sql_texts() -> Vec<String> {
    let lists = [BY_NAME, MODULES_OF].map(|head| in_list_sql(head, "", SHORT_LIST_KEYS));
    let bulks = [AGENTS, COUNT_ROWS, CHANGES, MODULES, SCHEDULE].map(|bulk| bulk.sql(2));
    [lists.as_slice(), &bulks].concat()
}

/// Returns the statements of [`insert_agents`].
#[cfg(feature = "testdb")]
pub(crate) fn agent_sql_texts() -> Vec<String> {
    let bulks = [AGENTS, COUNT_ROWS, CHANGES].map(|bulk| bulk.sql(2));
    bulks.into_iter().chain([in_list_sql(BY_NAME, "", SHORT_LIST_KEYS)]).collect()
}

/// Maximum number of modules per INSERT. A module has about fifty columns, the server caches the statement
/// for each connection, and a slow statement is logged in full.
const MODULES_PER_INSERT: usize = 128;

/// Maximum lengths of agent and module names, in characters.
const MAX_AGENT_NAME_CHARS: usize = 255;
const MAX_MODULE_NAME_CHARS: usize = 600;

/// A request to create an agent or modules.
#[derive(Clone, Debug)]
pub enum CreateRequest {
    /// An agent with its modules. If an agent of that name already exists, only the missing modules are
    /// created.
    Agent(Box<Agent>, Vec<Module>),
    /// The same, for an agent that has reported to a poller of this site. A new one is put into the site, and into the site's
    /// group unless it has been given another.
    SiteAgent(String, Box<Agent>, Vec<Module>),
    /// Modules of an existing agent. Those whose name already exists are not created again.
    Modules(AgentId, Vec<Module>),
}

/// The stored result of a [`CreateRequest`].
#[derive(Debug)]
pub enum Created {
    /// The agent with all its modules. New modules have their initial state.
    Agent(Box<LoadedAgent>),
    /// The modules in request order, with their ids and positions. A module that already existed is
    /// unchanged.
    Modules(AgentId, Vec<Module>),
}

/// Builds the event for a new agent. `by` names the node or other creator.
fn new_agent_event(agent: &Agent, by: &str, now: i64) -> Event {
    Event {
        agent: agent.id,
        module: ModuleId(0),
        group: agent.group,
        event_type: EventType::NewAgent,
        severity: Severity::Normal,
        text: format!("Agent [{}] created by {by}", agent.alias),
        utimestamp: now,
        validated: false,
        validates_earlier: false,
        data: String::new(),
        status: elpis_monitor::Status::NotInit,
    }
}

impl Store {
    /// Creates agents and modules in one transaction, together with their events, counters, schedules and
    /// change records. `now` is the server time in Unix seconds. The results are in request order.
    ///
    /// A request that cannot be fulfilled does not affect the others, which are then created in several
    /// transactions. After an error, some objects may already exist; retrying is safe.
    #[boxed]
    pub async fn create(
        &self,
        w: &Writer,
        requests: &[CreateRequest],
        now: i64,
    ) -> Result<Vec<Result<Created, StoreError>>, CommitError> {
        let mut results: Vec<Option<Result<Created, StoreError>>> =
            requests.iter().map(|requests| requests.validate().err().map(Err)).collect();
        let valid = (0..requests.len()).filter(|at| results[*at].is_none()).collect();
        let (mut parts, mut agents) = (vec![valid], HashMap::new());
        while let Some(part) = parts.pop() {
            let part: Vec<usize> = part;
            let pending: Vec<&CreateRequest> = part.iter().map(|at| &requests[*at]).collect();
            let result =
                fenced!(self, w, "creating agents", |c| create_all(c, &pending, w.node(), now).await);
            match result {
                Ok(result) => {
                    for (at, (agent, modules)) in part.into_iter().zip(result) {
                        match requests[at] {
                            CreateRequest::Agent(..) | CreateRequest::SiteAgent(..) => {
                                agents.insert(at, agent);
                            }
                            CreateRequest::Modules(..) => {
                                results[at] = Some(Ok(Created::Modules(agent, modules)));
                            }
                        }
                    }
                }
                // One of the requests caused the error. Bisect to find it.
                Err(TxAbort::Error(error)) if error.is_permanent() || error.is_not_found() => match &part[..]
                {
                    [one] => results[*one] = Some(Err(error)),
                    many => {
                        let (first, second) = many.split_at(many.len() / 2);
                        parts.extend([second.to_vec(), first.to_vec()]);
                    }
                },
                Err(abort) => return Err(abort.into()),
            }
        }
        let ids: Vec<AgentId> = agents.values().copied().collect();
        let loaded = self.load_agents(&ids).await.map_err(CommitError::Unknown)?;
        let loaded: HashMap<AgentId, LoadedAgent> = loaded.into_iter().map(|a| (a.agent.id, a)).collect();
        let not_found = || Err(StoreError::NotFound("newly created agent".to_owned()));
        let agent = |at| agents.get(&at).and_then(|id| loaded.get(id)).cloned();
        let results = (0..).zip(results).map(|(at, results)| {
            results.or_else(|| Some(Ok(Created::Agent(Box::new(agent(at)?))))).unwrap_or_else(not_found)
        });
        Ok(results.collect())
    }

    /// Returns the id of the agent with this name.
    #[boxed]
    pub async fn agent_id_by_name(&self, name: &str) -> Result<Option<AgentId>, StoreError> {
        let id: Option<u32> = read!(self, "looking up an agent", |c| {
            Ok(sqlx::query_scalar(AGENT_ID_BY_NAME).bind(name).fetch_optional(&mut *c).await?)
        })?;
        Ok(id.map(AgentId))
    }
}

impl CreateRequest {
    fn modules(&self) -> &[Module] {
        let (CreateRequest::Agent(_, modules)
        | CreateRequest::SiteAgent(.., modules)
        | CreateRequest::Modules(_, modules)) = self;
        modules
    }

    /// Returns the agent to create, and its site; empty = none.
    fn new_agent(&self) -> Option<(&Agent, &str)> {
        match self {
            CreateRequest::Agent(agent, _) => Some((agent, "")),
            CreateRequest::SiteAgent(site, agent, _) => Some((agent, site)),
            CreateRequest::Modules(..) => None,
        }
    }

    /// Performs the validation that needs no database access.
    fn validate(&self) -> Result<(), StoreError> {
        let is_invalid = |name: &str, max: usize| name.is_empty() || name.chars().count() > max;
        let name_error = |kind: &str, name: &str, max: usize| {
            let name = truncate(name, 40);
            StoreError::invalid(format!("the {kind} name {name:?} must have 1 to {max} characters"))
        };
        if let Some((agent, _)) = self.new_agent()
            && is_invalid(&agent.name, MAX_AGENT_NAME_CHARS)
        {
            return Err(name_error("agent", &agent.name, MAX_AGENT_NAME_CHARS));
        }
        match self.modules().iter().find(|module| is_invalid(&module.name, MAX_MODULE_NAME_CHARS)) {
            Some(module) => Err(name_error("module", &module.name, MAX_MODULE_NAME_CHARS)),
            None => Ok(()),
        }
    }
}

async fn create_all(
    c: &mut MySqlConnection,
    requests: &[&CreateRequest],
    by: &str,
    now: i64,
) -> Result<Vec<(AgentId, Vec<Module>)>, TxAbort> {
    let (mut agents, sites): (Vec<Agent>, Vec<&str>) =
        requests.iter().filter_map(|one| one.new_agent()).map(|(agent, site)| (agent.clone(), site)).unzip();
    if sites.iter().any(|site| !site.is_empty()) {
        let groups = site_groups(c).await?;
        for (agent, site) in agents.iter_mut().zip(&sites).filter(|(_, site)| !site.is_empty()) {
            let group = *groups.get(*site).ok_or_else(|| StoreError::NotFound(format!("site {site}")))?;
            if group != 0 && agent.group == DEFAULT_GROUP {
                agent.group = GroupId(group);
            }
        }
    }
    let mut agent_ids = insert_agents_in_sites(c, &agents, &sites, by, now).await?.into_iter();
    let agent_id = |requests: &&CreateRequest| match requests {
        CreateRequest::Agent(..) | CreateRequest::SiteAgent(..) => agent_ids.next(),
        CreateRequest::Modules(id, _) => Some(*id),
    };
    let ids: Vec<AgentId> = requests.iter().filter_map(agent_id).collect();
    let lists: Vec<(AgentId, &[Module])> =
        ids.iter().copied().zip(requests.iter().map(|requests| requests.modules())).collect();
    let added = add_modules_to(c, &lists, now).await?;
    let modules_only = |added: Vec<(Module, bool)>| added.into_iter().map(|(module, _)| module).collect();
    Ok(ids.into_iter().zip(added.into_iter().map(modules_only)).collect())
}

/// Returns the agent's id. If the agent is new, inserts its row, counters, event and change record first.
pub(crate) async fn insert_agent(
    c: &mut MySqlConnection,
    a: &Agent,
    by: &str,
    now: i64,
) -> Result<AgentId, TxAbort> {
    let ids = insert_agents(c, std::slice::from_ref(a), by, now).await?;
    ids.first().copied().ok_or_else(|| StoreError::NotFound(format!("agent {}", a.name)).into())
}

/// Like [`insert_agent`] for many agents. The ids are in input order.
pub(crate) async fn insert_agents(
    c: &mut MySqlConnection,
    agents: &[Agent],
    by: &str,
    now: i64,
) -> Result<Vec<AgentId>, TxAbort> {
    insert_agents_in_sites(c, agents, &[], by, now).await
}

/// Like [`insert_agents`], and gives each new agent the site setting at its index, unless that is empty.
pub(crate) async fn insert_agents_in_sites(
    c: &mut MySqlConnection,
    agents: &[Agent],
    sites: &[&str],
    by: &str,
    now: i64,
) -> Result<Vec<AgentId>, TxAbort> {
    let requested: Vec<&str> = agents.iter().map(|agent| agent.name.as_str()).collect();
    let mut existing = agents_by_name(c, &requested).await?;
    let mut new = Vec::new();
    for attempt in 0.. {
        let mut names = HashSet::new();
        let is_new = |agent: &&Agent| {
            !existing.contains_key(name_key(&agent.name)) && names.insert(name_key(&agent.name).to_owned())
        };
        new = agents.iter().filter(is_new).collect();
        if new.is_empty() {
            break;
        }
        c.execute("SAVEPOINT agents").await?;
        match AGENTS.run(c, &new, agent_bytes, bind_agent).await {
            // Another writer has just created one of these agents and committed.
            Err(error) if number(&error) == Some(DUPLICATE) && attempt < MAX_CONFLICT_RETRIES => {
                c.execute("ROLLBACK TO agents").await?;
                existing = agents_by_name(c, &requested).await?;
            }
            result => {
                result?;
                existing = agents_by_name(c, &requested).await?;
                break;
            }
        }
    }
    let tags =
        new.iter().filter_map(|agent| Some((existing.get(name_key(&agent.name))?.id.0, agent.tags.clone())));
    let tags = tags.collect();
    let new: Vec<&Agent> = new.into_iter().filter_map(|agent| existing.get(name_key(&agent.name))).collect();
    if !new.is_empty() {
        COUNT_ROWS.run(c, &new, |_| 8, |q, agent| q.add(agent.id.0)).await?;
        crate::db::tags::store_for_new_agents(c, tags).await?;
        // Of several requests for one name, the first has been inserted.
        let sites: HashMap<&str, &str> =
            agents.iter().zip(sites).rev().map(|(agent, site)| (name_key(&agent.name), *site)).collect();
        let mut placed = Vec::from_iter(
            new.iter().filter_map(|agent| Some((agent.id, *sites.get(name_key(&agent.name))?))),
        );
        placed.retain(|(_, site)| !site.is_empty());
        place_new(c, &placed).await?;
        record_change(c, new.iter().copied()).await?;
        let events: Vec<Event> = new.iter().map(|agent| new_agent_event(agent, by, now)).collect();
        crate::db::events::insert(c, &events).await?;
    }
    let id = |agent: &Agent| existing.get(name_key(&agent.name)).map(|stored| stored.id);
    let ids: Option<Vec<AgentId>> = agents.iter().map(id).collect();
    ids.ok_or_else(|| StoreError::NotFound("newly created agent".to_owned()).into())
}

/// Removes trailing spaces, which the database ignores when it compares names.
pub(crate) fn name_key(name: &str) -> &str {
    name.trim_end_matches(' ')
}

/// Returns the agents with these names, in any group, by [`name_key`].
pub(crate) async fn agents_by_name(
    c: &mut MySqlConnection,
    names: &[&str],
) -> Result<HashMap<String, Agent>, sqlx::Error> {
    let mut existing = HashMap::new();
    for part in names.chunks(KEYS_PER_QUERY) {
        let keys = if part.len() <= SHORT_LIST_KEYS { SHORT_LIST_KEYS } else { KEYS_PER_QUERY };
        let mut query = sqlx::query(AssertSqlSafe(in_list_sql(BY_NAME, "", keys)));
        for name in pad_keys(part, keys) {
            query = query.bind(*name);
        }
        for row in query.fetch_all(&mut *c).await? {
            let (agent, _) = columns::agent(&mut Reader::new(&row))?;
            existing.insert(name_key(&agent.name).to_owned(), agent);
        }
    }
    Ok(existing)
}

fn agent_bytes(agent: &&Agent) -> usize {
    agent.comments.len() + 2_000
}

fn bind_agent(q: &mut Binder, a: &&Agent) {
    let varchar = |text: &str| truncate(text, 255).to_owned();
    q.add(&a.name);
    q.add(varchar(if a.alias.is_empty() { &a.name } else { &a.alias }));
    q.add(varchar(&a.address));
    q.add(a.group.0);
    q.add(a.interval_s);
    q.add(a.mode as u8);
    for flag in [a.disabled, a.quiet, a.ignore_unknown, a.fixed_ip] {
        q.add(u8::from(flag));
    }
    q.add(a.os);
    q.add(varchar(&a.os_version));
    q.add(varchar(&a.agent_version));
    q.add(truncate(&a.comments, 16_000));
    q.add(varchar(&a.custom_id));
    q.add(a.parent.0);
    q.add(a.timezone_offset_h);
    q.add(a.last_contact);
    q.add(a.last_remote_contact);
    q.add(Shard::of_agent(&a.name).number());
}

/// Inserts the modules that do not exist yet. Returns each module with `true` if it was inserted.
pub(crate) async fn add_modules(
    c: &mut MySqlConnection,
    id: AgentId,
    modules: &[Module],
    now: i64,
) -> Result<Vec<(Module, bool)>, TxAbort> {
    Ok(add_modules_to(c, &[(id, modules)], now).await?.into_iter().flatten().collect())
}

/// Like [`add_modules`] for many agents. Locks their counters and then their rows, in key order, as every
/// writer does.
pub(crate) async fn add_modules_to(
    c: &mut MySqlConnection,
    requests: &[(AgentId, &[Module])],
    now: i64,
) -> Result<Vec<Vec<(Module, bool)>>, TxAbort> {
    let with_modules = requests.iter().filter(|(_, modules)| !modules.is_empty());
    let ids: BTreeSet<AgentId> = with_modules.map(|(id, _)| *id).collect();
    let ids: Vec<AgentId> = ids.into_iter().collect();
    if ids.is_empty() {
        return Ok(vec![Vec::new(); requests.len()]);
    }
    COUNT_ROWS.run(c, &ids, |_| 8, |q, id| q.add(id.0)).await?;
    let keys = serde_json::json!(ids.iter().map(|id| id.0).collect::<Vec<_>>()).to_string();
    let mut agents = BTreeMap::new();
    for row in sqlx::query(LOCK_ALL).bind(keys).fetch_all(&mut *c).await? {
        let (agent, position) = columns::agent(&mut Reader::new(&row))?;
        agents.insert(agent.id, (agent, position));
    }
    let existing = ExistingModules::read(c, &ids).await?;
    let (mut names, mut new, mut keep_alive) = (HashSet::new(), Vec::new(), KeepAlive::start());
    for (id, modules) in requests {
        if modules.is_empty() {
            continue;
        }
        keep_alive.tick(c).await?;
        let mut budget = Budget::default();
        let (agent, position) =
            agents.get_mut(id).ok_or_else(|| StoreError::NotFound(format!("agent {id}")))?;
        let stored = existing.get(id);
        let is_missing = |module: &&Module| {
            stored.is_none_or(|stored| stored.find(&module.name).is_none())
                && names.insert((*id, normalize_name(&module.name)))
        };
        for module in modules.iter().filter(is_missing) {
            let invalid =
                |why| StoreError::invalid_in(&format!("check {} of {}", module.name, agent.alias), why);
            budget.run(|| module.validate_check()).map_err(invalid)?;
            new.push(Module { agent: *id, position: *position, ..module.clone() });
            *position = position.checked_add(1).ok_or_else(|| {
                StoreError::invalid(format!(
                    "agent {} has reached the lifetime limit of 65,535 modules; no more can be added",
                    agent.name
                ))
            })?;
        }
    }
    let mut all = existing;
    if !new.is_empty() {
        let changed_agents: BTreeSet<AgentId> = new.iter().map(|module| module.agent).collect();
        let positions: Vec<(u32, u16)> =
            changed_agents.iter().filter_map(|id| Some((id.0, agents.get(id)?.1))).collect();
        sqlx::query(POSITIONS).bind(serde_json::json!(positions).to_string()).execute(&mut *c).await?;
        let schedules: Vec<&str> = new.iter().map(elpis_monitor::check::push::stored_schedule).collect();
        crate::db::schema_state::require_readable_schedules(c, &schedules).await?;
        encrypt_modules(c, &mut new).await?;
        for part in new.chunks(MODULES_PER_INSERT) {
            MODULES.run(c, part, module_bytes, bind_module).await?;
        }
        all = ExistingModules::read(c, &ids).await?;
        let new = new.iter().filter_map(|module| {
            Some((&agents.get(&module.agent)?.0, all.get(&module.agent)?.find(&module.name)?))
        });
        let new: Vec<_> = new.collect();
        crate::admin::credentials::usage::record_new(c, &new).await?;
        crate::admin::plugins::usage::record_new(c, &new).await?;
        let alert_tags = new
            .iter()
            .map(|(agent, module)| (agent.group.0, Tags::alerts_in(module.tags().assigned.as_str())));
        let alert_tags = alert_tags.collect();
        crate::monitoring::alerts::tag_access::require_assignable(c, alert_tags, now).await?;
        init_modules(c, &new, now).await?;
    }
    let mut new: HashSet<(AgentId, String)> =
        new.into_iter().map(|module| (module.agent, module.name)).collect();
    let added = |(id, modules): &(AgentId, &[Module])| {
        let stored = |module: &Module| {
            let module = all.get(id)?.find(&module.name)?.clone();
            let is_new = new.remove(&(*id, module.name.clone()));
            Some((module, is_new))
        };
        modules.iter().map(stored).collect::<Option<Vec<_>>>()
    };
    requests
        .iter()
        .map(added)
        .collect::<Option<Vec<_>>>()
        .ok_or_else(|| StoreError::NotFound("newly created module".to_owned()).into())
}

/// Writes the initial states, counters, schedules and change records of new modules.
async fn init_modules(c: &mut MySqlConnection, new: &[(&Agent, &Module)], now: i64) -> Result<(), TxAbort> {
    let mut states: Vec<_> = new.iter().map(|(a, m)| (m.id, a.id, ModuleState::new(m))).collect();
    states.sort_by_key(|s| s.0);
    let rows: Vec<_> = states.iter().map(|(module, agent, state)| (*module, *agent, state)).collect();
    crate::db::states::write::states(c, &rows).await?;
    let (mut counts, mut agents) = (BTreeMap::<AgentId, StatusCounts>::new(), BTreeMap::new());
    for (agent, module) in new {
        agents.insert(agent.id, *agent);
        let counts = counts.entry(agent.id).or_default();
        if !module.disabled {
            counts.add(ModuleState::new(module).status, 1);
        }
    }
    crate::db::states::write::counts(c, &counts.into_iter().collect::<Vec<_>>()).await?;
    let checks = new.iter().filter(|(_, module)| module.is_check());
    let checks: Vec<_> =
        checks.map(|(agent, module)| (module.id, now, run_interval_s(agent, module))).collect();
    schedule(c, &checks).await?;
    record_change(c, agents.into_values()).await?;
    Ok(())
}

/// Returns the seconds between a check's slots as the run history expects them; 0 = the check does not run at
/// a fixed interval.
pub(crate) fn run_interval_s(agent: &Agent, module: &Module) -> u32 {
    let is_unscheduled = agent.disabled || module.disabled || module.is_push() || !module.cron.is_empty();
    if is_unscheduled { 0 } else { effective_interval(agent, module) }
}

/// The existing modules of an agent, indexed by name.
#[derive(Default)]
pub(crate) struct ExistingModules {
    all: Vec<Module>,
    exact: HashMap<String, usize>,
    /// The index by name, ignoring case and surrounding spaces. Modules whose names differ only in that
    /// respect can currently coexist.
    normalized: HashMap<String, usize>,
}

impl ExistingModules {
    /// Reads the modules of these agents. Agents without modules are omitted.
    pub(crate) async fn read(
        c: &mut MySqlConnection,
        ids: &[AgentId],
    ) -> Result<HashMap<AgentId, ExistingModules>, TxAbort> {
        let mut all: HashMap<AgentId, ExistingModules> = HashMap::new();
        for part in ids.chunks(KEYS_PER_QUERY) {
            let keys = if part.len() <= SHORT_LIST_KEYS { SHORT_LIST_KEYS } else { KEYS_PER_QUERY };
            let mut query = sqlx::query(AssertSqlSafe(in_list_sql(MODULES_OF, "", keys)));
            for id in pad_keys(part, keys) {
                query = query.bind(id.0);
            }
            let rows = query.fetch_all(&mut *c).await?;
            let mut modules = columns::modules(c, rows).await?;
            decrypt_modules(c, modules.iter_mut().collect()).await?;
            for module in modules {
                all.entry(module.agent).or_default().add(module);
            }
        }
        Ok(all)
    }

    fn add(&mut self, module: Module) {
        let at = self.all.len();
        self.exact.insert(module.name.clone(), at);
        self.normalized.entry(normalize_name(&module.name)).or_insert(at);
        self.all.push(module);
    }

    /// Finds a module by name, preferring an exact match.
    pub(crate) fn find(&self, name: &str) -> Option<&Module> {
        let at = self.exact.get(name).or_else(|| self.normalized.get(&normalize_name(name)))?;
        self.all.get(*at)
    }
}

pub(crate) fn module_bytes(m: &Module) -> usize {
    let texts = [&m.description, &m.extended_info, &m.critical_instructions, &m.warning_instructions];
    let check = m.check.as_ref().map_or(0, |check| check.send.len() + check.community.len());
    texts.iter().map(|t| t.len()).sum::<usize>() + check + m.unknown_instructions.len() + m.name.len() + 1000
}
