//! Pins, which limit the checks of an agent or a group to a set of nodes. A group's pin is a row of `tgroup_pin`, and an
//! agent's own pin is part of its overrides.

pub use crate::db::command::scope::ClusterNodes;

use crate::DbRole::{Console, Data};
use crate::admin::settings::split_node_names;
use crate::admin::sites::assignment::{GROUP_SITES, require_checks_movable};
use crate::db::agent_overrides;
use crate::db::changes::write::record_change;
use crate::db::command::{CommandScope, json_ids};
use crate::db::entity::Entity;
use crate::db::pool::{read, run};
use crate::db::schema_state::until_migrated;
use crate::db::scoped::{BindScope, in_scope, scoped_reads};
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::{LoadedAgent, ScopedStore, Store, StoreError, boxed};
use elpis_monitor::pinning::{GroupPin, GroupPins};
use elpis_monitor::{Agent, AgentId, AgentOverrides, GroupId};
use sqlx::mysql::MySqlConnection;

const UPDATE_IN_PROGRESS: &str = "checks cannot be pinned while the cluster is being updated; try again when all nodes run the new version";
/// Follows the stored nodes of a group if its pin has a fallback. No node can have this name, so version 0.3.0 keeps the pin
/// strict.
const ANY_NODE: &str = "*";

statements! {
    HIERARCHY = "SELECT g.id_group, g.parent, g.name, COALESCE(p.nodes, '') FROM tgroup g \
        LEFT JOIN tgroup_pin p ON p.id_group=g.id_group WHERE EXISTS (SELECT 1 FROM tgroup_pin)";
    GROUP_NODES = "SELECT nodes FROM tgroup_pin WHERE id_group=?";
    INSERT_PIN = "INSERT INTO tgroup_pin (id_group, nodes) VALUES (?,?)";
    DELETE_PIN = "DELETE FROM tgroup_pin WHERE id_group=?";
    AGENTS_OF_GROUPS = "SELECT a.id_agent, a.name, a.id_group FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        JOIN tagent a ON a.id_group=v.id";
    AGENT_GROUP = concat!("SELECT id_group FROM tagent WHERE id_agent=? AND ", in_scope!("id_group"));
    PINNED_AGENTS = concat!("SELECT a.name, o.own FROM tagent_own o JOIN tagent a ON a.id_agent=o.id_agent \
        WHERE o.own LIKE '%pinned_nodes%' AND ", in_scope!("a.id_group"), " ORDER BY a.name LIMIT 100000");
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tgroup_pin", &[(Data, "S"), (Console, "SID")])],
    statements: by_role! {
        Data: HIERARCHY;
        Console: STATEMENTS;
    },
    ..Entity::EMPTY
};

impl ClusterNodes {
    /// Checks the nodes that a change adds to a pin. The others may have left the cluster since they were added.
    fn validate(&self, before: &[String], after: &[String]) -> Result<(), String> {
        let added: Vec<&String> = after.iter().filter(|name| !before.contains(name)).collect();
        if !added.is_empty() && !self.supports_pins {
            return Err(UPDATE_IN_PROGRESS.to_owned());
        }
        match added.into_iter().find(|name| !self.names.contains(name)) {
            None => Ok(()),
            Some(name) => Err(format!("the cluster has no node {name:?}; use {}", self.names.join(", "))),
        }
    }
}

/// A set of nodes to which checks are limited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pin {
    /// The names of the nodes.
    pub nodes: Vec<String>,
    /// Whether other nodes run the checks that the pinned nodes cannot.
    pub has_fallback: bool,
    /// Where the pin is set.
    pub origin: PinOrigin,
}

/// The agent or group on which a pin is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PinOrigin {
    /// The agent with this name, or the agent in question if the name is empty.
    Agent(String),
    /// The group with this name.
    Group(String),
    /// An ancestor group that the caller may not see.
    HiddenGroup,
}

