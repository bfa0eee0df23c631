//! `elpis update …`: rolling updates of all nodes, and the rollback window that follows them.

use super::cluster::print_result;
use super::recover::prompt_line;
use super::status::node_fields;
use crate::cli::{GlobalOptions, Update};
use crate::commands::io::api::parse;
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Context, Result, bail, ensure};
use elpis_api::cluster::{DownloadRequest, FinishUpdateRequest, RollbackWindow};
use elpis_cluster::daemon::update::StartResponse;
use elpis_node_api::Method;
use elpis_node_api::cluster_status::{NodeStatus, Status};
use elpis_tls::outbound::OutboundSettings;
use serde_json::{Value, json};
use std::time::Duration;

/// Timeout for transferring a whole image.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long the status waits for the console and the database, without which an update must also work.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(3);

const NO_IMAGE_ERROR: &str =
    "specify an image file or URL; this machine has no default (elpis.updates=https://HOST/elpis.iso)";

pub(crate) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: Option<Update>,
) -> Result<()> {
    match command {
        None => status(cluster, scope).await,
        Some(Update::Upload { image }) => {
            let image = image.or_else(elpis_appliance_commands::update_url);
            upload(cluster, scope, &image.context(NO_IMAGE_ERROR)?).await
        }
        Some(Update::Plan { with_pause }) => {
            let body = json!({ "dry": true, "with_pause": with_pause });
            let plan = cluster.call_node(Method::POST, "/v1/update/start", Some(&body)).await?;
            print_result(scope, &plan, &format_plan(&parse(&plan)?));
            Ok(())
        }
        Some(Update::Start { with_pause, watch }) => {
            let body = json!({ "with_pause": with_pause, "watch_s": watch });
            let plan = cluster.call_node(Method::POST, "/v1/update/start", Some(&body)).await?;
            print_result(
                scope,
                &plan,
                &format!(
                    "{}\nupdate started; `elpis update` shows the progress",
                    format_plan(&parse(&plan)?)
                ),
            );
            Ok(())
        }
        Some(Update::Finish { yes }) => finish(cluster, scope, yes).await,
        Some(Update::Stop) => {
            let result = cluster.call_node(Method::POST, "/v1/update/stop", Some(&json!({}))).await?;
            print_result(
                scope,
                &result,
                "update stopped: updated nodes keep the new version, and the others keep the old one; \
                 a node that has already installed the new version will try it at its next restart",
            );
            Ok(())
        }
    }
}

async fn finish(cluster: &ClusterClient, scope: &GlobalOptions, yes: bool) -> Result<()> {
    let prompt = "The stored data will be converted, and you can no longer roll back. Type yes to continue: ";
    ensure!(yes || prompt_line(prompt, "--yes")?.eq_ignore_ascii_case("yes"), "nothing was changed");
    let body = json!(FinishUpdateRequest { confirm: true });
    let response = cluster.call_api(Method::POST, "/api/v1/update/finish", Some(&body)).await?;
    print_result(scope, &response, format_window(&parse(&response)?).trim_end());
    Ok(())
}

async fn read_window(cluster: &ClusterClient) -> Result<RollbackWindow> {
    let request = cluster.call_api(Method::GET, "/api/v1/update/rollback-window", None);
    parse(&tokio::time::timeout(WINDOW_TIMEOUT, request).await.context("the console did not respond")??)
}

fn format_window(window: &RollbackWindow) -> String {
    let hint = window.ends_at.map(|_| "To end the window now, run `elpis update finish`.");
    let lines = [Some(window.summary.as_str()), hint, window.mariadb.as_deref(), window.warning.as_deref()];
    lines.into_iter().flatten().map(output::sanitize).collect::<Vec<_>>().join("\n") + "\n"
}

async fn status(cluster: &ClusterClient, scope: &GlobalOptions) -> Result<()> {
    let document = cluster.status_document().await?;
    let window = read_window(cluster).await;
    if scope.json {
        let nodes = node_fields(&document, &["name", "program", "image"]);
        output::print_json(
            &json!({ "update": document["update"], "nodes": nodes, "rollback_window": window.ok() }),
        );
        return Ok(());
    }
    output::print(&format_progress(&parse(&document)?));
    output::print(&match window {
        Ok(window) => format_window(&window),
        Err(error) => format!("the rollback window is unknown: {error:#}\n"),
    });
    Ok(())
}

