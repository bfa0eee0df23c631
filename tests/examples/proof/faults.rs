//! Fault injection: kills a node or one of its services, and waits until the cluster has recovered.

use crate::dev::{Dev, all_owned, database_well, line};
use anyhow::{Context, Result, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const HEALED: Duration = Duration::from_secs(60);

fn named(value: &Value) -> Result<&str> {
    value
        .as_str()
        .filter(|name| !name.is_empty())
        .context("the cluster status does not name a node for this role")
}

fn is_well(status: &Value) -> bool {
    let up = |node: &Value| node["state"] == "up" && node["unfit"] == "";
    let history = &status["history"];
    all_owned(status)
        && database_well(status)
        && status["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(up))
        && (history.is_null()
            || history["mode"] == "sync"
                && history["copies"].as_array().is_some_and(|copies| !copies.is_empty()))
}

/// Kills all processes of the node that the status value `name` identifies, restarts it after the failover,
/// and waits for recovery.
pub(crate) async fn node(dev: &Dev, name: &Value) -> Result<String> {
    let name = named(name)?;
    dev.run(&["dev", "kill", name])?;
    let gone =
        |status: &Value| all_owned(status) && line(status, name).is_some_and(|line| line["state"] == "down");
    dev.until("the node's shards have been taken over", name, Instant::now(), HEALED, gone).await?;
    dev.run(&["dev", "start", name])?;
    dev.until("the cluster is healthy", "", Instant::now(), HEALED, is_well).await?;
    Ok(format!("node {name}"))
}

pub(crate) async fn server(dev: &Dev, name: &Value, role: &str) -> Result<String> {
    let name = named(name)?;
    let folder = format!("/{name}/");
    let of_node = |(line, _): &&(String, i32)| line.contains(&format!(" {role} ")) && line.contains(&folder);
    let processes = dev.processes()?;
    let (_, killed) =
        processes.iter().find(of_node).with_context(|| format!("no {role} process found on {name}"))?;
    kill(Pid::from_raw(*killed), Signal::SIGKILL)?;
    let begin = Instant::now();
    while !dev.processes()?.iter().any(|one| of_node(&one) && one.1 != *killed) {
        ensure!(begin.elapsed() < HEALED, "{role} on {name} did not restart");
        sleep(Duration::from_millis(100)).await;
    }
    dev.until("the cluster is healthy", "", Instant::now(), HEALED, is_well).await?;
    Ok(format!("{role} on {name}"))
}
