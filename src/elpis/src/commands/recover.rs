//! `elpis database adopt` and `elpis cluster recover`: recovery after an operator declares nodes permanently
//! lost.

use super::cluster::said;
use super::status;
use crate::cli::{self, Adopt, Recover, Scope};
use crate::locate::Cluster;
use crate::output;
use anyhow::{Result, bail, ensure};
use clap::Parser;
use elpis_cluster::daemon::Status;
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::io::{BufRead, IsTerminal, Read};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Maximum length of a confirmation line in bytes.
const TYPED: u64 = 4096;
/// Time allowed for the node daemon to restart as the only node.
const STARTS: Duration = Duration::from_secs(60);
const LOOK: Duration = Duration::from_millis(200);

/// A recovery action that declares nodes permanently lost.
#[derive(Debug)]
pub(crate) enum GiveUp {
    /// Promotes a replica to primary without waiting for the lost nodes.
    Adopt { node: String, without: Vec<String> },
    /// Restarts the cluster from the survivors after quorum is lost.
    Recover { survivors: Vec<String> },
}

/// Consequences of a recovery action, shown before it is confirmed.
pub(crate) struct Costs {
    /// Description of what will be lost, with the position of each replica.
    pub(crate) text: String,
    /// Prompt that says which nodes to type as confirmation, and why.
    pub(crate) question: String,
}

impl GiveUp {
    /// Returns the recovery action that the status suggests, which happens two minutes into an outage.
    /// Returns `None` if there is no outage or no suggestion.
    pub(crate) fn shown(status: &Status) -> Option<GiveUp> {
        let majority = status.majority.as_ref().map(|line| &line.command);
        let primary = status.database.as_ref().and_then(|line| line.waits.as_ref()).map(|line| &line.command);
        let command = majority.into_iter().chain(primary).find(|command| !command.is_empty())?;
        match cli::Cli::try_parse_from(command.split_whitespace()).ok()?.command {
            cli::Command::Cluster(cli::Cluster::Recover(order)) => {
                Some(GiveUp::Recover { survivors: order.survivors })
            }
            cli::Command::Database(cli::Database::Adopt(order)) => {
                Some(GiveUp::Adopt { node: order.node, without: order.without })
            }
            _ => None,
        }
    }

    /// Performs the action if `confirm` names the lost nodes. Without `confirm`, only returns its
    /// consequences.
    async fn order(&self, cluster: &Cluster, confirm: Option<&str>) -> Result<Value> {
        let (path, mut body) = match self {
            GiveUp::Adopt { node, without } => {
                ("/v1/database/adopt", json!({ "node": node, "without": without }))
            }
            GiveUp::Recover { survivors } => ("/v1/cluster/recover", json!({ "survivors": survivors })),
        };
        if let Some(typed) = confirm {
            body["confirm"] = match self {
                GiveUp::Adopt { .. } => json!(typed.trim()),
                GiveUp::Recover { .. } => json!(typed.split(',').map(str::trim).collect::<Vec<_>>()),
            };
        }
        cluster.node(Method::POST, path, Some(&body)).await
    }

    pub(crate) async fn costs(&self, cluster: &Cluster) -> Result<Costs> {
        let choice = self.order(cluster, None).await?;
        let text = format!("{}\n{}", output::cell(&choice, "text"), status::positions(&choice["positions"]));
        let question = match self {
            GiveUp::Adopt { .. } => {
                format!(
                    "type the name of the lost primary ({}) to continue: ",
                    output::cell(&choice, "primary")
                )
            }
            GiveUp::Recover { .. } => {
                let gone = choice["gone"].as_array().into_iter().flatten().filter_map(Value::as_str);
                let gone = gone.collect::<Vec<_>>().join(",");
                format!(
                    "These nodes must be powered off, and must never start again with their current \
                     disks: {}\ntype their names, comma-separated, to confirm they are powered off: ",
                    output::safe(&gone)
                )
            }
        };
        Ok(Costs { text, question })
    }

