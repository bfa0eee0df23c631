//! Kills and pauses nodes while checks run. Measures the time until every shard has an owner again, until
//! the database accepts writes and until every orphaned module has stored its next result, then checks the run
//! history.

use crate::dev::{DevCluster, POLL_INTERVAL, all_shards_owned, is_database_healthy, is_up, node_status};
use crate::report::{Report, format_percentiles, percentile};
use crate::run_history_tail::{Run, Tail, unix_ms};
use crate::stall_monitor::StallMonitor;
use crate::writes::{self, Writer, Writes};
use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for the old primary to become a verified replica again.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a node is paused, which is longer than any lease.
const PAUSE_DURATION: Duration = Duration::from_secs(4);
pub(crate) const INTERVAL_S: u32 = 10;
const EXTRA_INTERVAL_S: u32 = 5;
/// First results that are later than this many seconds are printed, to help find the cause.
const LATE_THRESHOLD_S: f64 = 5.0;
/// Maximum wait for the first result of every check.
const FIRST_RESULT_TIMEOUT: Duration = Duration::from_secs(90);

/// The checks of a cluster, and the tail that follows their results.
#[derive(Debug)]
pub(crate) struct Checks {
    pub(crate) tail: Tail,
    /// Interval in seconds, by module ID.
    intervals: BTreeMap<u32, i64>,
    pub(crate) from: i64,
}

impl Checks {
    /// Adds TCP checks, each on its own agent, and waits until each one has a result.
    pub(crate) async fn add(dev: &DevCluster, count: u32, extra: u32) -> Result<Checks> {
        let env = dev.env()?;
        let sink = env
            .get("ELPIS_SINK")
            .and_then(|sink| sink.rsplit_once(':'))
            .context("`elpis dev env` reports no sink address")?
            .1
            .to_owned();
        let check = |net: u32, number: u32, interval: u32| {
            json!({
                "check": format!("tcp 127.{net}.{}.{}:{sink}", number / 250, 1 + number % 250),
                "name": "sink",
                "interval_s": interval,
            })
        };
        let mut checks: Vec<Value> = (0..count).map(|number| check(1, number, INTERVAL_S)).collect();
        checks.extend((0..extra).map(|number| check(2, number, EXTRA_INTERVAL_S)));
        let tail = Tail::start(dev).await?;
        let from = unix_ms() / 1000;
        dev.add_checks(&checks).await?;
        let pool = dev.database().await?;
        const SELECT_INTERVALS: &str = "SELECT id_agent_module, CAST(module_interval AS SIGNED) FROM tagent_module \
            WHERE id_module = 2";
        let intervals: BTreeMap<u32, i64> =
            sqlx::query_as(SELECT_INTERVALS).fetch_all(&pool).await?.into_iter().collect();
        ensure!(
            intervals.len() == checks.len(),
            "only {} of {} checks were added",
            intervals.len(),
            checks.len()
        );
        let start = Instant::now();
        while tail.last()?.len() < checks.len() {
            ensure!(
                start.elapsed() < FIRST_RESULT_TIMEOUT,
                "only {} of {} checks have run",
                tail.last()?.len(),
                checks.len()
            );
            sleep(POLL_INTERVAL).await;
        }
        println!("{} checks have run after {:.1} s", checks.len(), start.elapsed().as_secs_f32());
        Ok(Checks { tail, intervals, from })
    }

