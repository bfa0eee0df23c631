//! Commands that change discovery tasks, and request or cancel their scans.
//!
//! A task's ranges are not confined to any group, so saving and deleting one needs the permission in all groups. The other
//! commands need it only in the task's group.

use super::tasks::{self, audit};
use super::{HostState, TASK_SETTINGS, Task, TaskSettings, hosts};
use crate::admin::credentials::{self, SaveCredential};
use crate::admin::pinning::group_pins;
use crate::admin::sites::assignment::require_assignable;
use crate::db::audit::values;
use crate::db::command::{CommandScope, DEFAULT_GROUP, denied, json_ids, writable_group};
use crate::db::named_object::{explain_duplicate, invalid};
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Applied, AuditAction, AuditChange, Command, GroupTargets, Scope, StoreError};
use async_trait::async_trait;
use elpis_monitor::setting::{Invalid, apply_changes};
use elpis_monitor::{GroupId, SettingValues};
use sqlx::mysql::MySqlConnection;

const MAX_TASKS: i64 = 200;

statements! {
    COUNT = "SELECT COUNT(*) FROM tdiscovery_task";
    INSERT = "INSERT INTO tdiscovery_task (name, id_group, settings, address_count, scan_interval, next_scan, cluster) \
        VALUES (?,?,?,?,?,?,?)";
    UPDATE = "UPDATE tdiscovery_task SET name=?, id_group=?, settings=?, address_count=?, scan_interval=?, next_scan=? \
        WHERE id_task=?";
    DELETE = "DELETE FROM tdiscovery_task WHERE id_task=?";
    DELETE_HOSTS = "DELETE FROM tdiscovery_host WHERE id_task=?";
    CANCEL = "UPDATE tdiscovery_task SET state='cancelled', finished=?, next_scan=IF(scan_interval=0, 0, ?+scan_interval) \
        WHERE id_task=?";
    SET_IGNORED = "UPDATE JSON_TABLE(?, '$[*]' COLUMNS (id INT UNSIGNED PATH '$')) v \
        STRAIGHT_JOIN tdiscovery_host h ON h.id_host=v.id SET h.ignored=?";
    NAMES_IN_GROUP = "SELECT CONCAT('discovery task ', name) FROM tdiscovery_task WHERE id_group=? ORDER BY name LIMIT 20";
    RESUME = "UPDATE tdiscovery_task SET cluster=?, state=IF(state IN ('queued','running'), 'cancelled', state) WHERE cluster<>?";
}

/// Adds or changes a task. Changing a task restarts its scan, if one is in progress.
#[derive(Clone, Debug)]
pub struct SaveTask {
    /// The name of the task to change; `None` = add one.
    pub task: Option<String>,
    /// The settings to change, named as in [`TASK_SETTINGS`].
    pub values: SettingValues,
    /// A credential to add in the same transaction, which the settings may name.
    pub credential: Option<SaveCredential>,
    /// Whether to request a scan too.
    pub start_scan: bool,
    /// Validates the settings that only the scanner can interpret, and returns the number of addresses.
    pub count_addresses: fn(&TaskSettings) -> Result<u32, Invalid>,
    /// This cluster's UUID.
    pub cluster: String,
}

/// Fails unless the task's credentials exist and suit SNMP, and prevents their deletion until the transaction ends.
async fn verify_credentials(c: &mut MySqlConnection, settings: &TaskSettings) -> Result<(), TxAbort> {
    let stored = credentials::lock_shared(c, &settings.credentials()).await?;
    for access in &settings.snmp {
        for name in access.credentials() {
            let why = match stored.get(name) {
                None => format!("there is no credential {name}; `elpis credential add` adds one"),
                Some(one) if one.is_private_key() => format!("the credential {name} holds a private key"),
                Some(one) if access.is_v3() && *name == access.credential && one.user.is_empty() => {
                    format!("the credential {name} has no user name, which SNMPv3 needs")
                }
                Some(_) => continue,
            };
            return Err(invalid("snmp_credentials", &why).into());
        }
    }
    Ok(())
}

async fn resolve_group(c: &mut MySqlConnection, name: &str) -> Result<GroupId, TxAbort> {
    if name.is_empty() {
        return Ok(DEFAULT_GROUP);
    }
    writable_group(c, name).await.map_err(|abort| match abort {
        TxAbort::Error(error) if error.is_not_found() => invalid("group", &error.to_string()).into(),
        other => other,
    })
}

