//! The components of status pages. They refer to agents and modules by ID, so a rename changes nothing that is public.

use super::{MAX_TITLE_CHARS, StatusPage};
use crate::db::command::json_ids;
use crate::db::named_object::{invalid, parse_name};
use crate::db::pool::read;
use crate::db::scoped::{BindScope, in_scope};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::monitoring::alerts::{GROUP_TREE, with_descendants};
use crate::monitoring::derived::names::Candidates;
use crate::{Store, StoreError, boxed};
use elpis_derived::{Input, Kind};
use elpis_i18n::tr;
use elpis_monitor::alert::Rename;
use elpis_monitor::check::definition::OMITTED_TEXT;
use elpis_monitor::check::secret_names;
use elpis_monitor::{AgentId, GroupId, ModuleId, ModuleType, ValueKind, normalize_name};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sqlx::mysql::MySqlConnection;
use std::collections::{HashMap, HashSet};
use std::fmt;

/// Maximum number of components on a page.
pub const MAX_COMPONENTS: usize = 50;
/// Maximum number of suggested modules, and of suggested hosts.
const MAX_SUGGESTIONS: u32 = 25;
/// The source of a component whose agent or module was deleted, or has left the page's group.
const MISSING: &str = "(missing)";

statements! {
    LOCK_ALL = "SELECT id_page, components FROM tstatus_page FOR UPDATE";
    REPLACE_ALL = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$[0]', \
        components MEDIUMTEXT CHARACTER SET utf8mb4 PATH '$[1]')) v \
        STRAIGHT_JOIN tstatus_page p ON p.id_page=v.id SET p.components=v.components";
    HOSTS = "SELECT a.id_agent, a.id_group, a.name, a.alias FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent a ON a.id_agent=v.id";
    MODULES = "SELECT a.id_agent, a.id_group, a.name, a.alias, m.id_agent_module, m.name \
        FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v STRAIGHT_JOIN tagent_module m ON m.id_agent_module=v.id \
        JOIN tagent a ON a.id_agent=m.id_agent WHERE m.delete_pending=0";
    SUGGESTED_HOSTS = concat!("SELECT id_agent, id_group, name, alias FROM tagent WHERE disabled=0 AND LOCATE(?, alias)>0 AND ",
        in_scope!("id_group"), " ORDER BY alias LIMIT ?");
    SUGGESTED_MODULES = concat!("SELECT a.id_agent, a.id_group, a.name, a.alias, m.id_agent_module, m.name FROM tagent_module m \
        JOIN tagent a ON a.id_agent=m.id_agent WHERE m.delete_pending=0 AND m.disabled=0 AND a.disabled=0 \
        AND (?>0 OR m.prediction_module=2 OR FIND_IN_SET(m.id_type_module, ?)>0) \
        AND (LOCATE(?, a.alias)>0 OR LOCATE(?, LOWER(m.name))>0) AND ", in_scope!("a.id_group"),
        " ORDER BY m.id_type_module=? DESC, m.prediction_module=2 DESC, FIND_IN_SET(m.id_type_module, ?)=0, a.alias, m.name LIMIT ?");
}

type HostColumns = (u32, u32, String, String);
type ModuleColumns = (u32, u32, String, String, u32, String);

/// A row of a status page. It is displayed as users enter it: `NAME = SOURCE`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Component {
    /// The public name.
    pub name: String,
    /// The host, or the module's agent.
    pub agent: AgentId,
    /// The module or service; `None` = the component is the host.
    pub module: Option<ModuleId>,
    /// Whether the source was deleted or has left the page's group. Its data must then not be shown.
    #[serde(skip)]
    pub is_missing: bool,
    /// `AGENT` or `AGENT/MODULE`.
    #[serde(skip)]
    pub source: String,
    /// The source as the console names it.
    #[serde(skip)]
    pub label: String,
    #[serde(skip)]
    group: u32,
}

impl Component {
    fn of_host((agent, group, source, alias): HostColumns) -> Component {
        let (name, label) = (default_name(&alias), tr!("{alias} (host)"));
        Component { name, agent: AgentId(agent), source, label, group, ..Component::default() }
    }

    fn of_module((agent, group, agent_name, alias, id, name): ModuleColumns) -> Component {
        let label = if name.contains(&alias) {
            name.clone()
        } else {
            tr!("{module} on {agent}", module = name, agent = alias)
        };
        let host = Component::of_host((agent, group, format!("{agent_name}/{name}"), alias));
        Component { name: default_name(&name), module: Some(ModuleId(id)), label, ..host }
    }

    /// Returns whether the source is a module, and its ID.
    fn key(&self) -> (bool, u32) {
        (self.module.is_some(), self.module.map_or(self.agent.0, |id| id.0))
    }
}

impl fmt::Display for Component {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.name, self.source)
    }
}

