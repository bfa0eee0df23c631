//! Measures how fast a data server drains a full spool, with all values changing and with 10 % changing,
//! compared with raw SQL.

use crate::fake::{FakeNodeDaemon, query_number};
use crate::jobs::rate_with_compaction;
use crate::process::Process;
use crate::progress::wait_for_count;
use crate::raw_sql;
use crate::report::Report;
use crate::reports::{AGENTS, BenchSpool, FIRST_REPORT_AGE_S, MODULES, TEXT_PREFIX, Values};
use crate::seed::{DAY_S, INTERVAL_S};
use crate::setup::{REPORTED_MODULES, Setup};
use anyhow::{Result, anyhow, ensure};
use elpis_monitor::SettingValues;
use elpis_node_api::boottime_ms;
use elpis_store::testdb::TestDb;
use elpis_store::{Endpoint, PutChannel, PutRule, Writer};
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
/// Keeps the fake node daemon's lease valid for a whole run, even with a slow build.
pub(crate) const LEASE_MS: i64 = 3_600_000;

/// A data server with its own spool, and the database that it writes to.
pub(crate) struct Bench<'a> {
    setup: Setup<'a>,
    /// The database in which rows are counted.
    pub(crate) db: TestDb,
    pub(crate) node: std::sync::Arc<FakeNodeDaemon>,
    dir: tempfile::TempDir,
    spool: BenchSpool,
}

pub(crate) async fn run(setup: Setup<'_>, files: u32, report: &mut Report) -> Result<()> {
    let db = setup.database().await?;
    let endpoint = db.endpoint();
    let mut bench = Bench::open(setup, db, endpoint)?;
    bench.prepare().await?;
    let committed = bench.drain(files, MODULES, "all values changing").await?;
    let all = bench.with_compaction(files, committed).await?;
    bench.drain(1, MODULES / 10, "warm-up").await?;
    let tenth = bench.drain(files * 2, MODULES / 10, "10 % changing").await?;
    let tenth = bench.with_compaction(files * 2, tenth).await?;
    report.rates.extend([("values/s, all changing", all), ("values/s, 10 % changing", tenth)]);
    let raw_sql_rate = raw_sql::best_rate(&bench.db).await?;
    report.add_row(
        format!("data server, 1,000 agents with 20 modules each, all values changing, {}", setup.label()),
        "40 % of raw SQL",
        format!(
            "{all:.0} values/s; before compaction {committed:.0} of {raw_sql_rate:.0}: {:.0} %",
            100.0 * committed / raw_sql_rate
        ),
        committed >= 0.4 * raw_sql_rate,
    );
    report.add_row(
        "data server, 10 % of values changing",
        "2.5 x the rate with all values changing",
        format!("{tenth:.0} values/s: {:.1} x", tenth / all),
        tenth >= 2.5 * all,
    );
    Ok(())
}

/// Returns the rate in values per second, with all values changing and including compaction.
pub(crate) async fn measure_rate(setup: Setup<'_>, files: u32) -> Result<f64> {
    let db = setup.database().await?;
    let endpoint = db.endpoint();
    let mut bench = Bench::open(setup, db, endpoint)?;
    bench.prepare().await?;
    let rate = bench.drain(files, MODULES, "all values changing").await?;
    bench.with_compaction(files, rate).await
}

