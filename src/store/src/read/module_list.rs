//! Reads for the module list.
//!
//! SQL has no natural sort order that an index could serve. So the IDs and names of all modules are read from an index,
//! packed into one row per agent, and are filtered, counted and sorted here. Only one page is then read in full.

use super::*;
use crate::ServerKind;
use elpis_monitor::alert::matches_wildcard;
use elpis_monitor::format::natural_cmp;
use std::cmp::Ordering;

statements! {
    /// Each entry is the ID, a space, the length of the name in bytes, a space and the name.
    PACKED_NAMES = "SET STATEMENT group_concat_max_len=67108864 FOR SELECT id_agent, \
        GROUP_CONCAT(id_agent_module, ' ', LENGTH(name), ' ', name SEPARATOR '') FROM tagent_module FORCE INDEX (agent_name) GROUP BY id_agent";
    /// Like `PACKED_NAMES`, but starts from the agents, so that it reads only their part of the index.
    PACKED_NAMES_IN_SCOPE = concat!("SET STATEMENT group_concat_max_len=67108864 FOR SELECT a.id_agent, \
        GROUP_CONCAT(m.id_agent_module, ' ', LENGTH(m.name), ' ', m.name SEPARATOR '') FROM tagent a \
        STRAIGHT_JOIN tagent_module m FORCE INDEX (agent_name) ON m.id_agent=a.id_agent WHERE ", in_scope!("a.id_group"),
        " GROUP BY a.id_agent");
    PACKED_STATUSES = "SET STATEMENT group_concat_max_len=67108864 FOR SELECT status, GROUP_CONCAT(id_agent_module) \
        FROM tmodule_state WHERE status>0 GROUP BY status";
    PACKED_BY_KIND = "SET STATEMENT group_concat_max_len=67108864 FOR SELECT COALESCE(GROUP_CONCAT(id_agent_module), '') \
        FROM tagent_module WHERE id_module=?";
    DELETED = "SELECT id_agent_module FROM tagent_module WHERE delete_pending=1";
    BY_IDS = concat!(module_select!(), "JOIN JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) j \
        ON j.id=m.id_agent_module WHERE m.delete_pending=0 AND ", in_scope!("a.id_group"));
    COUNT_ALL = "SELECT (SELECT COUNT(*) FROM tagent_module) - (SELECT COUNT(*) FROM tagent_module WHERE delete_pending=1)";
    COUNT_IN_SCOPE = concat!("SELECT COUNT(*) FROM tagent a STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent \
        WHERE (? IS NULL OR a.id_agent=?) AND m.delete_pending=0 AND ", in_scope!("a.id_group"));
}

/// The sort order of the module list. Ties are sorted by agent and then by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ModuleOrder {
    /// Most severe status first.
    #[default]
    Severity,
    /// By module name.
    Name,
    /// By agent alias.
    Agent,
}

/// The filter, order and page of the module list.
#[derive(Clone, Debug, Default)]
pub struct ModuleSearch {
    /// Words in lower case, each of which must occur in the module's name or [in its agent](Store::match_agents).
    pub words: Vec<String>,
    /// Patterns for the names of the module and its agent.
    pub pattern: ModulePattern,
    /// Only modules with this status.
    pub status: Option<Status>,
    /// The sort order.
    pub order: ModuleOrder,
    /// Whether the order is reversed.
    pub is_descending: bool,
    /// The number of modules to skip.
    pub offset: u32,
    /// The maximum number of modules.
    pub limit: u32,
}

/// Returns the position of a status in a list that starts with the most severe.
pub fn severity_rank(status: Status) -> u8 {
    match status {
        Status::Critical => 0,
        Status::Warning => 1,
        Status::Unknown => 2,
        Status::NotInit => 3,
        Status::Normal => 4,
    }
}

/// A module that matches the filter.
struct Entry<'a> {
    id: u32,
    name: &'a str,
    agent_rank: usize,
    severity_rank: u8,
}

/// Everything that the filter and the order depend on.
#[derive(Default)]
struct Catalog {
    agents: Vec<(AgentId, String, String)>,
    agent_words: WordMatches,
    packed_names: HashMap<u32, String>,
    /// The statuses other than normal.
    statuses: HashMap<u32, Status>,
    deleted: HashSet<u32>,
    /// The modules of the requested kind, if there is one.
    of_kind: Option<HashSet<u32>>,
}

