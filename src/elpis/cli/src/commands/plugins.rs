//! `elpis plugin …`: manages the programs that the nodes run for checks.

use super::api::parse;
use super::edit::{confirm_deletion, print_changes, print_notice, setting_values};
use super::table::print_outcome;
use super::upload::read_base64;
use crate::cli::{GlobalOptions, PluginCommand, Settings};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Result, ensure};
use elpis_api::common::ChangesWithNotice;
use elpis_api::plugins::Plugin;
use elpis_api::url_encode;
use elpis_monitor::format::format_size;
use elpis_monitor::plugin::MAX_FILE_BYTES;
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::path::Path;

const PATH: &str = "/api/v1/plugins";

fn request_body<O>(settings: &Settings<O>, file: Option<&Path>, is_nagios: bool) -> Result<Value> {
    let mut body = setting_values(settings)?;
    if let Some(file) = file {
        body["content"] = read_base64(file, MAX_FILE_BYTES)?.into();
    }
    if is_nagios {
        body["output"] = "nagios".into();
    }
    Ok(body)
}

fn print_plugin(plugin: Plugin) {
    let mut lines = vec![
        ("name", plugin.name),
        ("origin", plugin.origin),
        ("description", plugin.description),
        ("output", plugin.output),
        ("parameters", plugin.parameters),
        ("timeout", if plugin.timeout == 0 { String::new() } else { format!("{} s", plugin.timeout) }),
        ("size", plugin.size.map(|size| format_size(f64::from(size))).unwrap_or_default()),
        ("sha256", plugin.sha256),
        ("uploader", plugin.uploader),
        ("uploaded", plugin.uploaded_at.map(super::time::format_utc).unwrap_or_default()),
        ("checks", plugin.checks.to_string()),
    ];
    lines.extend(
        plugin.used_by.iter().map(|one| ("", format!("{} on {} (id:{})", one.name, one.agent, one.id))),
    );
    for (label, value) in lines.iter().filter(|(_, value)| !value.is_empty()) {
        output::print_line(&output::sanitize(&format!("{label:<12} {value}")));
    }
}

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: PluginCommand,
) -> Result<()> {
    let path = |name: &str| format!("{PATH}/{}", url_encode(name));
    match command {
        PluginCommand::Show { name } => {
            let plugin = cluster.call_api(Method::GET, &path(&name), None).await?;
            if scope.json {
                output::print_json(&plugin);
            } else {
                print_plugin(parse(&plugin)?);
            }
        }
        PluginCommand::Add { name, file, nagios, settings } => {
            let mut body = request_body(&settings, Some(&file), nagios)?;
            body["name"] = name.as_str().into();
            let added = cluster.call_api(Method::POST, PATH, Some(&body)).await?;
            let ChangesWithNotice { changes, notice } = parse(&added)?;
            let outcome = if changes.changed == 0 { "already exists with this file" } else { "added" };
            let next = format!("run it with `elpis check add \"plugin {name} ARGUMENTS\" --agent AGENT`");
            print_outcome(scope, &added, &format!("plugin {name} {outcome}; {next}"));
            print_notice(scope, notice.as_deref());
        }
        PluginCommand::Set { name, file, nagios, settings } => {
            let body = request_body(&settings, file.as_deref(), nagios)?;
            ensure!(body != json!({}), "nothing to change: specify --file or a setting; --help lists them");
            print_changes(scope, &cluster.call_api(Method::PATCH, &path(&name), Some(&body)).await?, false)?;
        }
        PluginCommand::Delete { name, yes } => {
            confirm_deletion(&format!("plugin {name}"), yes)?;
            let deleted = cluster.call_api(Method::DELETE, &path(&name), None).await?;
            print_outcome(scope, &deleted, &format!("plugin {name} deleted"));
        }
    }
    Ok(())
}
