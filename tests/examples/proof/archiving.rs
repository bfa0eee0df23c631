//! Archives old samples to the built-in history database, then verifies that each sample exists exactly once
//! and that graphs are unchanged. The first run archives many samples without faults. The second archives
//! fewer while nodes and services are killed.

use crate::dev::DevCluster;
use crate::faults;
use crate::report::{Report, percentile};
use crate::sender::deliver;
use anyhow::{Context, Result, ensure};
use elpis_node_api::Method;
use serde_json::Value;
use sqlx::mysql::{MySqlConnectOptions, MySqlPool};
use sqlx::{AssertSqlSafe, ConnectOptions};
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::time::{sleep, sleep_until};

const MODULE_COUNT: u64 = 200;
/// Number of days that each module's samples span. All but the last 30 days are archived.
const DAYS: u64 = 347;
const DAY_S: i64 = 86_400;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Options that throttle archiving to 1,000 rows per second during fault injection.
const SLOW_OPTIONS: [&str; 4] = ["--step", "1000", "--delay", "1"];
const FAST_OPTIONS: [&str; 4] = ["--step", "20000", "--delay", "0"];
/// How long readers may keep using the previous history settings. In normal operation, nothing is deleted
/// from the main database within the first hour.
const SETTINGS_PROPAGATION_DELAY: Duration = Duration::from_secs(10);
/// Number of samples per kill, chosen so that throttled archiving is still running at the last kill.
const SAMPLES_PER_KILL: u64 = 10_000;
/// Maximum wait for archiving to make progress after a kill. The next kill happens only after that.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(150);
/// Number of graphs to request, each for a different module.
const GRAPH_COUNT: usize = 40;

/// Number of samples, and the sum of their checksums.
type Checksum = (i64, u64);

struct World {
    dev: DevCluster,
    pool: MySqlPool,
    modules: Vec<u32>,
    /// Timestamp of the last sample, in Unix seconds.
    end: i64,
}

pub(crate) async fn run(program: &Path, samples: u64, kills: u32, report: &mut Report) -> Result<()> {
    run_without_faults(program, samples, report).await?;
    if kills > 0 {
        run_with_faults(program, kills, report).await?;
    }
    Ok(())
}

async fn run_without_faults(program: &Path, samples: u64, report: &mut Report) -> Result<()> {
    let world = World::new(program, 1, samples).await?;
    let before = world.main_checksum().await?;
    let (original, _) = world.fetch_graphs(90).await?;
    world.dev.run(&[&["history", "set", "--here", "--days", "30"], &FAST_OPTIONS[..]].concat())?;
    let propagated_at = tokio::time::Instant::now() + SETTINGS_PROPAGATION_DELAY;
    let limit = Duration::from_secs(300 + samples / 5_000);
    let mut durations = Vec::new();
    for pass in [Pass::Copied, Pass::Deleted] {
        if pass == Pass::Deleted {
            sleep_until(propagated_at).await;
        }
        let start = Instant::now();
        world.start_pass(pass).await?;
        world.wait_for_pass(pass, before.0, start, limit).await?;
        durations.push(start.elapsed().as_secs_f64());
    }
    let archived = world.verify("without faults", before, report).await?;
    println!(
        "      copied in {:.0} s ({:.0} per second); deleted in {:.0} s ({:.0} per second)",
        durations[0],
        archived as f64 / durations[0],
        durations[1],
        archived as f64 / durations[1]
    );
    let (current, quarter) = world.fetch_graphs(90).await?;
    let (_, year) = world.fetch_graphs(365).await?;
    let differing = original.iter().zip(&current).filter(|(original, current)| original != current).count();
    if let Some((original, current)) =
        original.iter().zip(&current).find(|(original, current)| original != current)
    {
        println!("      before: {original}\n      after:  {current}");
    }
    for (span, target_ms, durations) in [("90 days", 150.0, quarter), ("a year", 300.0, year)] {
        let p95 = percentile(&durations, 95.0);
        report.add_row(
            format!("graph of {span} across both databases, with {} samples in total", before.0),
            &format!("p95 {target_ms} ms"),
            format!("p50 {:.0}, p95 {p95:.0} ms", percentile(&durations, 50.0)),
            p95 <= target_ms,
        );
    }
    report.add_row(
        "90-day graphs that changed after archiving",
        "0",
        format!("{differing} of {}", original.len()),
        differing == 0,
    );
    Ok(())
}

