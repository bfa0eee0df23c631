//! The permissions that the sections of a configuration file need, so that a file allows nothing that the
//! corresponding operations would refuse.

use crate::features::FEATURES;
use axum::http::StatusCode;
use elpis_access::{Access, Permission};
use elpis_console_core::http::error::ApiError;

/// Returns the permissions to export and to apply a section.
fn required(key: &str) -> (Permission, Permission) {
    let section = FEATURES.iter().flat_map(|feature| feature.config).find(|section| section.key == key);
    section.map_or((Permission::ManageSecurity, Permission::ManageSecurity), |section| section.permissions)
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
        let access = Access::in_all_groups(&[Permission::ManageCluster]);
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
