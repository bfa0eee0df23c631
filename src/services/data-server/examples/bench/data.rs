//! Measures how fast a data server drains a full spool, with all values changing and with 10 % changing,
//! compared with raw SQL.

use crate::fake::{FakeNodeDaemon, query_number};
use crate::process::Process;
use crate::progress::wait_for_count;
use crate::raw_sql;
use crate::report::Report;
use crate::reports::{AGENTS, BenchSpool, MODULES};
use anyhow::{Result, anyhow, ensure};
use elpis_monitor::SettingValues;
use elpis_store::testdb::TestDb;
use elpis_store::{Endpoint, PutChannel, PutRule, Writer};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Polling interval while waiting for the first commit.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// If nothing has been committed after this time, the build under test is assumed to be an older version that
/// reads individual spool files instead of the spool's journal.
const JOURNAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Runs with at most this many reports per agent only prepare a measurement, so they may finish too fast to
/// be measured.
const WARM_UP_ROUNDS: u32 = 2;
/// Timeout for the first commit.
const FIRST_COMMIT_TIMEOUT: Duration = Duration::from_secs(60);

/// A data server with its own spool, and the database that it writes to.
pub(crate) struct Bench<'a> {
    program: &'a Path,
    /// The database in which rows are counted.
    pub(crate) db: TestDb,
    pub(crate) node: std::sync::Arc<FakeNodeDaemon>,
    dir: tempfile::TempDir,
    spool: BenchSpool,
}

pub(crate) async fn run(program: &Path, files: u32, report: &mut Report) -> Result<()> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let endpoint = db.endpoint();
    let mut bench = Bench::open(program, db, endpoint)?;
    bench.prepare().await?;
    let all = bench.drain(files, MODULES, "all values changing").await?;
    bench.drain(1, MODULES / 10, "warm-up").await?;
    let tenth = bench.drain(files * 2, MODULES / 10, "10 % changing").await?;
    report.rates.extend([("values/s, all changing", all), ("values/s, 10 % changing", tenth)]);
    let raw_sql_rate = raw_sql::best_rate(&bench.db).await?;
    truncate_samples(&bench.db).await?;
    report.add_row(
        "data server, one node, 1,000 agents with 20 modules each, all values changing",
        "40 % of raw SQL",
        format!("{all:.0} of {raw_sql_rate:.0} values/s: {:.0} %", 100.0 * all / raw_sql_rate),
        all >= 0.4 * raw_sql_rate,
    );
    report.add_row(
        "data server, 10 % of values changing",
        "2.5 x the rate with all values changing",
        format!("{tenth:.0} values/s: {:.1} x", tenth / all),
        tenth >= 2.5 * all,
    );
    Ok(())
}

/// Returns the rate in values per second, with all values changing and starting from an empty database.
pub(crate) async fn measure_rate(program: &Path, files: u32) -> Result<f64> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let endpoint = db.endpoint();
    let mut bench = Bench::open(program, db, endpoint)?;
    bench.prepare().await?;
    let rate = bench.drain(files, MODULES, "all values changing").await?;
    truncate_samples(&bench.db).await?;
    Ok(rate)
}

pub(crate) async fn count_stored_reports(db: &TestDb) -> i64 {
    query_number(db, "SELECT COUNT(*) FROM treport_done").await
}

/// Truncates the sample tables, so that the next measurement does not pay for flushing their dirty pages.
pub(crate) async fn truncate_samples(db: &TestDb) -> Result<()> {
    db.execute("TRUNCATE tagent_data; TRUNCATE treport_done").await.map_err(|e| anyhow!(e))
}

/// Number of rounds, each with and without the alert rule.
const ROUNDS: usize = 5;

