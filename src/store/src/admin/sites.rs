//! Sites and their pollers. A group's site is a row of `tgroup_site`, and an agent's own is part of its overrides. Both
//! refer to the site by its name, which never changes.

pub(crate) mod assignment;
mod commands;
mod health;
mod pollers;

pub use commands::{DeleteSite, SITE_SETTINGS, SaveSite, SiteOrigin};
pub use health::SiteHealth;
pub use pollers::{EnrollPoller, IssueSiteToken, Poller, PollerReport, PollerStatus, RevokePoller};

use crate::DbRole::{Console, Data, Worker};
use crate::db::entity::{Cascade, Entity};
use crate::db::pool::read;
use crate::db::schema_state::until_migrated;
use crate::db::scoped::scoped_reads;
use crate::db::statements::{by_role, statements};
use crate::db::transaction::TxAbort;
use crate::{ScopedStore, Store, StoreError, boxed};
use elpis_monitor::self_monitoring::{AGENT_NAME, poller_reachability_module, site_module};
use elpis_monitor::{AgentId, GroupId, Status};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

statements! {
    SITES = "SELECT s.id, s.name, s.id_group, COALESCE(g.name, ''), s.description, s.created_at FROM tsite s \
        LEFT JOIN tgroup g ON g.id_group=s.id_group ORDER BY s.name";
    FINDINGS = "SELECT m.name, s.known_status, s.last_error FROM tagent a STRAIGHT_JOIN tagent_module m ON m.id_agent=a.id_agent \
        STRAIGHT_JOIN tmodule_state s ON s.id_agent_module=m.id_agent_module WHERE a.name=? AND m.delete_pending=0 AND m.disabled=0 \
        AND s.known_status IN (1, 2) AND (m.name LIKE 'Site %' OR m.name LIKE 'Poller %')";
    DISOWN = "UPDATE tsite SET id_group=0 WHERE id_group=?";
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[
        ("tsite", &[(Data, "S"), (Worker, "S"), (Console, "SIUD")]),
        ("tgroup_site", &[(Data, "S"), (Worker, "S"), (Console, "SID")]),
        ("tpoller", &[(Worker, "S"), (Console, "SIUD")]),
    ],
    statements: by_role! {
        Data: assignment::GROUP_SITES, assignment::SHARE_SITES, assignment::PLACE_NEW;
        Worker: SITES, assignment::GROUP_SITES, assignment::OWN_SITES, assignment::GROUP_SIZES, assignment::PLACE_NEW,
            pollers::POLLERS;
        Console: STATEMENTS, assignment::STATEMENTS, commands::STATEMENTS, pollers::STATEMENTS;
    },
    cascade: Some(|c, change| Box::pin(follow(c, change))),
    ..Entity::EMPTY
};

async fn follow(c: &mut MySqlConnection, change: Cascade<'_>) -> Result<(), TxAbort> {
    if let Cascade::GroupDeleted(group) = change {
        until_migrated::<75, _>(sqlx::query(DISOWN).bind(group.0).execute(&mut *c).await)?;
        assignment::write_group_site(c, group, "").await?;
    }
    Ok(())
}

/// The settings of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Site {
    /// ID; 0 = not stored yet.
    pub id: u32,
    /// Unique name.
    pub name: String,
    /// The name of the group whose users may see and assign the site; empty = none.
    pub group: String,
    /// Free text.
    pub description: String,
}

/// A site with its pollers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteRow {
    /// The settings.
    pub site: Site,
    /// The ID of its group; 0 = none.
    pub group: GroupId,
    /// When it was added, in Unix seconds.
    pub created_at: i64,
    /// Its pollers, sorted by name.
    pub pollers: Vec<Poller>,
    /// The note of its module, while that is a warning. Only [`Store::sites_with_findings`] reads it.
    pub warning: Option<String>,
}

/// Reads all sites, sorted by name.
pub(crate) async fn read_all(c: &mut MySqlConnection) -> Result<Vec<SiteRow>, sqlx::Error> {
    let rows: Vec<(u32, String, u32, String, String, i64)> =
        until_migrated::<75, _>(sqlx::query_as(SITES).fetch_all(&mut *c).await)?;
    let mut pollers = if rows.is_empty() { HashMap::new() } else { pollers::by_site(c).await? };
    let row = |(id, name, group_id, group, description, created_at)| SiteRow {
        site: Site { id, name, group, description },
        group: GroupId(group_id),
        created_at,
        pollers: pollers.remove(&id).unwrap_or_default(),
        warning: None,
    };
    Ok(rows.into_iter().map(row).collect())
}

/// Returns the site with this name.
///
/// # Errors
/// If there is none.
pub fn find_site<'a>(rows: &'a [SiteRow], name: &str) -> Result<&'a SiteRow, StoreError> {
    let found = rows.iter().find(|row| row.site.name.eq_ignore_ascii_case(name.trim()));
    found.ok_or_else(|| StoreError::NotFound(format!("site {name:?}; `elpis site list` shows them")))
}

impl Store {
    /// Returns the sites of the groups in the scope, sorted by name.
    #[boxed]
    pub async fn sites(&self) -> Result<Vec<SiteRow>, StoreError> {
        let mut rows: Vec<SiteRow> = read!(self, "reading the sites", |c| Ok(read_all(c).await?))?;
        rows.retain(|row| self.scope().contains(row.group.0));
        Ok(rows)
    }

    /// Like [`Store::sites`], with the faults that only self-monitoring can detect.
    #[boxed]
    pub async fn sites_with_findings(&self) -> Result<Vec<SiteRow>, StoreError> {
        let mut rows = self.sites().await?;
        if rows.is_empty() {
            return Ok(rows);
        }
        let found: Vec<(String, u8, String)> = read!(self, "reading the problems of sites", |c| {
            Ok(sqlx::query_as(FINDINGS).bind(AGENT_NAME).fetch_all(c).await?)
        })?;
        let mut found: HashMap<_, _> = found
            .into_iter()
            .map(|(module, status, note)| (module, (Status::from_number(status), note)))
            .collect();
        for SiteRow { site, pollers, warning, .. } in &mut rows {
            let finding = found.remove(&site_module(&site.name));
            *warning = finding.and_then(|(status, note)| (status == Some(Status::Warning)).then_some(note));
            for poller in pollers {
                poller.has_unreachable_targets =
                    found.contains_key(&poller_reachability_module(&poller.name, &site.name));
            }
        }
        Ok(rows)
    }
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        sites() -> Result<Vec<SiteRow>, StoreError>;
        sites_with_findings() -> Result<Vec<SiteRow>, StoreError>;
        site_agent_counts() -> Result<HashMap<String, u64>, StoreError>;
        sites_of_agents(agents: &[(AgentId, GroupId)]) -> Result<Vec<String>, StoreError>;
        group_site(group: GroupId) -> Result<String, StoreError>;
        agent_site(agent: AgentId) -> Result<String, StoreError>;
    }
}