/// Formats each node's version and the progress of the update.
fn format_progress(status: &Status) -> String {
    let mut text = String::new();
    for NodeStatus { name, version, image, .. } in &status.nodes {
        let image = if image.is_empty() { String::new() } else { format!(", image {image} uploaded") };
        text.push_str(&format!("{name:<16} {version}{image}\n"));
    }
    let Some(update) = &status.update else { return text + "no rolling update has been run yet\n" };
    text.push_str(&format!("update to {}: {}\n", update.version, update.state));
    text.extend(update.why.iter().map(|why| format!("  {why}\n")));
    text.extend(
        update.nodes.iter().map(|node| format!("  {:<16} from {}: {}\n", node.name, node.from, node.text)),
    );
    text
}

/// Formats an update plan, with any reasons why it cannot start.
fn format_plan(plan: &StartResponse) -> String {
    let mut text =
        format!("version {}: {}, about {} minutes", plan.version, plan.nodes.join(", "), plan.seconds / 60);
    text.extend(plan.against.iter().map(|reason| format!("\ncannot start: {reason}")));
    text
}

/// Returns whether a proxy or a private CA is configured. Errors count as no, because an update must also
/// work without the console and the database.
async fn has_outbound_settings(cluster: &ClusterClient) -> bool {
    let delivery = cluster.call_api(Method::GET, "/api/v1/alerts/delivery", None).await;
    // An update must also work without the console. A direct download that needs the proxy fails with its own error.
    delivery.is_ok_and(|delivery| {
        ["proxy", "ca_certificates"]
            .iter()
            .any(|name| delivery[name].as_str().is_some_and(|set| !set.is_empty()))
    })
}

async fn upload(cluster: &ClusterClient, scope: &GlobalOptions, image: &str) -> Result<()> {
    let mut why = None;
    let is_url = ["http://", "https://"].iter().any(|scheme| image.starts_with(scheme));
    // Only the console can read the proxy's password, so it downloads when the cluster has outbound settings.
    let via_console = is_url && has_outbound_settings(cluster).await;
    for node in cluster.local_nodes()? {
        let (socket, path) = (&node.node_socket, "/v1/update/image");
        let result = if via_console {
            elpis_node_api::long_post(
                &node.api_socket,
                "/api/v1/update/fetch",
                &json!(DownloadRequest { url: Some(image.to_owned()) }),
                UPLOAD_TIMEOUT,
            )
            .await
        } else if is_url {
            let fetched = elpis_console::download(image, &OutboundSettings::from_environment()).await;
            let fetched = fetched.map_err(anyhow::Error::msg)?;
            let ending = fetched.outcome();
            let result = elpis_node_api::upload::<Value, _>(socket, path, fetched.body, UPLOAD_TIMEOUT).await;
            if let (Err(_), Some(why)) = (&result, ending.interruption()) {
                bail!(why);
            }
            result
        } else {
            let file = tokio::fs::File::open(image).await;
            let file = file.with_context(|| format!("cannot read {image}"))?;
            elpis_node_api::upload::<Value, _>(socket, path, elpis_node_api::file_body(file), UPLOAD_TIMEOUT)
                .await
        };
        match result {
            Ok(uploaded) => {
                let version = uploaded["version"].as_str().unwrap_or("?");
                print_result(
                    scope,
                    &uploaded,
                    &format!("version {version} uploaded to this node; next: elpis update start"),
                );
                return Ok(());
            }
            // The next node may be reachable.
            Err(error @ elpis_node_api::NodeApiError::Connect { .. }) => why = Some(error),
            Err(error) => return Err(error.into()),
        }
    }
    match why {
        Some(why) => Err(why.into()),
        None => bail!("there is no node on this machine"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_update_progress_and_plan() {
        let cluster_status = json!({
            "nodes": [{ "name": "n1", "program": "1", "image": "2" }, { "name": "n2", "program": "2" }],
            "update": { "version": "2", "state": "stopped", "why": "no space",
                "nodes": [{ "name": "n1", "from": "1", "text": "waits" }] },
        });
        let formatted = format_progress(&parse(&cluster_status).unwrap());
        for part in [
            "n1               1, image 2 uploaded\n",
            "n2               2\n",
            "update to 2: stopped\n  no space\n",
        ] {
            assert!(formatted.contains(part), "{formatted}");
        }
        assert!(format_progress(&Status::default()).contains("no rolling update has been run yet"));
        let plan = json!({ "version": "2", "nodes": ["n2", "n1"], "seconds": 360, "against": ["n2 is down"], "begun": false });
        assert_eq!(
            format_plan(&parse(&plan).unwrap()),
            "version 2: n2, n1, about 6 minutes\ncannot start: n2 is down"
        );
    }
}
