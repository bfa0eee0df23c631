//! `elpis check test`: runs a check once without saving it.

use crate::cli::GlobalOptions;
use crate::commands::io::api::parse;
use crate::commands::io::table::print_outcome;
use crate::locate::ClusterClient;
use crate::output;
use anyhow::{Result, ensure};
use elpis_api::checks::{CheckTest, TestCheckRequest};
use elpis_monitor::format::reformat_value;
use elpis_node_api::Method;
use serde_json::json;

pub(crate) async fn run(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    request: TestCheckRequest,
) -> Result<()> {
    let body = json!(request);
    let response = cluster.call_api(Method::POST, "/api/v1/checks/test", Some(&body)).await?;
    let CheckTest { status, value, summary, duration_ms, node, notice, pin_warning, series, metrics, .. } =
        parse(&response)?;
    let (plain, note) = summary.split_at(summary.find(": ").unwrap_or(summary.len()));
    let summary = reformat_value(&value.unwrap_or_default(), plain) + note;
    let kind = if elpis_monitor::site::site_of(&node).is_empty() { "node" } else { "poller" };
    let place = if node.is_empty() { node } else { format!(" on {kind} {node}") };
    print_outcome(
        scope,
        &response,
        &format!("{status}: {summary} ({duration_ms} ms{place}; nothing was saved)"),
    );
    for one in metrics.iter().filter(|_| series.is_empty()) {
        print_notice(scope, format!("  select '{}'  {}", one.select, one.description).trim_end());
    }
    for one in series {
        print_notice(scope, &format!("  {}: {}", one.name, one.summary));
    }
    print_notice(scope, &notice);
    print_notice(scope, &pin_warning);
    ensure!(status == "normal", "the check would be {status}");
    Ok(())
}

/// Prints a notice about a check's agent, unless it is empty or the JSON output already contains it.
pub(crate) fn print_notice(scope: &GlobalOptions, notice: &str) {
    if !scope.json && !notice.is_empty() {
        output::print_line(&output::sanitize(notice));
    }
}
