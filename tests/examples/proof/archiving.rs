//! Archives old samples to the built-in history database, then verifies that each sample exists exactly once
//! and that graphs are unchanged. The first run archives many samples without faults. The second archives
//! fewer while nodes and services are killed.

use crate::dev::Dev;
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

const MODULES: u64 = 200;
/// Number of days that each module's samples span. All but the last 30 days are archived.
const DAYS: u64 = 347;
const DAY_S: i64 = 86_400;
const LOOK: Duration = Duration::from_millis(500);
/// Options that throttle archiving to 1,000 rows per second during fault injection.
const SLOW: [&str; 4] = ["--step", "1000", "--delay", "1"];
const QUICK: [&str; 4] = ["--step", "20000", "--delay", "0"];
/// How long readers may keep using the previous history settings. In normal operation, nothing is deleted
/// from the main database within the first hour.
const KNOWN: Duration = Duration::from_secs(10);
/// Number of samples per kill, chosen so that throttled archiving is still running at the last kill.
const FOR_A_KILL: u64 = 10_000;
/// Maximum wait for archiving to make progress after a kill. The next kill happens only after that.
const GOES_ON: Duration = Duration::from_secs(150);
/// Number of graphs to request, each for a different module.
const GRAPHS: usize = 40;

/// Number of samples, and the sum of their checksums.
type Sum = (i64, u64);

struct World {
    dev: Dev,
    sql: MySqlPool,
    modules: Vec<u32>,
    /// Timestamp of the last sample, in Unix seconds.
    end: i64,
}

pub(crate) async fn run(program: &Path, samples: u64, kills: u32, report: &mut Report) -> Result<()> {
    quiet(program, samples, report).await?;
    if kills > 0 {
        disturbed(program, kills, report).await?;
    }
    Ok(())
}

async fn quiet(program: &Path, samples: u64, report: &mut Report) -> Result<()> {
    let world = World::new(program, 1, samples).await?;
    let before = world.sum().await?;
    let (was, _) = world.graphs(90).await?;
    world.dev.run(&[&["history", "set", "--here", "--days", "30"], &QUICK[..]].concat())?;
    let known = tokio::time::Instant::now() + KNOWN;
    let limit = Duration::from_secs(300 + samples / 5_000);
    let mut took = Vec::new();
    for step in [Step::Copied, Step::Deleted] {
        if step == Step::Deleted {
            sleep_until(known).await;
        }
        let begin = Instant::now();
        world.begin(step).await?;
        world.ends(step, before.0, begin, limit).await?;
        took.push(begin.elapsed().as_secs_f64());
    }
    let moved = world.judge("without faults", before, report).await?;
    println!(
        "      copied in {:.0} s ({:.0} per second); deleted in {:.0} s ({:.0} per second)",
        took[0],
        moved as f64 / took[0],
        took[1],
        moved as f64 / took[1]
    );
    let (is, quarter) = world.graphs(90).await?;
    let (_, year) = world.graphs(365).await?;
    let differing = was.iter().zip(&is).filter(|(was, is)| was != is).count();
    if let Some((was, is)) = was.iter().zip(&is).find(|(was, is)| was != is) {
        println!("      before: {was}\n      after:  {is}");
    }
    for (what, bar_ms, took) in [("90 days", 150.0, quarter), ("a year", 300.0, year)] {
        let p95 = percentile(&took, 95.0);
        report.row(
            format!("graph of {what} across both databases, with {} samples in total", before.0),
            &format!("p95 {bar_ms} ms"),
            format!("p50 {:.0}, p95 {p95:.0} ms", percentile(&took, 50.0)),
            p95 <= bar_ms,
        );
    }
    report.row(
        "90-day graphs that changed after archiving",
        "0",
        format!("{differing} of {}", was.len()),
        differing == 0,
    );
    Ok(())
}

