//! `elpis custom-field …`: manages the types of custom fields, and their values on an agent.

use super::edit::print_changes;
use super::table::{print_list, print_outcome};
use crate::cli::{CustomFieldCommand, GlobalOptions};
use crate::locate::ClusterClient;
use anyhow::Result;
use elpis_api::custom_fields::{DefineCustomFieldRequest, SetCustomFieldRequest};
use elpis_api::url_encode;
use elpis_node_api::Method;
use serde_json::json;

const PATH: &str = "/api/v1/custom-fields";

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: CustomFieldCommand,
) -> Result<()> {
    let definition_path = |name: &str| format!("{PATH}/{}", url_encode(name));
    let values_path = |agent: &str| format!("/api/v1/agents/{}/fields", url_encode(agent));
    match command {
        CustomFieldCommand::List(page) => {
            let if_empty = page.empty_message(
                "no fields are defined; `elpis custom-field define NAME --type TYPE` defines one",
            );
            print_list(scope, &page.fetch(cluster, PATH).await?, &["name", "type"], if_empty);
        }
        CustomFieldCommand::Define { name, field_type } => {
            let body = json!(DefineCustomFieldRequest { field_type });
            print_changes(
                scope,
                &cluster.call_api(Method::PUT, &definition_path(&name), Some(&body)).await?,
                false,
            )?;
        }
        CustomFieldCommand::Delete { name } => {
            let deleted = cluster.call_api(Method::DELETE, &definition_path(&name), None).await?;
            print_outcome(scope, &deleted, &format!("definition of {name} deleted"));
        }
        CustomFieldCommand::Show { agent } => {
            let fields = cluster.call_api(Method::GET, &values_path(&agent), None).await?;
            let columns = ["name", "type", "value", "source", "link", "error"];
            print_list(scope, &fields, &columns, "the agent has no custom fields");
        }
        CustomFieldCommand::Set { agent, name, value } => {
            let body = json!(SetCustomFieldRequest { name, value });
            print_changes(
                scope,
                &cluster.call_api(Method::POST, &values_path(&agent), Some(&body)).await?,
                false,
            )?;
        }
    }
    Ok(())
}
