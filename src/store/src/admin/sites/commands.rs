//! Commands that add, change and delete sites.

use super::{Site, SiteRow, assignment, find_site, read_all};
use crate::admin::groups::{self, COUNT_MEMBERS};
use crate::db::command::lookup;
use crate::db::entity::Cascade;
use crate::db::named_object::Audited;
use crate::db::schema_state::require_migrated;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, SaveMode, Scope, StoreError};
use async_trait::async_trait;
use elpis_monitor::setting::{FieldType, Setting, apply_changes, parse_line};
use elpis_monitor::site::parse_name;
use elpis_monitor::{GroupId, SettingValues};
use sqlx::mysql::MySqlConnection;

const MAX_SITES: usize = 1_000;

statements! {
    LOCK_SITES = "SELECT id FROM tsite FOR UPDATE";
    INSERT_SITE = "INSERT INTO tsite (name, created_at) VALUES (?,?)";
    UPDATE_SITE = "UPDATE tsite SET id_group=?, description=? WHERE id=?";
    DELETE_SITE = "DELETE FROM tsite WHERE id=?";
    DELETE_POLLERS = "DELETE FROM tpoller WHERE id_site=?";
    UNASSIGN_GROUPS = "DELETE FROM tgroup_site WHERE site=?";
}

/// Settings of sites.
pub static SITE_SETTINGS: &[Setting<Site>] = &[
    Setting {
        name: "group",
        label: "Group",
        help: "The group whose users see the site and may assign it, and which gets its new agents; empty = none",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |site| site.group.clone(),
        set: |site, input| parse_line(input, 100).map(|group| site.group = group),
    },
    Setting {
        name: "description",
        label: "Description",
        help: "Where the site is, and whom to contact there",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |site| site.description.clone(),
        set: |site, input| parse_line(input, 255).map(|description| site.description = description),
    },
];

impl Audited for Site {
    const KIND: &'static str = "site";

    fn identity(&self) -> (u32, &str) {
        (self.id, &self.name)
    }

    fn settings(&self) -> Vec<(&'static str, String)> {
        SITE_SETTINGS.iter().map(|setting| (setting.name, (setting.get)(self))).collect()
    }
}

/// Locks and reads all sites.
pub(super) async fn lock(c: &mut MySqlConnection) -> Result<Vec<SiteRow>, TxAbort> {
    require_migrated::<75, _>(sqlx::query(LOCK_SITES).fetch_all(&mut *c).await)?;
    Ok(read_all(c).await?)
}

/// Who defines a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteOrigin {
    /// An operator. A new site's group also gets it as its own site, if that moves no agent.
    Operator,
    /// A configuration file. Its groups refer to its sites, so the group is created if it does not exist yet.
    File,
}

/// Adds or changes a site. Settings that are not given keep their values.
#[derive(Clone, Debug)]
pub struct SaveSite {
    /// The site's name.
    pub name: String,
    /// The settings to change.
    pub values: SettingValues,
    /// Whether the site may or must exist.
    pub mode: SaveMode,
    /// Who defines it.
    pub origin: SiteOrigin,
}

impl SaveSite {
    /// Sets the site's group to its stored name, and returns its ID.
    async fn resolve_group(
        &self,
        c: &mut MySqlConnection,
        site: &mut Site,
        now: i64,
    ) -> Result<Applied<GroupId>, TxAbort> {
        if site.group.is_empty() {
            return Ok(Applied { output: GroupId(0), affected: Vec::new() });
        }
        let all = lookup::groups(c).await?;
        match lookup::find_group(&all, &site.group) {
            Ok(id) => {
                site.group =
                    all.into_iter().find(|(one, _)| *one == id.0).map(|(_, name)| name).unwrap_or_default();
                Ok(Applied { output: id, affected: Vec::new() })
            }
            Err(_) if self.origin == SiteOrigin::File => groups::add_missing(c, &site.group, now).await,
            Err(_) => {
                let text = format!("there is no group {:?}; `elpis group list` shows them", site.group);
                Err(StoreError::field("group", text).into())
            }
        }
    }
}

