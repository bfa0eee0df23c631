//! Permissions.

/// The permission that an operation requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Permission {
    /// Read what belongs to no group and is not sensitive, such as the time. Everybody has it.
    SignedIn,
    /// Change one's own account, such as its password. Every user has it, but no API token.
    ChangeOwn,
    /// View agents, modules, problems, events, graphs and alerts.
    View,
    /// Acknowledge problems, process events and run checks now.
    Acknowledge,
    /// Schedule, change and end downtimes.
    ScheduleDowntimes,
    /// Add, change and delete agents, modules, checks and groups.
    EditChecks,
    /// Change alert rules, notification channels and on-call schedules.
    EditAlerts,
    /// Create enrollment tokens, and approve or revoke agents.
    EnrollAgents,
    /// Change the file collections and remote configurations that agents run.
    UploadExecutables,
    /// Add, change and delete named credentials.
    ManageCredentials,
    /// Open SSH, Telnet and VNC sessions to configured remote targets, and test them.
    OpenRemoteSessions,
    /// Configure remote targets and recording, list and end everybody's remote sessions, and play recordings.
    ManageRemoteAccess,
    /// Add users, and grant and revoke roles.
    ManageUsers,
    /// View the cluster, its jobs, backups and settings.
    ViewSystem,
    /// View and verify the audit log.
    ViewAudit,
    /// Change roles, sign-in methods, the password policy, certificates and encryption.
    ManageSecurity,
    /// Change the cluster, its settings, backups and updates, and apply configuration files.
    ManageCluster,
    /// Upload, change, approve and download plugins and alert commands. No preset has it.
    UploadPlugins,
    /// Send values for the modules of agents.
    SendSamples,
}

impl Permission {
    /// The permissions that a role can contain, in display order. The last one is not part of any preset.
    pub const GRANTABLE: [Permission; 17] = [
        Permission::View,
        Permission::Acknowledge,
        Permission::ScheduleDowntimes,
        Permission::EditChecks,
        Permission::SendSamples,
        Permission::EditAlerts,
        Permission::EnrollAgents,
        Permission::UploadExecutables,
        Permission::ManageCredentials,
        Permission::OpenRemoteSessions,
        Permission::ManageRemoteAccess,
        Permission::ManageUsers,
        Permission::ViewSystem,
        Permission::ViewAudit,
        Permission::ManageSecurity,
        Permission::ManageCluster,
        Permission::UploadPlugins,
    ];

    /// Returns the name by which the permission is entered and stored.
    pub fn name(self) -> &'static str {
        match self {
            Permission::SignedIn => "signed-in",
            Permission::ChangeOwn => "change-own-account",
            Permission::View => "view",
            Permission::Acknowledge => "acknowledge",
            Permission::ScheduleDowntimes => "schedule-downtimes",
            Permission::EditChecks => "edit-checks",
            Permission::SendSamples => "send-samples",
            Permission::EditAlerts => "edit-alerts",
            Permission::EnrollAgents => "enroll-agents",
            Permission::UploadExecutables => "upload-executables",
            Permission::ManageCredentials => "manage-credentials",
            Permission::OpenRemoteSessions => "open-remote-sessions",
            Permission::ManageRemoteAccess => "manage-remote-access",
            Permission::ManageUsers => "manage-users",
            Permission::ViewSystem => "view-system",
            Permission::ViewAudit => "view-audit",
            Permission::ManageSecurity => "manage-security",
            Permission::ManageCluster => "manage-cluster",
            Permission::UploadPlugins => "upload-plugins",
        }
    }

    /// Returns what the permission allows.
    pub fn description(self) -> &'static str {
        match self {
            Permission::SignedIn => "Use the console and the API",
            Permission::ChangeOwn => "Change one's own account",
            Permission::View => "View agents, modules, problems, events, graphs and alerts",
            Permission::Acknowledge => "Acknowledge problems, process events and run checks now",
            Permission::ScheduleDowntimes => "Schedule, change and end downtimes",
            Permission::EditChecks => "Add, change and delete agents, modules, checks and groups",
            Permission::SendSamples => "Send values for existing agents through the API",
            Permission::EditAlerts => "Change alert rules, notification channels and on-call schedules",
            Permission::EnrollAgents => "Create enrollment tokens, and approve or revoke agents",
            Permission::UploadExecutables => {
                "Change the file collections and remote configurations that agents run"
            }
            Permission::ManageCredentials => "Add, change and delete named credentials",
            Permission::OpenRemoteSessions => "Open SSH, Telnet and VNC sessions to configured targets",
            Permission::ManageRemoteAccess => {
                "Configure remote targets and recording, list and end remote sessions, and play recordings"
            }
            Permission::ManageUsers => "Add users, and grant and revoke roles",
            Permission::ViewSystem => "View the cluster, its jobs, backups and settings",
            Permission::ViewAudit => "View and verify the audit log",
            Permission::ManageSecurity => {
                "Change roles, sign-in methods, the password policy, certificates and encryption"
            }
            Permission::ManageCluster => {
                "Change the cluster, its settings, backups and updates, and apply configuration files"
            }
            Permission::UploadPlugins => "Upload, change and download the plugins that the nodes run",
        }
    }

    /// Parses the name of a grantable permission. Case is ignored, and `_` or a space may replace `-`.
    pub fn from_name(name: &str) -> Option<Permission> {
        let name = name.trim().to_lowercase().replace(['_', ' '], "-");
        Permission::GRANTABLE.into_iter().find(|permission| permission.name() == name)
    }

    /// Returns whether the permission concerns the whole cluster, and so takes effect only in a grant for all groups.
    pub fn is_cluster_wide(self) -> bool {
        matches!(
            self,
            Permission::ViewSystem
                | Permission::ViewAudit
                | Permission::ManageSecurity
                | Permission::ManageCluster
                | Permission::UploadPlugins
        )
    }

    /// Returns whether the permission allows no change.
    pub fn is_read_only(self) -> bool {
        matches!(
            self,
            Permission::SignedIn | Permission::View | Permission::ViewSystem | Permission::ViewAudit
        )
    }
}
