//! The `roles` section of configuration files.

use elpis_access::Permission;
use elpis_access::Permission::{ManageSecurity, ViewSystem};
use elpis_api::access::SetRoleRequest;
use elpis_console_core::config::{Exporter, Plan, Section, schema};
use elpis_console_core::http::error::ApiError;
use elpis_monitor::setting::FieldType;
use elpis_store::access::{Role, RoleUpdate, SaveRole};
use serde_json::{Value, json};

const KEYS: [schema::Key; 2] = [
    ("description", FieldType::Text, "What the role is for"),
    ("requires_second_factor", FieldType::Boolean, "Whether its users must sign in with a second factor"),
];

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "roles",
    help: "Custom roles, and the presets that require a second factor",
    position: 68,
    permissions: (ViewSystem, ManageSecurity),
    schema: section_schema,
    export: |exporter| Box::pin(export(exporter)),
    plan: |plan, value| Box::pin(plan_roles(plan, value)),
}];

fn section_schema() -> Value {
    let mut section = schema::named_list(KEYS);
    section["items"]["properties"]["permissions"] = json!({
        "type": "array",
        "items": { "type": "string", "enum": Permission::GRANTABLE.map(Permission::name) },
        "description": "All of the role's permissions; view is always included",
    });
    section
}

async fn export(exporter: &mut Exporter) -> Result<Value, ApiError> {
    let item = |role: &Role| {
        let mut item = json!({ "name": role.name });
        if !role.is_preset() {
            item["permissions"] = role.permission_names().into();
            if !role.description.is_empty() {
                item["description"] = role.description.as_str().into();
            }
        }
        if role.requires_second_factor {
            item["requires_second_factor"] = true.into();
        }
        item
    };
    let roles = exporter.store.roles().await?;
    Ok(roles.iter().filter(|role| !role.is_preset() || role.requires_second_factor).map(item).collect())
}

async fn plan_roles(plan: &mut Plan, value: Value) -> Result<(), ApiError> {
    let roles = plan.store.roles().await?;
    for (name, object) in Plan::named_items(value)? {
        let subject = format!("role {name}");
        let parsed =
            serde_json::from_value(object.into()).map_err(|error| ApiError::bad_request(error.to_string()));
        let Some(SetRoleRequest { description, permissions, requires_second_factor }) =
            plan.check(&subject, parsed)
        else {
            continue;
        };
        let update = RoleUpdate { description, permissions, requires_second_factor };
        let stored = roles.iter().find(|role| role.name == Role::canonical_name(&name));
        if !stored.is_some_and(|role| update.apply_to(role).is_ok_and(|updated| updated == *role)) {
            let actor = plan.caller.access().clone();
            plan.step(&subject, SaveRole { actor, name, is_new: stored.is_none(), update });
        }
    }
    Ok(())
}
