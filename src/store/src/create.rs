//! Creates agents and modules, many in one transaction.

use crate::batch::{Stop, TIES, fenced, write};
use crate::bulk::{Binder, Bulk, cut};
use crate::columns::{self, MODULE_MARKS, Reader, agent_columns, bind_module, module_columns, module_names};
use crate::error::{DUPLICATE, number};
use crate::load::{KEYS, fill, list};
use crate::pool::run;
use crate::statements::statements;
use crate::{CommitError, LoadedAgent, Store, StoreError, Writer};
use elpis_monitor::{
    Agent, AgentId, Counts, Event, EventType, Module, ModuleId, ModuleState, Severity, Shard, interval_of,
    plain_name,
};
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Executor};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

statements! {
    NAMED = "SELECT id_agent FROM tagent WHERE name=?";
    COUNT_ROW = "INSERT INTO tagent_count (id_agent) VALUES (?) ON DUPLICATE KEY UPDATE id_agent=id_agent";
    LOCK = concat!("SELECT ", agent_columns!(), " FROM tagent a WHERE a.id_agent=? FOR UPDATE");
    /// The list is first in the join and sorted by key, so the rows are locked in key order.
    LOCK_ALL = concat!("SELECT ", agent_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id FOR UPDATE");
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
const FEW: usize = 4;

const AGENTS: Bulk = Bulk {
    head: "INSERT INTO tagent (name, alias, address, id_group, `interval`, mode, disabled, quiet, ignore_unknown, \
        fixed_ip, id_os, os_version, agent_version, comments, custom_id, id_parent, timezone_offset, last_contact, \
        last_remote_contact, shard) VALUES ",
    row: "(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)",
    tail: "",
    repeatable: false,
};

pub(crate) const COUNT_ROWS: Bulk = Bulk {
    head: "INSERT INTO tagent_count (id_agent) VALUES ",
    row: "(?)",
    tail: " ON DUPLICATE KEY UPDATE id_agent=VALUES(id_agent)",
    repeatable: true,
};

const CHANGES: Bulk = Bulk {
    head: "INSERT INTO tchange (shard, kind, id, utimestamp) VALUES ",
    row: "(?,1,?,UNIX_TIMESTAMP())",
    tail: "",
    repeatable: false,
};

pub(crate) const MODULES: Bulk = Bulk {
    head: concat!("INSERT INTO tagent_module (", module_names!(), ") VALUES "),
    row: MODULE_MARKS,
    tail: "",
    repeatable: false,
};

const SCHEDULE: Bulk = Bulk {
    head: "INSERT INTO trun_schedule (id_agent_module, utimestamp, interval_s) VALUES ",
    row: "(?,?,?)",
    tail: "",
    repeatable: false,
};

#[cfg(feature = "testdb")]
pub(crate) fn texts() -> Vec<String> {
    let lists = [BY_NAME, MODULES_OF].map(|head| list(head, "", FEW));
    let bulks = [AGENTS, COUNT_ROWS, CHANGES, MODULES, SCHEDULE].map(|bulk| bulk.text(2));
    [lists.as_slice(), &bulks].concat()
}

/// Maximum number of modules per INSERT. A module has about fifty columns, the server caches the statement
/// for each connection, and a slow statement is logged in full.
const MODULES_AT_ONCE: usize = 128;

/// Maximum lengths of agent and module names, in characters.
const AGENT_NAME: usize = 255;
const MODULE_NAME: usize = 600;

/// A request to create an agent or modules.
#[derive(Clone, Debug)]
pub enum New {
    /// An agent with its modules. If an agent of that name already exists, only the missing modules are
    /// created.
    Agent(Box<Agent>, Vec<Module>),
    /// Modules of an existing agent. Those whose name already exists are not created again.
    Modules(AgentId, Vec<Module>),
}

/// The stored result of a [`CreateRequest`].
#[derive(Debug)]
pub enum Made {
    /// The agent with all its modules. New modules have their initial state.
    Agent(Box<LoadedAgent>),
    /// The modules in request order, with their ids and positions. A module that already existed is
    /// unchanged.
    Modules(AgentId, Vec<Module>),
}

/// Builds the event for a new agent. `by` names the node or other creator.
fn new_agent(agent: &Agent, by: &str, now: i64) -> Event {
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
    pub async fn create(
        &self,
        w: &Writer,
        wanted: &[New],
        now: i64,
    ) -> Result<Vec<Result<Made, StoreError>>, CommitError> {
        let mut made: Vec<Option<Result<Made, StoreError>>> =
            wanted.iter().map(|wanted| wanted.check().err().map(Err)).collect();
        let good = (0..wanted.len()).filter(|at| made[*at].is_none()).collect();
        let (mut parts, mut agents) = (vec![good], HashMap::new());
        while let Some(part) = parts.pop() {
            let part: Vec<usize> = part;
            let asked: Vec<&New> = part.iter().map(|at| &wanted[*at]).collect();
            let done = fenced!(self, w, "creating agents", |c| make(c, &asked, w.node(), now).await);
            match done {
                Ok(done) => {
                    for (at, (agent, modules)) in part.into_iter().zip(done) {
                        match wanted[at] {
                            New::Agent(..) => drop(agents.insert(at, agent)),
                            New::Modules(..) => made[at] = Some(Ok(Made::Modules(agent, modules))),
                        }
                    }
                }
                // One of the requests caused the error. Bisect to find it.
                Err(Stop::Error(error)) if error.is_for_good() || error.is_absence() => match &part[..] {
                    [one] => made[*one] = Some(Err(error)),
                    many => {
                        let (first, second) = many.split_at(many.len() / 2);
                        parts.extend([second.to_vec(), first.to_vec()]);
                    }
                },
                Err(stop) => return Err(stop.into()),
            }
        }
        let ids: Vec<AgentId> = agents.values().copied().collect();
        let loaded = self.load_agents(&ids).await.map_err(CommitError::Unknown)?;
        let loaded: HashMap<AgentId, LoadedAgent> = loaded.into_iter().map(|a| (a.agent.id, a)).collect();
        let gone = || Err(StoreError::NotFound("newly created agent".to_owned()));
        let agent = |at| agents.get(&at).and_then(|id| loaded.get(id)).cloned();
        let made = (0..).zip(made).map(|(at, made)| {
            made.or_else(|| Some(Ok(Made::Agent(Box::new(agent(at)?))))).unwrap_or_else(gone)
        });
        Ok(made.collect())
    }

    /// Returns the id of the agent with this name.
    pub async fn agent_named(&self, name: &str) -> Result<Option<AgentId>, StoreError> {
        let mut conn = self.acquire().await?;
        let id: Option<u32> = run!(conn, "looking up an agent", |c| {
            Ok(sqlx::query_scalar(NAMED).bind(name).fetch_optional(&mut *c).await?)
        })?;
        Ok(id.map(AgentId))
    }
}

impl New {
    fn modules(&self) -> &[Module] {
        let (New::Agent(_, modules) | New::Modules(_, modules)) = self;
        modules
    }

    /// Performs the validation that needs no database access.
    fn check(&self) -> Result<(), StoreError> {
        let bad = |name: &str, max: usize| name.is_empty() || name.chars().count() > max;
        let refuse = |what: &str, name: &str, max: usize| {
            let name = cut(name, 40);
            StoreError::Invalid(format!("the {what} name {name:?} must have 1 to {max} characters"))
        };
        if let New::Agent(agent, _) = self
            && bad(&agent.name, AGENT_NAME)
        {
            return Err(refuse("agent", &agent.name, AGENT_NAME));
        }
        match self.modules().iter().find(|module| bad(&module.name, MODULE_NAME)) {
            Some(module) => Err(refuse("module", &module.name, MODULE_NAME)),
            None => Ok(()),
        }
    }
}

async fn make(
    c: &mut MySqlConnection,
    wanted: &[&New],
    by: &str,
    now: i64,
) -> Result<Vec<(AgentId, Vec<Module>)>, Stop> {
    let agent = |wanted: &&New| match wanted {
        New::Agent(agent, _) => Some((**agent).clone()),
        New::Modules(..) => None,
    };
    let agents: Vec<Agent> = wanted.iter().filter_map(agent).collect();
    let mut named = insert_agents(c, &agents, by, now).await?.into_iter();
    let whose = |wanted: &&New| match wanted {
        New::Agent(..) => named.next(),
        New::Modules(id, _) => Some(*id),
    };
    let ids: Vec<AgentId> = wanted.iter().filter_map(whose).collect();
    let lists: Vec<(AgentId, &[Module])> =
        ids.iter().copied().zip(wanted.iter().map(|wanted| wanted.modules())).collect();
    let added = add_modules_to(c, &lists, now).await?;
    let plain = |added: Vec<(Module, bool)>| added.into_iter().map(|(module, _)| module).collect();
    Ok(ids.into_iter().zip(added.into_iter().map(plain)).collect())
}

/// Returns the agent's id. If the agent is new, inserts its row, counters, event and change record first.
pub(crate) async fn insert_agent(
    c: &mut MySqlConnection,
    a: &Agent,
    by: &str,
    now: i64,
) -> Result<AgentId, Stop> {
    let made = insert_agents(c, std::slice::from_ref(a), by, now).await?;
    made.first().copied().ok_or_else(|| StoreError::NotFound(format!("agent {}", a.name)).into())
}

/// Like [`insert_agent`] for many agents. The ids are in input order.
async fn insert_agents(
    c: &mut MySqlConnection,
    agents: &[Agent],
    by: &str,
    now: i64,
) -> Result<Vec<AgentId>, Stop> {
    let mut stand = by_name(c, agents).await?;
    let mut new = Vec::new();
    for tries in 0.. {
        let mut names = HashSet::new();
        let is_new = |agent: &&Agent| {
            !stand.contains_key(same(&agent.name)) && names.insert(same(&agent.name).to_owned())
        };
        new = agents.iter().filter(is_new).collect();
        if new.is_empty() {
            break;
        }
        c.execute("SAVEPOINT agents").await?;
        match AGENTS.run(c, &new, agent_bytes, bind_agent).await {
            // Another writer has just created one of these agents and committed.
            Err(error) if number(&error) == Some(DUPLICATE) && tries < TIES => {
                c.execute("ROLLBACK TO agents").await?;
                stand = by_name(c, agents).await?;
            }
            done => {
                done?;
                stand = by_name(c, agents).await?;
                break;
            }
        }
    }
    let new: Vec<&Agent> = new.into_iter().filter_map(|agent| stand.get(same(&agent.name))).collect();
    if !new.is_empty() {
        COUNT_ROWS.run(c, &new, |_| 8, |q, agent| q.add(agent.id.0)).await?;
        tell(c, new.iter().copied()).await?;
        let events: Vec<Event> = new.iter().map(|agent| new_agent(agent, by, now)).collect();
        write::events(c, &events).await?;
    }
    let id = |agent: &Agent| stand.get(same(&agent.name)).map(|stands| stands.id);
    let ids: Option<Vec<AgentId>> = agents.iter().map(id).collect();
    ids.ok_or_else(|| StoreError::NotFound("newly created agent".to_owned()).into())
}

/// Removes trailing spaces, which the database ignores when it compares names.
fn same(name: &str) -> &str {
    name.trim_end_matches(' ')
}

async fn by_name(c: &mut MySqlConnection, agents: &[Agent]) -> Result<HashMap<String, Agent>, Stop> {
    let mut stand = HashMap::new();
    for part in agents.chunks(KEYS) {
        let keys = if part.len() <= FEW { FEW } else { KEYS };
        let mut query = sqlx::query(AssertSqlSafe(list(BY_NAME, "", keys)));
        for agent in fill(part, keys) {
            query = query.bind(&agent.name);
        }
        for row in query.fetch_all(&mut *c).await? {
            let (agent, _) = columns::agent(&mut Reader::new(&row))?;
            stand.insert(same(&agent.name).to_owned(), agent);
        }
    }
    Ok(stand)
}

fn agent_bytes(agent: &&Agent) -> usize {
    agent.comments.len() + 2_000
}

fn bind_agent(q: &mut Binder, a: &&Agent) {
    let short = |text: &str| cut(text, 255).to_owned();
    q.add(&a.name);
    q.add(short(if a.alias.is_empty() { &a.name } else { &a.alias }));
    q.add(short(&a.address));
    q.add(a.group.0);
    q.add(a.interval_s);
    q.add(a.mode as u8);
    for flag in [a.disabled, a.quiet, a.ignore_unknown, a.fixed_ip] {
        q.add(u8::from(flag));
    }
    q.add(a.os);
    q.add(short(&a.os_version));
    q.add(short(&a.agent_version));
    q.add(cut(&a.comments, 16_000));
    q.add(short(&a.custom_id));
    q.add(a.parent.0);
    q.add(a.timezone_offset_h);
    q.add(a.last_contact);
    q.add(a.last_remote_contact);
    q.add(Shard::of_agent(&a.name).number());
}

/// Records a change for each agent, so that the servers reload the agent and its modules.
pub(crate) async fn tell<'a>(
    c: &mut MySqlConnection,
    agents: impl Iterator<Item = &'a Agent>,
) -> Result<(), sqlx::Error> {
    let rows: Vec<(u16, u32)> = agents.map(|agent| (agent.shard().number(), agent.id.0)).collect();
    let bind = |q: &mut Binder, (shard, id): &(u16, u32)| {
        q.add(*shard);
        q.add(*id);
    };
    CHANGES.run(c, &rows, |_| 16, bind).await
}

/// Inserts the modules that do not exist yet. Returns each module with `true` if it was inserted.
pub(crate) async fn add_modules(
    c: &mut MySqlConnection,
    id: AgentId,
    modules: &[Module],
    now: i64,
) -> Result<Vec<(Module, bool)>, Stop> {
    Ok(add_modules_to(c, &[(id, modules)], now).await?.into_iter().flatten().collect())
}

/// Like [`add_modules`] for many agents. Locks their counters and then their rows, in key order, as every
/// writer does.
async fn add_modules_to(
    c: &mut MySqlConnection,
    wanted: &[(AgentId, &[Module])],
    now: i64,
) -> Result<Vec<Vec<(Module, bool)>>, Stop> {
    let with_modules = wanted.iter().filter(|(_, modules)| !modules.is_empty());
    let ids: BTreeSet<AgentId> = with_modules.map(|(id, _)| *id).collect();
    let ids: Vec<AgentId> = ids.into_iter().collect();
    if ids.is_empty() {
        return Ok(vec![Vec::new(); wanted.len()]);
    }
    COUNT_ROWS.run(c, &ids, |_| 8, |q, id| q.add(id.0)).await?;
    let keys = serde_json::json!(ids.iter().map(|id| id.0).collect::<Vec<_>>()).to_string();
    let mut agents = BTreeMap::new();
    for row in sqlx::query(LOCK_ALL).bind(keys).fetch_all(&mut *c).await? {
        let (agent, position) = columns::agent(&mut Reader::new(&row))?;
        agents.insert(agent.id, (agent, position));
    }
    let stand = Standing::read(c, &ids).await?;
    let (mut names, mut new) = (HashSet::new(), Vec::new());
    for (id, modules) in wanted.iter().filter(|(_, modules)| !modules.is_empty()) {
        let (agent, position) =
            agents.get_mut(id).ok_or_else(|| StoreError::NotFound(format!("agent {id}")))?;
        let stands = stand.get(id);
        let is_missing = |module: &&Module| {
            stands.is_none_or(|stands| stands.find(&module.name).is_none())
                && names.insert((*id, plain_name(&module.name)))
        };
        for module in modules.iter().filter(is_missing) {
            new.push(Module { agent: *id, position: *position, ..module.clone() });
            *position = position.checked_add(1).ok_or_else(|| {
                StoreError::Invalid(format!(
                    "agent {} has reached the lifetime limit of 65,535 modules; no more can be added",
                    agent.name
                ))
            })?;
        }
    }
    let mut all = stand;
    if !new.is_empty() {
        let grown: BTreeSet<AgentId> = new.iter().map(|module| module.agent).collect();
        let positions: Vec<(u32, u16)> =
            grown.iter().filter_map(|id| Some((id.0, agents.get(id)?.1))).collect();
        sqlx::query(POSITIONS).bind(serde_json::json!(positions).to_string()).execute(&mut *c).await?;
        for part in new.chunks(MODULES_AT_ONCE) {
            MODULES.run(c, part, module_bytes, bind_module).await?;
        }
        all = Standing::read(c, &ids).await?;
        let new = new.iter().filter_map(|module| {
            Some((&agents.get(&module.agent)?.0, all.get(&module.agent)?.find(&module.name)?))
        });
        introduce(c, &new.collect::<Vec<_>>(), now).await?;
    }
    let mut new: HashSet<(AgentId, String)> =
        new.into_iter().map(|module| (module.agent, module.name)).collect();
    let added = |(id, modules): &(AgentId, &[Module])| {
        let stands = |module: &Module| {
            let module = all.get(id)?.find(&module.name)?.clone();
            let is_new = new.remove(&(*id, module.name.clone()));
            Some((module, is_new))
        };
        modules.iter().map(stands).collect::<Option<Vec<_>>>()
    };
    wanted
        .iter()
        .map(added)
        .collect::<Option<Vec<_>>>()
        .ok_or_else(|| StoreError::NotFound("newly created module".to_owned()).into())
}

/// Writes the initial states, counters, schedules and change records of new modules.
async fn introduce(c: &mut MySqlConnection, new: &[(&Agent, &Module)], now: i64) -> Result<(), Stop> {
    let mut states: Vec<_> = new.iter().map(|(a, m)| (m.id, a.id, ModuleState::new(m))).collect();
    states.sort_by_key(|s| s.0);
    let rows: Vec<_> = states.iter().map(|(module, agent, state)| (*module, *agent, state)).collect();
    write::states(c, &rows).await?;
    let (mut counts, mut agents) = (BTreeMap::<AgentId, Counts>::new(), BTreeMap::new());
    for (agent, module) in new {
        agents.insert(agent.id, *agent);
        let counts = counts.entry(agent.id).or_default();
        if !module.disabled {
            counts.add(ModuleState::new(module).status, 1);
        }
    }
    write::counts(c, &counts.into_iter().collect::<Vec<_>>()).await?;
    let checks = new.iter().filter(|(_, module)| module.is_check());
    let checks: Vec<_> = checks.map(|(agent, module)| (module.id, now, runs_each(agent, module))).collect();
    schedule(c, &checks).await?;
    tell(c, agents.into_values()).await?;
    Ok(())
}

/// Records from when each check runs, and its interval in seconds (0 = not scheduled).
pub(crate) async fn schedule(
    c: &mut MySqlConnection,
    rows: &[(ModuleId, i64, u32)],
) -> Result<(), sqlx::Error> {
    SCHEDULE
        .run(
            c,
            rows,
            |_| 24,
            |q, (module, from, interval)| {
                q.add(module.0);
                q.add(*from);
                q.add(*interval);
            },
        )
        .await
}

/// Returns the seconds between a check's slots as the run history expects them; 0 = the check does not run at
/// a fixed interval.
pub(crate) fn runs_each(agent: &Agent, module: &Module) -> u32 {
    let stands = agent.disabled || module.disabled || !module.cron.is_empty();
    if stands { 0 } else { interval_of(agent, module) }
}

/// The existing modules of an agent, indexed by name.
#[derive(Default)]
struct Standing {
    all: Vec<Module>,
    exact: HashMap<String, usize>,
    /// The index by name, ignoring case and surrounding spaces. Modules whose names differ only in that
    /// respect can currently coexist.
    plain: HashMap<String, usize>,
}

impl Standing {
    /// Reads the modules of these agents. Agents without modules are omitted.
    async fn read(c: &mut MySqlConnection, ids: &[AgentId]) -> Result<HashMap<AgentId, Standing>, Stop> {
        let mut all: HashMap<AgentId, Standing> = HashMap::new();
        for part in ids.chunks(KEYS) {
            let keys = if part.len() <= FEW { FEW } else { KEYS };
            let mut query = sqlx::query(AssertSqlSafe(list(MODULES_OF, "", keys)));
            for id in fill(part, keys) {
                query = query.bind(id.0);
            }
            for row in query.fetch_all(&mut *c).await? {
                let module = columns::module(&mut Reader::new(&row))?;
                all.entry(module.agent).or_default().add(module);
            }
        }
        Ok(all)
    }

    fn add(&mut self, module: Module) {
        let at = self.all.len();
        self.exact.insert(module.name.clone(), at);
        self.plain.entry(plain_name(&module.name)).or_insert(at);
        self.all.push(module);
    }

    /// Finds a module by name, preferring an exact match.
    fn find(&self, name: &str) -> Option<&Module> {
        let at = self.exact.get(name).or_else(|| self.plain.get(&plain_name(name)))?;
        self.all.get(*at)
    }
}

pub(crate) fn module_bytes(m: &Module) -> usize {
    let texts = [&m.description, &m.extended_info, &m.critical_instructions, &m.warning_instructions];
    texts.iter().map(|t| t.len()).sum::<usize>() + m.unknown_instructions.len() + m.name.len() + 1000
}