/// Returns the nodes of a group's stored pin, and whether it has a fallback.
fn parse_stored(text: &str) -> (Vec<String>, bool) {
    let (any, nodes): (Vec<_>, Vec<_>) =
        split_node_names(text).into_iter().partition(|name| name == ANY_NODE);
    let has_fallback = !any.is_empty() && !nodes.is_empty();
    (nodes, has_fallback)
}

fn agent_pin(overrides: AgentOverrides, name: String) -> Pin {
    Pin {
        nodes: overrides.pinned_nodes,
        has_fallback: overrides.has_pin_fallback,
        origin: PinOrigin::Agent(name),
    }
}

/// Reads the group hierarchy with its pins and sites. It is empty if no group has either.
pub(crate) async fn group_pins(c: &mut MySqlConnection) -> Result<GroupPins, sqlx::Error> {
    type Rows = Vec<(u32, u32, String, String)>;
    let pins: Rows = sqlx::query_as(HIERARCHY).fetch_all(&mut *c).await?;
    let sites: Rows = until_migrated::<75, _>(sqlx::query_as(GROUP_SITES).fetch_all(c).await)?;
    let group = |id, parent, name, nodes: &str| {
        let (nodes, has_fallback) = parse_stored(nodes);
        GroupPin { id: GroupId(id), parent: GroupId(parent), name, nodes, has_fallback, site: String::new() }
    };
    let pins =
        pins.into_iter().map(|(id, parent, name, nodes)| (GroupId(id), group(id, parent, name, &nodes)));
    let mut all = GroupPins(pins.collect());
    for (id, parent, name, site) in sites {
        all.0.entry(GroupId(id)).or_insert_with(|| group(id, parent, name, "")).site = site;
    }
    Ok(all)
}

/// Returns the nodes of a group's own pin, and whether it has a fallback.
pub(crate) async fn group_pin(
    c: &mut MySqlConnection,
    group: GroupId,
) -> Result<(Vec<String>, bool), sqlx::Error> {
    let nodes: Option<String> = sqlx::query_scalar(GROUP_NODES).bind(group.0).fetch_optional(c).await?;
    Ok(parse_stored(&nodes.unwrap_or_default()))
}

/// Sets the site of each agent, or else its effective pin if it has checks.
pub(crate) async fn load_for_agents(
    c: &mut MySqlConnection,
    agents: &mut [LoadedAgent],
) -> Result<(), sqlx::Error> {
    let has_checks = |loaded: &LoadedAgent| loaded.modules.iter().any(|(module, _)| module.is_polled());
    let groups = group_pins(c).await?;
    for loaded in agents {
        let own = (loaded.overrides.pinned_nodes.as_slice(), loaded.overrides.has_pin_fallback);
        let (nodes, has_fallback) = groups.effective(own, loaded.agent.group);
        match groups.site(&loaded.overrides.site, loaded.agent.group) {
            "" if has_checks(loaded) => {
                (loaded.pinned_nodes, loaded.has_pin_fallback) = (nodes.to_vec(), has_fallback);
            }
            site => loaded.site = site.to_owned(),
        }
    }
    Ok(())
}

/// Fails if the running command may not change the pin of `subject` from `before` to `after`.
pub(crate) fn validate_change(subject: &str, before: &[String], after: &[String]) -> Result<(), StoreError> {
    let Some(cluster) = CommandScope::current().cluster else { return Ok(()) };
    cluster.validate(before, after).map_err(|why| {
        StoreError::invalid_in(subject, elpis_monitor::setting::Invalid::field("pinned_nodes", why))
    })
}

/// Replaces a group's own pin. An empty list removes it.
pub(crate) async fn write_group_pin(
    c: &mut MySqlConnection,
    group: GroupId,
    nodes: &[String],
    has_fallback: bool,
) -> Result<(), TxAbort> {
    sqlx::query(DELETE_PIN).bind(group.0).execute(&mut *c).await?;
    if nodes.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = nodes.iter().map(String::as_str).chain(has_fallback.then_some(ANY_NODE)).collect();
    sqlx::query(INSERT_PIN).bind(group.0).bind(names.join(",")).execute(c).await?;
    Ok(())
}