impl SaveTask {
    /// Inserts or updates the task's row.
    async fn write(
        &self,
        c: &mut MySqlConnection,
        stored: Option<&Task>,
        settings: &TaskSettings,
        address_count: u32,
        now: i64,
    ) -> Result<(), TxAbort> {
        let next_scan = match stored {
            _ if settings.interval_s == 0 => 0,
            Some(task) if task.settings.interval_s == settings.interval_s => task.next_scan,
            Some(task) => now.max(task.finished_at + i64::from(settings.interval_s)),
            None => now,
        };
        let group = resolve_group(c, &settings.group).await?;
        let query =
            sqlx::query(if stored.is_some() { UPDATE } else { INSERT }).bind(&settings.name).bind(group.0);
        let query = query.bind(serde_json::json!(settings).to_string()).bind(address_count);
        let query = query.bind(settings.interval_s).bind(next_scan);
        let query = match stored {
            Some(task) => query.bind(task.id),
            None => query.bind(&self.cluster),
        };
        query.execute(c).await.map_err(|error| explain_duplicate(error, "name", &settings.name))?;
        Ok(())
    }
}

#[async_trait]
impl Command for SaveTask {
    /// The task's name.
    type Output = String;
    const DESCRIPTION: &'static str = "saving a discovery task";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<String>, TxAbort> {
        let stored = match &self.task {
            Some(name) => Some(tasks::lock(c, name).await?),
            None if sqlx::query_scalar::<_, i64>(COUNT).fetch_one(&mut *c).await? < MAX_TASKS => None,
            None => {
                let text =
                    format!("a cluster can have at most {MAX_TASKS} discovery tasks; delete one first");
                return Err(StoreError::invalid(text).into());
            }
        };
        let before = stored.as_ref().map(|task| task.settings.clone()).unwrap_or_default();
        let mut settings = before.clone();
        apply_changes(TASK_SETTINGS, &mut settings, &self.values).map_err(StoreError::invalid)?;
        let validated = settings.validate().and_then(|()| (self.count_addresses)(&settings));
        let address_count = validated.map_err(StoreError::invalid)?;
        if settings.name.is_empty() {
            return Err(invalid("name", "enter a name for the task").into());
        }
        let mut affected = Vec::new();
        if let Some(credential) = &self.credential {
            resolve_group(c, &settings.group).await?;
            if !CommandScope::current().managed_credentials.is_all() {
                return Err(denied(
                    "storing a community needs the permission manage-credentials in all groups",
                )
                .into());
            }
            affected = credential.apply(c, now).await?.affected;
        }
        verify_credentials(c, &settings).await?;
        // A task that only stays in its group must not start to scan another network.
        if settings.site.is_empty()
            && (stored.is_none() || (&settings.site, &settings.group) != (&before.site, &before.group))
        {
            let group = resolve_group(c, &settings.group).await?;
            settings.site = group_pins(c).await?.site("", group).to_owned();
        }
        require_assignable(c, &[&settings.site]).await?;
        if let Some(task) = stored.as_ref().filter(|_| settings.scanned_site() != before.scanned_site()) {
            // Their addresses are those of other hosts now.
            sqlx::query(DELETE_HOSTS).bind(task.id).execute(&mut *c).await?;
        }
        self.write(c, stored.as_ref(), &settings, address_count, now).await?;

        // The stored task has the group's canonical name.
        let task = tasks::lock(c, &settings.name).await?;
        let differing = TASK_SETTINGS
            .iter()
            .map(|one| (one.name.to_owned(), (one.get)(&before), (one.get)(&task.settings)));
        let changes: Vec<_> = differing.filter(|(_, old, new)| old != new).collect();
        if self.start_scan || task.state.is_active() && !changes.is_empty() {
            tasks::queue(c, &[task.id], now).await?;
        }
        if stored.is_none() {
            affected.insert(
                0,
                task.audit(AuditAction::Added).with_values(values::of(TASK_SETTINGS, &task.settings)),
            );
        } else if !changes.is_empty() {
            affected.insert(0, AuditChange { changes, ..audit(AuditAction::Changed, task.id, &before) });
        }
        affected.extend(self.start_scan.then(|| task.audit(AuditAction::Run)));
        Ok(Applied { output: task.settings.name, affected })
    }
}

/// Deletes the task with this name and its results. Its agents remain.
#[derive(Clone, Debug)]
pub struct DeleteTask(pub String);

#[async_trait]
impl Command for DeleteTask {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a discovery task";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, TxAbort> {
        let task = tasks::lock(c, &self.0).await?;
        sqlx::query(DELETE).bind(task.id).execute(&mut *c).await?;
        sqlx::query(DELETE_HOSTS).bind(task.id).execute(c).await?;
        Ok(Applied::single(
            (),
            task.audit(AuditAction::Deleted).with_values(values::of(TASK_SETTINGS, &task.settings)),
        ))
    }
}

/// Requests a scan, unless one is already queued or running.
#[derive(Clone, Debug)]
pub struct RequestScan {
    /// The task's name.
    pub task: String,
    /// This cluster's UUID.
    pub cluster: String,
}

