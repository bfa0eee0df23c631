//! `elpis housekeeping run`: triggers the housekeeping jobs and waits for them to finish.

use crate::cli::{Maintain, Scope};
use crate::locate::Cluster;
use crate::output;
use anyhow::{Result, bail};
use elpis_node_api::Method;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const LOOK: Duration = Duration::from_millis(500);
/// Time allowed for a job to start. A worker normally starts it within seconds, or slightly later after a
/// failover.
const BEGIN: Duration = Duration::from_secs(60);
/// Time allowed for the jobs to finish. It exceeds their own time limits.
const END: Duration = Duration::from_secs(2 * 3600);

pub(super) async fn run(cluster: &Cluster, scope: &Scope, order: Maintain) -> Result<()> {
    let wish = json!({ "force": order.force, "no_compaction": order.no_compaction });
    let asked = cluster.api(Method::POST, "/api/v1/maintenance", Some(&wish)).await?;
    let names: Vec<&str> = asked["jobs"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
    let jobs = ended(cluster, &names).await?;
    let (text, failed) = said(&jobs);
    if scope.json {
        output::json(&json!({ "jobs": jobs }));
    } else if !failed {
        output::line(&output::safe(&text));
    }
    if failed {
        bail!("{}", output::safe(&text));
    }
    Ok(())
}

/// Waits until the requested jobs have run, and returns their status rows.
pub(super) async fn ended(cluster: &Cluster, names: &[&str]) -> Result<Vec<Value>> {
    let begin = Instant::now();
    let mut waits_since = begin;
    loop {
        let all = cluster.api(Method::GET, "/api/v1/jobs", None).await?;
        let named = |job: &&Value| names.iter().any(|name| job["name"] == **name);
        let jobs: Vec<Value> = all.as_array().into_iter().flatten().filter(named).cloned().collect();
        let runs = |job: &Value| job["state"] == "running";
        if jobs.iter().all(|job| !runs(job) && job["asked"] == 0) {
            return Ok(jobs);
        }
        if jobs.iter().any(runs) {
            waits_since = Instant::now();
        }
        if waits_since.elapsed() > BEGIN {
            bail!(
                "the job has not started after {} s; it will start as soon as a worker is running (see \
                 `elpis cluster status`)",
                BEGIN.as_secs()
            );
        }
        if begin.elapsed() > END {
            bail!(
                "the job is still running after {} h; `elpis job list` shows its status",
                END.as_secs() / 3600
            );
        }
        sleep(LOOK).await;
    }
}

/// Returns a one-line summary of the jobs, and whether any of them failed.
fn said(jobs: &[Value]) -> (String, bool) {
    let failed = |job: &&Value| job["state"] != "done";
    let line = |job: &Value| {
        let (name, result) = (output::cell(job, "name"), output::cell(job, "result"));
        format!("{name}: {result}")
    };
    let bad: Vec<String> = jobs.iter().filter(failed).map(line).collect();
    if !bad.is_empty() {
        return (format!("housekeeping failed: {}. It will be retried automatically", bad.join("; ")), true);
    }
    (format!("housekeeping done: {}", jobs.iter().map(line).collect::<Vec<_>>().join("; ")), false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_says_what_happened() {
        let job =
            |name: &str, state: &str, result: &str| json!({ "name": name, "state": state, "result": result });
        let purge = job("purge", "done", "3 rows deleted");
        let other = |state| job("compaction", state, "nothing is due");
        assert_eq!(
            said(&[purge.clone(), other("done")]),
            ("housekeeping done: purge: 3 rows deleted; compaction: nothing is due".to_owned(), false)
        );
        let (text, failed) = said(&[purge, other("failed")]);
        assert!(failed && text.starts_with("housekeeping failed: compaction: nothing is due."), "{text}");
    }
}
