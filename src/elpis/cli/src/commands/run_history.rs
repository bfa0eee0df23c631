//! `elpis run-history …`.

use super::api::{parse, with_query};
use super::time;
use crate::cli::{GlobalOptions, RunHistory};
use crate::locate::ClusterClient;
use crate::output;
use anyhow::Result;
use elpis_api::checks::RunHistoryReport;
use elpis_api::time::TimeRangeQuery;
use elpis_node_api::Method;
use serde_json::Value;
use std::process::ExitCode;

/// Prints the run history report. The exit code is 1 if a slot was recorded twice, which must never happen.
pub(super) async fn run_history(
    cluster: &ClusterClient,
    scope: &GlobalOptions,
    command: RunHistory,
) -> Result<ExitCode> {
    let RunHistory::Check { from, to } = command;
    let (from, to) = time::resolve_range(cluster, scope, from, to).await?;
    let response = fetch_run_history(cluster, from, to).await?;
    let report: RunHistoryReport = parse(&response)?;
    if scope.json {
        output::print_json(&response);
    } else {
        output::print(&format_run_history(&report));
    }
    Ok(if report.recorded_twice == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Fetches the run history report for a range in Unix seconds. The default range is from the start of the
/// cluster until now.
pub(crate) async fn fetch_run_history(
    cluster: &ClusterClient,
    from: Option<i64>,
    to: Option<i64>,
) -> Result<Value> {
    let path = with_query("/api/v1/run-history", &TimeRangeQuery { from: from.into(), to: to.into() });
    cluster.call_api(Method::GET, &path, None).await
}

fn format_run_history(report: &RunHistoryReport) -> String {
    let mut text = format!("{} to {}\n", time::format_utc(report.from), time::format_utc(report.to));
    for (label, value) in [
        ("due", report.due.to_string()),
        ("recorded", report.recorded.to_string()),
        ("missed", report.missed.to_string()),
        ("recorded twice", report.recorded_twice.to_string()),
        ("longest gap ms", report.longest_gap_ms.to_string()),
    ] {
        text.push_str(&format!("  {label:<15} {value}\n"));
    }
    for (node, count) in &report.by_node {
        text.push_str(&format!("  by {:<12} {count}\n", output::sanitize(node)));
    }
    text
}
