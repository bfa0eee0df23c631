//! Commands that create, rename, nest and delete agent groups. Only empty groups can be deleted.

use crate::admin::pinning;
use crate::admin::sites::assignment;
use crate::db::command::lookup::{self, DEFAULT_GROUP, ensure_no_cycle};
use crate::db::command::{Applied, AuditAction, AuditChange, Command, CommandScope, GroupTargets};
use crate::db::encryption::codec::Codec;
use crate::db::encryption::columns::GROUP_PASSWORD;
use crate::db::entity::Cascade;
use crate::db::error::{DUPLICATE, number};
use crate::db::keep_alive::KeepAlive;
use crate::db::moves::Moves;
use crate::db::reference::parse_id_reference;
use crate::db::statements::statements;
use crate::db::transaction::TxAbort;
use crate::{Secret, StoreError};
use async_trait::async_trait;
use elpis_monitor::pinning::{GroupPins, parse_fallback, parse_nodes};
use elpis_monitor::setting::{FieldType, Setting, apply_changes, format_bool, parse_bool, parse_line};
use elpis_monitor::{GroupId, SettingValues, normalize_name};
use sqlx::mysql::MySqlConnection;
use std::collections::HashSet;

/// An agent group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// The group's id.
    pub id: GroupId,
    /// The group's name.
    pub name: String,
    /// The parent group; 0 = none.
    pub parent: GroupId,
    /// The password that a new agent must supply to join the group; empty = none.
    pub password: Secret,
    /// Whether alerts are disabled for the group.
    pub disabled: bool,
}

statements! {
    LOCK_GROUP = "SELECT id_group, name, parent, password, disabled, description FROM tgroup WHERE id_group=? FOR UPDATE";
    GROUP_NAME = "SELECT name FROM tgroup WHERE id_group=?";
    INSERT_GROUP = "INSERT INTO tgroup (name) VALUES (?)";
    UPDATE_GROUP = "UPDATE tgroup SET name=?, parent=?, password=?, description=? WHERE id_group=?";
    COUNT_MEMBERS = "SELECT (SELECT COUNT(*) FROM tagent WHERE id_group=?), (SELECT COUNT(*) FROM tgroup WHERE parent=?)";
    REFERENCES = "SELECT CONCAT('alert rule ', name) FROM talert_templates WHERE id_group=? \
        UNION ALL SELECT CONCAT('downtime ', id) FROM tplanned_downtime WHERE id_group=? AND (date_to=0 OR date_to>?) LIMIT 20";
    IS_PASSWORD_REQUIRED = "SELECT id_group FROM tgroup_password_required WHERE id_group=?";
    REQUIRE_PASSWORD = "INSERT IGNORE INTO tgroup_password_required (id_group) VALUES (?)";
    WAIVE_PASSWORD = "DELETE FROM tgroup_password_required WHERE id_group=?";
    DELETE_GROUP = "DELETE FROM tgroup WHERE id_group=?";
}

/// A group's editable settings, with its parent referenced by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// The stored group.
    pub group: Group,
    /// Name of the parent group; empty = none.
    pub parent: String,
    /// Free-text description.
    pub description: String,
    /// Whether every unsigned report of the group's agents must contain the group's password.
    pub require_password: bool,
    /// Names of the only nodes that may run the checks of the group's agents; empty = the parent's setting applies.
    pub pinned_nodes: Vec<String>,
    /// Whether other nodes run the checks that the pinned nodes cannot.
    pub has_pin_fallback: bool,
    /// The site whose pollers run the checks of the group's agents; empty = the parent's setting applies.
    pub site: String,
}