/// Omits the query of a URL, which may be private.
fn default_name(name: &str) -> String {
    let name = name.split_once('?').filter(|(_, query)| query.contains('=')).map_or(name, |(start, _)| start);
    name.replace('=', ":").chars().take(MAX_TITLE_CHARS).collect()
}

/// Returns whether a public name is a check's former default name, as in an earlier export. It has a secret where the current one has `…`.
fn shows_secret(name: &str, current: &str) -> bool {
    let is_default = ["plugin", "tcp", "udp"].iter().any(|keyword| current.starts_with(keyword));
    let start = current.split_once(OMITTED_TEXT).map(|(start, _)| start);
    is_default
        && start
            .and_then(|start| name.strip_prefix(start))
            .is_some_and(|rest| !rest.starts_with(OMITTED_TEXT))
}

/// Replaces the public names that repeat the name of a check from which a secret was removed.
pub(crate) async fn hide_secrets(c: &mut MySqlConnection, renames: &[Rename]) -> Result<(), sqlx::Error> {
    let mut by_agent = HashMap::<AgentId, Vec<(String, String)>>::new();
    for rename in renames.iter().filter(|rename| rename.hides_secret) {
        by_agent
            .entry(rename.agent.id)
            .or_default()
            .push((default_name(&rename.from), default_name(&rename.to)));
    }
    if by_agent.is_empty() {
        return Ok(());
    }
    let (pages, mut changed): (Vec<(u32, String)>, _) =
        (sqlx::query_as(LOCK_ALL).fetch_all(&mut *c).await?, Vec::new());
    for (id, stored) in pages {
        let before: Vec<Component> =
            serde_json::from_str(&stored).map_err(|error| sqlx::Error::Decode(error.into()))?;
        let mut after = before.clone();
        for component in &mut after {
            // The agent may follow the name, and one secret may start with another.
            let names = by_agent.get(&component.agent).into_iter().flatten();
            let new = names.filter_map(|(from, to)| Some((component.name.strip_prefix(from.as_str())?, to)));
            if let Some(name) = new.min_by_key(|(rest, _)| rest.len()).map(|(rest, to)| format!("{to}{rest}"))
            {
                component.name = name.chars().take(MAX_TITLE_CHARS).collect();
            }
        }
        changed.extend((after != before).then(|| (id, json!(after).to_string())));
    }
    sqlx::query(REPLACE_ALL).bind(json!(changed).to_string()).execute(c).await.map(drop)
}

/// Adds the agent to the default names that occur twice. `is_named` tells whether the user chose the name at an index.
fn distinguish(components: &mut [Component], is_named: impl Fn(usize) -> bool) {
    let names: Vec<String> = components.iter().map(|one| normalize_name(&one.name)).collect();
    for (index, (component, name)) in components.iter_mut().zip(&names).enumerate() {
        if !is_named(index) && names.iter().filter(|other| *other == name).count() > 1 {
            component.name = default_name(&component.label);
        }
    }
}

/// Completes the components with the current names of their sources. One without a name gets the default.
pub(super) async fn read_sources(
    c: &mut MySqlConnection,
    pages: &mut [StatusPage],
) -> Result<(), sqlx::Error> {
    if pages.is_empty() {
        return Ok(());
    }
    let [hosts, modules] = [false, true].map(|is_module| {
        let keys = pages.iter().flat_map(|page| &page.components).map(Component::key);
        json_ids(keys.filter(|key| key.0 == is_module).map(|key| key.1))
    });
    let hosts: Vec<HostColumns> = sqlx::query_as(HOSTS).bind(hosts).fetch_all(&mut *c).await?;
    let modules: Vec<ModuleColumns> = sqlx::query_as(MODULES).bind(modules).fetch_all(&mut *c).await?;
    let tree: Vec<(u32, u32, u8)> = sqlx::query_as(GROUP_TREE).fetch_all(&mut *c).await?;
    let found =
        hosts.into_iter().map(Component::of_host).chain(modules.into_iter().map(Component::of_module));
    let sources: HashMap<(bool, u32), Component> = found.map(|one| (one.key(), one)).collect();
    for page in pages {
        let groups = (page.group_id.0 != 0).then(|| with_descendants(&tree, page.group_id.0));
        let is_within =
            |source: &&Component| groups.as_ref().is_none_or(|all| all.contains(&GroupId(source.group)));
        let mut defaults = HashSet::new();
        for (index, component) in page.components.iter_mut().enumerate() {
            *component = match sources.get(&component.key()).filter(is_within) {
                Some(source) if component.name.is_empty() || shows_secret(&component.name, &source.name) => {
                    defaults.insert(index);
                    source.clone()
                }
                Some(source) => Component { name: component.name.clone(), ..source.clone() },
                None => Component {
                    name: secret_names::mask(&component.name),
                    is_missing: true,
                    source: MISSING.to_owned(),
                    label: tr("(missing)").to_owned(),
                    ..component.clone()
                },
            };
        }
        distinguish(&mut page.components, |index| !defaults.contains(&index));
    }
    Ok(())
}