async fn run_with_faults(program: &Path, kills: u32, report: &mut Report) -> Result<()> {
    let world = World::new(program, 3, u64::from(kills) * SAMPLES_PER_KILL).await?;
    let before = world.main_checksum().await?;
    world.dev.run(&[&["history", "set", "--here", "--days", "30"], &SLOW_OPTIONS[..]].concat())?;
    let start = Instant::now();
    let has_replica = |status: &Value| status["history"]["mode"] == "sync";
    world
        .dev
        .wait_until("the history database has a replica", "", start, Duration::from_secs(120), has_replica)
        .await?;
    let mut last = (0, 0);
    for (pass, kills) in [(Pass::Copied, 0..kills / 2), (Pass::Deleted, kills / 2..kills)] {
        world.start_pass(pass).await?;
        for number in kills.clone() {
            last = world.wait_for_progress(last).await?;
            if number + 1 == kills.end {
                // The run that follows the last kill picks up these faster settings.
                world.dev.run(&[&["history", "set"], &FAST_OPTIONS[..]].concat())?;
            }
            let killed = world.inject_fault(number).await?;
            // Start the job now, because it would otherwise resume only after a minute.
            world.dev.run(&["job", "run", "history"])?;
            println!(
                "{number:4} {killed}, {last:?} copied and deleted, {:.0} s",
                start.elapsed().as_secs_f32()
            );
        }
        world.wait_for_pass(pass, before.0, Instant::now(), Duration::from_secs(600)).await?;
        world.dev.run(&[&["history", "set"], &SLOW_OPTIONS[..]].concat())?;
    }
    world.verify(&format!("{kills} kills of master, worker and both primaries"), before, report).await?;
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Copied,
    Deleted,
}

impl World {
    async fn new(program: &Path, nodes: u32, samples: u64) -> Result<World> {
        let dev = DevCluster::up(program, nodes, true)?;
        // Disable retention and downsampling, so that the samples stay unchanged until they are archived.
        dev.run(&["database", "keep", "--samples", "0", "--compact-after", "0"])?;
        let server = dev
            .env()?
            .get("ELPIS_TENTACLE_1")
            .context("`elpis dev env` reports no Tentacle address")?
            .parse()?;
        let module = |number| {
            format!("<module><name>m{number:03}</name><type>generic_data</type><data>1</data></module>")
        };
        let text: String = (0..MODULE_COUNT).map(module).collect();
        let file = format!("<agent_data agent_name='past' interval='3600'>{text}</agent_data>");
        tokio::task::spawn_blocking(move || deliver(&[server], 0, "past.1.data", &file)).await??;
        let pool = dev.database().await?;
        let start = Instant::now();
        let modules: Vec<u32> = loop {
            let found = sqlx::query_scalar("SELECT id_agent_module FROM tagent_module WHERE name LIKE 'm%'")
                .fetch_all(&pool)
                .await?;
            if found.len() as u64 == MODULE_COUNT {
                break found;
            }
            ensure!(
                start.elapsed() < Duration::from_secs(60),
                "only {} of {MODULE_COUNT} modules were created",
                found.len()
            );
            sleep(POLL_INTERVAL).await;
        };
        let now: i64 = sqlx::query_scalar("SELECT UNIX_TIMESTAMP()").fetch_one(&pool).await?;
        let world = World { dev, pool, modules, end: now - 3600 };
        world.fill(samples / MODULE_COUNT).await?;
        Ok(world)
    }

    /// Inserts `per_module` samples for each module.
    async fn fill(&self, per_module: u64) -> Result<()> {
        let start = Instant::now();
        let (end, step_s) = (self.end, DAYS * 86_400 / per_module);
        for module in &self.modules {
            let insert = format!(
                "INSERT INTO tsample_row (id_agent_module, utimestamp, n, data) \
                 SELECT {module}, {end} - ({per_module} - seq) * {step_s}, 0, ROUND(50 + 40 * SIN(seq / 97) + RAND(seq) * 9, 2) \
                 FROM seq_1_to_{per_module}"
            );
            sqlx::query(AssertSqlSafe(insert)).execute(&self.pool).await?;
        }
        println!(
            "      {} samples written in {:.0} s",
            per_module * MODULE_COUNT,
            start.elapsed().as_secs_f64()
        );
        Ok(())
    }

    fn checksum_query(&self, table: &str) -> String {
        format!(
            "SELECT COUNT(*), CAST(COALESCE(SUM(CRC32(CONCAT_WS(' ', id_agent_module, utimestamp, n, data))), 0) AS UNSIGNED) \
             FROM {table} WHERE utimestamp <= {}",
            self.end
        )
    }

    async fn main_checksum(&self) -> Result<Checksum> {
        Ok(sqlx::query_as(AssertSqlSafe(self.checksum_query("tagent_data"))).fetch_one(&self.pool).await?)
    }