/// Settings of groups.
pub static GROUP_SETTINGS: &[Setting<GroupSettings>] = &[
    Setting {
        name: "name",
        label: "Name",
        help: "The group's name, as agents specify it in their reports",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |g| g.group.name.clone(),
        set: |g, input| match parse_line(input, 100)? {
            name if name.is_empty() => Err("the group name must not be empty".to_owned()),
            name => {
                g.group.name = name;
                Ok(())
            }
        },
    },
    Setting {
        name: "parent",
        label: "Parent group",
        help: "The group that contains this one; empty = none",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |g| g.parent.clone(),
        set: |g, input| {
            g.parent = parse_line(input, 100)?;
            Ok(())
        },
    },
    Setting {
        name: "description",
        label: "Description",
        help: "Free-text description of the group",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |g| g.description.clone(),
        set: |g, input| {
            g.description = parse_line(input, 1000)?;
            Ok(())
        },
    },
    Setting {
        name: "group_password",
        label: "Group password",
        help: "Password that a new agent must send as group_password to join this group; empty = no password",
        field_type: FieldType::Secret,
        applies_to: |_| true,
        get: |g| g.group.password.expose().to_owned(),
        set: |g, input| {
            g.group.password = Secret::new(parse_line(input, 100)?);
            Ok(())
        },
    },
    Setting {
        name: "require_password",
        label: "Require the password in every report",
        help: "Reject reports of the group's agents that lack the group password. Enrolled agents are exempt",
        field_type: FieldType::Boolean,
        applies_to: |_| true,
        get: |g| format_bool(g.require_password),
        set: |g, input| {
            g.require_password = parse_bool(input)?;
            Ok(())
        },
    },
    Setting {
        name: "site",
        label: "Site",
        help: "The site whose pollers run the checks in this group and its subgroups; empty = that of the parent group, \
            cluster = the cluster's nodes",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |g| g.site.clone(),
        set: |g, input| elpis_monitor::site::parse_setting(input).map(|site| g.site = site),
    },
    Setting {
        name: "pinned_nodes",
        label: "Pinned nodes",
        help: "The only nodes that may run the checks in this group and its subgroups, separated by commas; empty = \
            the nodes to which the parent group is pinned, or any node",
        field_type: FieldType::Text,
        applies_to: |_| true,
        get: |g| g.pinned_nodes.join(", "),
        set: |g, input| {
            g.pinned_nodes = parse_nodes(input)?;
            g.has_pin_fallback &= !g.pinned_nodes.is_empty();
            Ok(())
        },
    },
    Setting {
        name: "pin_fallback",
        label: "Fall back to any node",
        help: "Let other nodes run the checks while the pinned nodes are unavailable or cannot reach the target",
        field_type: FieldType::Boolean,
        applies_to: |_| true,
        get: |g| format_bool(g.has_pin_fallback),
        set: |g, input| {
            g.has_pin_fallback = parse_fallback(input, &g.pinned_nodes)?;
            Ok(())
        },
    },
];

pub(crate) async fn lock_group(c: &mut MySqlConnection, id: GroupId) -> Result<GroupSettings, TxAbort> {
    let row: Option<(u32, String, u32, String, u8, String)> =
        sqlx::query_as(LOCK_GROUP).bind(id.0).fetch_optional(&mut *c).await?;
    let Some((id, name, parent, password, disabled, description)) = row else {
        return Err(StoreError::NotFound(format!("group {id}")).into());
    };
    let password = Codec::default().decrypt(c, &GROUP_PASSWORD, &id.to_string(), password).await?;
    let group = Group {
        id: GroupId(id),
        name,
        parent: GroupId(parent),
        password: Secret::new(password),
        disabled: disabled != 0,
    };
    let is_parent_visible = CommandScope::current().view.contains(parent);
    let parent: Option<String> = sqlx::query_scalar(GROUP_NAME).bind(parent).fetch_optional(&mut *c).await?;
    let required: Option<u32> =
        sqlx::query_scalar(IS_PASSWORD_REQUIRED).bind(id).fetch_optional(&mut *c).await?;
    let (pinned_nodes, has_pin_fallback) = pinning::group_pin(c, GroupId(id)).await?;
    Ok(GroupSettings {
        group,
        parent: parent.filter(|_| is_parent_visible).unwrap_or_default(),
        description,
        require_password: required.is_some(),
        pinned_nodes,
        has_pin_fallback,
        site: assignment::group_site(c, GroupId(id)).await?,
    })
}

fn map_duplicate_name(name: &str) -> impl Fn(sqlx::Error) -> TxAbort {
    let name = name.to_owned();
    move |error| match number(&error) {
        Some(DUPLICATE) => StoreError::Conflict(format!("a group {name:?} already exists")).into(),
        _ => error.into(),
    }
}

