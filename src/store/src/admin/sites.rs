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
use elpis_monitor::{AgentId, GroupId};
use sqlx::mysql::MySqlConnection;
use std::collections::HashMap;

statements! {
    SITES = "SELECT s.id, s.name, s.id_group, COALESCE(g.name, ''), s.description, s.created_at FROM tsite s \
        LEFT JOIN tgroup g ON g.id_group=s.id_group ORDER BY s.name";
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
}

impl ScopedStore {
    scoped_reads! {
        Store, |store| store;
        sites() -> Result<Vec<SiteRow>, StoreError>;
        site_agent_counts() -> Result<HashMap<String, u64>, StoreError>;
        sites_of_agents(agents: &[(AgentId, GroupId)]) -> Result<Vec<String>, StoreError>;
        group_site(group: GroupId) -> Result<String, StoreError>;
        agent_site(agent: AgentId) -> Result<String, StoreError>;
    }
}
