//! `elpis cluster …`, `elpis join` and `elpis node drain|undrain|remove`. These use `node.sock` and work
//! without the database, except for `elpis cluster servers`.

use super::{secret, status};
use crate::cli::{AddressOrder, Cluster as Asked, DatabaseArgs, Init, Join, LogLevel, NodeOrder, Scope};
use crate::locate::Cluster;
use crate::output;
use anyhow::{Result, bail, ensure};
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time after which an unfinished join counts as failed.
const JOIN: Duration = Duration::from_secs(180);
const LOOK: Duration = Duration::from_millis(100);

pub(super) async fn cluster(cluster: &Cluster, scope: &Scope, order: Asked) -> Result<()> {
    match order {
        Asked::Init(init) => self::init(cluster, scope, init).await,
        Asked::Database(to) => database(cluster, scope, &to).await,
        Asked::AddNode => add_node(cluster, scope).await,
        Asked::Accept { address, words } => accept(cluster, scope, &address, &words.join(" ")).await,
        Asked::Address(order) => address(cluster, scope, order).await,
        Asked::Profile { profile } => self::profile(cluster, scope, profile).await,
        Asked::Roles { node, roles } => self::roles(cluster, scope, node.zip(roles)).await,
        Asked::Recover(recover) => super::recover::recover(cluster, scope, recover).await,
        Asked::Servers => {
            let servers = cluster.api(Method::GET, "/api/v1/servers", None).await?;
            let columns =
                ["node", "type", "status", "master", "queued", "lag_s", "threads", "started", "version"];
            super::monitor::list(scope, &servers, &columns, "no servers are listed yet");
            Ok(())
        }
        Asked::Status { watch: true } => status::watch(cluster, scope.json).await,
        Asked::Status { watch: false } => {
            let seen = cluster.node(Method::GET, "/v1/status", None).await?;
            if scope.json {
                output::json(&seen);
            } else {
                output::print(&status::text(&seen));
            }
            Ok(())
        }
    }
}

async fn init(cluster: &Cluster, scope: &Scope, init: Init) -> Result<()> {
    needs_node(cluster)?;
    let database = match init.database {
        Some(to) => named(&to)?,
        None => Value::Null,
    };
    let managed = if database.is_null() { json!({}) } else { Value::Null };
    let body = json!({ "name": init.name, "database": database, "managed": managed });
    let made = cluster.node(Method::POST, "/v1/cluster/init", Some(&body)).await?;
    said(
        scope,
        &made,
        &format!(
            "cluster {} created with its first node; add more nodes with: elpis cluster add-node",
            init.name
        ),
    );
    Ok(())
}

async fn address(cluster: &Cluster, scope: &Scope, order: AddressOrder) -> Result<()> {
    let (address, keep, text) = match order {
        AddressOrder::Add { address } => {
            (address, true, "will be assigned to a node shortly; `elpis cluster status` shows which one")
        }
        AddressOrder::Remove { address } => (address, false, "is no longer assigned to any node"),
    };
    let body = json!({ "address": address, "keep": keep });
    let done = cluster.node(Method::POST, "/v1/cluster/address", Some(&body)).await?;
    said(scope, &done, &format!("{address} {text}"));
    Ok(())
}

async fn profile(cluster: &Cluster, scope: &Scope, profile: Option<String>) -> Result<()> {
    let Some(profile) = profile else {
        let seen = cluster.node(Method::GET, "/v1/status", None).await?;
        if scope.json {
            let nodes = seen["nodes"].as_array().into_iter().flatten();
            let nodes: Vec<Value> =
                nodes.map(|node| json!({ "name": node["name"], "timing": node["timing"] })).collect();
            output::json(&json!({ "profile": seen["profile"], "nodes": nodes }));
        } else {
            output::print(&status::profile(&seen));
        }
        return Ok(());
    };
    let done =
        cluster.node(Method::POST, "/v1/cluster/profile", Some(&json!({ "profile": profile }))).await?;
    said(
        scope,
        &done,
        &format!("switching to profile {profile}; `elpis cluster profile` shows the progress"),
    );
    Ok(())
}

