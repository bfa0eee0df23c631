//! Fault injection: kills a node or one of its services, and waits until the cluster has recovered.

use crate::dev::{DevCluster, all_shards_owned, is_database_healthy, node_status};
use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

fn node_name(value: &Value) -> Result<&str> {
    value
        .as_str()
        .filter(|name| !name.is_empty())
        .context("the cluster status does not name a node for this role")
}

fn is_healthy(status: &Value) -> bool {
    let up = |node: &Value| node["state"] == "up" && node["unfit"] == "";
    let history = &status["history"];
    all_shards_owned(status)
        && is_database_healthy(status)
        && status["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(up))
        && (history.is_null()
            || history["mode"] == "sync"
                && history["copies"].as_array().is_some_and(|copies| !copies.is_empty()))
}

/// Kills all processes of the node that the status value `name` identifies, restarts it after the failover,
/// and waits for recovery.
pub(crate) async fn kill_node(dev: &DevCluster, name: &Value) -> Result<String> {
    let name = node_name(name)?;
    dev.run(&["dev", "kill", name])?;
    let has_failed_over = |status: &Value| {
        all_shards_owned(status) && node_status(status, name).is_some_and(|entry| entry["state"] == "down")
    };
    dev.wait_until(
        "the node's shards have been taken over",
        name,
        Instant::now(),
        RECOVERY_TIMEOUT,
        has_failed_over,
    )
    .await?;
    dev.run(&["dev", "start", name])?;
    dev.wait_until("the cluster is healthy", "", Instant::now(), RECOVERY_TIMEOUT, is_healthy).await?;
    Ok(format!("node {name}"))
}

pub(crate) async fn kill_service(dev: &DevCluster, name: &Value, role: &str) -> Result<String> {
    let name = node_name(name)?;
    let node_dir = format!("/{name}/");
    let is_target =
        |(cmdline, _): &&(String, i32)| cmdline.contains(&format!(" {role} ")) && cmdline.contains(&node_dir);
    let processes = dev.processes()?;
    let (_, killed) =
        processes.iter().find(is_target).with_context(|| format!("no {role} process found on {name}"))?;
    kill(Pid::from_raw(*killed), Signal::SIGKILL)?;
    let start = Instant::now();
    while !dev.processes()?.iter().any(|process| is_target(&process) && process.1 != *killed) {
        ensure!(start.elapsed() < RECOVERY_TIMEOUT, "{role} on {name} did not restart");
        sleep(Duration::from_millis(100)).await;
    }
    dev.wait_until("the cluster is healthy", "", Instant::now(), RECOVERY_TIMEOUT, is_healthy).await?;
    Ok(format!("{role} on {name}"))
}