/// Makes the data servers reload the agents of every group whose effective pin or site differs from that in `before`.
pub(crate) async fn record_affected_agents(
    c: &mut MySqlConnection,
    before: &GroupPins,
) -> Result<(), TxAbort> {
    let after = group_pins(c).await?;
    let groups = before.0.keys().chain(after.0.keys());
    let has_new_site = |group: GroupId| before.site("", group) != after.site("", group);
    let changed = groups.filter(|id| before.inherited(**id) != after.inherited(**id) || has_new_site(**id));
    let changed = json_ids(changed.map(|id| id.0));
    let rows: Vec<(u32, String, u32)> =
        sqlx::query_as(AGENTS_OF_GROUPS).bind(changed).fetch_all(&mut *c).await?;
    let moved = rows.iter().filter(|(.., group)| has_new_site(GroupId(*group))).map(|(id, ..)| *id);
    require_checks_movable(c, &Vec::from_iter(moved)).await?;
    let agents: Vec<Agent> =
        rows.into_iter().map(|(id, name, _)| Agent { id: AgentId(id), name, ..Agent::default() }).collect();
    Ok(record_change(c, agents.iter()).await?)
}

impl Store {
    /// Returns the pin that applies to an agent, or `None` if any node may run its checks, or its site does.
    #[boxed]
    pub async fn effective_pin(&self, agent: AgentId) -> Result<Option<Pin>, StoreError> {
        let (mut conn, ids) = (self.acquire().await?, format!("[{agent}]"));
        let (group, mut overrides, groups) = run!(conn, "reading pins", |c| {
            let query = sqlx::query_scalar(AGENT_GROUP).bind(agent.0).bind_scope(self.scope());
            let group: Option<u32> = query.fetch_optional(&mut *c).await?;
            Ok((group, agent_overrides::load_by_ids(c, &ids).await?, group_pins(c).await?))
        })?;
        let group = GroupId(group.ok_or_else(|| StoreError::NotFound(format!("agent {agent}")))?);
        let overrides = overrides.remove(&agent).unwrap_or_default();
        if !groups.site(&overrides.site, group).is_empty() {
            return Ok(None);
        }
        let own = agent_pin(overrides, String::new());
        if !own.nodes.is_empty() {
            return Ok(Some(own));
        }
        Ok(groups.nearest(group).map(|group| self.to_pin(group)))
    }

    /// Returns the pins that are set on groups, followed by those on agents, each sorted by name.
    #[boxed]
    pub async fn pins(&self) -> Result<Vec<Pin>, StoreError> {
        let (groups, agents) = read!(self, "reading pins", |c| {
            let query = sqlx::query_as(PINNED_AGENTS).bind_scope(self.scope());
            let agents: Vec<(String, String)> = query.fetch_all(&mut *c).await?;
            Ok((group_pins(c).await?, agents))
        })?;
        let mut groups: Vec<&GroupPin> =
            groups.0.values().filter(|one| self.scope().contains(one.id.0)).collect();
        groups.sort_by(|a, b| a.name.cmp(&b.name));
        let agents = agents.into_iter().map(|(name, json)| {
            // As everywhere else, overrides that cannot be parsed count as empty.
            agent_pin(serde_json::from_str(&json).unwrap_or_default(), name)
        });
        let pins = groups.into_iter().map(|group| self.to_pin(group)).chain(agents);
        Ok(pins.filter(|pin| !pin.nodes.is_empty()).collect())
    }

    fn to_pin(&self, group: &GroupPin) -> Pin {
        let origin = match self.scope().contains(group.id.0) {
            true => PinOrigin::Group(group.name.clone()),
            false => PinOrigin::HiddenGroup,
        };
        Pin { nodes: group.nodes.clone(), has_fallback: group.has_fallback, origin }
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        effective_pin(agent: AgentId) -> Result<Option<Pin>, StoreError>;
        pins() -> Result<Vec<Pin>, StoreError>;
    }
}