/// Compares the rate of texts that change with every report, before and after a day of them is added.
pub(crate) async fn run_texts(setup: Setup<'_>, files: u32, report: &mut Report) -> Result<()> {
    let db = setup.database().await?;
    let endpoint = db.endpoint();
    let mut bench = Bench::open(Setup { is_aged: false, ..setup }, db, endpoint)?;
    bench.spool.values = Values::Texts;
    bench.prepare().await?;
    let empty = bench.drain(files, MODULES, "texts, empty database").await?;
    let (from, last) = (bench.spool.first_s - DAY_S, DAY_S / INTERVAL_S - 1);
    // With the small pool, adding the day would be as slow as the rate that is to be measured.
    let day = format!(
        "SET sql_log_bin=0, @pool=@@innodb_buffer_pool_size; SET GLOBAL innodb_buffer_pool_size=1024*1024*1024; \
         INSERT INTO tagent_data_string (id_agent_module, utimestamp, data) \
         SELECT STRAIGHT_JOIN m.id_agent_module, {from}+seq*{INTERVAL_S}, CONCAT('{TEXT_PREFIX}', seq) \
         FROM tagent_module m FORCE INDEX (PRIMARY), seq_0_to_{last} WHERE m.name LIKE 'module %'; \
         FLUSH LOCAL TABLES tagent_data_string FOR EXPORT; UNLOCK TABLES; SET GLOBAL innodb_buffer_pool_size=@pool"
    );
    bench.db.execute(&day).await.map_err(|e| anyhow!(e))?;
    let aged = bench.drain(files, MODULES, "texts, aged database").await?;
    report.rates.extend([("texts/s, empty database", empty), ("texts/s, aged database", aged)]);
    report.add_row(
        "data server, 20,000 changing texts, after a day",
        "80 % of the rate with an empty database",
        format!("{aged:.0} of {empty:.0} values/s: {:.0} %", 100.0 * aged / empty),
        aged >= 0.8 * empty,
    );
    Ok(())
}

/// Counts the reports of this run, without reading the keys of an aged database.
pub(crate) async fn count_stored_reports(db: &TestDb) -> i64 {
    let since = jiff::Timestamp::now().as_second() - FIRST_REPORT_AGE_S;
    query_number(db, &format!("SELECT COUNT(*) FROM treport_done WHERE utimestamp>{since}")).await
}

/// Number of rounds, each with and without the alert rule.
const ROUNDS: usize = 5;

/// Measures the cost of an alert rule that applies to two of each agent's 20 modules, alternating with runs
/// without the rule.
pub(crate) async fn run_alerts(setup: Setup<'_>, files: u32, report: &mut Report) -> Result<()> {
    let db = setup.database().await?;
    let endpoint = db.endpoint();
    let store = db.store().await.map_err(|e| anyhow!(e))?;
    let operator = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await?;
    let settings = |list: &[(&str, &str)]| -> SettingValues {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let channel = PutChannel { name: "Nobody".into(), values: settings(&[("to", "nobody@example.org")]) };
    store.run_command(&operator, &channel, 0).await?;
    let mut bench = Bench::open(setup, db, endpoint)?;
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
    pub(crate) fn open(setup: Setup<'_>, db: TestDb, endpoint: Endpoint) -> Result<Bench<'_>> {
        let dir = tempfile::Builder::new().prefix("elpis-bench").tempdir()?;
        let first_s = jiff::Timestamp::now().as_second() - FIRST_REPORT_AGE_S;
        let spool = BenchSpool::open(&dir.path().join("spool"), first_s)?;
        let node = FakeNodeDaemon::serve(endpoint);
        node.change(|_, lease| lease.until_boot_ms = boottime_ms() + LEASE_MS);
        Ok(Bench { setup, db, node, dir, spool })
    }

    /// Creates the agents and modules, and their past. Sends two reports per agent, because only the first two values of a
    /// module change its state.
    pub(crate) async fn prepare(&mut self) -> Result<()> {
        self.drain(WARM_UP_ROUNDS, MODULES, "creating agents and modules").await?;
        let modules = self.db.rows(REPORTED_MODULES).await.map_err(|e| anyhow!(e))?.len();
        ensure!(modules == (AGENTS * MODULES) as usize, "the reports created {modules} modules");
        self.setup.age(&self.db, self.spool.first_s).await
    }

    /// Adds compaction to the rate of the latest drain. Measurements of an overhead omit it, because it would dilute them.
    async fn with_compaction(&self, rounds: u32, rate: f64) -> Result<f64> {
        rate_with_compaction(self.setup.program, &self.db, rounds * AGENTS * MODULES, rate).await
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
        let server = Process::data_server(self.setup.program, &self.node.socket, self.dir.path())?;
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
        Ok(rate)
    }
}