    /// Performs the action. Returns the node daemon's response and a message that describes the next steps.
    pub(crate) async fn confirm(&self, cluster: &Cluster, typed: &str) -> Result<(Value, String)> {
        let done = self.order(cluster, Some(typed)).await?;
        let node = output::cell(&done, "node");
        let text = match self {
            GiveUp::Adopt { .. } => {
                format!("{node} is becoming the primary database; `elpis cluster status` shows the progress")
            }
            GiveUp::Recover { .. } => format!(
                "{node} is now the only node (generation {}); `elpis cluster status` shows when the \
                 database is available; add nodes with: elpis cluster add-node",
                output::cell(&done, "generation")
            ),
        };
        Ok((done, text))
    }
}

pub(super) async fn adopt(cluster: &Cluster, scope: &Scope, adopt: Adopt) -> Result<()> {
    let order = GiveUp::Adopt { node: adopt.node, without: adopt.without };
    let (done, text) = ordered(&order, cluster, scope, adopt.confirm).await?;
    said(scope, &done, &text);
    Ok(())
}

pub(super) async fn recover(cluster: &Cluster, scope: &Scope, recover: Recover) -> Result<()> {
    let order = GiveUp::Recover { survivors: recover.survivors };
    let confirm = recover.confirm.map(|names| names.join(","));
    let (done, text) = ordered(&order, cluster, scope, confirm).await?;
    leads(cluster, done["generation"].as_u64().unwrap_or(0)).await?;
    said(scope, &done, &text);
    Ok(())
}

async fn ordered(
    order: &GiveUp,
    cluster: &Cluster,
    scope: &Scope,
    confirm: Option<String>,
) -> Result<(Value, String)> {
    let costs = order.costs(cluster).await?;
    if !scope.json {
        output::print(&costs.text);
    }
    let confirm = match confirm {
        Some(names) => names,
        None => typed(&costs.question, "--confirm and the node names")?,
    };
    order.confirm(cluster, &confirm).await
}

/// Waits until the node has restarted as the master of the given generation.
pub(super) async fn leads(cluster: &Cluster, generation: u64) -> Result<()> {
    let begin = Instant::now();
    loop {
        let seen = cluster.node(Method::GET, "/v1/status", None).await;
        if let Ok(seen) = &seen
            && seen["generation"].as_u64() == Some(generation)
            && seen["master"].is_string()
        {
            return Ok(());
        }
        ensure!(
            begin.elapsed() < STARTS,
            "the request was recorded, but the node is not the master after {} s; check that its node \
             daemon has restarted, and see its log",
            STARTS.as_secs()
        );
        sleep(LOOK).await;
    }
}

/// Reads a confirmation from the terminal. Without a terminal, the error tells scripts to use `option`.
pub(super) fn typed(question: &str, option: &str) -> Result<String> {
    let mut input = std::io::stdin().lock();
    ensure!(
        std::io::stdin().is_terminal(),
        "nothing was changed: confirm with {option}, or run the command in a terminal"
    );
    output::print(question);
    let mut line = String::new();
    if input.by_ref().take(TYPED).read_line(&mut line)? == 0 {
        bail!("nothing was changed");
    }
    Ok(line.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use elpis_cluster::daemon::{DatabaseLine, MajorityLine, WaitLine};

    #[test]
    fn the_way_out_is_the_one_that_the_status_shows() {
        let line = |command: &str| MajorityLine { command: command.into(), ..MajorityLine::default() };
        let mut status = Status { majority: Some(line("")), ..Status::default() };
        assert!(GiveUp::shown(&status).is_none(), "no action is suggested in the first two minutes");
        status.majority = Some(line("elpis cluster recover --survivors n3"));
        let shown = GiveUp::shown(&status);
        assert!(matches!(shown, Some(GiveUp::Recover { survivors }) if survivors == ["n3"]));
        let waits =
            WaitLine { command: "elpis database adopt n2 --without n1,n4".into(), ..WaitLine::default() };
        status.majority = None;
        status.database = Some(DatabaseLine { waits: Some(waits), ..DatabaseLine::default() });
        let shown = GiveUp::shown(&status);
        assert!(
            matches!(shown, Some(GiveUp::Adopt { node, without }) if node == "n2" && without == ["n1", "n4"])
        );
    }
}
