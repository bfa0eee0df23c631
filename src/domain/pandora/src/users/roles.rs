//! Translates profiles into roles.

use super::needs_second_factor;
use crate::{Context, Item, Kind, Row};
use elpis_access::{Permission, Preset};
use serde_json::json;

pub(super) const ROLE: Kind = Kind("role");
/// The ID and name of the role that only requires a second factor.
pub(super) const SECOND_FACTOR: &str = "second-factor";
const MAX_NAME_CHARS: usize = 64;

/// The columns of `tperfil` that become permissions.
const PERMISSIONS: [(&str, Permission); 7] = [
    ("agent_view", Permission::View),
    ("event_edit", Permission::Acknowledge),
    ("agent_disable", Permission::ScheduleDowntimes),
    ("agent_edit", Permission::EditChecks),
    ("agent_edit", Permission::SendSamples),
    ("alert_management", Permission::EditAlerts),
    ("user_management", Permission::ManageUsers),
];
/// The columns that Elpis has only as part of a wider permission, with what they allow.
const NARROWER_RIGHTS: [(&[&str], &str, Permission); 4] = [
    (&["report_edit", "map_edit", "vconsole_edit"], "edit reports and maps", Permission::EditChecks),
    (&["alert_edit"], "assign alerts", Permission::EditAlerts),
    (&["event_management"], "manage events", Permission::Acknowledge),
    (&["pandora_management", "db_management"], "administer the system", Permission::ManageCluster),
];
/// What every role allows.
const IMPLIED_RIGHTS: [&str; 2] = ["agent_view", "event_view"];

/// Returns the columns of `tperfil` for what a profile's role allows.
pub(super) fn rights(profile: &Row) -> Vec<&'static str> {
    let columns = PERMISSIONS.into_iter().map(|(column, _)| column);
    columns.filter(|column| profile.flag(column)).chain(IMPLIED_RIGHTS).collect()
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
    let held = PERMISSIONS.iter().filter(|(column, _)| profile.flag(column));
    let permissions: Vec<&str> = held.map(|(_, permission)| permission.name()).collect();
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
            "Every role shows agents and events, so it is granted only where a user could already see both.",
        );
    }
    item.add("roles", json!({ "name": item.name, "permissions": permissions }));
    item
}
