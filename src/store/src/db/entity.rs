//! The description of an entity. It is all that an area knows about the areas after it.

use super::clock::Rewind;
use super::command::AuditChange;
use super::grants::Grants;
use super::moves::Moves;
use super::renames::Renames;
use super::statements::{ByRole, by_role};
use super::transaction::TxAbort;
use crate::StoreError;
use crate::registry::entities;
use elpis_monitor::{AgentId, GroupId};
use futures_util::future::BoxFuture;
use sqlx::mysql::MySqlConnection;

type Names<'a> = BoxFuture<'a, Result<Vec<String>, StoreError>>;
type CascadeHandler = for<'a> fn(&'a mut MySqlConnection, Cascade<'a>) -> BoxFuture<'a, Result<(), TxAbort>>;

/// What an entity adds to the store besides its reads and commands.
pub(crate) struct Entity {
    /// The privileges on its tables: exactly those that the statements need.
    pub(crate) grants: Grants,
    /// The statements that each role executes. Tests prepare them with that role's privileges.
    #[cfg_attr(not(feature = "testdb"), allow(dead_code))]
    pub(crate) statements: ByRole,
    /// Rows that expire: the table, a DELETE that takes the cutoff time and a limit, and the retention in days.
    pub(crate) expiry: &'static [(&'static str, &'static str, u32)],
    /// Rows whose owner no longer exists: the table, and a DELETE that takes a limit.
    pub(crate) orphans: &'static [(&'static str, &'static str)],
    /// Resets the times that a wrong clock has left in the future.
    pub(crate) rewinds: &'static [Rewind],
    /// Describes the objects that prevent the deletion of a group.
    pub(crate) group_references: Option<fn(&mut MySqlConnection, GroupId) -> Names<'_>>,
    /// Follows a change to another entity, in the same transaction. An error refuses that change.
    pub(crate) cascade: Option<CascadeHandler>,
}

impl Entity {
    /// The defaults for omitted fields.
    pub(crate) const EMPTY: Entity = Entity {
        grants: &[],
        statements: by_role! {},
        expiry: &[],
        orphans: &[],
        rewinds: &[],
        group_references: None,
        cascade: None,
    };
}

/// A change that concerns other entities than the one that makes it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cascade<'a> {
    AgentDeleted {
        id: AgentId,
        name: &'a str,
        now: i64,
    },
    /// Agents are in other groups, or their groups have left a parent.
    AgentsMoved(&'a Moves),
    /// Agents have new aliases, or modules new names.
    Renamed(&'a Renames),
    /// The modules with these IDs are no longer disabled.
    ModulesEnabled {
        ids: &'a [u32],
        now: i64,
    },
    /// The alert rules with these IDs are no longer on standby.
    StandbyEnded {
        ids: &'a [u32],
        now: i64,
    },
    GroupDeleted(GroupId),
    /// The site with this name is about to be deleted.
    SiteDeleted(&'a str),
    /// A group has a new parent.
    GroupMoved,
    /// The user with this name was deleted or has lost all roles.
    UserRevoked(&'a str),
    /// All users of the sign-in provider with this name have lost their access.
    ProviderRevoked(&'a str),
    AlertCommandDeleted(&'a str),
    CredentialDeleted(&'a str),
    /// The credential with this ID has a new secret or user, or fewer targets.
    CredentialWithdrawn(u32),
    /// Stored credentials have become readable or were discarded.
    SecretsChanged,
    /// The audit records of a command that has deleted something, and is about to be committed.
    Deleted(&'a [AuditChange]),
}

impl Cascade<'_> {
    /// Lets every entity follow the change.
    pub(crate) async fn run(self, c: &mut MySqlConnection) -> Result<(), TxAbort> {
        let handlers: Vec<_> = entities().filter_map(|entity| entity.cascade).collect();
        for handler in handlers {
            handler(c, self).await?;
        }
        Ok(())
    }
}

/// Describes the objects of all entities that prevent the deletion of a group.
pub(crate) async fn group_references(
    c: &mut MySqlConnection,
    group: GroupId,
) -> Result<Vec<String>, StoreError> {
    let readers: Vec<_> = entities().filter_map(|entity| entity.group_references).collect();
    let mut names = Vec::new();
    for read in readers {
        names.extend(read(c, group).await?);
    }
    Ok(names)
}

/// Implements [`Entity::group_references`] with a statement that takes the group's ID.
pub(crate) fn names_in_group<'a>(c: &'a mut MySqlConnection, sql: &'static str, group: GroupId) -> Names<'a> {
    Box::pin(async move { Ok(sqlx::query_scalar(sql).bind(group.0).fetch_all(c).await?) })
}
