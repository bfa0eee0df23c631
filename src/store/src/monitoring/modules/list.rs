//! Reads for the module list.
//!
//! SQL has no natural sort order that an index could serve. So the [names of all modules](super::names) are
//! filtered, counted and sorted here. Only one page is then read in full.

use super::names::{ModuleNames, SortedAgents};
use crate::db::packed::index_scan;
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope, scoped_reads};
use crate::db::statements::statements;
use crate::db::tags::{self, TaggedModules};
use crate::monitoring::agents::list::WordMatches;
use crate::monitoring::queries::rows::{self, ModuleFilter, ModulePattern, ModuleRow};
use crate::monitoring::queries::{MAX_ROWS, SORTED_AGENTS, listed, module_select};
use crate::{Scope, ScopedStore, ServerKind, Store, StoreError, boxed};
use elpis_monitor::alert::name_list::matches_parts;
use elpis_monitor::format::natural_cmp;
use elpis_monitor::tags::{ReportedTags, TagCondition, Tags};
use elpis_monitor::{AgentId, ModuleId, Status};
use sqlx::mysql::MySqlConnection;
use std::cmp::Ordering;
use std::collections::{HashMap, HashSet};

/// Minimum number of candidates for a page that are collected before the surplus is discarded.
const MIN_CANDIDATES: usize = 1_024;
/// Maximum number of modules that one query reads in full.
const MODULES_PER_QUERY: usize = 5_000;

