//! Checks the values of custom fields in a configuration file, which are in each agent's `fields` setting.

use elpis_console_core::config::Plan;
use elpis_console_core::http::error::ApiError;
use elpis_monitor::custom_field::{CustomFieldType, FieldDefinition, new_errors, parse_list};
use serde_json::Value;

pub(super) const KEY: &str = "custom_fields";
/// Maximum number of invalid values that applying a file mentions.
const MAX_NOTICES: usize = 20;

/// Adds a notice for each invalid value among the planned agents. These are no errors, because an export contains
/// values that were stored before their field had a type, and every export must be applicable.
pub(crate) async fn report_invalid_values(plan: &mut Plan) -> Result<(), ApiError> {
    if !plan.inventory.agents.iter().any(|agent| agent.values.contains_key("fields")) {
        return Ok(());
    }
    // The file's definitions come first, so that they take precedence. Their own section reports mistakes in them.
    let in_file = plan.remaining.get(KEY).and_then(Value::as_array).into_iter().flatten();
    let parse = |item: &Value| {
        let field_type = CustomFieldType::parse(item["type"].as_str()?).ok()?;
        Some(FieldDefinition { name: item["name"].as_str()?.to_owned(), field_type })
    };
    let mut definitions: Vec<FieldDefinition> = in_file.filter_map(parse).collect();
    definitions.extend(plan.store.custom_field_definitions().await?);
    let mut notices = Vec::new();
    for agent in &plan.inventory.agents {
        // A syntax error is reported when the setting is applied.
        let Some(Ok(fields)) = agent.values.get("fields").map(|list| parse_list(list)) else { continue };
        let notice = |error: String| format!("agent {}: {error}. The value is shown as text", agent.name);
        notices.extend(new_errors(&definitions, &[], &fields).into_iter().map(notice));
    }
    if notices.len() > MAX_NOTICES {
        let others = notices.split_off(MAX_NOTICES).len();
        notices.push(format!("{others} more values of custom fields are not valid"));
    }
    plan.notices.extend(notices);
    Ok(())
}
