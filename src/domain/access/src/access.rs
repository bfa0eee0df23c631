//! The effective permissions of a user or token.

use crate::{GroupId, Permission, Preset, Scope};
use std::collections::{BTreeMap, BTreeSet};

/// A role's permissions, granted in a group and its subgroups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The permissions. [`Permission::View`] is implied.
    pub permissions: Vec<Permission>,
    /// The group; `None` = all groups.
    pub group: Option<GroupId>,
}

/// Each permission that a caller holds, with the groups in which it applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    /// No scope is empty.
    scopes: BTreeMap<Permission, Scope>,
}

impl Access {
    /// Adds up a user's grants. `tree` holds each group's ID and that of its parent.
    pub fn from_grants(grants: &[Grant], tree: &[(GroupId, GroupId)]) -> Access {
        let mut scopes =
            BTreeMap::from([(Permission::SignedIn, Scope::All), (Permission::ChangeOwn, Scope::All)]);
        for permission in Permission::GRANTABLE {
            let matching = grants
                .iter()
                .filter(|grant| permission == Permission::View || grant.permissions.contains(&permission));
            let roots: Option<BTreeSet<GroupId>> = matching.map(|grant| grant.group).collect();
            let scope = match roots {
                None => Scope::All,
                Some(roots) if roots.is_empty() || permission.is_cluster_wide() => continue,
                Some(roots) => Scope::with_subgroups(&roots, tree),
            };
            scopes.insert(permission, scope);
        }
        scopes.retain(|_, scope| !scope.is_empty());
        Access { scopes }
    }

    /// Returns the access of a user who has `permissions` in all groups.
    pub fn in_all_groups(permissions: &[Permission]) -> Access {
        Access::from_grants(&[Grant { permissions: permissions.to_vec(), group: None }], &[])
    }

    /// Returns the access of a user who has a preset role in all groups.
    pub fn of_preset(preset: Preset) -> Access {
        Access::in_all_groups(preset.permissions())
    }

    /// Returns whether the permission is held in at least one group.
    pub fn has(&self, permission: Permission) -> bool {
        self.scopes.contains_key(&permission)
    }

    /// Returns whether the permission is held in `group`.
    pub fn has_in(&self, permission: Permission, group: GroupId) -> bool {
        self.scopes.get(&permission).is_some_and(|scope| scope.contains(group))
    }

    /// Returns whether the permission is held in all groups.
    pub fn has_everywhere(&self, permission: Permission) -> bool {
        self.scopes.get(&permission).is_some_and(Scope::is_all)
    }

    /// Returns the groups in which the permission is held.
    pub fn scope(&self, permission: Permission) -> Scope {
        self.scopes.get(&permission).cloned().unwrap_or_else(|| Scope::of([]))
    }

    /// Returns whether every permission of the administrator preset is held in all groups. The later additions are
    /// optional, because stored roles and tokens that list all the others must remain administrators.
    pub fn is_administrator(&self) -> bool {
        let optional =
            [Permission::OpenRemoteSessions, Permission::ManageRemoteAccess, Permission::SendSamples];
        Preset::Administrator
            .permissions()
            .iter()
            .all(|one| optional.contains(one) || self.has_everywhere(*one))
    }

    /// Returns the first grantable permission that `other` holds in a group where this access does not. Whoever
    /// lacks one must not grant `other`, or take over an account that has it. Administrators may grant anything.
    pub fn first_missing(&self, other: &Access) -> Option<Permission> {
        if self.is_administrator() {
            return None;
        }
        Permission::GRANTABLE
            .into_iter()
            .find(|&permission| !self.scope(permission).covers(&other.scope(permission)))
    }

    /// Returns what both this access and `limit` allow.
    #[must_use]
    pub fn intersection(&self, limit: &Access) -> Access {
        let scopes = self
            .scopes
            .iter()
            .map(|(&permission, scope)| (permission, scope.intersection(&limit.scope(permission))));
        Access { scopes: scopes.filter(|(_, scope)| !scope.is_empty()).collect() }
    }

    /// Returns this access with a view of only those of its groups that are in `limit`.
    #[must_use]
    pub fn with_view_limit(mut self, limit: &Scope) -> Access {
        self.scopes.entry(Permission::View).and_modify(|view| *view = view.intersection(limit));
        self.scopes.retain(|_, scope| !scope.is_empty());
        self
    }

