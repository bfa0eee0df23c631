//! Counts the agents and modules that a selector applies to, with the matching rules of the data server.

use crate::db::pool::read;
use crate::db::statements::statements;
use crate::db::tags::{self, TaggedModules};
use crate::monitoring::modules::list::{deleted_ids, unpack_names};
use crate::{Store, StoreError, boxed};
use elpis_i18n::{count_of, localize, tr};
use elpis_monitor::alert::name_list::{self, Entry};
use elpis_monitor::alert::{ModuleMatcher, Scope};
use elpis_monitor::format::natural_cmp;
use elpis_monitor::tags::ReportedTags;
use elpis_monitor::{Agent, AgentId, GroupId, ModuleId};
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
    /// How to correct a likely mistake in a condition on tags.
    pub advice: Option<&'static str>,
}

impl ScopeCoverage {
    /// Returns the counts, such as `1 agent and 20 modules`.
    pub fn counts(&self) -> String {
        let (agents, modules) = (count_of(self.agents, "agent"), count_of(self.modules, "module"));
        tr!("{agents} and {modules}")
    }

    /// Returns a warning if the scope or one of its entries matches nothing, or is a likely mistake.
    pub fn warning(&self) -> Option<String> {
        let entries: Vec<String> = self.unmatched.iter().map(|entry| format!("{entry:?}")).collect();
        let unmatched = match entries.is_empty() {
            true => (self.agents == 0).then(|| tr!("nothing matches")),
            false if self.has_group => Some(tr!("nothing matches {} in this group", entries.join(", "))),
            false => Some(tr!("nothing matches {}", entries.join(", "))),
        };
        unmatched
            .into_iter()
            .chain(self.advice.map(localize))
            .reduce(|first, second| format!("{first}; {second}"))
    }

    /// Returns the counts, followed by the warning if there is one.
    pub fn describe(&self) -> String {
        self.counts() + &self.warning().map(|warning| tr!(" (warning: {warning})")).unwrap_or_default()
    }
}

/// Counts what `scope` matches among the agents of the groups in `view`.
pub(crate) async fn read(
    c: &mut MySqlConnection,
    (scope, reported): (&Scope, ReportedTags),
    view: &crate::Scope,
) -> Result<ScopeCoverage, sqlx::Error> {
    let rows: Vec<(u32, String, String, u32)> = sqlx::query_as(AGENTS).fetch_all(&mut *c).await?;
    let agent = |(id, name, alias, group)| Agent {
        id: AgentId(id),
        name,
        alias,
        group: GroupId(group),
        ..Agent::default()
    };
    let mut agents: Vec<Agent> =
        rows.into_iter().map(agent).filter(|agent| view.contains(agent.group.0)).collect();
    tags::add_to_agents(c, agents.iter_mut().collect()).await?;
    agents.retain(|agent| scope.covers_agent(agent));
    let matches_agent = |entry: &Entry<'_>| {
        agents.iter().any(|agent| scope.policy_agents.is_some() || entry.selects_agent(agent, &agent.alias))
    };
    let mut unmatched: Vec<String> =
        name_list::unmatched(&scope.agents, matches_agent).into_iter().map(str::to_owned).collect();

    let ids = serde_json::Value::from(agents.iter().map(|agent| agent.id.0).collect::<Vec<_>>()).to_string();
    let modules = if scope.modules.is_empty() || agents.is_empty() {
        let count: i64 = sqlx::query_scalar(COUNT_MODULES).bind(&ids).fetch_one(&mut *c).await?;
        usize::try_from(count).unwrap_or(0)
    } else {
        let tagged = TaggedModules::read_if(scope.needs_module_tags(), c, view).await?;
        let matches = match_modules(c, (&ids, &agents), (scope, reported), &tagged).await?;
        agents.retain(|agent| matches.agents.contains(&agent.id.0));
        unmatched.extend(matches.unmatched);
        matches.count
    };
    let mut names: Vec<&str> = agents
        .iter()
        .map(|agent| if agent.alias.is_empty() { agent.name.as_str() } else { agent.alias.as_str() })
        .collect();
    if names.len() > MAX_EXAMPLES {
        names.select_nth_unstable_by(MAX_EXAMPLES, |a, b| natural_cmp(a, b));
        names.truncate(MAX_EXAMPLES);
    }
    names.sort_by(|a, b| natural_cmp(a, b));
    let examples = names.into_iter().map(str::to_owned).collect();
    Ok(ScopeCoverage {
        advice: [&scope.agents, &scope.modules]
            .into_iter()
            .find_map(|list| name_list::advice(list, &unmatched)),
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

/// Matches the modules of agents, whose IDs are also given as a JSON list. Modules that are alike are matched once.
async fn match_modules(
    c: &mut MySqlConnection,
    (agent_ids, agents): (&str, &[Agent]),
    (scope, reported): (&Scope, ReportedTags),
    tagged: &TaggedModules,
) -> Result<ModuleMatches, sqlx::Error> {
    let rows: Vec<(u32, String)> = sqlx::query_as(MODULE_NAMES).bind(agent_ids).fetch_all(&mut *c).await?;
    let deleted = deleted_ids(c).await?;
    let agents: HashMap<u32, &Agent> = agents.iter().map(|agent| (agent.id.0, agent)).collect();
    let mut matcher = ModuleMatcher::new(&scope.modules, reported);
    let (mut count, mut matched) = (0, HashSet::new());
    for (agent, names) in rows.iter().filter_map(|(id, names)| Some((*agents.get(id)?, names))) {
        let matches = unpack_names(names)
            .filter(|(id, name)| {
                !deleted.contains(id) && matcher.matches(agent, tagged.get(ModuleId(*id), name))
            })
            .count();
        count += matches;
        matched.extend((matches > 0).then_some(agent.id.0));
    }
    let unmatched = matcher.unmatched().into_iter().map(str::to_owned).collect();
    Ok(ModuleMatches { count, agents: matched, unmatched })
}

impl Store {
    /// Counts the agents and modules in a scope. The subgroups of its groups are included.
    #[boxed]
    pub async fn scope_coverage(
        &self,
        scope: &Scope,
        reported: ReportedTags,
    ) -> Result<ScopeCoverage, StoreError> {
        read!(self, "counting the selected modules", |c| {
            let tree: Vec<(u32, u32, u8)> = sqlx::query_as(super::GROUP_TREE).fetch_all(&mut *c).await?;
            let mut groups = Vec::new();
            for root in &scope.groups {
                if !groups.contains(root) {
                    groups.extend(super::with_descendants(&tree, root.0));
                }
            }
            Ok(read(c, (&Scope { groups, ..scope.clone() }, reported), self.scope()).await?)
        })
    }
}
