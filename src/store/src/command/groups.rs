//! Commands that create, rename, nest and delete agent groups. Only empty groups can be deleted.

use super::lookup::{self, no_loop};
use super::{Act, Applied, Command, Touched};
use crate::agent_info::is_older;
use crate::alerts::renewed;
use crate::batch::Stop;
use crate::error::{DUPLICATE, number};
use crate::statements::statements;
use crate::{Group, Secret, StoreError};
use elpis_monitor::setting::{Setting, Typed, change, line};
use elpis_monitor::{GroupId, Wanted};
use sqlx::mysql::MySqlConnection;

/// The default group, for agents whose reports name no group. It always exists.
const UNKNOWN: GroupId = GroupId(10);

statements! {
    LOCK_GROUP = "SELECT id_group, name, parent, password, disabled, description FROM tgroup WHERE id_group=? FOR UPDATE";
    NAME_OF = "SELECT name FROM tgroup WHERE id_group=?";
    INSERT_GROUP = "INSERT INTO tgroup (name) VALUES (?)";
    UPDATE_GROUP = "UPDATE tgroup SET name=?, parent=?, password=?, description=? WHERE id_group=?";
    IN_USE = "SELECT (SELECT COUNT(*) FROM tagent WHERE id_group=?), (SELECT COUNT(*) FROM tgroup WHERE parent=?)";
    WATCHED = "SELECT CONCAT('alert rule ', name) FROM talert_templates WHERE id_group=? \
        UNION ALL SELECT CONCAT('downtime ', id) FROM tplanned_downtime WHERE id_group=? AND (date_to=0 OR date_to>?) LIMIT 20";
    DROP_GROUP = "DELETE FROM tgroup WHERE id_group=?";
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
}