statements! {
    /// Each entry is the ID, a space, the length of the name in bytes, a space and the name.
    PACKED_NAMES = "SELECT id_agent, \
        GROUP_CONCAT(id_agent_module, ' ', LENGTH(name), ' ', name SEPARATOR '') FROM tagent_module FORCE INDEX (agent_name) GROUP BY id_agent";
    /// Like `PACKED_NAMES`, but starts from the agents, so that it reads only their part of the index.
    PACKED_NAMES_IN_SCOPE = concat!("SELECT a.id_agent, \
        GROUP_CONCAT(m.id_agent_module, ' ', LENGTH(m.name), ' ', m.name SEPARATOR '') FROM tagent a \
        STRAIGHT_JOIN tagent_module m FORCE INDEX (agent_name) ON m.id_agent=a.id_agent WHERE ", in_scope!("a.id_group"),
        " GROUP BY a.id_agent");
    PACKED_STATUSES = "SELECT status, GROUP_CONCAT(id_agent_module) \
        FROM tmodule_state WHERE status>0 GROUP BY status";
    PACKED_BY_KIND = "SELECT COALESCE(GROUP_CONCAT(id_agent_module), '') \
        FROM tagent_module WHERE id_module=?";
    PACKED_WEB_CHECKS = "SELECT COALESCE(GROUP_CONCAT(id_agent_module), '') \
        FROM tagent_module WHERE id_module=2 AND id_type_module=31";
    /// Web response times and certificates.
    WEB_COMPANIONS = concat!(module_select!(listed!("tagent_module m ON m.id_agent")),
        "WHERE m.id_type_module IN (30, 60) AND m.delete_pending=0 AND ", in_scope!("a.id_group"), " LIMIT ?");
    DELETED = "SELECT id_agent_module FROM tagent_module WHERE delete_pending=1";
    BY_IDS = concat!(module_select!(listed!("tagent_module m ON m.id_agent_module")),
        "WHERE m.delete_pending=0 AND ", in_scope!("a.id_group"));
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
    /// A condition on the tags of the module and its agent.
    pub tags: TagCondition,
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

/// The agents and modules that match a search.
#[derive(Clone, Debug, Default)]
pub struct NameMatches {
    /// The ID, name and alias of the agents that contain every word, sorted by alias.
    pub agents: Vec<(AgentId, String, String)>,
    /// The modules on the requested page.
    pub modules: Vec<ModuleId>,
    /// The number of all modules that match.
    pub module_count: u64,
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
#[derive(Clone, Copy)]
struct Entry<'a> {
    id: u32,
    name: &'a str,
    agent_rank: usize,
    severity_rank: u8,
}

/// Everything that the filter and the order depend on.
#[derive(Default)]
struct Catalog {
    agents: SortedAgents,
    agent_words: WordMatches,
    names: ModuleNames,
    /// The statuses other than normal.
    statuses: foldhash::HashMap<u32, Status>,
    deleted: foldhash::HashSet<u32>,
    /// The modules of the requested kind, if there is one.
    of_kind: Option<foldhash::HashSet<u32>>,
    /// The tags of agents and modules, if the search depends on them.
    agent_tags: HashMap<AgentId, Tags>,
    tagged: TaggedModules,
}

/// Unpacks the IDs and names of modules from the format of `PACKED_NAMES`.
pub(crate) fn unpack_names(mut packed: &str) -> impl Iterator<Item = (u32, &str)> {
    std::iter::from_fn(move || {
        let (id, rest) = split_number(packed)?;
        let (length, rest) = split_number(rest)?;
        let (name, rest) = rest.split_at_checked(length as usize)?;
        packed = rest;
        Some((id, name))
    })
}

/// Splits off a number and the space after it. It reads each byte once, because it runs twice for every module.
fn split_number(text: &str) -> Option<(u32, &str)> {
    let mut number = 0_u32;
    for (at, byte) in text.bytes().enumerate() {
        if byte == b' ' {
            return Some((number, &text[at + 1..]));
        }
        number = number.checked_mul(10)?.checked_add(char::from(byte).to_digit(10)?)?;
    }
    None
}

pub(super) fn unpack_ids(packed: &str) -> impl Iterator<Item = u32> {
    packed.split(',').filter_map(|id| id.parse().ok())
}

/// Returns a test of lowercase names against a pattern. An empty pattern matches all.
fn pattern_test(pattern: &str) -> impl Fn(&str) -> bool {
    let parts: Vec<String> = pattern.to_lowercase().split('*').map(str::to_owned).collect();
    // `contains` rules out most names, and is several times faster.
    move |name| {
        pattern.is_empty()
            || (parts.iter().all(|part| name.contains(part.as_str()))
                && matches_parts(parts.iter().map(String::as_str), name))
    }
}

impl Catalog {
    /// Returns the agents that contain every word.
    fn agents_with_words(&self, search: &ModuleSearch) -> Vec<(AgentId, String, String)> {
        let word_count =
            |agent: &AgentId| self.agent_words.get(agent).map_or(0, |bits| bits.count_ones() as usize);
        self.agents.iter().filter(|(agent, ..)| word_count(agent) == search.words.len()).cloned().collect()
    }

    fn has_tags(&self, agent: AgentId, module: ModuleId, condition: &TagCondition) -> bool {
        let (none, module) = (Tags::default(), self.tagged.get(module, "").tags());
        condition.matches_module(self.agent_tags.get(&agent).unwrap_or(&none), &module, ReportedTags::Always)
    }

    fn for_each_match<'a>(&'a self, search: &ModuleSearch, mut visit: impl FnMut(Entry<'a>)) {
        let (pattern, names) = (&search.pattern, self.names.distinct());
        let (matches_agent, matches_name) = (pattern_test(&pattern.agent), pattern_test(&pattern.name));
        let agents = self.agents.iter().filter(|(_, name, alias)| {
            pattern.agent.is_empty() || [name, alias].iter().any(|text| matches_agent(&text.to_lowercase()))
        });
        // Each word has a bit, as in `WordMatches`. The next bit is the pattern's.
        let pattern_bit = 1_u32 << search.words.len();
        let all_bits = (pattern_bit - 1) | if pattern.name.is_empty() { 0 } else { pattern_bit };
        let test = |name: &str| {
            let name = name.to_lowercase();
            let found = search.words.iter().enumerate().filter(|(_, word)| name.contains(word.as_str()));
            found.fold(if matches_name(&name) { pattern_bit } else { 0 }, |bits, (index, _)| {
                bits | (1 << index)
            })
        };
        let mut tested: Vec<Option<u32>> = vec![None; if all_bits == 0 { 0 } else { names.len() }];
        let needs_status = search.status.is_some() || search.order == ModuleOrder::Severity;
        for (agent_rank, (agent, ..)) in agents.enumerate() {
            let needed = all_bits & !self.agent_words.get(agent).copied().unwrap_or(0);
            for &(id, number) in self.names.numbered(*agent) {
                let name = &*names[number as usize];
                if needed != 0
                    && *tested[number as usize].get_or_insert_with(|| test(name)) & needed != needed
                {
                    continue;
                }
                let status = if needs_status { self.statuses.get(&id).copied() } else { None };
                let status = status.unwrap_or(Status::Normal);
                if search.status.is_none_or(|wanted| wanted == status)
                    && !self.deleted.contains(&id)
                    && self.of_kind.as_ref().is_none_or(|ids| ids.contains(&id))
                    && (search.tags.is_empty() || self.has_tags(*agent, ModuleId(id), &search.tags))
                {
                    visit(Entry { id, name, agent_rank, severity_rank: severity_rank(status) });
                }
            }
        }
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
        let end = search.offset as usize + search.limit.min(MAX_ROWS) as usize;
        // Most matches come after the cutoff, so they cost one comparison and no memory.
        let (mut entries, mut total, mut cutoff) = (Vec::new(), 0_usize, None);
        self.for_each_match(search, |entry| {
            total += 1;
            if cutoff.is_none_or(|cutoff| compare(&entry, &cutoff).is_lt()) {
                entries.push(entry);
            }
            if entries.len() > MIN_CANDIDATES.max(2 * end) {
                cutoff = Some(*entries.select_nth_unstable_by(end, compare).1);
                entries.truncate(end);
            }
        });
        let (start, end) = (entries.len().min(search.offset as usize), entries.len().min(end));
        // Partitioning takes linear time, so only the page itself is sorted.
        if end < entries.len() {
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
async fn read_attributes(
    c: &mut MySqlConnection,
    scope: &Scope,
    search: &ModuleSearch,
) -> Result<Catalog, StoreError> {
    let mut catalog = Catalog { deleted: deleted_ids(c).await?.into_iter().collect(), ..Catalog::default() };
    for (number, ids) in index_scan::<(u8, String)>(PACKED_STATUSES).fetch_all(&mut *c).await? {
        let status = Status::from_number(number).unwrap_or_default();
        catalog.statuses.extend(unpack_ids(&ids).map(|id| (id, status)));
    }
    catalog.of_kind = ids_of_kind(c, search.pattern.kind).await?;
    if !search.tags.is_empty() {
        catalog.agent_tags = tags::of_all_agents(c, scope).await?;
    }
    catalog.tagged = TaggedModules::read_if(!search.tags.is_empty(), c, scope).await?;
    Ok(catalog)
}

/// Returns the modules of a kind, if one is given.
async fn ids_of_kind(
    c: &mut MySqlConnection,
    kind: Option<ServerKind>,
) -> Result<Option<foldhash::HashSet<u32>>, sqlx::Error> {
    let Some(kind) = kind else { return Ok(None) };
    let (ids,): (String,) = index_scan(PACKED_BY_KIND).bind(kind.number()).fetch_one(c).await?;
    Ok(Some(unpack_ids(&ids).collect()))
}

/// Returns the modules that are deleted, but whose rows still exist.
pub(crate) async fn deleted_ids(c: &mut MySqlConnection) -> Result<HashSet<u32>, sqlx::Error> {
    Ok(sqlx::query_scalar::<_, u32>(DELETED).fetch_all(c).await?.into_iter().collect())
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        search_web_checks(search: &ModuleSearch) -> Result<(Vec<ModuleId>, u64), StoreError>;
        web_companions(agents: &HashSet<AgentId>) -> Result<Vec<ModuleRow>, StoreError>;
    }
}

impl Store {
    /// Returns the IDs on one page of the module list, and the number of all modules that match.
    #[boxed]
    pub async fn search_modules(&self, search: &ModuleSearch) -> Result<(Vec<ModuleId>, u64), StoreError> {
        Ok(Box::pin(self.module_catalog(search)).await?.page(search))
    }

    /// Like [`Store::search_modules`], but also returns the agents that contain all the words.
    #[boxed]
    pub async fn search_names(&self, search: &ModuleSearch) -> Result<NameMatches, StoreError> {
        let catalog = Box::pin(self.module_catalog(search)).await?;
        let (modules, module_count) = catalog.page(search);
        Ok(NameMatches { agents: catalog.agents_with_words(search), modules, module_count })
    }

    /// Like [`Store::search_modules`], for the checks of a URL's availability.
    #[boxed]
    pub async fn search_web_checks(&self, search: &ModuleSearch) -> Result<(Vec<ModuleId>, u64), StoreError> {
        let (ids,): (String,) = read!(self, "listing web checks", |c| Ok(index_scan(PACKED_WEB_CHECKS)
            .fetch_one(&mut *c)
            .await?))?;
        let catalog = Box::pin(self.module_catalog(search)).await?;
        Ok(Catalog { of_kind: Some(unpack_ids(&ids).collect()), ..catalog }.page(search))
    }

    /// Returns the agents' checks of web response times and of certificates.
    #[boxed]
    pub async fn web_companions(&self, agents: &HashSet<AgentId>) -> Result<Vec<ModuleRow>, StoreError> {
        let list = serde_json::Value::from_iter(agents.iter().map(|id| id.0)).to_string();
        read!(self, "reading web checks", |c| {
            let query = sqlx::query(WEB_COMPANIONS).bind(list).bind_scope(self.scope()).bind(MAX_ROWS);
            let rows = query.fetch_all(&mut *c).await?;
            rows::parse_modules(c, &rows).await
        })
    }

    async fn module_catalog(&self, search: &ModuleSearch) -> Result<Catalog, StoreError> {
        let attributes = async {
            read!(self, "reading module statuses", |c| read_attributes(c, self.scope(), search).await)
        };
        let ((names, agents), agent_words, catalog) = tokio::try_join!(
            Box::pin(self.module_and_agent_names()),
            Box::pin(self.match_agents(&search.words)),
            Box::pin(attributes)
        )?;
        Ok(Catalog { names, agents, agent_words, ..catalog })
    }

    /// Implements [`Store::modules`] without an agent. In SQL, every page would sort the rows of all modules.
    pub(crate) async fn modules_of_all_agents(&self, f: &ModuleFilter) -> Result<Vec<ModuleRow>, StoreError> {
        let names = self.module_names_of_any_scope().await?;
        let (agents, deleted, of_kind) = read!(self, "listing modules", |c| {
            let agents: Vec<u32> =
                sqlx::query_scalar(SORTED_AGENTS).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            Ok((agents, deleted_ids(c).await?, ids_of_kind(c, f.kind).await?))
        })?;
        let is_listed =
            |id: &u32| !deleted.contains(id) && of_kind.as_ref().is_none_or(|ids| ids.contains(id));
        let sorted = agents.into_iter().flat_map(|agent| {
            let mut modules: Vec<_> =
                names.of_agent(AgentId(agent)).filter(|(id, _)| is_listed(&id.0)).collect();
            modules.sort_unstable_by_key(|(_, name)| *name);
            modules.into_iter().map(|(id, _)| id)
        });
        let ids: Vec<ModuleId> =
            sorted.skip(f.offset as usize).take(f.limit.min(MAX_ROWS) as usize).collect();
        let mut rows = Vec::with_capacity(ids.len());
        for chunk in ids.chunks(MODULES_PER_QUERY) {
            rows.extend(self.modules_by_id(chunk).await?);
        }
        Ok(rows)
    }

    /// Returns modules with their states, in the given order. Those that no longer exist are omitted.
    #[boxed]
    pub async fn modules_by_id(&self, ids: &[ModuleId]) -> Result<Vec<ModuleRow>, StoreError> {
        let list = serde_json::Value::from_iter(ids.iter().map(|id| id.0)).to_string();
        let mut modules: Vec<ModuleRow> = read!(self, "reading modules", |c| {
            let rows = sqlx::query(BY_IDS).bind(list).bind_scope(self.scope()).fetch_all(&mut *c).await?;
            rows::modules(c, &rows, self.editable()).await
        })?;
        let positions: HashMap<ModuleId, usize> = ids.iter().copied().zip(0..).collect();
        modules.sort_by_cached_key(|row| positions.get(&row.module.id).copied());
        Ok(modules)
    }

    /// Returns the number of modules, of one agent or of all.
    #[boxed]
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
            names: ModuleNames::from_rows(vec![
                (1, "1 5 eth102 4 eth2".into()),
                (2, "3 5 eth104 4 eth25 4 gone".into()),
            ]),
            statuses: [(1, Status::Critical)].into_iter().collect(),
            deleted: [5].into_iter().collect(),
            agents: SortedAgents::from_rows(vec![
                (1, "a".into(), "web-10".into()),
                (2, "b".into(), "web-2".into()),
            ]),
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

        // All words must be in one name, and the packed IDs and lengths are not part of it.
        let count = |words: &str| {
            let words = words.split(' ').map(str::to_owned).collect();
            catalog.page(&ModuleSearch { words, ..ModuleSearch::default() }).1
        };
        assert_eq!(["eth", "eth 10", "eth10 eth2", "4", "disk"].map(count), [4, 2, 0, 0, 0]);
    }

    #[test]
    fn discarding_candidates_does_not_change_a_page() {
        // The IDs 1000 to 5999 in a scattered order, each named after itself.
        let packed = (0..5_000).map(|n| 1_000 + n * 7_919 % 5_000).map(|id| format!("{id} 5 m{id}"));
        let catalog = Catalog {
            names: ModuleNames::from_rows(vec![(1, packed.collect::<Vec<_>>().concat())]),
            agents: SortedAgents::from_rows(vec![(1, "a".into(), "a".into())]),
            ..Catalog::default()
        };
        for (is_descending, offset, expected) in [
            (false, 0, &[1_000, 1_001][..]),
            (true, 10, &[5_989, 5_988]),
            (false, 700, &[1_700, 1_701]),
            (false, 4_999, &[5_999]),
            (false, 6_000, &[]),
        ] {
            let search = ModuleSearch {
                order: ModuleOrder::Name,
                is_descending,
                offset,
                limit: 2,
                ..ModuleSearch::default()
            };
            assert_eq!(catalog.page(&search), (expected.iter().copied().map(ModuleId).collect(), 5_000));
        }
    }
}