/// Unpacks the IDs and names of modules from the format of `PACKED_NAMES`.
pub(crate) fn unpack_names(mut packed: &str) -> impl Iterator<Item = (u32, &str)> {
    std::iter::from_fn(move || {
        let (id, rest) = packed.split_once(' ')?;
        let (length, rest) = rest.split_once(' ')?;
        let (name, rest) = rest.split_at_checked(length.parse().ok()?)?;
        packed = rest;
        Some((id.parse().ok()?, name))
    })
}

fn unpack_ids(packed: &str) -> impl Iterator<Item = u32> {
    packed.split(',').filter_map(|id| id.parse().ok())
}

impl Catalog {
    fn matching(&self, search: &ModuleSearch) -> Vec<Entry<'_>> {
        let matches = |pattern: &str, name: &str| pattern.is_empty() || matches_wildcard(pattern, name);
        let pattern = &search.pattern;
        let mut agents: Vec<_> = self
            .agents
            .iter()
            .filter(|(_, name, alias)| matches(&pattern.agent, name) || matches(&pattern.agent, alias))
            .collect();
        agents.sort_by(|a, b| natural_cmp(&a.2, &b.2).then(a.0.cmp(&b.0)));
        let (mut entries, mut lowercase) = (Vec::new(), String::new());
        for (agent_rank, (agent, ..)) in agents.into_iter().enumerate() {
            let in_agent = self.agent_words.get(agent).copied().unwrap_or(0);
            let words = search.words.iter().enumerate().filter(|(index, _)| in_agent & (1 << index) == 0);
            let words: Vec<&str> = words.map(|(_, word)| word.as_str()).collect();
            let mut has_words = |name: &str| {
                if name.is_ascii() {
                    name.clone_into(&mut lowercase);
                    lowercase.make_ascii_lowercase();
                } else {
                    lowercase = name.to_lowercase();
                }
                words.iter().all(|word| lowercase.contains(word))
            };
            for (id, name) in unpack_names(self.packed_names.get(&agent.0).map_or("", String::as_str)) {
                let status = self.statuses.get(&id).copied().unwrap_or(Status::Normal);
                if search.status.is_none_or(|wanted| wanted == status)
                    && !self.deleted.contains(&id)
                    && self.of_kind.as_ref().is_none_or(|ids| ids.contains(&id))
                    && (words.is_empty() || has_words(name))
                    && matches(&pattern.name, name)
                {
                    entries.push(Entry { id, name, agent_rank, severity_rank: severity_rank(status) });
                }
            }
        }
        entries
    }

    /// Returns the IDs on the requested page, and the number of all matches.
    fn page(&self, search: &ModuleSearch) -> (Vec<ModuleId>, u64) {
        let compare = |a: &Entry<'_>, b: &Entry<'_>| {
            let by_name = || if a.name == b.name { Ordering::Equal } else { natural_cmp(a.name, b.name) };
            let first = match search.order {
                ModuleOrder::Severity => a.severity_rank.cmp(&b.severity_rank),
                ModuleOrder::Name => by_name(),
                ModuleOrder::Agent => a.agent_rank.cmp(&b.agent_rank),
            };
            let first = if search.is_descending { first.reverse() } else { first };
            first.then(a.agent_rank.cmp(&b.agent_rank)).then_with(by_name)
        };
        let mut entries = self.matching(search);
        let total = entries.len();
        let start = total.min(search.offset as usize);
        let end = total.min(start + search.limit.min(MAX_ROWS) as usize);
        // Partitioning takes linear time, so only the page itself is sorted.
        if end < total {
            entries.select_nth_unstable_by(end, compare);
            entries.truncate(end);
        }
        if 0 < start && start < end {
            entries.select_nth_unstable_by(start, compare);
        }
        let mut page = entries.split_off(start);
        page.sort_unstable_by(compare);
        (page.iter().map(|entry| ModuleId(entry.id)).collect(), total as u64)
    }
}

/// Reads the parts of the catalog that concern modules, except for their names.
async fn read_attributes(c: &mut MySqlConnection, kind: Option<ServerKind>) -> Result<Catalog, StoreError> {
    let mut catalog = Catalog { deleted: deleted_ids(c).await?, ..Catalog::default() };
    for (number, ids) in sqlx::query_as::<_, (u8, String)>(PACKED_STATUSES).fetch_all(&mut *c).await? {
        let status = Status::from_number(number).unwrap_or_default();
        catalog.statuses.extend(unpack_ids(&ids).map(|id| (id, status)));
    }
    if let Some(kind) = kind {
        let ids: String = sqlx::query_scalar(PACKED_BY_KIND).bind(kind.number()).fetch_one(&mut *c).await?;
        catalog.of_kind = Some(unpack_ids(&ids).collect());
    }
    Ok(catalog)
}

