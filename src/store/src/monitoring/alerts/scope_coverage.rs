//! Counts the agents and modules that a downtime or an alert rule applies to, with the matching rules of the data server.

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::monitoring::modules::list::{deleted_ids, unpack_names};
use crate::{Store, StoreError, boxed};
use elpis_monitor::alert::Scope;
use elpis_monitor::format::natural_cmp;
use elpis_monitor::{Agent, GroupId};
use sqlx::mysql::MySqlConnection;
use std::collections::{HashMap, HashSet};

/// Maximum number of agents that a coverage names.
const MAX_EXAMPLES: usize = 5;

statements! {
    AGENTS = "SELECT id_agent, name, alias, id_group FROM tagent";
    /// The subquery lets the join read only the index of names.
    COUNT_MODULES = "SELECT COUNT(*) FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent=v.id \
        WHERE m.id_agent_module NOT IN (SELECT d.id_agent_module FROM tagent_module d WHERE d.delete_pending>0)";
    /// Each agent's names are packed into one row, which is faster than a row for each module.
    MODULE_NAMES = "SELECT v.id, COALESCE((SELECT \
        GROUP_CONCAT(m.id_agent_module, ' ', LENGTH(m.name), ' ', m.name SEPARATOR '') FROM tagent_module m FORCE INDEX (agent_name) \
        WHERE m.id_agent=v.id), '') FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v";
}

/// The agents and modules that a downtime or an alert rule currently applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScopeCoverage {
    /// Number of agents. If modules are selected by name, only agents that have such a module count.
    pub agents: usize,
    /// Number of modules.
    pub modules: usize,
    /// The names of the first agents.
    pub examples: Vec<String>,
    /// The entries of the agent and module lists that match nothing, which are probably misspelt.
    pub unmatched: Vec<String>,
    /// Whether only the agents of a group were considered.
    pub has_group: bool,
}

impl ScopeCoverage {
    /// Returns the counts, such as `1 agent and 20 modules`.
    pub fn counts(&self) -> String {
        let count = |n: usize, noun: &str| format!("{n} {noun}{}", if n == 1 { "" } else { "s" });
        format!("{} and {}", count(self.agents, "agent"), count(self.modules, "module"))
    }

    /// Returns a warning if the scope or one of its entries matches nothing.
    pub fn warning(&self) -> Option<String> {
        let entries: Vec<String> = self.unmatched.iter().map(|entry| format!("{entry:?}")).collect();
        match entries.is_empty() {
            true => (self.agents == 0).then(|| "nothing matches".to_owned()),
            false => {
                let place = if self.has_group { " in this group" } else { "" };
                Some(format!("nothing matches {}{place}", entries.join(", ")))
            }
        }
    }

    /// Returns the counts, followed by the warning if there is one.
    pub fn describe(&self) -> String {
        self.counts() + &self.warning().map(|warning| format!(" (warning: {warning})")).unwrap_or_default()
    }
}

/// Returns the entries of a comma-separated list that match nothing. A name may itself contain commas, so an entry that
/// is only a part of one is not reported.
fn unmatched_entries(list: &str, has_match: impl Fn(&str) -> bool, has_name: bool) -> Vec<String> {
    let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty() && !has_name);
    entries.filter(|entry| !has_match(entry)).map(str::to_owned).collect()
}

