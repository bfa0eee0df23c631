//! The permissions that the sections of a configuration file need, so that a file allows nothing that the
//! corresponding operations would refuse.

use axum::http::StatusCode;
use elpis_access::Access;
use elpis_access::Permission::{
    self, EditAlerts, EditChecks, ManageCluster, ManageCredentials, ManageSecurity, ManageUsers,
    ScheduleDowntimes, View, ViewSystem,
};
use elpis_console_core::http::error::ApiError;

/// Returns the permissions to export and to apply a section. A section that is not listed concerns security.
fn required(section: &str) -> (Permission, Permission) {
    match section {
        "groups" | "agents" | "custom_fields" => (View, EditChecks),
        "templates" | "policies" => (View, EditChecks),
        "credentials" => (View, ManageCredentials),
        // The plugins section checks its own permission for each change, so that an administrator can apply an export.
        "plugins" | "mibs" => (View, EditChecks),
        "channels" | "compounds" | "rules" | "module_alerts" | "on_call_overrides" => (View, EditAlerts),
        "remote_targets" | "remote_recording" => {
            (Permission::ManageRemoteAccess, Permission::ManageRemoteAccess)
        }
        "discovery" => (View, EditChecks),
        "downtimes" => (View, ScheduleDowntimes),
        "maps" | "saved_graphs" => (View, EditChecks),
        "services" | "synthetic_modules" | "predictions" => (View, EditChecks),
        "dashboards" | "reports" => (View, EditChecks),
        "report_schedules" => (EditAlerts, EditAlerts),
        "news" | "menu_links" => (View, ManageCluster),
        "incident_sources" | "trap_rules" | "trap_filters" => (View, EditAlerts),
        "trap_settings" | "trap_users" => (ViewSystem, ManageCluster),
        "delivery" => (View, ManageCluster),
        "settings" | "retention" | "history" | "backups" | "sync_remotes" => (ViewSystem, ManageCluster),
        "export_targets" => (ViewSystem, ManageCluster),
        "users" => (ViewSystem, ManageUsers),
        "audit_stream" | "roles" | "password_policy" | "sign_in" => (ViewSystem, ManageSecurity),
        _ => (ManageSecurity, ManageSecurity),
    }
}

fn require(access: &Access, section: &str, permission: Permission) -> Result<(), ApiError> {
    if access.has_everywhere(permission) {
        return Ok(());
    }
    let text = format!(
        "Permission denied: the section {section} requires the permission {} in all groups. Leave it out, or ask an \
         administrator",
        permission.name()
    );
    Err(ApiError::new(StatusCode::FORBIDDEN, text))
}

pub(super) fn require_export(access: &Access, section: &str) -> Result<(), ApiError> {
    let (export, apply) = required(section);
    require(access, section, if access.has_everywhere(apply) { apply } else { export })
}

pub(super) fn require_apply(access: &Access, section: &str) -> Result<(), ApiError> {
    require(access, section, required(section).1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managing_the_cluster_does_not_include_other_permissions() {
        let access = Access::in_all_groups(&[ManageCluster]);
        assert!(require_apply(&access, "settings").is_ok() && require_export(&access, "settings").is_ok());
        for section in
            ["users", "roles", "agents", "channels", "credentials", "downtimes", "a future section"]
        {
            assert_eq!(
                require_apply(&access, section).unwrap_err().status,
                StatusCode::FORBIDDEN,
                "{section}"
            );
        }
        assert!(require_export(&access, "rules").is_ok() && require_export(&access, "users").is_err());
    }
}