    /// Returns this access without the permissions for which `is_removed` is true.
    #[must_use]
    pub fn without(mut self, is_removed: impl Fn(Permission) -> bool) -> Access {
        self.scopes.retain(|&permission, _| !is_removed(permission));
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Permission::{Acknowledge, ChangeOwn, EditChecks, ManageCluster, View, ViewSystem};

    /// 1 > 2 > 3, a separate group 4, and a cycle of 5 and 6.
    const TREE: &[(GroupId, GroupId)] = &[(1, 0), (2, 1), (3, 2), (4, 0), (5, 6), (6, 5)];

    fn access(grants: &[(Preset, Option<GroupId>)]) -> Access {
        let grant =
            |&(preset, group): &(Preset, _)| Grant { permissions: preset.permissions().to_vec(), group };
        Access::from_grants(&grants.iter().map(grant).collect::<Vec<_>>(), TREE)
    }

    #[test]
    fn grants_apply_to_subgroups_and_add_up() {
        let user = access(&[(Preset::Operator, Some(2)), (Preset::Viewer, Some(5))]);
        assert_eq!(user.scope(View), Scope::of([2, 3, 5, 6]));
        assert_eq!(user.scope(Acknowledge), Scope::of([2, 3]));
        assert!(!user.has(EditChecks) && user.has(ChangeOwn));
    }

    #[test]
    fn nothing_is_allowed_without_a_grant_in_an_existing_group() {
        for user in
            [access(&[]), access(&[(Preset::Administrator, Some(99))]), access(&[(Preset::Viewer, Some(0))])]
        {
            assert!(Permission::GRANTABLE.into_iter().all(|permission| !user.has(permission)));
        }
    }

    #[test]
    fn cluster_wide_permissions_need_a_grant_for_all_groups() {
        let user = access(&[(Preset::Administrator, Some(1))]);
        assert!(!user.has(ManageCluster) && !user.has(ViewSystem) && !user.is_administrator());
        assert!(access(&[(Preset::Viewer, Some(1)), (Preset::Administrator, None)]).is_administrator());
    }

    #[test]
    fn finds_the_permission_that_a_grantor_lacks() {
        let grantor = access(&[(Preset::Operator, Some(1))]);
        assert_eq!(grantor.first_missing(&access(&[(Preset::Operator, Some(3))])), None);
        assert_eq!(grantor.first_missing(&access(&[(Preset::Viewer, Some(4))])), Some(View));
        assert_eq!(grantor.first_missing(&access(&[(Preset::Viewer, None)])), Some(View));
        assert_eq!(grantor.first_missing(&access(&[(Preset::Administrator, Some(3))])), Some(EditChecks));
    }

    #[test]
    fn administrators_may_grant_plugin_uploads_but_do_not_have_them() {
        let uploader = Access::in_all_groups(&[Permission::UploadPlugins]);
        let administrator = Access::of_preset(Preset::Administrator);
        assert!(!administrator.has(Permission::UploadPlugins) && administrator.has(ManageCluster));
        assert_eq!(administrator.first_missing(&uploader), None);
        let manager = Access::in_all_groups(&[Permission::ManageUsers]);
        assert_eq!(manager.first_missing(&uploader), Some(Permission::UploadPlugins));
    }

    #[test]
    fn remote_access_is_only_in_the_administrator_preset_and_does_not_define_an_administrator() {
        let remote = [Permission::OpenRemoteSessions, Permission::ManageRemoteAccess];
        for preset in Preset::ALL {
            let is_expected = preset == Preset::Administrator;
            assert_eq!(remote.map(|one| Access::of_preset(preset).has(one)), [is_expected; 2]);
        }
        assert!(
            Access::of_preset(Preset::Administrator).without(|one| remote.contains(&one)).is_administrator()
        );
    }

    #[test]
    fn intersection_never_adds_access() {
        let limited = access(&[(Preset::Operator, Some(2))]).intersection(&access(&[(Preset::Viewer, None)]));
        assert_eq!(limited, access(&[(Preset::Viewer, Some(2))]));
    }
}