async fn roles(cluster: &Cluster, scope: &Scope, order: Option<(String, String)>) -> Result<()> {
    let Some((node, roles)) = order else {
        let seen = cluster.node(Method::GET, "/v1/status", None).await?;
        if scope.json {
            output::json(&status::roles_json(&seen));
        } else {
            output::print(&status::roles(&seen));
        }
        return Ok(());
    };
    let body = json!({ "node": node, "roles": roles });
    let done = cluster.node(Method::POST, "/v1/cluster/roles", Some(&body)).await?;
    said(
        scope,
        &done,
        &format!("roles of {node} set; its other work is moving to other nodes: see `elpis cluster roles`"),
    );
    Ok(())
}

async fn database(cluster: &Cluster, scope: &Scope, to: &DatabaseArgs) -> Result<()> {
    let done = cluster.node(Method::POST, "/v1/cluster/database", Some(&named(to)?)).await?;
    said(
        scope,
        &done,
        "database configured; `elpis cluster status` shows when its accounts have been created",
    );
    Ok(())
}

fn named(to: &DatabaseArgs) -> Result<Value> {
    let password = secret::read(to.password_file.as_deref())?;
    Ok(json!({ "url": to.url, "user": to.user, "password": password }))
}

async fn add_node(cluster: &Cluster, scope: &Scope) -> Result<()> {
    let offer = cluster.node(Method::POST, "/v1/cluster/add-node", Some(&json!({}))).await?;
    said(scope, &offer, &invitation(&offer, "the join code is valid for one node and for a limited time"));
    Ok(())
}

/// Time allowed for an accepted machine to join, which includes a reboot.
const ACCEPT: Duration = Duration::from_secs(660);

async fn accept(cluster: &Cluster, scope: &Scope, address: &str, words: &str) -> Result<()> {
    let body = json!({ "address": address, "words": words });
    cluster.node(Method::POST, "/v1/cluster/accept", Some(&body)).await?;
    let (begin, mut told) = (Instant::now(), 0);
    loop {
        if let Ok(seen) = cluster.node(Method::GET, "/v1/status", None).await {
            let accept = &seen["accept"];
            let steps = accept["steps"].as_array().cloned().unwrap_or_default();
            for one in steps.iter().skip(told).filter(|_| !scope.json) {
                let seconds = one["seconds"].as_f64().unwrap_or(0.0);
                output::line(&format!("{seconds:6.1} s  {}", output::cell(one, "name")));
            }
            told = told.max(steps.len());
            if let Some(error) = accept["error"].as_str().filter(|text| !text.is_empty()) {
                bail!("{error}");
            }
            if accept["done"] == true {
                said(scope, accept, &format!("{} has joined the cluster", output::cell(accept, "name")));
                return Ok(());
            }
        }
        ensure!(
            begin.elapsed() < ACCEPT,
            "the machine has not joined after {} s; check its screen",
            ACCEPT.as_secs()
        );
        sleep(LOOK * 5).await;
    }
}

async fn replace(cluster: &Cluster, scope: &Scope, node: &str) -> Result<()> {
    let offer = cluster.node(Method::POST, "/v1/node/replace", Some(&json!({ "node": node }))).await?;
    let meaning = format!(
        "the node that uses this join code replaces {node} and takes its name; the code is valid for a \
     limited time"
    );
    said(scope, &offer, &invitation(&offer, &meaning));
    Ok(())
}

/// Formats the command to run on the new node, followed by `note`.
fn invitation(offer: &Value, meaning: &str) -> String {
    format!("on the new node, run:\n\n  elpis join {}\n\n{meaning}", address_and_words(offer))
}

/// Formats the address and join code of an offer as one line.
pub(crate) fn address_and_words(offer: &Value) -> String {
    let words = match &offer["words"] {
        Value::Array(words) => words.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "),
        other => other.as_str().unwrap_or_default().to_owned(),
    };
    format!("{} {words}", offer["address"].as_str().unwrap_or_default())
}

