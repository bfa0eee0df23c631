//! `elpis agent collection …`.

use crate::cli::GlobalOptions;
use crate::cli::agent_config::{CollectionCommand, CollectionFileName};
use crate::commands::api::parse;
use crate::commands::approval;
use crate::commands::edit::confirm_deletion;
use crate::commands::table::print_outcome;
use crate::commands::upload::read_base64;
use crate::locate::ClusterClient;
use anyhow::{Context, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_api::collections::{CollectionContent, CollectionFile, FileUsage};
use elpis_api::url_encode;
use elpis_node_api::Method;
use serde_json::json;
use std::fs::File;
use std::io::Write;

const PATH: &str = "/api/v1/collections";
const MAX_FILE_BYTES: usize = 8 << 20;

fn file_path(file: &CollectionFileName, rest: &str) -> String {
    format!("{PATH}/{}/files/{}{rest}", url_encode(&file.collection), url_encode(&file.name))
}

pub(super) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: CollectionCommand,
) -> Result<()> {
    match command {
        CollectionCommand::Upload { collection, file } => {
            let body = json!({ "content": read_base64(&file, MAX_FILE_BYTES)? });
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let path = file_path(&CollectionFileName { collection, name }, "");
            let response = cluster.call_api(Method::PUT, &path, Some(&body)).await?;
            let CollectionFile { collection, name, state, sha256, .. } = parse(&response)?;
            let state = if state == "pending" { "awaits another user's approval" } else { "is active" };
            print_outcome(scope, &response, &format!("{collection}/{name} {state}; SHA-256 {sha256}"));
        }
        CollectionCommand::Download { file, output, pending } => {
            let response = cluster
                .call_api(Method::GET, &file_path(&file, &format!("?pending={pending}")), None)
                .await?;
            let CollectionContent { sha256, content } = parse(&response)?;
            let content = content.context("you may not manage collections; ask an administrator")?;
            let content = STANDARD.decode(content).context("the console sent invalid Base64")?;
            File::create_new(&output)
                .and_then(|mut copy| copy.write_all(&content))
                .with_context(|| format!("cannot create {}", output.display()))?;
            print_outcome(
                scope,
                &json!({ "sha256": sha256 }),
                &format!("saved {}; SHA-256 {sha256}", output.display()),
            );
        }
        CollectionCommand::Diff(file) => {
            let approve = format!("agent collection approve {} {}", file.collection, file.name);
            approval::diff(cluster, scope, &file_path(&file, "/diff"), &approve).await?;
        }
        CollectionCommand::Approve { file, sha256 } => {
            let body = json!({ "sha256": sha256 });
            let response = cluster.call_api(Method::POST, &file_path(&file, "/approve"), Some(&body)).await?;
            print_outcome(scope, &response, &format!("{}/{} is active", file.collection, file.name));
        }
        CollectionCommand::Reject(file) => {
            let response = cluster.call_api(Method::POST, &file_path(&file, "/reject"), None).await?;
            print_outcome(scope, &response, &format!("{}/{} rejected", file.collection, file.name));
        }
        CollectionCommand::Delete { file, yes } => {
            let usage: FileUsage =
                parse(&cluster.call_api(Method::GET, &file_path(&file, "/usage"), None).await?)?;
            confirm_deletion(
                &format!("file {}/{}, used by {}", file.collection, file.name, usage.describe()),
                yes,
            )?;
            let response = cluster.call_api(Method::DELETE, &file_path(&file, ""), None).await?;
            print_outcome(scope, &response, &format!("{}/{} deleted", file.collection, file.name));
        }
        CollectionCommand::Approval { state } => {
            approval::policy(cluster, scope, &format!("{PATH}/approval"), "uploads", state).await?;
        }
    }
    Ok(())
}
