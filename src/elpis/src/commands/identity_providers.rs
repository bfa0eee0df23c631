//! `elpis identity-provider …`: manages directories and single sign-on.

use super::edit::{print_changes, required_setting_values, setting_values};
use super::table::{print_list, print_outcome};
use super::{api, secret};
use crate::cli::{GlobalOptions, ProviderCommand};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Result, ensure};
use elpis_api::identity_providers::{ProviderTest, ProviderTestRequest};
use elpis_api::{SecretString, url_encode};
use elpis_node_api::Method;
use serde_json::json;

const PATH: &str = "/api/v1/identity-providers";

fn print_test(test: &ProviderTest) {
    let steps = test
        .steps
        .iter()
        .map(|step| format!("{:<7}{}: {}", if step.ok { "ok" } else { "FAILED" }, step.name, step.detail));
    for line in steps.chain(test.groups.iter().map(|group| format!("group  {group}"))) {
        output::print_line(&output::sanitize(&line));
    }
}

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: ProviderCommand,
) -> Result<()> {
    let path = |name: &str| format!("{PATH}/{}", url_encode(name));
    match command {
        ProviderCommand::List(page) => {
            let providers = page.fetch(cluster, PATH).await?;
            let if_empty =
                page.empty_message("no identity providers; `elpis identity-provider add` adds one");
            print_list(scope, &providers, &["name", "type", "state", "users", "last_error"], if_empty);
        }
        ProviderCommand::Add { name, provider_type, map, mut settings } => {
            settings.values.extend((!map.is_empty()).then(|| ("mappings".to_owned(), map.join("\n"))));
            let mut body = setting_values(&settings)?;
            (body["name"], body["type"]) = (name.as_str().into(), provider_type.into());
            let added = cluster.call_api(Method::POST, PATH, Some(&body)).await?;
            print_outcome(
                scope,
                &added,
                &format!("provider added; `elpis identity-provider test {name}` tests it"),
            );
        }
        ProviderCommand::Set { name, map, mut settings } => {
            settings.values.extend((!map.is_empty()).then(|| ("mappings".to_owned(), map.join("\n"))));
            let body = required_setting_values(&settings)?;
            print_changes(scope, &cluster.call_api(Method::PATCH, &path(&name), Some(&body)).await?, false)?;
        }
        ProviderCommand::Test { name, user, password_file, external_group } => {
            let password = password_file.map(|file| secret::read(Some(&file))).transpose()?.map(SecretString);
            let request =
                ProviderTestRequest { user: user.unwrap_or_default(), password, groups: external_group };
            let response = cluster
                .call_api(Method::POST, &format!("{}/test", path(&name)), Some(&json!(request)))
                .await?;
            let test: ProviderTest = api::parse(&response)?;
            match scope.json {
                true => output::print_json(&response),
                false => print_test(&test),
            }
            ensure!(test.ok, "the test of provider {name} failed");
        }
        ProviderCommand::Delete { name } => {
            let deleted = cluster.call_api(Method::DELETE, &path(&name), None).await?;
            print_outcome(scope, &deleted, &format!("provider {name} and its users deleted"));
        }
    }
    Ok(())
}