async fn disturbed(program: &Path, kills: u32, report: &mut Report) -> Result<()> {
    let world = World::new(program, 3, u64::from(kills) * FOR_A_KILL).await?;
    let before = world.sum().await?;
    world.dev.run(&[&["history", "set", "--here", "--days", "30"], &SLOW[..]].concat())?;
    let begin = Instant::now();
    let copies = |status: &Value| status["history"]["mode"] == "sync";
    world
        .dev
        .until("the history database has a replica", "", begin, Duration::from_secs(120), copies)
        .await?;
    let mut last = (0, 0);
    for (step, kills) in [(Step::Copied, 0..kills / 2), (Step::Deleted, kills / 2..kills)] {
        world.begin(step).await?;
        for number in kills.clone() {
            last = world.moves_on(last).await?;
            if number + 1 == kills.end {
                // The run that follows the last kill picks up these faster settings.
                world.dev.run(&[&["history", "set"], &QUICK[..]].concat())?;
            }
            let what = world.strike(number).await?;
            // Start the job now, because it would otherwise resume only after a minute.
            world.dev.run(&["job", "run", "history"])?;
            println!(
                "{number:4} {what}, {last:?} copied and deleted, {:.0} s",
                begin.elapsed().as_secs_f32()
            );
        }
        world.ends(step, before.0, Instant::now(), Duration::from_secs(600)).await?;
        world.dev.run(&[&["history", "set"], &SLOW[..]].concat())?;
    }
    world.judge(&format!("{kills} kills of master, worker and both primaries"), before, report).await?;
    Ok(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Copied,
    Deleted,
}

impl World {
    async fn new(program: &Path, nodes: u32, samples: u64) -> Result<World> {
        let dev = Dev::up(program, nodes, true)?;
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
        let text: String = (0..MODULES).map(module).collect();
        let file = format!("<agent_data agent_name='past' interval='3600'>{text}</agent_data>");
        tokio::task::spawn_blocking(move || deliver(&[server], 0, "past.1.data", &file)).await??;
        let sql = dev.database().await?;
        let begin = Instant::now();
        let modules: Vec<u32> = loop {
            let found = sqlx::query_scalar("SELECT id_agent_module FROM tagent_module WHERE name LIKE 'm%'")
                .fetch_all(&sql)
                .await?;
            if found.len() as u64 == MODULES {
                break found;
            }
            ensure!(
                begin.elapsed() < Duration::from_secs(60),
                "only {} of {MODULES} modules were created",
                found.len()
            );
            sleep(LOOK).await;
        };
        let now: i64 = sqlx::query_scalar("SELECT UNIX_TIMESTAMP()").fetch_one(&sql).await?;
        let world = World { dev, sql, modules, end: now - 3600 };
        world.fill(samples / MODULES).await?;
        Ok(world)
    }

    /// Inserts `per_module` samples for each module.
    async fn fill(&self, each: u64) -> Result<()> {
        let begin = Instant::now();
        let (end, step_s) = (self.end, DAYS * 86_400 / each);
        for module in &self.modules {
            let insert = format!(
                "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) \
                 SELECT {module}, {end} - ({each} - seq) * {step_s}, 0, ROUND(50 + 40 * SIN(seq / 97) + RAND(seq) * 9, 2) \
                 FROM seq_1_to_{each}"
            );
            sqlx::query(AssertSqlSafe(insert)).execute(&self.sql).await?;
        }
        println!("      {} samples written in {:.0} s", each * MODULES, begin.elapsed().as_secs_f64());
        Ok(())
    }

    fn sums(&self, table: &str) -> String {
        format!(
            "SELECT COUNT(*), CAST(COALESCE(SUM(CRC32(CONCAT_WS(' ', id_agent_module, utimestamp, n, data))), 0) AS UNSIGNED) \
             FROM {table} WHERE utimestamp <= {}",
            self.end
        )
    }

    async fn sum(&self) -> Result<Sum> {
        Ok(sqlx::query_as(AssertSqlSafe(self.sums("tagent_data"))).fetch_one(&self.sql).await?)
    }

    /// Returns the count and checksum of the samples in the history database, queried directly on its
    /// primary.
    async fn sum_there(&self) -> Result<Sum> {
        let status = self.dev.status("").await?;
        let primary = status["history"]["primary"].as_str().context("the history database has no primary")?;
        let socket = self.dev.dir().join(primary).join("database/history/gate/s");
        let user =
            nix::unistd::User::from_uid(nix::unistd::geteuid())?.context("the current user has no name")?;
        let options = MySqlConnectOptions::new().socket(socket).username(&user.name);
        let mut server = options.connect().await?;
        Ok(sqlx::query_as(AssertSqlSafe(self.sums("history.tagent_data"))).fetch_one(&mut server).await?)
    }

    /// Starts an archiving pass. For the second pass, backdates the first one by more than a day so that it
    /// is due.
    async fn begin(&self, step: Step) -> Result<()> {
        if step == Step::Deleted {
            let day = "UPDATE tjob_memory SET value=JSON_SET(value, '$.numbers.ended', JSON_VALUE(value, '$.numbers.ended') - 90000) \
                       WHERE name='history'";
            sqlx::query(day).execute(&self.sql).await?;
        }
        self.dev.run(&["job", "run", "history"]).map(drop)
    }

    /// Waits until the pass has finished and, after the second pass, until no sample is in both databases.
    /// Samples that became old in the meantime need further passes, as does work that a killed worker had
    /// started.
    async fn ends(&self, step: Step, all: i64, since: Instant, limit: Duration) -> Result<()> {
        loop {
            let said = self.dev.json(&["history", "status"])?;
            let yesterday = i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())? - DAY_S;
            if said["last_pass"].as_i64().is_some_and(|at| at > yesterday) {
                if step == Step::Copied || self.sum().await?.0 + self.sum_there().await?.0 <= all {
                    return Ok(());
                }
                self.begin(step).await?;
            }
            ensure!(
                since.elapsed() < limit,
                "the pass {step:?} did not finish within {} s; status: {said}",
                limit.as_secs()
            );
            sleep(LOOK).await;
        }
    }

    /// Waits until archiving has made progress since `last`, and returns the numbers of copied and deleted
    /// samples.
    async fn moves_on(&self, last: (u64, u64)) -> Result<(u64, u64)> {
        let begin = Instant::now();
        loop {
            // A node that has just restarted may reject one request.
            let said = self.dev.json(&["history", "status"]);
            let of = |said: &Value, name: &str| said[name].as_u64().unwrap_or(0);
            if let Ok(said) = &said {
                let now = (of(said, "rows"), of(said, "deleted"));
                if now != last {
                    return Ok(now);
                }
            }
            ensure!(begin.elapsed() < GOES_ON, "archiving made no progress after {last:?}: {said:?}");
            sleep(LOOK).await;
        }
    }

    async fn strike(&self, number: u32) -> Result<String> {
        let status = self.dev.status("").await?;
        match number % 4 {
            0 => faults::node(&self.dev, &status["history"]["primary"]).await,
            1 => faults::server(&self.dev, &status["jobs"]["history"], "worker").await,
            2 => faults::node(&self.dev, &status["database"]["primary"]).await,
            _ => faults::node(&self.dev, &status["master"]).await,
        }
    }

    /// Reports whether every sample is unchanged and in exactly one database, and returns the number of
    /// archived samples.
    async fn judge(&self, how: &str, before: Sum, report: &mut Report) -> Result<i64> {
        let (here, there) = (self.sum().await?, self.sum_there().await?);
        let (lost, is_same) = (before.0 - here.0 - there.0, before.1 == here.1 + there.1);
        report.row(
            format!("{} of {} samples archived, {how}: lost or duplicated", there.0, before.0),
            "0, same checksum",
            format!("{lost}; checksum {}", if is_same { "matches" } else { "differs" }),
            lost == 0 && is_same && there.0 > 0,
        );
        Ok(there.0)
    }

    /// Requests graphs of the last `days` days for several modules. Returns their points and the latency of
    /// each request in milliseconds.
    async fn graphs(&self, days: i64) -> Result<(Vec<Value>, Vec<f64>)> {
        let socket = self.dev.dir().join("n1/run/api.sock");
        let (mut points, mut took) = (Vec::new(), Vec::new());
        for module in self.modules.iter().take(GRAPHS) {
            let path =
                format!("/api/v1/modules/{module}/data?from={}&to={}", self.end - days * DAY_S, self.end);
            let begin = Instant::now();
            let mut said = elpis_node_api::request::<Value>(&socket, Method::GET, &path, None::<&()>).await?;
            took.push(begin.elapsed().as_secs_f64() * 1e3);
            ensure!(said["history_away"] == false, "{path}: the history database is unavailable");
            points.push(said["points"].take());
        }
        Ok((points, took))
    }
}
