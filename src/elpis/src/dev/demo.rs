//! `elpis dev demo`: creates many checks, kills nodes, shows each failover, and finally verifies the run
//! history.
//!
//! Two sets of timings are reported separately. The observed timings run from the kill to the first response
//! of a surviving node that shows the change, and they decide whether the demo passes. The cluster's own
//! timings run from the node's last heartbeat. Their "first result" is the first one that any node stores
//! under the new shard map, not necessarily a result of a moved check.

mod round;

use super::layout::Layout;
use super::up::{self, Steps};
use super::{control, folder};
use crate::cli::{Demo, Scope, Up};
use crate::commands::monitor;
use crate::locate::Cluster;
use crate::output;
use anyhow::{Context, Result, bail};
use jiff::Timestamp;
use round::Round;
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The demo fails if a shard has no owner for longer than this.
const LONGEST_ORPHANED: Duration = Duration::from_secs(4);
const LOOK: Duration = Duration::from_millis(250);

/// Runs the demo. The exit code is 1 if a shard had no owner for more than 4 s, or if a slot was recorded
/// twice.
pub(super) fn demo(scope: &Scope, options: &Demo) -> Result<ExitCode> {
    let layout = Layout::create(folder(scope))?;
    let runtime = crate::run::small_runtime()?;
    let running = layout.is_made() && control::is_up(&layout)?;
    let steps = Steps::begin();
    let up = Up { detach: true, within: 120, nodes: None, one_database: false, feed: false };
    let shown = up::bring_up(&layout, &up, &steps, &runtime)
        .and_then(|_| runtime.block_on(show(&layout, scope, options, &steps)));
    if !running && !options.keep && layout.is_made() {
        control::down(&layout)?;
    }
    shown
}

async fn show(layout: &Layout, scope: &Scope, options: &Demo, steps: &Steps) -> Result<ExitCode> {
    let cluster = Cluster::of(layout.clone(), None);
    let begin = Timestamp::now().as_second();
    add_checks(layout, &cluster, options).await?;
    steps.say(&format!("added {} TCP checks with an interval of {} s", options.checks, options.interval));
    let first = wait_recorded(&cluster, begin, u64::from(options.checks), options.interval).await?;
    steps.say(&format!("every check has run ({first} results stored)"));
    output::line(&round::head());
    let mut rounds = Vec::new();
    for number in 1..=options.rounds {
        let round = Round::run(layout, &cluster, number).await?;
        if output::is_terminal() {
            output::control(output::CLEAR_LINE);
        }
        output::line(&round.line());
        round.bring_back(layout, &cluster).await?;
        rounds.push(round);
    }
    // Wait for the last slots to be stored before querying the run history. A late one would count as missed,
    // never as a success.
    sleep(Duration::from_secs(u64::from(options.interval) + 2)).await;
    let end = Timestamp::now().as_second() - i64::from(options.interval);
    let ledger = monitor::ledger_report(&cluster, Some(begin), Some(end.max(begin + 1))).await?;
    Ok(verdict(scope, &rounds, &ledger))
}

/// Adds one check for each of many loopback addresses. Each check creates its own agent, which spreads them
/// over all shards. Existing checks are kept.
async fn add_checks(layout: &Layout, cluster: &Cluster, options: &Demo) -> Result<()> {
    let sink = layout.ports()?.sink;
    let checks = (0..options.checks).map(|number| {
        json!({
            "check": format!("tcp 127.1.{}.{}:{sink}", number / 250, 1 + number % 250),
            "name": "sink",
            "interval_s": options.interval,
        })
    });
    monitor::add_all(cluster, checks.collect()).await?;
    Ok(())
}

/// Waits until `count` results are stored.
async fn wait_recorded(cluster: &Cluster, from: i64, count: u64, interval: u32) -> Result<u64> {
    let limit = Duration::from_secs(30 + 3 * u64::from(interval));
    let begin = Instant::now();
    loop {
        // Without an explicit end time, the run history omits the last 30 s.
        let now = Timestamp::now().as_second() + 1;
        let ledger = monitor::ledger_report(cluster, Some(from), Some(now)).await;
        let recorded = ledger.as_ref().ok().and_then(|ledger| ledger["recorded"].as_u64()).unwrap_or(0);
        if recorded >= count {
            return Ok(recorded);
        }
        if begin.elapsed() > limit {
            ledger.context("cannot read the run history")?;
            bail!(
                "only {recorded} of {count} checks have run within {} s; see `elpis cluster status`",
                limit.as_secs()
            );
        }
        sleep(LOOK).await;
    }
}

fn verdict(scope: &Scope, rounds: &[Round], ledger: &Value) -> ExitCode {
    let longest = rounds.iter().map(|round| round.reassigned).max().unwrap_or_default();
    let twice = ledger["recorded_twice"].as_u64();
    // A run history in which no run was due proves nothing.
    let proves = ledger["due"].as_u64().is_some_and(|due| due > 0);
    let good = proves && longest <= LONGEST_ORPHANED && twice == Some(0);
    if scope.json {
        let rounds: Vec<Value> = rounds.iter().map(Round::json).collect();
        output::json(&json!({ "good": good, "rounds": rounds, "ledger": ledger }));
    } else {
        output::line(&format!(
            "\nrun history: {} due, {} recorded, {} missed, {} recorded twice, longest gap {} ms",
            output::cell(ledger, "due"),
            output::cell(ledger, "recorded"),
            output::cell(ledger, "missed"),
            output::cell(ledger, "recorded_twice"),
            output::cell(ledger, "longest_gap_ms"),
        ));
        output::line(
            "(recorded may exceed due: runs in the first 5 s of a new check are recorded but do not \
             count as due)",
        );
        let bar = LONGEST_ORPHANED.as_secs();
        output::line(&format!(
            "{}: longest time without an owner {:.1} s (target {bar} s), recorded twice {} (target 0)",
            if good { "PASSED" } else { "FAILED" },
            longest.as_secs_f32(),
            twice.map_or_else(|| "unknown".to_owned(), |t| t.to_string()),
        ));
    }
    if good { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
