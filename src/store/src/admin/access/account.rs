//! A user with the roles that are granted to them.

use elpis_access::{Access, GroupId, Permission, Preset, Scope};
use std::collections::BTreeSet;

/// A role that a user holds in a group and its subgroups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoleGrant {
    /// The group; `None` = all groups.
    pub group: Option<GroupId>,
    /// The role's name.
    pub role: String,
    /// Whether an identity provider's mapping created the grant.
    pub is_from_provider: bool,
}

impl RoleGrant {
    /// Returns the manual grant of a preset in all groups.
    pub fn global(preset: Preset) -> RoleGrant {
        RoleGrant { group: None, role: preset.name().to_owned(), is_from_provider: false }
    }
}

/// An active user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// The user name.
    pub name: String,
    /// The display name.
    pub full_name: String,
    /// The time of the last sign-in, in Unix seconds; 0 = never.
    pub last_sign_in: i64,
    /// The identity provider through which the user signs in; empty = a local user.
    pub provider: String,
    /// The time zone that the user chose; empty = none.
    pub timezone: String,
    /// The grants, those for all groups first.
    pub grants: BTreeSet<RoleGrant>,
}

impl Account {
    fn has_global(&self, preset: Preset) -> bool {
        self.grants.iter().any(|grant| grant.group.is_none() && grant.role == preset.name())
    }

    /// Returns whether the user can administer the cluster while every identity provider is down. This is stored
    /// as `tuser.is_admin`.
    pub fn is_local_administrator(&self) -> bool {
        self.provider.is_empty() && self.has_global(Preset::Administrator)
    }

    /// Returns the preset that describes the user completely, if it is one of the two that older versions know.
    pub fn legacy_preset(&self) -> Option<Preset> {
        let is_only_grant = |preset: &Preset| self.grants.iter().eq([&RoleGrant::global(*preset)]);
        [Preset::Viewer, Preset::Administrator].into_iter().find(is_only_grant)
    }

    /// Returns whether older versions may accept the user, provided that no second factor is involved.
    pub(super) fn suits_older_versions(&self) -> bool {
        self.provider.is_empty()
            && (self.has_global(Preset::Viewer) || self.has_global(Preset::Administrator))
    }

    /// Applies `is_admin` to a user whom older versions accept. If it contradicts the grants, an older version has
    /// changed the user's role since, and its change applies.
    pub(super) fn apply_legacy_role(&mut self, is_admin: bool) {
        if self.provider.is_empty() && (self.grants.is_empty() || self.is_local_administrator() != is_admin) {
            self.grants =
                [RoleGrant::global(if is_admin { Preset::Administrator } else { Preset::Viewer })].into();
        }
    }

    /// Returns whether all of the user's grants lie in `scope`. A user without grants belongs to no group.
    pub(super) fn is_within(&self, scope: &Scope) -> bool {
        let is_inside = |grant: &RoleGrant| grant.group.is_some_and(|group| scope.contains(group));
        scope.is_all() || (!self.grants.is_empty() && self.grants.iter().all(is_inside))
    }

    /// Returns whether `viewer` may know that this user exists.
    pub(super) fn is_visible_to(&self, viewer: &Access) -> bool {
        viewer.has(Permission::ViewSystem) || self.is_within(&viewer.scope(Permission::ManageUsers))
    }
}