/// Settings of groups.
pub static GROUP: &[Setting<GroupSettings>] = &[
    Setting {
        name: "name",
        label: "Name",
        help: "The group's name, as agents specify it in their reports",
        typed: Typed::Text,
        has: |_| true,
        get: |g| g.group.name.clone(),
        set: |g, typed| match line(typed, 100)? {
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
        typed: Typed::Text,
        has: |_| true,
        get: |g| g.parent.clone(),
        set: |g, typed| {
            g.parent = line(typed, 100)?;
            Ok(())
        },
    },
    Setting {
        name: "description",
        label: "Description",
        help: "Free-text description of the group",
        typed: Typed::Text,
        has: |_| true,
        get: |g| g.description.clone(),
        set: |g, typed| {
            g.description = line(typed, 1000)?;
            Ok(())
        },
    },
    Setting {
        name: "group_password",
        label: "Password for new agents",
        help: "Password that a new agent must send as group_password to join this group; empty = no password",
        typed: Typed::Secret,
        has: |_| true,
        get: |g| g.group.password.expose().to_owned(),
        set: |g, typed| {
            g.group.password = Secret::new(line(typed, 100)?);
            Ok(())
        },
    },
];

async fn locked(c: &mut MySqlConnection, id: GroupId) -> Result<GroupSettings, Stop> {
    let row: Option<(u32, String, u32, String, u8, String)> =
        sqlx::query_as(LOCK_GROUP).bind(id.0).fetch_optional(&mut *c).await?;
    let Some((id, name, parent, password, disabled, description)) = row else {
        return Err(StoreError::NotFound(format!("group {id}")).into());
    };
    let group = Group {
        id: GroupId(id),
        name,
        parent: GroupId(parent),
        password: Secret::new(password),
        disabled: disabled != 0,
    };
    let parent: Option<String> = sqlx::query_scalar(NAME_OF).bind(parent).fetch_optional(&mut *c).await?;
    Ok(GroupSettings { group, parent: parent.unwrap_or_default(), description })
}

fn taken(name: &str) -> impl Fn(sqlx::Error) -> Stop {
    let name = name.to_owned();
    move |error| match number(&error) {
        Some(DUPLICATE) => StoreError::Taken(format!("a group {name:?} already exists")).into(),
        _ => error.into(),
    }
}

/// Fails if another group has this name, ignoring case, because agents' reports could not distinguish the
/// two.
async fn is_free(c: &mut MySqlConnection, name: &str, own: Option<GroupId>) -> Result<(), Stop> {
    match lookup::group(c, name).await {
        Ok(id) if Some(id) != own => {
            Err(StoreError::Taken(format!("a group {name:?} already exists")).into())
        }
        Err(Stop::Error(StoreError::NotFound(_))) | Ok(_) => Ok(()),
        Err(other) => Err(other),
    }
}

/// Adds a group with these settings.
#[derive(Clone, Debug)]
pub struct AddGroup {
    /// Group name.
    pub name: String,
    /// The group's other settings.
    pub wanted: Wanted,
}

impl Command for AddGroup {
    type Done = GroupId;
    const DOING: &'static str = "adding a group";

    fn check(&self) -> Result<(), StoreError> {
        let name = line(&self.name, 100).ok().filter(|name| !name.is_empty());
        name.map(|_| ()).ok_or_else(|| {
            StoreError::Invalid(format!("{:?} is not a valid group name: use 1 to 100 characters", self.name))
        })
    }

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<GroupId>, Stop> {
        let name = self.name.trim();
        is_free(c, name, None).await?;
        if let Some(parent) = self.wanted.get("parent").filter(|parent| !parent.trim().is_empty()) {
            lookup::group(c, parent.trim()).await?;
        }
        let made = sqlx::query(INSERT_GROUP).bind(name).execute(&mut *c).await.map_err(taken(name))?;
        let id = GroupId(u32::try_from(made.last_insert_id()).unwrap_or(0));
        set(c, id, &self.wanted).await?;
        Ok(Applied::one(id, Touched::new(Act::Added, "group", id.0, name)))
    }
}

/// Changes a group's settings.
#[derive(Clone, Debug)]
pub struct SetGroup {
    /// Name of the group.
    pub group: String,
    /// The settings to apply.
    pub wanted: Wanted,
}

impl Command for SetGroup {
    type Done = ();
    const DOING: &'static str = "changing a group";

    async fn apply(&self, c: &mut MySqlConnection, _: i64) -> Result<Applied<()>, Stop> {
        let id = lookup::group(c, &self.group).await?;
        let touched = set(c, id, &self.wanted).await?;
        Ok(Applied { done: (), touched: touched.into_iter().collect() })
    }
}

pub(super) async fn set(
    c: &mut MySqlConnection,
    id: GroupId,
    wanted: &Wanted,
) -> Result<Option<Touched>, Stop> {
    let before = locked(c, id).await?;
    let mut after = before.clone();
    let what = format!("group {}", before.group.name);
    let changed =
        change(GROUP, &mut after, wanted).map_err(|why| StoreError::Invalid(format!("{what}: {why}")))?;
    if after == before {
        return Ok(None);
    }
    if after.group.name != before.group.name {
        is_free(c, &after.group.name, Some(id)).await?;
    }
    if after.parent != before.parent {
        after.group.parent = match after.parent.as_str() {
            "" => GroupId(0),
            parent => lookup::group(c, parent).await?,
        };
        no_loop(c, lookup::GROUP_PARENT, (id.0, after.group.parent.0), &what).await?;
    }
    let query = sqlx::query(UPDATE_GROUP).bind(&after.group.name).bind(after.group.parent.0);
    let query = query.bind(after.group.password.expose()).bind(&after.description).bind(id.0);
    query.execute(&mut *c).await.map_err(taken(&after.group.name))?;
    if after.parent != before.parent {
        // Rules and downtimes for a group also apply to its subgroups.
        renewed(c).await?;
    }
    Ok(Some(Touched::new(Act::Changed, "group", id.0, &before.group.name).with(changed)))
}

/// Deletes a group that is empty and not in use.
#[derive(Clone, Debug)]
pub struct DeleteGroup(pub String);

impl Command for DeleteGroup {
    type Done = ();
    const DOING: &'static str = "deleting a group";

    async fn apply(&self, c: &mut MySqlConnection, now: i64) -> Result<Applied<()>, Stop> {
        let id = lookup::group(c, &self.0).await?;
        let no =
            |why: String| Stop::from(StoreError::Taken(format!("group {} was not deleted: {why}", self.0)));
        if id == UNKNOWN {
            return Err(no("it is the default group for agents whose reports name no group".to_owned()));
        }
        locked(c, id).await?;
        let (agents, groups): (i64, i64) =
            sqlx::query_as(IN_USE).bind(id.0).bind(id.0).fetch_one(&mut *c).await?;
        if agents + groups > 0 {
            return Err(no(format!("it contains {agents} agents and {groups} groups; move them first")));
        }
        let watched = sqlx::query_scalar(WATCHED).bind(id.0).bind(id.0).bind(now).fetch_all(&mut *c).await;
        let watched: Vec<String> = match watched {
            Err(error) if is_older(&error) => Vec::new(),
            watched => watched?,
        };
        if !watched.is_empty() {
            return Err(no(format!("it is used by {}", watched.join(", "))));
        }
        sqlx::query(DROP_GROUP).bind(id.0).execute(&mut *c).await?;
        Ok(Applied::one((), Touched::new(Act::Deleted, "group", id.0, &self.0)))
    }
}