/// Fails if another group has this name, ignoring case, because agents' reports could not distinguish the
/// two.
async fn ensure_name_is_free(
    c: &mut MySqlConnection,
    name: &str,
    own_id: Option<GroupId>,
) -> Result<(), TxAbort> {
    let is_same = |(id, other): &(u32, String)| {
        Some(GroupId(*id)) != own_id && normalize_name(other) == normalize_name(name)
    };
    match lookup::groups(c).await?.into_iter().find(is_same) {
        None => Ok(()),
        Some((id, _)) if !CommandScope::current().view.contains(id) => {
            Err(crate::db::command::name_unavailable(name).into())
        }
        Some(_) => Err(StoreError::Conflict(format!("a group {name:?} already exists")).into()),
    }
}

async fn insert(c: &mut MySqlConnection, name: &str) -> Result<GroupId, TxAbort> {
    let inserted =
        sqlx::query(INSERT_GROUP).bind(name).execute(&mut *c).await.map_err(map_duplicate_name(name))?;
    Ok(GroupId(u32::try_from(inserted.last_insert_id()).unwrap_or(0)))
}

/// Adds a group without settings, for a caller who has looked for its name among the visible groups. It takes one
/// statement, unless the caller is limited to some groups.
pub(crate) async fn add_missing(
    c: &mut MySqlConnection,
    name: &str,
    now: i64,
) -> Result<Applied<GroupId>, TxAbort> {
    let command = AddGroup { name: name.to_owned(), values: SettingValues::new() };
    command.check()?;
    if CommandScope::current().is_limited() {
        return command.apply(c, now).await;
    }
    let name = name.trim();
    let id = insert(c, name).await?;
    let settings = GroupSettings {
        group: Group {
            id,
            name: name.to_owned(),
            parent: GroupId(0),
            password: Secret::new(String::new()),
            disabled: false,
        },
        parent: String::new(),
        description: String::new(),
        require_password: false,
        pinned_nodes: Vec::new(),
        has_pin_fallback: false,
        site: String::new(),
    };
    let values = crate::db::audit::values::of(GROUP_SETTINGS, &settings);
    Ok(Applied::single(id, AuditChange::new(AuditAction::Added, "group", id.0, name).with_values(values)))
}

/// Gives the groups with these names their settings, after creating the missing ones, because any of them may be a parent.
pub(crate) async fn save_all(
    c: &mut MySqlConnection,
    groups: &[(&str, &SettingValues)],
    now: i64,
) -> Result<Vec<AuditChange>, TxAbort> {
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let mut all = lookup::groups(c).await?;
    let mut taken: HashSet<String> = all.iter().map(|(_, name)| normalize_name(name)).collect();
    let (mut ids, mut affected, mut keep_alive) = (Vec::new(), Vec::new(), KeepAlive::start());
    for &(name, values) in groups {
        keep_alive.tick(c).await?;
        let is_new = taken.insert(normalize_name(name)) && parse_id_reference(name).is_none();
        let found = if is_new { None } else { lookup::find_declared_group(&all, name).ok() };
        if let Some(id) = found {
            ids.push((id, values));
            continue;
        }
        let added = add_missing(c, name, now).await?;
        all.push((added.output.0, name.trim().to_owned()));
        ids.push((added.output, values));
        affected.extend(added.affected);
    }
    let mut updates = Updates::default();
    for (id, values) in ids {
        if !values.is_empty() {
            affected.extend(Box::pin(update_one(c, &mut updates, id, values, now)).await?);
        }
    }
    updates.finish(c).await?;
    Ok(affected)
}

/// Adds a group with these settings.
#[derive(Clone, Debug)]
pub struct AddGroup {
    /// Group name.
    pub name: String,
    /// The group's other settings.
    pub values: SettingValues,
}

#[async_trait]
impl Command for AddGroup {
    type Output = GroupId;
    const DESCRIPTION: &'static str = "adding a group";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    fn check(&self) -> Result<(), StoreError> {
        let name = parse_line(&self.name, 100).ok().filter(|name| !name.is_empty());
        name.map(|_| ()).ok_or_else(|| {
            StoreError::invalid(format!("{:?} is not a valid group name: use 1 to 100 characters", self.name))
        })
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<GroupId>, TxAbort> {
        let name = self.name.trim();
        ensure_name_is_free(c, name, None).await?;
        let values = lookup::with_default_group(c, &self.values, "parent").await?;
        if let Some(parent) = values.get("parent").filter(|parent| !parent.trim().is_empty()) {
            lookup::writable_group(c, parent.trim()).await?;
        }
        let id = insert(c, name).await?;
        update_group(c, id, &values, now).await?;
        let values = crate::db::audit::values::of(GROUP_SETTINGS, &lock_group(c, id).await?);
        Ok(Applied::single(id, AuditChange::new(AuditAction::Added, "group", id.0, name).with_values(values)))
    }
}

