//! Which agents belong to which site.

use crate::admin::pinning::{AGENT_GROUP, group_pins};
use crate::db::agent_overrides;
use crate::db::command::{CommandScope, denied, json_ids};
use crate::db::pool::read;
use crate::db::schema_state::{require_migrated, until_migrated};
use crate::db::scoped::BindScope;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Scope, Store, StoreError, boxed};
use elpis_monitor::site::{CLUSTER, selected_by};
use elpis_monitor::{AgentId, AgentOverrides, GroupId};
use sqlx::mysql::MySqlConnection;
use std::collections::{BTreeSet, HashMap};

statements! {
    GROUP_SITES = "SELECT g.id_group, g.parent, g.name, COALESCE(s.site, '') FROM tgroup g \
        LEFT JOIN tgroup_site s ON s.id_group=g.id_group WHERE EXISTS (SELECT 1 FROM tgroup_site)";
    GROUP_SITE = "SELECT site FROM tgroup_site WHERE id_group=?";
    INSERT_GROUP_SITE = "INSERT INTO tgroup_site (id_group, site) VALUES (?,?)";
    DELETE_GROUP_SITE = "DELETE FROM tgroup_site WHERE id_group=?";
    /// Keeps the sites from being deleted while they are assigned.
    SHARE_SITES = "SELECT name, id_group FROM tsite LOCK IN SHARE MODE";
    OWN_SITES = "SELECT a.id_group, o.own FROM tagent_own o JOIN tagent a ON a.id_agent=o.id_agent WHERE o.own LIKE '%\"site\":%'";
    ANY_CHECK = "SELECT 1 FROM JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tagent_module m ON m.id_agent=v.id WHERE m.id_module=2 AND m.delete_pending=0 LIMIT 1";
    PLACE_NEW = "INSERT INTO tagent_own (id_agent, own) SELECT v.id, v.own FROM JSON_TABLE(?, '$[*]' COLUMNS \
        (id INT UNSIGNED PATH '$[0]', own TEXT CHARACTER SET utf8mb4 PATH '$[1]')) v";
    GROUP_SIZES = "SELECT id_group, COUNT(*) FROM tagent GROUP BY id_group";
}

/// Returns a group's own site setting.
pub(crate) async fn group_site(c: &mut MySqlConnection, group: GroupId) -> Result<String, sqlx::Error> {
    let site = sqlx::query_scalar::<_, String>(GROUP_SITE).bind(group.0).fetch_optional(c).await;
    Ok(until_migrated::<75, _>(site)?.unwrap_or_default())
}

/// Replaces a group's own site setting. An empty one removes it.
pub(crate) async fn write_group_site(
    c: &mut MySqlConnection,
    group: GroupId,
    site: &str,
) -> Result<(), TxAbort> {
    until_migrated::<75, _>(sqlx::query(DELETE_GROUP_SITE).bind(group.0).execute(&mut *c).await)?;
    if !site.is_empty() {
        require_migrated::<75, _>(sqlx::query(INSERT_GROUP_SITE).bind(group.0).bind(site).execute(c).await)?;
    }
    Ok(())
}

/// Fails unless these settings select sites that exist and that the running command may assign.
pub(crate) async fn require_assignable(c: &mut MySqlConnection, settings: &[&str]) -> Result<(), TxAbort> {
    let names: BTreeSet<&str> =
        settings.iter().map(|one| selected_by(one)).filter(|one| !one.is_empty()).collect();
    if names.is_empty() {
        return Ok(());
    }
    let (sites, scope) = (site_groups(c).await?, CommandScope::current());
    for name in names {
        let missing =
            || StoreError::field("site", format!("there is no site {name}; `elpis site list` shows them"));
        scope.require(*sites.get(name).ok_or_else(missing)?, missing)?;
    }
    Ok(())
}

/// Returns the group of each site, which is 0 if it has none, and keeps the sites from being deleted.
pub(crate) async fn site_groups(c: &mut MySqlConnection) -> Result<HashMap<String, u32>, TxAbort> {
    let sites: Vec<(String, u32)> =
        require_migrated::<75, _>(sqlx::query_as(SHARE_SITES).fetch_all(c).await)?;
    Ok(sites.into_iter().collect())
}

/// Returns the setting that puts an agent of a group into a site, where the empty name stands for none.
pub(crate) async fn setting_in_group<'a>(
    c: &mut MySqlConnection,
    group: GroupId,
    site: &'a str,
) -> Result<&'a str, sqlx::Error> {
    let is_inherited = group_pins(c).await?.site("", group) == site;
    Ok(match site {
        _ if is_inherited => "",
        "" => CLUSTER,
        site => site,
    })
}

/// Gives their own site settings to agents that the running transaction has created.
pub(crate) async fn place_new(
    c: &mut MySqlConnection,
    agents: &[(AgentId, &str)],
) -> Result<(), sqlx::Error> {
    let row = |(agent, site): &(AgentId, &str)| {
        let own = AgentOverrides { site: (*site).to_owned(), ..AgentOverrides::default() };
        serde_json::json!([agent.0, crate::db::json::encode(&own)])
    };
    if !agents.is_empty() {
        sqlx::query(PLACE_NEW)
            .bind(serde_json::Value::from_iter(agents.iter().map(row)).to_string())
            .execute(c)
            .await?;
    }
    Ok(())
}