/// Makes a site that of a group which is empty and has none.
async fn adopt(
    c: &mut MySqlConnection,
    group: GroupId,
    site: &str,
    now: i64,
) -> Result<Option<AuditChange>, TxAbort> {
    let members: (i64, i64) =
        sqlx::query_as(COUNT_MEMBERS).bind(group.0).bind(group.0).fetch_one(&mut *c).await?;
    // Agents join the default group without anybody's choice.
    if members != (0, 0)
        || group == lookup::DEFAULT_GROUP
        || !assignment::group_site(c, group).await?.is_empty()
    {
        return Ok(None);
    }
    groups::update_group(c, group, &[("site".to_owned(), site.to_owned())].into(), now).await
}

#[async_trait]
impl Command for SaveSite {
    type Output = ();
    const DESCRIPTION: &'static str = "saving a site";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let rows = lock(c).await?;
        let before = match (find_site(&rows, &self.name), self.mode) {
            (Ok(row), SaveMode::Add) => {
                return Err(
                    StoreError::taken("name", format!("a site {} already exists", row.site.name)).into()
                );
            }
            (Ok(row), _) => Some(&row.site),
            (Err(missing), SaveMode::Change) => return Err(missing.into()),
            (Err(_), _) if rows.len() >= MAX_SITES => {
                return Err(StoreError::invalid(format!(
                    "at most {MAX_SITES} sites can be stored; delete one first"
                ))
                .into());
            }
            (Err(_), _) => None,
        };
        let name = parse_name(&self.name).map_err(|why| StoreError::field("name", why))?;
        let mut site = before.cloned().unwrap_or_else(|| Site { name, ..Site::default() });
        apply_changes(SITE_SETTINGS, &mut site, &self.values).map_err(StoreError::Invalid)?;
        let Applied { output: group, affected: of_group } = self.resolve_group(c, &mut site, now).await?;
        if before.is_none() {
            let inserted = sqlx::query(INSERT_SITE).bind(&site.name).bind(now).execute(&mut *c).await?;
            site.id = u32::try_from(inserted.last_insert_id()).unwrap_or(0);
        }
        sqlx::query(UPDATE_SITE).bind(group.0).bind(&site.description).bind(site.id).execute(&mut *c).await?;
        let change =
            before.map_or_else(|| Some(site.audit(AuditAction::Added)), |before| before.audit_change(&site));
        let mut affected = Vec::from_iter(change.into_iter().chain(of_group));
        if before.is_none() && group.0 != 0 && self.origin == SiteOrigin::Operator {
            affected.extend(Box::pin(adopt(c, group, &site.name, now)).await?);
        }
        Ok(Applied { output: (), affected })
    }
}

/// Deletes a site that has no agents, and revokes its pollers.
#[derive(Clone, Debug)]
pub struct DeleteSite(pub String);

#[async_trait]
impl Command for DeleteSite {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a site";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let rows = lock(c).await?;
        let site = &find_site(&rows, &self.0)?.site;
        if let Some(agents) = assignment::count_agents(c, &Scope::All).await?.get(&site.name) {
            return Err(StoreError::Conflict(format!(
                "site {} was not deleted: it is not empty (agents: {agents}); delete them, or give them another site",
                site.name
            ))
            .into());
        }
        Cascade::SiteDeleted(&site.name).run(c).await?;
        sqlx::query(UNASSIGN_GROUPS).bind(&site.name).execute(&mut *c).await?;
        for sql in [DELETE_POLLERS, DELETE_SITE] {
            sqlx::query(sql).bind(site.id).execute(&mut *c).await?;
        }
        Ok(Applied::single((), site.audit(AuditAction::Deleted)))
    }
}