pub(super) async fn join(cluster: &Cluster, scope: &Scope, join: Join) -> Result<()> {
    needs_node(cluster)?;
    if cluster.is_of_machine() && crate::appliance::runs_here() {
        let confirm = join.confirm.as_deref();
        let text = crate::appliance::join_cluster(&join.address, &join.words, confirm).await?;
        said(scope, &json!({ "ordered": true }), &text);
        return Ok(());
    }
    let body = json!({ "address": join.address, "words": join.words.join(" ") });
    cluster.node(Method::POST, "/v1/cluster/join", Some(&body)).await?;
    let quiet = scope.json;
    follow_join(cluster, |name, seconds| {
        if !quiet {
            output::line(&format!("{seconds:6.1} s  {name}"));
        }
    })
    .await?;
    said(scope, &json!({ "joined": true }), "this node has joined the cluster");
    Ok(())
}

/// Waits until the node has joined, and calls `on_step` once for each step, with its name and time in
/// seconds.
pub(crate) async fn follow_join(cluster: &Cluster, mut step: impl FnMut(&str, f64)) -> Result<()> {
    let begin = Instant::now();
    let mut told = 0;
    loop {
        match cluster.node(Method::GET, "/v1/cluster/join", None).await {
            Ok(progress) => {
                let steps = progress["steps"].as_array().cloned().unwrap_or_default();
                for one in steps.iter().skip(told) {
                    step(&output::cell(one, "name"), one["seconds"].as_f64().unwrap_or(0.0));
                }
                told = told.max(steps.len());
                if let Some(error) = progress["error"].as_str().filter(|text| !text.is_empty()) {
                    bail!("{error}");
                }
                if progress["done"] == true {
                    return Ok(());
                }
            }
            Err(e) if begin.elapsed() > JOIN => return Err(e),
            Err(_) => {}
        }
        ensure!(begin.elapsed() < JOIN, "the join did not finish within {} s", JOIN.as_secs());
        sleep(LOOK).await;
    }
}

pub(super) async fn node(cluster: &Cluster, scope: &Scope, order: NodeOrder) -> Result<()> {
    let (path, node, text) = match order {
        NodeOrder::Drain { node } => ("drain", node, "is draining"),
        NodeOrder::Undrain { node } => ("undrain", node, "is accepting work again"),
        NodeOrder::Remove { node } => ("remove", node, "was removed from the cluster"),
        NodeOrder::Replace { node } => return replace(cluster, scope, &node).await,
        NodeOrder::LogLevel(order) => return log_level(cluster, scope, order).await,
    };
    let path = format!("/v1/node/{path}");
    let done = cluster.node(Method::POST, &path, Some(&json!({ "node": node }))).await?;
    said(scope, &done, &format!("{node} {text}"));
    Ok(())
}

/// Requests a switchover without waiting for it. The cluster status shows the result.
pub(super) async fn switchover(cluster: &Cluster, scope: &Scope, node: &str) -> Result<()> {
    let done = cluster.node(Method::POST, "/v1/database/switchover", Some(&json!({ "node": node }))).await?;
    said(
        scope,
        &done,
        &format!("{node} is becoming the primary database; `elpis cluster status` shows the progress"),
    );
    Ok(())
}

async fn log_level(cluster: &Cluster, scope: &Scope, order: LogLevel) -> Result<()> {
    if let Some(level) = order.level.as_deref().filter(|level| *level != "default") {
        elpis_node_api::log::check(level).map_err(anyhow::Error::msg)?;
    }
    let body =
        json!({ "node": order.node, "role": order.role, "directives": order.level, "for_s": order.time });
    let answer = cluster.node(Method::POST, "/v1/log", Some(&body)).await?;
    let rows: Vec<Vec<String>> = answer["levels"].as_array().into_iter().flatten().map(log_row).collect();
    said(scope, &answer, output::table(&["process", "level", "resets in"], &rows, "no processes").trim_end());
    Ok(())
}

fn log_row(level: &Value) -> Vec<String> {
    let left = level["ms_left"].as_u64().unwrap_or(0).div_ceil(1000);
    let back = match left {
        0 => "-".to_owned(),
        1..120 => format!("{left} s"),
        _ => format!("{} min", left.div_ceil(60)),
    };
    vec![output::cell(level, "role"), output::cell(level, "directives"), back]
}

fn needs_node(cluster: &Cluster) -> Result<()> {
    ensure!(!cluster.is_ambiguous(), "a development cluster has several nodes; select one with --on NODE");
    Ok(())
}

pub(super) fn said(scope: &Scope, answer: &Value, text: &str) {
    if scope.json {
        output::json(answer);
    } else {
        output::line(text);
    }
}
