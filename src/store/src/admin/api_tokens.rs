//! API tokens. A token has its owner's current access, optionally limited to some permissions and groups. Only its
//! hash is stored.

mod commands;
mod read;
mod usage;

pub(crate) use commands::delete_for_user;
pub use commands::{CreateApiToken, RevokeApiToken};
pub(crate) use read::view_limits;
pub(crate) use usage::IN_USE_PERIOD_S;
pub use usage::{ApiTokenUse, USE_INTERVAL_S};

use crate::DbRole::{Console, Worker};
use crate::db::entity::Entity;
use crate::db::statements::by_role;
use elpis_access::{Access, Grant, GroupId, Permission, Scope};

/// An API token, without its secret. Times are Unix seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiToken {
    /// ID.
    pub id: u32,
    /// The name of its owner.
    pub user: String,
    /// Its name, which is unique among the owner's tokens.
    pub name: String,
    /// What it is limited to.
    pub limit: TokenLimit,
    /// Who created it.
    pub created_by: String,
    /// When it was created.
    pub created: i64,
    /// When it expires; `None` = never.
    pub expires: Option<i64>,
    /// Its last recorded use; `None` = never.
    pub last_used: Option<i64>,
    /// The client's address at that time.
    pub last_address: String,
}

impl ApiToken {
    /// Returns whether the token has expired.
    pub fn is_expired(&self, now: i64) -> bool {
        self.expires.is_some_and(|expires| expires <= now)
    }
}

/// A token that a client has presented.
#[derive(Clone, Debug)]
pub struct PresentedToken {
    /// The token.
    pub token: ApiToken,
    /// What it currently allows.
    pub access: Access,
    /// When it stops working unless its owner signs in again; `None` = never.
    pub suspended_from: Option<i64>,
}

/// The most that a token may do, whatever its owner may.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenLimit {
    /// The role from which the permissions were copied; empty = none.
    pub role: String,
    /// `None` = all permissions.
    pub permissions: Option<Vec<Permission>>,
    /// The groups, which include their subgroups; `None` = all groups.
    pub groups: Option<Vec<GroupId>>,
    /// What its creator could grant: each permission with a group, or `None` for all groups. `None` = the creator is
    /// the owner or an administrator.
    pub creator_grants: Option<Vec<(Permission, Option<GroupId>)>>,
}

/// Returns each permission that `creator` can grant, with the topmost groups in which they can.
fn grantable_by(creator: &Access, tree: &[(GroupId, GroupId)]) -> Vec<(Permission, Option<GroupId>)> {
    let (managed, mut grants) = (creator.scope(Permission::ManageUsers), Vec::new());
    for permission in Permission::GRANTABLE {
        match creator.scope(permission).intersection(&managed) {
            Scope::All => grants.push((permission, None)),
            Scope::Groups(groups) => {
                let topmost =
                    tree.iter().filter(|(id, parent)| groups.contains(id) && !groups.contains(parent));
                grants.extend(topmost.map(|(id, _)| (permission, Some(*id))));
            }
        }
    }
    grants
}

impl TokenLimit {
    /// Returns the access of a token whose owner has `owner`. `tree` holds each group's ID and that of its parent.
    fn apply(&self, owner: &Access, tree: &[(GroupId, GroupId)]) -> Access {
        let permissions = self.permissions.as_deref().unwrap_or(&Permission::GRANTABLE);
        let grant = |group| Grant { permissions: permissions.to_vec(), group };
        let grants: Vec<Grant> = match &self.groups {
            None => vec![grant(None)],
            Some(groups) => groups.iter().copied().map(Some).map(grant).collect(),
        };
        let mut access = owner.intersection(&Access::from_grants(&grants, tree));
        if let Some(grants) = &self.creator_grants {
            let grants =
                grants.iter().map(|&(permission, group)| Grant { permissions: vec![permission], group });
            access = access.intersection(&Access::from_grants(&Vec::from_iter(grants), tree));
        }
        access.without(|permission| permission == Permission::ChangeOwn)
    }
}

/// Who lists, creates or revokes tokens.
#[derive(Clone, Debug)]
pub struct TokenActor {
    /// The signed-in user, who may always manage their own tokens; `None` if the actor is not a console user.
    pub user: Option<String>,
    /// The actor's access, which determines the other users whose tokens they may manage.
    pub access: Access,
}

pub(crate) const ENTITY: Entity = Entity {
    grants: &[("tapi_token", &[(Worker, "S"), (Console, "SIUD")])],
    statements: by_role! { Console: commands::STATEMENTS, read::STATEMENTS, usage::STATEMENTS; },
    ..Entity::EMPTY
};

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_access::Preset;

    const TREE: &[(GroupId, GroupId)] = &[(1, 0), (2, 1), (3, 0)];

    #[test]
    fn a_token_has_no_more_than_its_owner_and_its_limit() {
        let operator = Access::of_preset(Preset::Operator);
        let unlimited = TokenLimit::default().apply(&operator, TREE);
        assert!(unlimited.has_everywhere(Permission::Acknowledge) && unlimited.has(Permission::SignedIn));
        assert!(!unlimited.has(Permission::ChangeOwn) && !unlimited.has(Permission::EditChecks));

        let permissions = Some(vec![Permission::EditChecks]);
        let limited =
            TokenLimit { permissions, groups: Some(vec![1]), ..TokenLimit::default() }.apply(&operator, TREE);
        assert_eq!(limited.scope(Permission::View), Scope::of([1, 2]));
        assert!(!limited.has(Permission::Acknowledge) && !limited.has(Permission::EditChecks));

        for groups in [vec![], vec![99]] {
            let deleted = TokenLimit { groups: Some(groups), ..TokenLimit::default() }.apply(&operator, TREE);
            assert!(Permission::GRANTABLE.into_iter().all(|permission| !deleted.has(permission)));
        }
    }
}
