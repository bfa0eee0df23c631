//! Translates profiles into roles.

use super::needs_second_factor;
use crate::{Context, Item, Kind, Row};
use elpis_access::{Permission, Preset};
use elpis_i18n::mark;
use serde_json::json;

pub(super) const ROLE: Kind = Kind(mark("role"));
/// The ID and name of the role that only requires a second factor.
pub(super) const SECOND_FACTOR: &str = "second-factor";
const MAX_NAME_CHARS: usize = 64;

/// What every role allows.
const IMPLIED_RIGHTS: [&str; 3] = ["agent_view", "event_view", "report_view"];
/// What every role also allows in a group that has maps.
pub(super) const MAP_RIGHTS: [&str; 2] = ["map_view", "vconsole_view"];
/// The further permissions, each after the columns of `tperfil` that it needs.
const PERMISSIONS: [(&[&str], Permission); 6] = [
    (&["event_edit"], Permission::Acknowledge),
    (&["agent_disable"], Permission::ScheduleDowntimes),
    (&["agent_edit", "report_edit", "map_edit", "vconsole_edit"], Permission::EditChecks),
    (&["agent_edit"], Permission::SendSamples),
    (&["alert_management"], Permission::EditAlerts),
    (&["user_management"], Permission::ManageUsers),
];
/// The columns that Elpis has only as part of a wider permission, with what they allow.
const NARROWER_RIGHTS: [(&[&str], &str, Permission); 5] = [
    (&["agent_edit"], "edit agents", Permission::EditChecks),
    (&["report_edit", "map_edit", "vconsole_edit"], "edit reports and maps", Permission::EditChecks),
    (&["alert_edit"], "assign alerts", Permission::EditAlerts),
    (&["event_management"], "manage events", Permission::Acknowledge),
    (&["pandora_management", "db_management"], "administer the system", Permission::ManageCluster),
];

/// Returns the permissions of a profile's role.
pub(super) fn permissions(profile: &Row) -> Vec<Permission> {
    let held =
        PERMISSIONS.into_iter().filter(|(columns, _)| columns.iter().all(|column| profile.flag(column)));
    [Permission::View].into_iter().chain(held.map(|(_, permission)| permission)).collect()
}

/// Returns the permissions that a role had before this import.
pub(super) fn existing_permissions(context: Context<'_>, name: &str) -> Vec<Permission> {
    if let Some(preset) = Preset::from_name(name) {
        return preset.permissions().to_vec();
    }
    let role = context.catalog.existing_items("roles").iter().find(|role| role["name"] == name);
    let names = role.and_then(|role| role["permissions"].as_array()).into_iter().flatten();
    names.filter_map(|name| Permission::from_name(name.as_str()?)).collect()
}

/// Returns the columns of `tperfil` for what a role allows.
pub(super) fn rights(permissions: &[Permission]) -> Vec<&'static str> {
    let held = PERMISSIONS.into_iter().filter(|(_, permission)| permissions.contains(permission));
    held.flat_map(|(columns, _)| columns).copied().chain(IMPLIED_RIGHTS).collect()
}

pub(super) fn translate(context: Context<'_>) -> Vec<Item> {
    let mut namer = context.catalog.namer(ROLE, "roles", MAX_NAME_CHARS);
    let mut items: Vec<Item> =
        context.source.table("tperfil").rows().map(|row| role(row, &mut namer)).collect();
    if context.source.table("tusuario").rows().any(|user| needs_second_factor(context, user)) {
        let mut item = Item::new(ROLE, SECOND_FACTOR, namer(SECOND_FACTOR, SECOND_FACTOR));
        let description = "For users who needed a second factor in Pandora FMS";
        item.add(
            "roles",
            json!({ "name": item.name, "description": description, "requires_second_factor": true }),
        );
        items.push(item);
    }
    items
}

fn role(profile: &Row, namer: &mut impl FnMut(&str, &str) -> String) -> Item {
    let (id, label) = (profile.raw("id_perfil"), profile.text("name"));
    let original = label.trim().to_lowercase();
    let mut name = original.replace('"', "'").replace(char::is_control, " ");
    if Preset::from_name(&name).is_some() || name == "none" || !name.contains(char::is_alphanumeric) {
        name.push_str(" (imported)");
    }
    let mut item = Item { label, ..Item::new(ROLE, id, namer(id, &name)) };
    if item.name != original {
        item.differs(format!("It is named {}, because its name is taken or not allowed.", item.name));
    }
    let permissions: Vec<&str> = permissions(profile).into_iter().map(Permission::name).collect();
    for (columns, action, needed) in NARROWER_RIGHTS {
        if columns.iter().any(|column| profile.flag(column)) && !permissions.contains(&needed.name()) {
            item.differs(format!(
                "It cannot {action}, unless you add the wider permission {}.",
                needed.name()
            ));
        }
    }
    if !IMPLIED_RIGHTS.iter().all(|column| profile.flag(column)) {
        item.differs(
            "Every role shows agents, events and reports, so it is granted only where a user could already see them.",
        );
    }
    if !MAP_RIGHTS.iter().all(|column| profile.flag(column)) {
        item.differs("Every role shows maps. None is imported, but its users will see those that you add to their groups.");
    }
    if permissions.contains(&Permission::EditChecks.name()) && !profile.flag("pandora_management") {
        item.differs(
            "Editing agents needs edit-checks, which also allows changing the groups in which it is granted.",
        );
    }
    item.add("roles", json!({ "name": item.name, "permissions": permissions }));
    item
}