    /// Returns a module's check interval in seconds.
    pub(crate) fn interval_s(&self, module: u32) -> i64 {
        self.intervals.get(&module).copied().unwrap_or(i64::from(INTERVAL_S))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Master,
    Other,
    Hung,
    /// Kills the node that runs the primary database.
    Primary,
}

/// Measurements of one round, in seconds.
#[derive(Debug)]
struct RoundResult {
    reassigned_s: f64,
    writable_s: f64,
    writes: Writes,
    had_primary: bool,
    /// For each orphaned module, the delay from the kill or its due time, whichever is later, to its first
    /// stored result.
    first_result_delays_s: Vec<f64>,
}

pub(crate) async fn run(
    dev: &DevCluster,
    checks: &Checks,
    kills: u32,
    executions: u64,
    is_fast: bool,
    report: &mut Report,
) -> Result<()> {
    writes::create_table(dev).await?;
    if is_fast {
        force_fast_profile(dev).await?;
    }
    let sessions_before = session_sum(dev).await?;
    let (mut write_times, mut acknowledged, mut lost) = (Vec::new(), 0, 0);
    let stalls = StallMonitor::start();
    let start = Instant::now();
    let (mut reassign_times, mut delays) = (Vec::new(), Vec::new());
    for number in 1u32.. {
        if number > kills && checks.tail.len() as u64 >= executions {
            break;
        }
        let fault = match dev.managed() {
            true if is_fast => [Fault::Primary, Fault::Master, Fault::Other][number as usize % 3],
            true => Fault::Primary,
            false => [Fault::Master, Fault::Other, Fault::Hung][number as usize % 3],
        };
        let (node, was_master) = choose_victim(dev, fault, number).await?;
        let round = run_round(dev, checks, &node, fault, number)
            .await
            .with_context(|| format!("round {number}: {node} {fault:?}"))?;
        println!(
            "{number:4} {node} {fault:?}{}: shards reassigned in {:.2} s, writes in {:.2} s, \
             first results of {} orphaned modules p95 {:.2} max {:.2} s, {} executions",
            if was_master { " (master)" } else { "" },
            round.reassigned_s,
            round.writable_s,
            round.first_result_delays_s.len(),
            percentile(&round.first_result_delays_s, 95.0),
            percentile(&round.first_result_delays_s, 100.0),
            checks.tail.len(),
        );
        reassign_times.push(round.reassigned_s);
        write_times.extend(round.had_primary.then_some(round.writable_s));
        acknowledged += round.writes.acknowledged;
        lost += round.writes.lost;
        delays.extend(round.first_result_delays_s);
    }
    let elapsed_s = start.elapsed().as_secs();
    let rounds = reassign_times.len();
    let victims = match dev.managed() {
        true if is_fast => "(one third each: node of the primary, master, other node)",
        true => "of the node that runs the primary database",
        false => "(one third each: master, other node, paused for 4 s)",
    };
    let (reassign_p95, write_p95) = if is_fast { (1.0, 1.5) } else { (2.0, 3.5) };
    report.add_row(
        format!("{rounds} kills {victims}: time until every shard has an owner, measured externally"),
        &format!("p95 {reassign_p95} s, max 4 s"),
        format!("{}, {elapsed_s} s, {}", format_percentiles(&reassign_times), stalls.summary()),
        percentile(&reassign_times, 95.0) <= reassign_p95 && percentile(&reassign_times, 100.0) <= 4.0,
    );
    if !write_times.is_empty() {
        report.add_row(
            "same run, kills of the primary's node: time until a write is acknowledged",
            &format!("p95 {write_p95} s"),
            format_percentiles(&write_times),
            percentile(&write_times, 95.0) <= write_p95,
        );
    }
    report.add_row("same run: acknowledged writes lost", "0", format!("{lost} of {acknowledged}"), lost == 0);
    let false_failovers = session_sum(dev).await?.saturating_sub(sessions_before + rounds as u64);
    // A forced profile may exceed what this machine can sustain.
    report.add_row(
        "same run: false failovers (sessions that ended without a kill)",
        if is_fast { "-" } else { "0" },
        false_failovers.to_string(),
        is_fast || false_failovers == 0,
    );
    // When the primary database is lost too, results cannot be stored until a new primary is promoted.
    let (target, p95, max) = match dev.managed() {
        true => ("p95 4.5 s", 4.5, f64::MAX),
        false => ("p95 3.5 s, max 6 s", 3.5, 6.0),
    };
    report.add_row(
        "same run, per orphaned module: first stored result minus max(kill, due)",
        target,
        format_percentiles(&delays),
        percentile(&delays, 95.0) <= p95 && percentile(&delays, 100.0) <= max,
    );
    check_run_history(dev, checks.from, executions, report).await.map(drop)
}

async fn force_fast_profile(dev: &DevCluster) -> Result<()> {
    dev.run(&["cluster", "profile", "fast", "--force"])?;
    let is_ready = |status: &Value| {
        let mut nodes = status["nodes"].as_array().into_iter().flatten();
        nodes.all(|node| node["timing"]["runs"] == "fast" && node["state"] == "up")
            && all_shards_owned(status)
            && (!dev.managed() || is_database_healthy(status))
    };
    dev.wait_until("all nodes run with the fast profile", "", Instant::now(), RECOVERY_TIMEOUT, is_ready)
        .await?;
    Ok(())
}

/// Returns the sum of the nodes' sessions, which every failover increments.
async fn session_sum(dev: &DevCluster) -> Result<u64> {
    let status = dev.status("").await?;
    let nodes = status["nodes"].as_array().context("the status lists no nodes")?;
    nodes.iter().map(|node| node["session"].as_u64().context("a node has no session")).sum()
}

pub(crate) async fn check_run_history(
    dev: &DevCluster,
    from: i64,
    executions: u64,
    report: &mut Report,
) -> Result<Value> {
    sleep(Duration::from_secs(u64::from(INTERVAL_S) + 2)).await;
    let to = unix_ms() / 1000 - i64::from(INTERVAL_S);
    let run_history = dev.json(&["ledger", "check", "--from", &from.to_string(), "--to", &to.to_string()])?;
    let field = |name: &str| run_history[name].as_u64().unwrap_or(u64::MAX);
    report.add_row(
        "slots recorded twice during these faults",
        &format!("0 of {executions} or more"),
        format!(
            "{} of {} recorded; {} due, {} missed, longest gap {} ms",
            field("recorded_twice"),
            field("recorded"),
            field("due"),
            field("missed"),
            field("longest_gap_ms")
        ),
        field("recorded_twice") == 0 && field("recorded") >= executions,
    );
    Ok(run_history)
}

/// Chooses the node to kill or pause, and returns whether it is the master. Pauses alternate between the
/// master and another node.
async fn choose_victim(dev: &DevCluster, fault: Fault, number: u32) -> Result<(String, bool)> {
    let status = dev.status("").await?;
    let master = status["master"].as_str().context("the cluster has no master")?.to_owned();
    if fault == Fault::Primary {
        let primary =
            status["database"]["primary"].as_str().context("the database has no primary")?.to_owned();
        let is_master = primary == master;
        return Ok((primary, is_master));
    }
    if fault == Fault::Master || (fault == Fault::Hung && number.is_multiple_of(2)) {
        return Ok((master, true));
    }
    let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
    let others = nodes.iter().filter(|node| node["name"] != master.as_str() && node["state"] == "up");
    let busiest =
        others.max_by_key(|node| node["shards"].as_u64()).context("no node other than the master is up")?;
    Ok((busiest["name"].as_str().unwrap_or_default().to_owned(), false))
}

async fn run_round(
    dev: &DevCluster,
    checks: &Checks,
    node: &str,
    fault: Fault,
    number: u32,
) -> Result<RoundResult> {
    let writer = Writer::start(dev, node, number).await?;
    let had_primary = dev.status("").await?["database"]["primary"] == node;
    // The modules whose latest result this node stored are the ones that it owns. Results that it stores
    // while dying still count as its own.
    let before = checks.tail.last()?;
    let offset = checks.tail.len();
    let (killed_at, kill_ms) = (Instant::now(), unix_ms());
    dev.run(&["dev", if fault == Fault::Hung { "pause" } else { "kill" }, node])?;
    let writing = writer.after_fault()?;
    let has_failed_over = |status: &Value| {
        node_status(status, node).is_some_and(|entry| entry["state"] == "down") && all_shards_owned(status)
    };
    let reassigned_s = dev
        .wait_until("every shard has an owner", node, killed_at, TIMEOUT, has_failed_over)
        .await?
        .as_secs_f64();
    let writes = writing.await??;
    let writable_s = writes.resumed_at.duration_since(killed_at).as_secs_f64();
    if fault == Fault::Hung {
        sleep(PAUSE_DURATION.saturating_sub(killed_at.elapsed())).await;
        dev.run(&["dev", "resume", node])?;
    } else {
        dev.run(&["dev", "start", node])?;
    }
    let orphans: BTreeMap<u32, Run> = before.into_iter().filter(|(_, run)| &*run.node == node).collect();
    let first_result_delays_s =
        first_result_delays(checks, &orphans, node, offset, killed_at, kill_ms).await?;
    let managed = dev.managed();
    dev.wait_until(
        "the node has rejoined",
        "",
        Instant::now(),
        if managed { RECOVERY_TIMEOUT } else { TIMEOUT },
        // A replica that restarts quickly stays in the ack set before it works again.
        |status| {
            all_shards_owned(status)
                && is_up(status, node)
                && status["can_lose"] == 1
                && (!managed || is_database_healthy(status))
        },
    )
    .await?;
    Ok(RoundResult { reassigned_s, writable_s, writes, had_primary, first_result_delays_s })
}

/// Waits until each orphaned module has a result from a new owner, and returns the delays in seconds.
async fn first_result_delays(
    checks: &Checks,
    orphans: &BTreeMap<u32, Run>,
    dead_node: &str,
    offset: usize,
    killed_at: Instant,
    kill_ms: i64,
) -> Result<Vec<f64>> {
    loop {
        let runs = checks.tail.runs(offset)?;
        let mut first: BTreeMap<u32, Run> = BTreeMap::new();
        let mut base: BTreeMap<u32, i64> = orphans.iter().map(|(module, run)| (*module, run.slot)).collect();
        for run in runs {
            let (Some(slot), Some(before)) = (base.get_mut(&run.module), orphans.get(&run.module)) else {
                continue;
            };
            // After rejoining with a new session, the same node may be the new owner.
            if &*run.node != dead_node || run.session > before.session {
                first.entry(run.module).or_insert(run);
            } else if !first.contains_key(&run.module) {
                *slot = (*slot).max(run.slot);
            }
        }
        if first.len() == orphans.len() {
            let late = first.values().map(|run| {
                let interval_s = checks.interval_s(run.module);
                let due_ms = (base[&run.module] + interval_s) * 1000;
                let late = (run.seen_unix_ms - due_ms.max(kill_ms)) as f64 / 1000.0;
                if late > LATE_THRESHOLD_S {
                    let after_kill = |ms: i64| (ms - kill_ms) as f64 / 1000.0;
                    println!(
                        "     late: module {} (interval {interval_s} s) on {}: due {:.2} s after the \
                         kill, slot {:.2}, stored {:.2}",
                        run.module,
                        run.node,
                        after_kill(due_ms),
                        after_kill(run.slot * 1000),
                        after_kill(run.seen_unix_ms),
                    );
                }
                late
            });
            return Ok(late.collect());
        }
        ensure!(
            killed_at.elapsed() < TIMEOUT,
            "{} of {} orphaned modules have no result after {} s",
            orphans.len() - first.len(),
            orphans.len(),
            TIMEOUT.as_secs()
        );
        sleep(POLL_INTERVAL * 2).await;
    }
}