/// Changes a group's settings.
#[derive(Clone, Debug)]
pub struct SetGroup {
    /// Name of the group.
    pub group: String,
    /// The settings to apply.
    pub values: SettingValues,
}

#[async_trait]
impl Command for SetGroup {
    type Output = ();
    const DESCRIPTION: &'static str = "changing a group";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let id = lookup::writable_group(c, &self.group).await?;
        let old_parent = lock_group(c, id).await?.group.parent;
        let affected = update_group(c, id, &self.values, now).await?;
        if affected.iter().flat_map(|one| &one.changes).any(|(name, ..)| name == "parent") {
            let scope = CommandScope::current();
            scope.require_write(old_parent.0)?;
            scope.require_no_gain(id.0, lock_group(c, id).await?.group.parent.0)?;
        }
        Ok(Applied { output: (), affected: affected.into_iter().collect() })
    }
}

/// What the updates of one command share, so that each of them need not read all groups.
#[derive(Default)]
struct Updates {
    /// The result of [`lookup::groups`]; empty = it has to be read.
    names: Vec<(u32, String)>,
    /// The pins before the first update that can affect them.
    previous_pins: Option<GroupPins>,
}

impl Updates {
    async fn find(&mut self, c: &mut MySqlConnection, name: &str) -> Result<GroupId, TxAbort> {
        if self.names.is_empty() {
            self.names = lookup::groups(c).await?;
        }
        Ok(lookup::find_group(&self.names, name)?)
    }

    async fn finish(self, c: &mut MySqlConnection) -> Result<(), TxAbort> {
        match &self.previous_pins {
            Some(previous_pins) => pinning::record_affected_agents(c, previous_pins).await,
            None => Ok(()),
        }
    }
}

pub(super) async fn update_group(
    c: &mut MySqlConnection,
    id: GroupId,
    values: &SettingValues,
    now: i64,
) -> Result<Option<AuditChange>, TxAbort> {
    let mut updates = Updates::default();
    let change = Box::pin(update_one(c, &mut updates, id, values, now)).await?;
    updates.finish(c).await?;
    Ok(change)
}