/// Measures the cost of an alert rule that applies to two of each agent's 20 modules, alternating with runs
/// without the rule.
pub(crate) async fn run_alerts(program: &Path, files: u32, report: &mut Report) -> Result<()> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let endpoint = db.endpoint();
    let store = db.store().await.map_err(|e| anyhow!(e))?;
    let operator = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await?;
    let settings = |list: &[(&str, &str)]| -> SettingValues {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let channel = PutChannel { name: "Nobody".into(), values: settings(&[("to", "nobody@example.org")]) };
    store.run_command(&operator, &channel, 0).await?;
    let mut bench = Bench::open(program, db, endpoint)?;
    bench.prepare().await?;
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        for (disabled, rates) in [("yes", &mut without), ("no", &mut with)] {
            let rule_settings = [
                ("modules", "module 0, module 1"),
                ("when", "above 500000"),
                ("tell", "Nobody"),
                ("disabled", disabled),
            ];
            let rule = PutRule { name: "Tenth".into(), values: settings(&rule_settings) };
            store.run_command(&operator, &rule, 0).await?;
            rates.push(bench.drain(files, MODULES, &format!("rule disabled: {disabled}")).await?);
        }
    }
    // Rounds can differ by a third, so use the mean.
    let mean = |rates: &[f64]| rates.iter().sum::<f64>() / rates.len() as f64;
    let (with, without) = (mean(&with), mean(&without));
    report.rates.extend([("values/s, alert rule on 10 %", with), ("values/s, no alert rule", without)]);
    report.add_row(
        "data server with alerts on 10 % of the modules vs. no alerts",
        "85 % of the rate without alerts",
        format!("{with:.0} of {without:.0} values/s: {:.0} %", 100.0 * with / without),
        with >= 0.85 * without,
    );
    Ok(())
}

impl Bench<'_> {
    /// Creates a benchmark that writes rows through `endpoint` and counts them in `db`.
    pub(crate) fn open(program: &Path, db: TestDb, endpoint: Endpoint) -> Result<Bench<'_>> {
        let dir = tempfile::Builder::new().prefix("elpis-bench").tempdir()?;
        let first_s = jiff::Timestamp::now().as_second() - 80_000;
        let spool = BenchSpool::open(&dir.path().join("spool"), first_s)?;
        Ok(Bench { program, db, node: FakeNodeDaemon::serve(endpoint), dir, spool })
    }

    /// Creates the agents and modules. Sends two reports per agent, because only the first two values of a
    /// module change its state.
    pub(crate) async fn prepare(&mut self) -> Result<()> {
        self.drain(WARM_UP_ROUNDS, MODULES, "creating agents and modules").await.map(drop)
    }

    /// Switches the endpoint through which rows are written.
    pub(crate) fn set_endpoint(&mut self, endpoint: Endpoint) {
        self.node.change(|map, _| {
            let database = map.database.as_mut().expect("the map has a database endpoint");
            (database.url, database.user, database.password) =
                (endpoint.url, endpoint.user, endpoint.password.expose().to_owned());
            database.epoch += 1;
        });
    }

    /// Fills the spool and lets a data server drain it. Returns the rate in values per second, excluding the
    /// first fifth of the reports, during which the server is still loading its shards.
    pub(crate) async fn drain(&mut self, rounds: u32, changing: u32, label: &str) -> Result<f64> {
        let fill_started = Instant::now();
        let files = i64::try_from(self.spool.fill(rounds, changing)?)?;
        println!("{files} files spooled in {:.0} s", fill_started.elapsed().as_secs_f64());
        let count_stored = async || count_stored_reports(&self.db).await;
        let before = count_stored().await;
        let server = Process::data_server(self.program, &self.node.socket, self.dir.path())?;
        let started = Instant::now();
        while count_stored().await == before {
            ensure!(
                started.elapsed() < FIRST_COMMIT_TIMEOUT,
                "{label}: nothing was stored within {FIRST_COMMIT_TIMEOUT:?}"
            );
            if started.elapsed() > JOURNAL_TIMEOUT {
                self.spool.write_entry_files()?;
            }
            sleep(POLL_INTERVAL).await;
        }
        wait_for_count(count_stored, before + files / 5).await?;
        let (since, from) = (Instant::now(), count_stored().await);
        let final_count = before + files;
        ensure!(
            rounds <= WARM_UP_ROUNDS || from < final_count,
            "{label}: finished too quickly to be measured; increase --files"
        );
        let seconds = (wait_for_count(count_stored, final_count).await? - since).as_secs_f64().max(0.001);
        let rate = (final_count - from) as f64 * f64::from(MODULES) / seconds;
        println!(
            "{label}: {rate:.0} values/s over {seconds:.1} s, {:.1} us of CPU per value",
            server.cpu_s() * 1e6 / (files as f64 * f64::from(MODULES))
        );
        drop(server);
        self.spool.clear()?;
        ensure!(
            query_number(&self.db, "SELECT COUNT(*) FROM tagent_module").await == i64::from(AGENTS * MODULES)
        );
        Ok(rate)
    }
}
