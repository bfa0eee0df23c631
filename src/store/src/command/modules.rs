//! The command that changes the settings of one module or of thousands at once.

use super::{Act, Applied, Change, Command, Touched, json_ids, lookup, tell};
use crate::batch::{Stop, write};
use crate::bulk::Bulk;
use crate::columns::{
    self, MODULE_MARKS_WITH_ID, Reader, agent_columns, bind_module, module_columns, module_names,
};
use crate::create::{COUNT_ROWS, module_bytes, runs_each, schedule};
use crate::statements::statements;
use crate::{StoreError, agent_overrides};
use elpis_monitor::self_monitoring::is_built_in;
use elpis_monitor::setting::{Changed, IN_FILES, MODULE, change};
use elpis_monitor::{Agent, AgentId, AgentOwn, Counts, Module, ModuleId, Status, plain_name};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeMap, HashMap, HashSet};

/// Maximum number of modules that one command may change.
const MOST: usize = 10_000;

statements! {
    OWNERS = "SELECT m.id_agent_module, m.id_agent FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id WHERE m.delete_pending=0";
    STATES = "SELECT s.id_agent_module, s.status FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=v.id FOR UPDATE";
    AGENTS = concat!("SELECT ", agent_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id FOR UPDATE");
    MODULES = concat!("SELECT ", module_columns!(), " FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id WHERE m.delete_pending=0 FOR UPDATE");
    /// Child agents whose cascade protection refers to a module of their parent.
    NAMING = "SELECT a.id_agent FROM tagent a JOIN tagent_own o ON o.id_agent=a.id_agent WHERE a.id_parent IN \
        (SELECT v.id FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v) \
        AND JSON_VALUE(o.own, '$.cascade_module')<>''";
    DOUBT = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent a ON a.id_agent=v.id \
        SET a.update_module_count=?";
}

/// Updates the settings of existing modules. Columns that a service maintains automatically are not included.
pub(super) const UPDATE: Bulk = Bulk {
    head: concat!("INSERT INTO tagent_module (id_agent_module, ", module_names!(), ") VALUES "),
    row: MODULE_MARKS_WITH_ID,
    tail: " ON DUPLICATE KEY UPDATE name=VALUES(name), description=VALUES(description), \
        module_interval=VALUES(module_interval), min=VALUES(min), max=VALUES(max), post_process=VALUES(post_process), \
        min_warning=VALUES(min_warning), max_warning=VALUES(max_warning), str_warning=VALUES(str_warning), \
        warning_inverse=VALUES(warning_inverse), percentage_warning=VALUES(percentage_warning), \
        min_critical=VALUES(min_critical), max_critical=VALUES(max_critical), str_critical=VALUES(str_critical), \
        critical_inverse=VALUES(critical_inverse), percentage_critical=VALUES(percentage_critical), \
        min_ff_event=VALUES(min_ff_event), each_ff=VALUES(each_ff), min_ff_event_normal=VALUES(min_ff_event_normal), \
        min_ff_event_warning=VALUES(min_ff_event_warning), min_ff_event_critical=VALUES(min_ff_event_critical), \
        history_data=VALUES(history_data), disabled=VALUES(disabled), quiet=VALUES(quiet), ignore_unknown=VALUES(ignore_unknown), \
        unit=VALUES(unit), \
        custom_id=VALUES(custom_id), ip_target=VALUES(ip_target), tcp_port=VALUES(tcp_port), tcp_send=VALUES(tcp_send), \
        tcp_rcv=VALUES(tcp_rcv), snmp_community=VALUES(snmp_community), snmp_oid=VALUES(snmp_oid), \
        max_timeout=VALUES(max_timeout), max_retries=VALUES(max_retries), flag=VALUES(flag)",
    repeatable: true,
};

/// Changes the settings of modules atomically.
#[derive(Clone, Debug)]
pub struct SetModules(pub Vec<Change<ModuleId>>);

impl Command for SetModules {
    type Done = ();
    const DOING: &'static str = "changing modules";

    fn check(&self) -> Result<(), StoreError> {
        match self.0.len() {
            n if n > MOST => {
                let text =
                    format!("cannot change {n} modules at once, the limit is {MOST}; split the request");
                Err(StoreError::Invalid(text))
            }
            _ => Ok(()),
        }
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        Ok(Applied { done: (), touched: set(c, &self.0, now).await? })
    }
}

/// The current rows, locked in the same order as by every other writer.
struct Locked {
    agents: HashMap<AgentId, Agent>,
    modules: Vec<Module>,
    /// Statuses of the modules, read only if a module may be enabled or disabled.
    states: HashMap<ModuleId, Status>,
    owns: HashMap<AgentId, AgentOwn>,
}

impl Locked {
    async fn read(c: &mut MySqlConnection, changes: &[Change<ModuleId>]) -> Result<Locked, Stop> {
        let ids = json_ids(changes.iter().map(|change| change.id.0));
        let owners: Vec<(u32, u32)> = sqlx::query_as(OWNERS).bind(&ids).fetch_all(&mut *c).await?;
        let mut agent_ids: HashSet<u32> = owners.iter().map(|(_, agent)| *agent).collect();
        if changes.iter().any(|change| change.wanted.contains_key("name")) {
            let parents = json_ids(agent_ids.iter().copied());
            let naming: Vec<u32> = sqlx::query_scalar(NAMING).bind(parents).fetch_all(&mut *c).await?;
            agent_ids.extend(naming);
        }
        let agents_json = json_ids(agent_ids.into_iter());
        let mut states = HashMap::new();
        if changes.iter().any(|change| change.wanted.contains_key("disabled")) {
            let rows: Vec<(u32, u8)> = sqlx::query_as(STATES).bind(&ids).fetch_all(&mut *c).await?;
            states
                .extend(rows.into_iter().filter_map(|(id, n)| Some((ModuleId(id), Status::from_number(n)?))));
            let mut agents: Vec<u32> = owners.iter().map(|(_, agent)| *agent).collect();
            agents.sort_unstable();
            agents.dedup();
            COUNT_ROWS.run(c, &agents, |_| 8, |q, agent| q.add(*agent)).await?;
        }
        let agents = sqlx::query(AGENTS).bind(&agents_json).fetch_all(&mut *c).await?;
        let agents = agents
            .iter()
            .map(|row| columns::agent(&mut Reader::new(row)).map(|(agent, _)| (agent.id, agent)));
        let agents = agents.collect::<Result<_, _>>()?;
        let modules = sqlx::query(MODULES).bind(&ids).fetch_all(&mut *c).await?;
        let modules = modules.iter().map(|row| columns::module(&mut Reader::new(row)));
        let modules = modules.collect::<Result<_, _>>()?;
        let owns = agent_overrides::of(c, &agents_json).await?;
        Ok(Locked { agents, modules, states, owns })
    }
}

/// Applies the updates and returns the modules that changed.
pub(super) async fn set(
    c: &mut MySqlConnection,
    changes: &[Change<ModuleId>],
    now: i64,
) -> Result<Vec<Touched>, Stop> {
    let mut locked = Locked::read(c, changes).await?;
    let by_id: HashMap<ModuleId, &Change<ModuleId>> =
        changes.iter().map(|change| (change.id, change)).collect();
    if let ([only], true) = (changes, locked.modules.is_empty()) {
        return Err(StoreError::NotFound(format!(
            "module {}; `elpis module list` lists all modules",
            only.id
        ))
        .into());
    }
    let (mut rows, mut touched, mut due) = (Vec::new(), Vec::new(), Vec::new());
    let mut counts: BTreeMap<AgentId, Counts> = BTreeMap::new();
    let (mut renamed, mut owned) = (HashSet::new(), HashSet::new());
    for before in &locked.modules {
        let (Some(wanted), Some(agent)) = (by_id.get(&before.id), locked.agents.get(&before.agent)) else {
            continue;
        };
        let what = format!("module {} of {}", before.name, agent.alias);
        let value = |name: &str| MODULE.iter().find(|one| one.name == name).map(|one| (one.get)(before));
        wanted.still_stands(&what, value)?;
        let (given_back, typed) = wanted.split(&IN_FILES);
        let mut module = before.clone();
        let changed = change(MODULE, &mut module, &typed)
            .map_err(|why| StoreError::Invalid(format!("{what}: {why}")))?;
        let own = locked.owns.entry(agent.id).or_default();
        let own_before = own.kept.len();
        own.kept.retain(|(of, name)| *of != before.id || !given_back.contains(name));
        let mut kept = Vec::new();
        // Settings that the agent's next report would overwrite become overrides. Reports only set thresholds
        // that are off, so a threshold needs an override when it is turned off. The built-in agent also
        // reports thresholds, and an export must distinguish an operator's thresholds from those.
        let is_reported_threshold = |one: &Changed| {
            matches!(one.name, "warning" | "critical") && (one.values.1 == "none" || is_built_in(&agent.name))
        };
        let in_files = |one: &&Changed| {
            !module.is_check() && (IN_FILES.contains(&one.name) || is_reported_threshold(one))
        };
        for one in changed.iter().filter(in_files) {
            if !own.keeps(module.id, one.name) && !given_back.iter().any(|name| name == one.name) {
                own.keep(module.id, one.name);
                kept.push(one.name.to_owned());
            }
        }
        let is_owned = own.kept.len() != own_before || !kept.is_empty();
        if is_owned {
            owned.insert(agent.id);
        }
        if module == *before {
            if is_owned {
                touched
                    .push(Touched::new(Act::Changed, "module", before.id.0, &before.name).of(&agent.alias));
            }
            continue;
        }
        if module.name != before.name {
            if plain_name(&own.safe_mode) == plain_name(&before.name) {
                own.safe_mode.clone_from(&module.name);
                owned.insert(agent.id);
            }
            for below in locked.agents.values().filter(|below| below.parent == agent.id) {
                let own = locked.owns.entry(below.id).or_default();
                if plain_name(&own.cascade_module) == plain_name(&before.name) {
                    own.cascade_module.clone_from(&module.name);
                    owned.insert(below.id);
                }
            }
            renamed.insert(agent.id);
        }
        if module.disabled != before.disabled
            && let Some(status) = locked.states.get(&module.id)
        {
            counts.entry(agent.id).or_default().add(*status, if module.disabled { -1 } else { 1 });
        }
        if let Some(check) = module.check.as_mut() {
            // A check whose settings changed runs immediately.
            check.forced |= !module.disabled && before.check.as_ref() != Some(&*check);
        }
        if module.is_check() && runs_each(agent, &module) != runs_each(agent, before) {
            due.push((module.id, now, runs_each(agent, &module)));
        }
        let line = Touched::new(Act::Changed, "module", module.id.0, &before.name).of(&agent.alias);
        touched.push(Touched { kept, ..line.with(changed) });
        rows.push(module);
    }
    for agent in renamed {
        no_name_twice(c, agent, &rows).await?;
    }
    if !counts.is_empty() {
        let doubtful = json_ids(counts.keys().map(|agent| agent.0));
        let counts: Vec<(AgentId, Counts)> = counts.into_iter().collect();
        write::counts(c, &counts).await?;
        // The data server may commit one more status change within the next second, so the purge job recounts
        // these agents' modules.
        sqlx::query(DOUBT).bind(doubtful).bind(now).execute(&mut *c).await?;
    }
    let bind = |q: &mut crate::bulk::Binder, module: &Module| {
        q.add(module.id.0);
        bind_module(q, module);
    };
    UPDATE.run(c, &rows, module_bytes, bind).await?;
    schedule(c, &due).await?;
    let owns: Vec<(AgentId, AgentOwn)> =
        owned.iter().filter_map(|agent| Some((*agent, locked.owns.remove(agent)?))).collect();
    agent_overrides::write(c, &owns).await?;
    let changed: HashSet<AgentId> = rows.iter().map(|module| module.agent).chain(owned).collect();
    tell(c, locked.agents.values().filter(|agent| changed.contains(&agent.id))).await?;
    Ok(touched)
}

/// Fails if two of the agent's modules would have the same name.
async fn no_name_twice(c: &mut MySqlConnection, agent: AgentId, rows: &[Module]) -> Result<(), Stop> {
    let stand = lookup::modules(c, agent).await?;
    let new: HashMap<u32, &str> = rows
        .iter()
        .filter(|module| module.agent == agent)
        .map(|module| (module.id.0, module.name.as_str()))
        .collect();
    let mut names = HashSet::new();
    for (id, name) in &stand {
        let name = new.get(id).copied().unwrap_or(name);
        if !names.insert(plain_name(name)) {
            let text = format!("the agent would have two modules named {name:?}; nothing was changed");
            return Err(StoreError::Taken(text).into());
        }
    }
    Ok(())
}