/// Counts what `scope` matches among the agents of the groups in `view`.
pub(crate) async fn read(
    c: &mut MySqlConnection,
    scope: &Scope,
    view: &crate::Scope,
) -> Result<ScopeCoverage, sqlx::Error> {
    let rows: Vec<(u32, String, String, u32)> = sqlx::query_as(AGENTS).fetch_all(&mut *c).await?;
    let by_agent =
        |agents: &str| Scope { agents: agents.to_owned(), groups: scope.groups.clone(), ..Scope::default() };
    let (selection, mut agents) = (Scope { modules: String::new(), ..scope.clone() }, Vec::new());
    for (id, name, alias, group) in rows {
        let agent = Agent { name, alias, group: GroupId(group), ..Agent::default() };
        if view.contains(group) && selection.covers(&agent, "") {
            agents.push((id, agent));
        }
    }
    let matches_agent = |entry: &str| {
        let entry = by_agent(entry);
        agents.iter().any(|(_, agent)| entry.covers(agent, ""))
    };
    let is_name = scope.policy_agents.is_some() && !agents.is_empty()
        || agents.iter().any(|(_, agent)| agent.name == scope.agents || agent.alias == scope.agents);
    let mut unmatched = unmatched_entries(&scope.agents, matches_agent, is_name);

    let ids = serde_json::Value::from(agents.iter().map(|(id, _)| *id).collect::<Vec<_>>()).to_string();
    let modules = if scope.modules.is_empty() || agents.is_empty() {
        let count: i64 = sqlx::query_scalar(COUNT_MODULES).bind(&ids).fetch_one(&mut *c).await?;
        usize::try_from(count).unwrap_or(0)
    } else {
        let matches = match_modules(c, &ids, &scope.modules).await?;
        agents.retain(|(id, _)| matches.agents.contains(id));
        unmatched.extend(matches.unmatched);
        matches.count
    };
    let mut names: Vec<&str> = agents
        .iter()
        .map(|(_, agent)| if agent.alias.is_empty() { agent.name.as_str() } else { agent.alias.as_str() })
        .collect();
    if names.len() > MAX_EXAMPLES {
        names.select_nth_unstable_by(MAX_EXAMPLES, |a, b| natural_cmp(a, b));
        names.truncate(MAX_EXAMPLES);
    }
    names.sort_by(|a, b| natural_cmp(a, b));
    let examples = names.into_iter().map(str::to_owned).collect();
    Ok(ScopeCoverage {
        agents: agents.len(),
        modules,
        examples,
        unmatched,
        has_group: !scope.groups.is_empty(),
    })
}

struct ModuleMatches {
    count: usize,
    /// The agents that have a matching module.
    agents: HashSet<u32>,
    unmatched: Vec<String>,
}

/// Matches the modules of the agents in a JSON list of IDs. Each distinct name is matched once.
async fn match_modules(
    c: &mut MySqlConnection,
    agent_ids: &str,
    list: &str,
) -> Result<ModuleMatches, sqlx::Error> {
    let rows: Vec<(u32, String)> = sqlx::query_as(MODULE_NAMES).bind(agent_ids).fetch_all(&mut *c).await?;
    let deleted = deleted_ids(c).await?;
    let any_agent = Agent::default();
    let by_module = |modules: &str| Scope { modules: modules.to_owned(), ..Scope::default() };
    let covers = |scope: &Scope, name: &str| scope.covers(&any_agent, name);
    let (selection, mut known) = (by_module(list), HashMap::<&str, bool>::new());
    let (mut count, mut agents) = (0, HashSet::new());
    for (agent, names) in &rows {
        let matches = unpack_names(names)
            .filter(|(id, name)| {
                !deleted.contains(id) && *known.entry(name).or_insert_with(|| covers(&selection, name))
            })
            .count();
        count += matches;
        agents.extend((matches > 0).then_some(*agent));
    }
    known.retain(|_, is_selected| *is_selected);
    let has_match = |entry: &str| {
        let entry = by_module(entry);
        known.keys().any(|name| covers(&entry, name))
    };
    let unmatched = unmatched_entries(list, has_match, known.contains_key(list));
    Ok(ModuleMatches { count, agents, unmatched })
}

impl Store {
    /// Counts the agents and modules in a downtime's scope. The subgroups of its first group are included.
    #[boxed]
    pub async fn scope_coverage(&self, scope: &Scope) -> Result<ScopeCoverage, StoreError> {
        read!(self, "counting the modules of a downtime", |c| {
            let groups = super::rules::subtree(c, scope.groups.first().map_or(0, |group| group.0)).await?;
            Ok(read(c, &Scope { groups, ..scope.clone() }, self.scope()).await?)
        })
    }
}
