//! The `backups` section of configuration files, which holds some of the general settings.

use crate::settings::config::{export, plan_settings, settings_schema};
use elpis_access::Permission::{ManageCluster, ViewSystem};
use elpis_console_core::config::Section;

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "backups",
    help: "Backup destination, interval and encryption key",
    position: 85,
    permissions: (ViewSystem, ManageCluster),
    schema: || settings_schema(true),
    export: |exporter| Box::pin(export(exporter, true)),
    plan: |plan, value| Box::pin(plan_settings(plan, "backups", value)),
}];