    /// Returns the count and checksum of the samples in the history database, queried directly on its
    /// primary.
    async fn history_checksum(&self) -> Result<Checksum> {
        let status = self.dev.status("").await?;
        let primary = status["history"]["primary"].as_str().context("the history database has no primary")?;
        let socket = self.dev.dir().join(primary).join("database/history/gate/s");
        let user =
            nix::unistd::User::from_uid(nix::unistd::geteuid())?.context("the current user has no name")?;
        let options = MySqlConnectOptions::new().socket(socket).username(&user.name);
        let mut server = options.connect().await?;
        Ok(sqlx::query_as(AssertSqlSafe(self.checksum_query("history.tagent_data")))
            .fetch_one(&mut server)
            .await?)
    }

    /// Starts an archiving pass. For the second pass, backdates the first one by more than a day so that it
    /// is due.
    async fn start_pass(&self, pass: Pass) -> Result<()> {
        if pass == Pass::Deleted {
            let day = "UPDATE tjob_memory SET value=JSON_SET(value, '$.numbers.ended', JSON_VALUE(value, '$.numbers.ended') - 90000) \
                       WHERE name='history'";
            sqlx::query(day).execute(&self.pool).await?;
        }
        self.dev.run(&["job", "run", "history"]).map(drop)
    }

    /// Waits until the pass has finished and, after the second pass, until no sample is in both databases.
    /// Samples that became old in the meantime need further passes, as does work that a killed worker had
    /// started.
    async fn wait_for_pass(&self, pass: Pass, total: i64, since: Instant, limit: Duration) -> Result<()> {
        loop {
            let response = self.dev.json(&["history", "status"])?;
            let yesterday = i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())? - DAY_S;
            if response["last_pass"].as_i64().is_some_and(|at| at > yesterday) {
                if pass == Pass::Copied
                    || self.main_checksum().await?.0 + self.history_checksum().await?.0 <= total
                {
                    return Ok(());
                }
                self.start_pass(pass).await?;
            }
            ensure!(
                since.elapsed() < limit,
                "the pass {pass:?} did not finish within {} s; status: {response}",
                limit.as_secs()
            );
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until archiving has made progress since `last`, and returns the numbers of copied and deleted
    /// samples.
    async fn wait_for_progress(&self, last: (u64, u64)) -> Result<(u64, u64)> {
        let start = Instant::now();
        loop {
            // A node that has just restarted may reject one request.
            let response = self.dev.json(&["history", "status"]);
            let field = |response: &Value, name: &str| response[name].as_u64().unwrap_or(0);
            if let Ok(response) = &response {
                let now = (field(response, "rows"), field(response, "deleted"));
                if now != last {
                    return Ok(now);
                }
            }
            ensure!(
                start.elapsed() < PROGRESS_TIMEOUT,
                "archiving made no progress after {last:?}: {response:?}"
            );
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn inject_fault(&self, number: u32) -> Result<String> {
        let status = self.dev.status("").await?;
        match number % 4 {
            0 => faults::kill_node(&self.dev, &status["history"]["primary"]).await,
            1 => faults::kill_service(&self.dev, &status["jobs"]["history"], "worker").await,
            2 => faults::kill_node(&self.dev, &status["database"]["primary"]).await,
            _ => faults::kill_node(&self.dev, &status["master"]).await,
        }
    }

    /// Reports whether every sample is unchanged and in exactly one database, and returns the number of
    /// archived samples.
    async fn verify(&self, scenario: &str, before: Checksum, report: &mut Report) -> Result<i64> {
        let (main, history) = (self.main_checksum().await?, self.history_checksum().await?);
        let (lost, is_same) = (before.0 - main.0 - history.0, before.1 == main.1 + history.1);
        report.add_row(
            format!("{} of {} samples archived, {scenario}: lost or duplicated", history.0, before.0),
            "0, same checksum",
            format!("{lost}; checksum {}", if is_same { "matches" } else { "differs" }),
            lost == 0 && is_same && history.0 > 0,
        );
        Ok(history.0)
    }

    /// Requests graphs of the last `days` days for several modules. Returns their points and the latency of
    /// each request in milliseconds.
    async fn fetch_graphs(&self, days: i64) -> Result<(Vec<Value>, Vec<f64>)> {
        let socket = self.dev.dir().join("n1/run/api.sock");
        let (mut points, mut durations) = (Vec::new(), Vec::new());
        for module in self.modules.iter().take(GRAPH_COUNT) {
            let path =
                format!("/api/v1/modules/{module}/data?from={}&to={}", self.end - days * DAY_S, self.end);
            let start = Instant::now();
            let mut response =
                elpis_node_api::request::<Value>(&socket, Method::GET, &path, None::<&()>).await?;
            durations.push(start.elapsed().as_secs_f64() * 1e3);
            ensure!(response["history_away"] == false, "{path}: the history database is unavailable");
            points.push(response["points"].take());
        }
        Ok((points, durations))
    }
}