/// Returns the modules that are deleted, but whose rows still exist.
pub(crate) async fn deleted_ids(c: &mut MySqlConnection) -> Result<HashSet<u32>, sqlx::Error> {
    Ok(sqlx::query_scalar::<_, u32>(DELETED).fetch_all(c).await?.into_iter().collect())
}

impl Store {
    /// Returns the IDs on one page of the module list, and the number of all modules that match.
    pub async fn search_modules(&self, search: &ModuleSearch) -> Result<(Vec<ModuleId>, u64), StoreError> {
        // Reading the names takes as long as everything else together, so it has its own connection.
        let names = async {
            read!(self, "reading module names", |c| {
                let query = match self.scope() {
                    Scope::All => sqlx::query_as::<_, (u32, String)>(PACKED_NAMES),
                    scope => sqlx::query_as(PACKED_NAMES_IN_SCOPE).bind_scope(scope),
                };
                Ok(query.fetch_all(&mut *c).await?)
            })
        };
        let attributes = async {
            let (agent_words, agents) = (self.match_agents(&search.words).await?, self.agent_names().await?);
            let catalog =
                read!(self, "reading module statuses", |c| read_attributes(c, search.pattern.kind).await)?;
            Ok(Catalog { agents, agent_words, ..catalog })
        };
        let (names, catalog) = tokio::try_join!(Box::pin(names), Box::pin(attributes))?;
        Ok(Catalog { packed_names: names.into_iter().collect(), ..catalog }.page(search))
    }

    /// Returns modules with their states, in the given order. Those that no longer exist are omitted.
    pub async fn modules_by_id(&self, ids: &[ModuleId]) -> Result<Vec<ModuleRow>, StoreError> {
        let list = serde_json::Value::from_iter(ids.iter().map(|id| id.0)).to_string();
        let mut modules: Vec<ModuleRow> = read!(self, "reading modules", |c| {
            let rows = sqlx::query(BY_IDS).bind(list).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            rows::modules(c, &rows).await
        })?;
        let positions: HashMap<ModuleId, usize> = ids.iter().copied().zip(0..).collect();
        modules.sort_by_cached_key(|row| positions.get(&row.module.id).copied());
        Ok(modules)
    }

    /// Returns the number of modules, of one agent or of all.
    pub async fn count_modules(&self, agent: Option<AgentId>) -> Result<u64, StoreError> {
        read!(self, "counting modules", |c| {
            let query = match (agent.map(|id| id.0), self.scope()) {
                (None, Scope::All) => sqlx::query_scalar::<_, i64>(COUNT_ALL),
                (agent, scope) => {
                    sqlx::query_scalar(COUNT_IN_SCOPE).bind(agent).bind(agent).bind_scope(scope)
                }
            };
            Ok(query.fetch_one(&mut *c).await?.unsigned_abs())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unpacks_names_with_any_characters() {
        let names: Vec<_> = unpack_names("7 4 1 2 8 3 é,").collect();
        assert_eq!(names, [(7, "1 2 "), (8, "é,")]);
    }

    #[test]
    fn pages_are_disjoint_and_in_natural_order() {
        let catalog = Catalog {
            agents: vec![(AgentId(1), "a".into(), "web-10".into()), (AgentId(2), "b".into(), "web-2".into())],
            packed_names: [(1, "1 5 eth102 4 eth2".into()), (2, "3 5 eth104 4 eth25 4 gone".into())].into(),
            statuses: [(1, Status::Critical)].into(),
            deleted: [5].into(),
            ..Catalog::default()
        };
        let ids = |order| {
            let page =
                |offset| catalog.page(&ModuleSearch { order, offset, limit: 1, ..ModuleSearch::default() });
            (0..6).flat_map(|offset| page(offset).0).map(|id| id.0).collect::<Vec<_>>()
        };
        assert_eq!(ids(ModuleOrder::Severity), [1, 4, 3, 2]);
        assert_eq!(ids(ModuleOrder::Agent), [4, 3, 2, 1]);
        assert_eq!(ids(ModuleOrder::Name), [4, 2, 3, 1]);
    }
}