/// Parses `SOURCE` or `NAME=SOURCE`. A source may contain `=` too.
fn parse(line: &str, candidates: &Candidates, previous: &[Component]) -> Result<Component, StoreError> {
    let (name, source) = match line.split_once('=') {
        Some((name, source)) if candidates.find(Kind::Service, line.trim()).is_err() => {
            (parse_name("components", name, MAX_TITLE_CHARS)?, source.trim())
        }
        _ => (String::new(), line.trim()),
    };
    if source == MISSING && !name.is_empty() {
        let kept = previous.iter().find(|one| one.is_missing && one.name == name);
        return Ok(Component { name, is_missing: true, ..kept.cloned().unwrap_or_default() });
    }
    match candidates.find(Kind::Service, source).map_err(|why| invalid("components", &why))? {
        Input::Agent(one) | Input::Host(one) => {
            Ok(Component { name, agent: AgentId(one.id), ..Component::default() })
        }
        Input::Module(one) => Ok(Component { name, module: Some(ModuleId(one.id)), ..Component::default() }),
        Input::Pattern(_) => Err(invalid("components", "a component cannot be a pattern")),
    }
}

/// Replaces a page's components. Sources outside the view of the running command are not found.
pub(super) async fn replace(
    c: &mut MySqlConnection,
    page: &mut StatusPage,
    lines: &[String],
) -> Result<(), TxAbort> {
    if !(1..=MAX_COMPONENTS).contains(&lines.len()) {
        return Err(invalid(
            "components",
            &format!("choose 1 to {MAX_COMPONENTS} checks, services or hosts"),
        )
        .into());
    }
    let mut texts: Vec<&str> = lines.iter().map(|line| line.trim()).collect();
    texts.extend(lines.iter().filter_map(|line| Some(line.split_once('=')?.1.trim())));
    let candidates = Candidates::read(c, &texts).await?;
    let entered =
        lines.iter().map(|line| parse(line, &candidates, &page.components)).collect::<Result<Vec<_>, _>>()?;
    page.components.clone_from(&entered);
    read_sources(c, std::slice::from_mut(page)).await?;
    let mut names = HashSet::new();
    for ((component, entered), line) in page.components.iter().zip(&entered).zip(lines) {
        let why = if component.is_missing && !entered.is_missing {
            format!(
                "{line:?} is not in the page's group {}; choose a group that contains all components",
                page.group
            )
        } else if !names.insert(normalize_name(&parse_name("components", &component.name, MAX_TITLE_CHARS)?))
        {
            format!("two components are named {:?}; give each its own public name", component.name)
        } else {
            continue;
        };
        return Err(invalid("components", &why).into());
    }
    Ok(())
}

impl Store {
    /// Suggests components: web checks, services, other checks that are up or down, and then hosts. A search finds all
    /// modules and hosts whose name contains its text.
    #[boxed]
    pub async fn suggest_components(&self, search: &str) -> Result<Vec<Component>, StoreError> {
        let types: String = ModuleType::all()
            .filter(|(one, ..)| one.check_type().is_some() && one.kind() == ValueKind::Boolean)
            // The ports of one switch would fill the list.
            .filter(|(one, ..)| ModuleType::from_name("remote_snmp_proc") != Some(*one))
            .map(|(one, ..)| one.id().to_string())
            .collect::<Vec<_>>()
            .join(",");
        let (web, search) = (ModuleType::from_name("web_proc").map(ModuleType::id), search.to_lowercase());
        read!(self, "suggesting components", |c| {
            let query = sqlx::query_as(SUGGESTED_MODULES)
                .bind(!search.is_empty())
                .bind(&types)
                .bind(&search)
                .bind(&search);
            let query = query.bind_scope(self.scope()).bind(web).bind(&types).bind(MAX_SUGGESTIONS);
            let modules: Vec<ModuleColumns> = query.fetch_all(&mut *c).await?;
            let query =
                sqlx::query_as(SUGGESTED_HOSTS).bind(&search).bind_scope(self.scope()).bind(MAX_SUGGESTIONS);
            let hosts: Vec<HostColumns> = query.fetch_all(&mut *c).await?;
            let mut all: Vec<Component> = modules.into_iter().map(Component::of_module).collect();
            for one in &mut all {
                if let Some(address) =
                    one.name.strip_prefix("https://").or_else(|| one.name.strip_prefix("http://"))
                {
                    one.name = address.trim_end_matches('/').to_owned();
                }
            }
            distinguish(&mut all, |_| false);
            let module_count = all.len();
            all.extend(hosts.into_iter().map(Component::of_host));
            distinguish(&mut all, |index| index < module_count);
            Ok(all)
        })
    }
}