async fn update_one(
    c: &mut MySqlConnection,
    updates: &mut Updates,
    id: GroupId,
    values: &SettingValues,
    now: i64,
) -> Result<Option<AuditChange>, TxAbort> {
    let before = lock_group(c, id).await?;
    let mut after = before.clone();
    let subject = format!("group {}", before.group.name);
    let changed = apply_changes(GROUP_SETTINGS, &mut after, values)
        .map_err(|why| StoreError::invalid_in(&subject, why))?;
    if after == before {
        return Ok(None);
    }
    if after.require_password && after.group.password.expose().is_empty() {
        let why = "the group has no password; set one, or turn this setting off";
        return Err(StoreError::invalid_in(
            &subject,
            elpis_monitor::setting::Invalid::field("require_password", why),
        )
        .into());
    }
    if after.require_password != before.require_password {
        let sql = if after.require_password { REQUIRE_PASSWORD } else { WAIVE_PASSWORD };
        sqlx::query(sql).bind(id.0).execute(&mut *c).await?;
    }
    let is_pin_changed =
        after.pinned_nodes != before.pinned_nodes || after.has_pin_fallback != before.has_pin_fallback;
    let affects_pins = is_pin_changed || after.site != before.site || after.parent != before.parent;
    if affects_pins && updates.previous_pins.is_none() {
        updates.previous_pins = Some(pinning::group_pins(c).await?);
    }
    if is_pin_changed {
        pinning::validate_change(&subject, &before.pinned_nodes, &after.pinned_nodes)?;
        pinning::write_group_pin(c, id, &after.pinned_nodes, after.has_pin_fallback).await?;
    }
    if after.site != before.site {
        // Clearing the setting selects the parent's site.
        let groups = pinning::group_pins(c).await?;
        let [old, new] = [&before, &after].map(|one| groups.site(&one.site, before.group.parent));
        assignment::require_assignable(c, &[if old == new { &after.site } else { new }]).await?;
        assignment::write_group_site(c, id, &after.site).await?;
    }
    if after.group.name != before.group.name {
        ensure_name_is_free(c, &after.group.name, Some(id)).await?;
    }
    if after.parent != before.parent {
        after.group.parent = match after.parent.as_str() {
            "" => GroupId(0),
            parent => updates.find(c, parent).await?,
        };
        CommandScope::current().require_write(after.group.parent.0)?;
        ensure_no_cycle(c, lookup::GROUP_PARENTS, vec![(id.0, after.group.parent.0, subject.clone())])
            .await?;
    }
    let password = after.group.password.expose();
    let password = Codec::default().encrypt(c, &GROUP_PASSWORD, &id.0.to_string(), password).await?;
    let query = sqlx::query(UPDATE_GROUP).bind(&after.group.name).bind(after.group.parent.0);
    let query = query.bind(password).bind(&after.description).bind(id.0);
    query.execute(&mut *c).await.map_err(map_duplicate_name(&after.group.name))?;
    if after.parent != before.parent {
        Cascade::GroupMoved.run(c).await?;
    }
    if after.group.name != before.group.name {
        updates.names.clear();
    }
    let mut change =
        AuditChange::new(AuditAction::Changed, "group", id.0, &before.group.name).with_changes(changed);
    if after.group.parent != before.group.parent && before.group.parent.0 != 0 {
        Box::pin(Moves::announce_group(c, id, std::slice::from_mut(&mut change), now)).await?;
    }
    Ok(Some(change))
}

/// Deletes a group that is empty and not in use.
#[derive(Clone, Debug)]
pub struct DeleteGroup(pub String);

#[async_trait]
impl Command for DeleteGroup {
    type Output = ();
    const DESCRIPTION: &'static str = "deleting a group";

    fn group_targets(&self) -> GroupTargets {
        GroupTargets::CheckedByCommand
    }

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, TxAbort> {
        let id = lookup::writable_group(c, &self.0).await?;
        let not_deleted = |why: String| {
            TxAbort::from(StoreError::Conflict(format!("group {} was not deleted: {why}", self.0)))
        };
        if id == DEFAULT_GROUP {
            return Err(not_deleted(
                "it is the default group for agents whose reports name no group".to_owned(),
            ));
        }
        let stored = lock_group(c, id).await?;
        CommandScope::current().require_write(stored.group.parent.0)?;
        let mut values = crate::db::audit::values::of(GROUP_SETTINGS, &stored);
        let (agents, groups): (i64, i64) =
            sqlx::query_as(COUNT_MEMBERS).bind(id.0).bind(id.0).fetch_one(&mut *c).await?;
        if agents + groups > 0 {
            return Err(not_deleted(format!(
                "it is not empty (agents: {agents}, subgroups: {groups}); move them first"
            )));
        }
        let mut references: Vec<String> =
            sqlx::query_scalar(REFERENCES).bind(id.0).bind(id.0).bind(now).fetch_all(&mut *c).await?;
        references.extend(crate::db::owner::objects_of(c, id.0).await?);
        references.extend(crate::db::entity::group_references(c, id).await?);
        if !references.is_empty() {
            return Err(not_deleted(format!("it is used by {}", references.join(", "))));
        }
        sqlx::query(WAIVE_PASSWORD).bind(id.0).execute(&mut *c).await?;
        pinning::write_group_pin(c, id, &[], false).await?;
        Cascade::GroupDeleted(id).run(c).await?;
        let revoked = crate::admin::access::delete_for_group(c, id.0).await?;
        if !revoked.is_empty() {
            values.push(("revoked_grants".to_owned(), revoked.join(", ")));
        }
        sqlx::query(DELETE_GROUP).bind(id.0).execute(&mut *c).await?;
        Ok(Applied::single(
            (),
            AuditChange::new(AuditAction::Deleted, "group", id.0, &self.0).with_values(values),
        ))
    }
}