/// An agent's own site setting and its group.
pub(crate) type Placement = (String, GroupId);

/// Fails unless the running command may move these agents from the first placement to the second.
pub(crate) async fn require_movable(
    c: &mut MySqlConnection,
    moves: &[(AgentId, Placement, Placement)],
) -> Result<(), TxAbort> {
    if moves.is_empty() {
        return Ok(());
    }
    let (groups, mut entered, mut moved) = (group_pins(c).await?, Vec::new(), Vec::new());
    for (agent, from, to) in moves {
        let [before, after] = [from, to].map(|(own, group)| groups.site(own, *group));
        // Clearing the setting selects the group's site.
        entered.extend((from.0 != to.0 && (before != after || !to.0.is_empty())).then_some(after));
        moved.extend((before != after).then_some(agent.0));
    }
    require_assignable(c, &entered).await?;
    require_checks_movable(c, &moved).await
}

/// Fails unless the running command may move these agents' checks to another site, whose pollers would get their secrets.
pub(crate) async fn require_checks_movable(c: &mut MySqlConnection, agents: &[u32]) -> Result<(), TxAbort> {
    if agents.is_empty() || CommandScope::current().is_unrestricted() {
        return Ok(());
    }
    match sqlx::query(ANY_CHECK).bind(json_ids(agents.iter().copied())).fetch_optional(c).await? {
        None => Ok(()),
        Some(_) => Err(denied("this would move existing checks, and their secrets, to another site").into()),
    }
}

/// Returns the site of each agent, given with its group; empty = none.
pub(crate) async fn sites_of(
    c: &mut MySqlConnection,
    agents: &[(AgentId, GroupId)],
) -> Result<Vec<String>, StoreError> {
    let ids = json_ids(agents.iter().map(|(agent, _)| agent.0));
    let (overrides, groups) = (agent_overrides::load_by_ids(c, &ids).await?, group_pins(c).await?);
    let own = |agent: &AgentId| overrides.get(agent).map_or("", |own| own.site.as_str());
    Ok(agents.iter().map(|(agent, group)| groups.site(own(agent), *group).to_owned()).collect())
}

/// Returns the number of agents in a scope that each site has.
pub(super) async fn count_agents(
    c: &mut MySqlConnection,
    scope: &Scope,
) -> Result<HashMap<String, u64>, sqlx::Error> {
    let own: Vec<(u32, String)> = sqlx::query_as(OWN_SITES).fetch_all(&mut *c).await?;
    let sizes: Vec<(u32, i64)> = sqlx::query_as(GROUP_SIZES).fetch_all(&mut *c).await?;
    let (groups, mut counts) = (group_pins(c).await?, HashMap::<String, i64>::new());
    let mut add = |own: &str, group: u32, agents: i64| {
        if scope.contains(group) {
            *counts.entry(groups.site(own, GroupId(group)).to_owned()).or_default() += agents;
        }
    };
    sizes.into_iter().for_each(|(group, agents)| add("", group, agents));
    for (group, json) in own {
        // As everywhere else, overrides that cannot be parsed count as empty.
        add(&serde_json::from_str::<AgentOverrides>(&json).unwrap_or_default().site, group, 1);
        add("", group, -1);
    }
    let used = counts.into_iter().filter(|(site, agents)| !site.is_empty() && *agents > 0);
    Ok(used.map(|(site, agents)| (site, agents.unsigned_abs())).collect())
}

impl Store {
    /// Returns the number of agents in the scope that each site has, unless it has none.
    #[boxed]
    pub async fn site_agent_counts(&self) -> Result<HashMap<String, u64>, StoreError> {
        read!(self, "counting the agents of sites", |c| Ok(count_agents(c, self.scope()).await?))
    }

    /// Returns the site of each of these agents, which the caller has read, given with its group; empty = none.
    #[boxed]
    pub async fn sites_of_agents(&self, agents: &[(AgentId, GroupId)]) -> Result<Vec<String>, StoreError> {
        read!(self, "reading the sites of agents", |c| sites_of(c, agents).await)
    }

    /// Returns the site of a group's agents, unless they have their own; empty = none.
    #[boxed]
    pub async fn group_site(&self, group: GroupId) -> Result<String, StoreError> {
        read!(self, "reading the site of a group", |c| Ok(group_pins(c).await?.site("", group).to_owned()))
    }

    /// Returns the site whose pollers run an agent's checks; empty = none.
    #[boxed]
    pub async fn agent_site(&self, agent: AgentId) -> Result<String, StoreError> {
        read!(self, "reading the site of an agent", |c| {
            let query = sqlx::query_scalar(AGENT_GROUP).bind(agent.0).bind_scope(self.scope());
            let group: Option<u32> = query.fetch_optional(&mut *c).await?;
            let group = group.ok_or_else(|| StoreError::NotFound(format!("agent {agent}")))?;
            Ok(sites_of(c, &[(agent, GroupId(group))]).await?.pop().unwrap_or_default())
        })
    }
}