#[async_trait]
impl Command for RequestScan {
    type Output = ();
    const DESCRIPTION: &'static str = "requesting a scan";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let task = tasks::lock(c, &self.task).await?;
        if task.cluster != self.cluster {
            let text = "discovery has been paused since the restore; if this cluster replaces the original, run `elpis \
                backup resume`";
            return Err(StoreError::Conflict(text.to_owned()).into());
        }
        if task.state.is_active() {
            return Ok(Applied { output: (), affected: Vec::new() });
        }
        let names = task.settings.credentials();
        let usable = credentials::lock_shared(c, &names).await?;
        if CommandScope::current().is_limited() && names.iter().any(|name| usable.get(name).is_none()) {
            return Err(denied("this task sends an SNMP credential that is not yours").into());
        }
        tasks::queue(c, &[task.id], now).await?;
        Ok(Applied::single((), task.audit(AuditAction::Run)))
    }
}

/// Cancels the scan of the task with this name, if one is queued or running.
#[derive(Clone, Debug)]
pub struct CancelScan(pub String);

#[async_trait]
impl Command for CancelScan {
    type Output = ();
    const DESCRIPTION: &'static str = "cancelling a scan";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let task = tasks::lock(c, &self.0).await?;
        if !task.state.is_active() {
            return Ok(Applied { output: (), affected: Vec::new() });
        }
        sqlx::query(CANCEL).bind(now).bind(now).bind(task.id).execute(c).await?;
        let changes = vec![("scan".to_owned(), task.state.name().to_owned(), "cancelled".to_owned())];
        Ok(Applied::single((), AuditChange { changes, ..task.audit(AuditAction::Changed) }))
    }
}

/// Ignores new or gone hosts, or stops ignoring hosts. Hosts in other states are skipped.
#[derive(Clone, Debug)]
pub struct IgnoreHosts {
    /// The task's name.
    pub task: String,
    /// The IDs of the hosts.
    pub hosts: Vec<u32>,
    /// Whether they are ignored afterwards.
    pub is_ignored: bool,
}

#[async_trait]
impl Command for IgnoreHosts {
    /// The number of hosts that changed.
    type Output = usize;
    const DESCRIPTION: &'static str = "ignoring discovered hosts";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<usize>, TxAbort> {
        let task = tasks::lock(c, &self.task).await?;
        let from: &[HostState] =
            if self.is_ignored { &[HostState::New, HostState::Gone] } else { &[HostState::Ignored] };
        let selected: std::collections::HashSet<u32> = self.hosts.iter().copied().collect();
        let mut hosts = hosts::list(c, task.id, &CommandScope::current().view).await?;
        hosts.retain(|host| selected.contains(&host.id) && from.contains(&host.state));
        let ids = json_ids(hosts.iter().map(|host| host.id));
        sqlx::query(SET_IGNORED).bind(ids).bind(self.is_ignored).execute(c).await?;
        let after = if self.is_ignored { "ignored" } else { "not ignored" };
        let changes =
            hosts.iter().map(|host| (host.summary.address(), host.state.name().to_owned(), after.to_owned()));
        let change = AuditChange { changes: changes.collect(), ..task.audit(AuditAction::Changed) };
        Ok(Applied {
            output: hosts.len(),
            affected: if hosts.is_empty() { Vec::new() } else { vec![change] },
        })
    }
}

/// Returns the names of the tasks that use a credential. A task that the caller may not see is not named.
pub(crate) async fn names_using_credential(
    c: &mut MySqlConnection,
    credential: &str,
) -> Result<Vec<String>, sqlx::Error> {
    let (view, credential) = (CommandScope::current().view, credential.to_ascii_lowercase());
    let tasks = tasks::list(c, &Scope::All).await?.into_iter();
    let name = |task: Task| {
        if view.contains(task.group.0) { task.settings.name } else { "(another group's)".to_owned() }
    };
    Ok(tasks.filter(|task| task.settings.credentials().contains(&credential)).map(name).collect())
}

/// Returns the name of a task that scans a site.
pub(super) async fn task_in_site(c: &mut MySqlConnection, site: &str) -> Result<Option<String>, sqlx::Error> {
    let mut tasks = tasks::list(c, &Scope::All).await?.into_iter();
    Ok(tasks.find(|task| task.settings.site == site).map(|task| task.settings.name))
}

/// Lets this cluster run the tasks of the cluster that was backed up. Returns whether a restore had paused any.
pub(crate) async fn resume(c: &mut MySqlConnection, cluster: &str) -> Result<bool, sqlx::Error> {
    Ok(sqlx::query(RESUME).bind(cluster).bind(cluster).execute(c).await?.rows_affected() > 0)
}
