//! The `agents` section of configuration files: agents with their modules and checks.

mod export;
mod plan;

use elpis_access::Permission::{EditChecks, View};
use elpis_console_core::config::{Section, schema};
use elpis_monitor::setting::{AGENT_SETTINGS, FieldType, module_settings};
use serde_json::{Value, json};

pub(super) static SECTIONS: &[Section] = &[Section {
    key: "agents",
    help: "Agents with their checks and modules",
    position: 30,
    permissions: (View, EditChecks),
    schema: agents_schema,
    export: |exporter| Box::pin(export::agents(exporter)),
    plan: |plan, value| Box::pin(plan::agents(plan, value)),
}];

fn agents_schema() -> Value {
    let module_type = ("type", FieldType::Text, "Module type, such as generic_data");
    let mut module = schema::object(schema::keys(module_settings()).chain([module_type]));
    module["properties"]["check"] = json!({
        "type": ["string", "boolean"],
        "description": "Check definition, such as ping 10.0.0.1; or true if the other keys define the check",
    });
    let check = json!({ "anyOf": [{ "type": "string" }, module] });
    let mut agents = schema::named_list(schema::keys(AGENT_SETTINGS));
    let properties = &mut agents["items"]["properties"];
    properties["modules"] = json!({ "type": "array", "items": module, "description": "Modules and checks" });
    properties["checks"] = json!({ "type": "array", "items": check, "description": "Checks, each as a definition or with settings" });
    agents
}
