//! The built-in roles.

use crate::Permission::{self, Acknowledge, ScheduleDowntimes, View, ViewAudit, ViewSystem};

/// A built-in role. Its permissions are not stored, so a new version can extend them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// Reads everything, and changes nothing.
    Viewer,
    /// Also handles problems.
    Operator,
    /// Has every permission except that to upload plugins, which runs code on the nodes and needs an explicit grant.
    Administrator,
}

impl Preset {
    /// All presets, from the fewest permissions to the most.
    pub const ALL: [Preset; 3] = [Preset::Viewer, Preset::Operator, Preset::Administrator];

    /// Returns the role's name.
    pub fn name(self) -> &'static str {
        match self {
            Preset::Viewer => "viewer",
            Preset::Operator => "operator",
            Preset::Administrator => "administrator",
        }
    }

    /// Parses a role name, including the released names `reader` and `admin`.
    pub fn from_name(name: &str) -> Option<Preset> {
        match name.trim().to_lowercase().as_str() {
            "reader" => Some(Preset::Viewer),
            "admin" => Some(Preset::Administrator),
            name => Preset::ALL.into_iter().find(|preset| preset.name() == name),
        }
    }

    /// Returns the role's permissions.
    pub fn permissions(self) -> &'static [Permission] {
        match self {
            Preset::Viewer => &[View, ViewSystem, ViewAudit],
            Preset::Operator => &[View, Acknowledge, ScheduleDowntimes, ViewSystem, ViewAudit],
            Preset::Administrator => &Permission::GRANTABLE[..Permission::GRANTABLE.len() - 1],
        }
    }
}
