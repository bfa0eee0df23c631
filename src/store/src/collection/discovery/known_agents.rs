//! Reads the agents of all groups with every address by which discovery can recognize them.

use super::{HostSummary, decode};
use crate::db::pool::read;
use crate::db::statements::statements;
use crate::{Store, StoreError, boxed};
use elpis_monitor::AgentId;
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;
use std::net::IpAddr;

statements! {
    AGENTS = "SELECT a.id_agent, a.name, a.address, a.id_group, a.id_parent, \
        CAST(JSON_EXTRACT(i.info, '$.addresses') AS CHAR), CAST(JSON_VALUE(o.own, '$.site') AS CHAR) FROM tagent a \
        LEFT JOIN tagent_info i ON i.id_agent=a.id_agent LEFT JOIN tagent_own o ON o.id_agent=a.id_agent ORDER BY a.id_agent";
    /// An agent has one address, so the further ones of a device are known only from the task that created its agent.
    MULTIHOMED = "SELECT id_created_agent, summary FROM tdiscovery_host WHERE id_created_agent<>0 AND gone=0 \
        AND JSON_LENGTH(summary, '$.addresses')>1";
}

/// An existing agent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownAgent {
    /// The agent's ID.
    pub id: AgentId,
    /// Its name.
    pub name: String,
    /// Its main, reported and discovered IP addresses.
    pub addresses: Vec<IpAddr>,
    pub(super) group: u32,
    /// 0 = none.
    pub(super) parent: AgentId,
}

type AgentRow = (u32, String, String, u32, u32, Option<String>, Option<String>);

/// Returns the agents of a site, where the empty name stands for the cluster's own network, and the names of all others.
pub(super) async fn load(
    c: &mut MySqlConnection,
    scanned: &str,
) -> Result<(Vec<KnownAgent>, Vec<String>), sqlx::Error> {
    let rows: Vec<AgentRow> = sqlx::query_as(AGENTS).fetch_all(&mut *c).await?;
    let groups = crate::admin::pinning::group_pins(c).await?;
    let multihomed: Vec<(u32, String)> = sqlx::query_as(MULTIHOMED).fetch_all(c).await?;
    let multihomed: HashMap<u32, String> = multihomed.into_iter().collect();
    let (mut agents, mut elsewhere) = (Vec::new(), Vec::new());
    for (id, name, address, group, parent, reported, site) in rows {
        if groups.site(site.as_deref().unwrap_or_default(), elpis_monitor::GroupId(group)) != scanned {
            elsewhere.push(name);
            continue;
        }
        let reported: Vec<String> = reported.as_deref().map(decode).transpose()?.unwrap_or_default();
        let texts = [&address, &name].into_iter().chain(&reported);
        let mut addresses: Vec<IpAddr> = texts.filter_map(|text| text.trim().parse().ok()).collect();
        if let Some(summary) = multihomed.get(&id) {
            addresses.extend(decode::<HostSummary>(summary)?.addresses);
        }
        addresses.dedup();
        agents.push(KnownAgent { id: AgentId(id), name, addresses, group, parent: AgentId(parent) });
    }
    Ok((agents, elsewhere))
}

impl Store {
    /// Returns the agents of a site, for matching them with discovered hosts; empty = those that have none.
    #[boxed]
    pub async fn known_agents(&self, site: &str) -> Result<Vec<KnownAgent>, StoreError> {
        read!(self, "reading the addresses of agents", |c| Ok(load(c, site).await?.0))
    }
}
