//! Measures how fast a data server drains a full spool, with all values changing and with 10 % changing,
//! compared with raw SQL.

use crate::fake::{NodeAgent, number};
use crate::process::Process;
use crate::progress::reached;
use crate::raw_sql;
use crate::report::Report;
use crate::reports::{AGENTS, MODULES, Spooled};
use anyhow::{Result, anyhow, ensure};
use elpis_monitor::Wanted;
use elpis_store::testdb::TestDb;
use elpis_store::{Endpoint, PutRule, PutWay, Writer};
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// Polling interval while waiting for the first commit.
const LOOK: Duration = Duration::from_millis(50);
/// If nothing has been committed after this time, the build under test is assumed to be an older version that
/// reads individual spool files instead of the spool's journal.
const READS: Duration = Duration::from_secs(5);
/// Runs with at most this many reports per agent only prepare a measurement, so they may finish too fast to
/// be measured.
const UNMEASURED: u32 = 2;
/// Timeout for the first commit.
const PATIENCE: Duration = Duration::from_secs(60);

/// A data server with its own spool, and the database that it writes to.
pub(crate) struct Bench<'a> {
    program: &'a Path,
    /// The database in which rows are counted.
    pub(crate) db: TestDb,
    node: std::sync::Arc<NodeAgent>,
    folder: tempfile::TempDir,
    spooled: Spooled,
}

pub(crate) async fn run(program: &Path, files: u32, report: &mut Report) -> Result<()> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let way = db.endpoint();
    let mut bench = Bench::open(program, db, way)?;
    bench.prepare().await?;
    let all = bench.drain(files, MODULES, "all values changing").await?;
    bench.drain(1, MODULES / 10, "warm-up").await?;
    let tenth = bench.drain(files * 2, MODULES / 10, "10 % changing").await?;
    report.rates.extend([("values/s, all changing", all), ("values/s, 10 % changing", tenth)]);
    let bare = raw_sql::best(&bench.db).await?;
    forget_samples(&bench.db).await?;
    report.row(
        "data server, one node, 1,000 agents with 20 modules each, all values changing",
        "40 % of raw SQL",
        format!("{all:.0} of {bare:.0} values/s: {:.0} %", 100.0 * all / bare),
        all >= 0.4 * bare,
    );
    report.row(
        "data server, 10 % of values changing",
        "2.5 x the rate with all values changing",
        format!("{tenth:.0} values/s: {:.1} x", tenth / all),
        tenth >= 2.5 * all,
    );
    Ok(())
}

/// Returns the rate in values per second, with all values changing and starting from an empty database.
pub(crate) async fn stored(program: &Path, files: u32) -> Result<f64> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let way = db.endpoint();
    let mut bench = Bench::open(program, db, way)?;
    bench.prepare().await?;
    let rate = bench.drain(files, MODULES, "all values changing").await?;
    forget_samples(&bench.db).await?;
    Ok(rate)
}

pub(crate) async fn reports_stored(db: &TestDb) -> i64 {
    number(db, "SELECT COUNT(*) FROM treport_done").await
}

/// Truncates the sample tables, so that the next measurement does not pay for flushing their dirty pages.
pub(crate) async fn forget_samples(db: &TestDb) -> Result<()> {
    db.execute("TRUNCATE tagent_data; TRUNCATE treport_done").await.map_err(|e| anyhow!(e))
}

/// Number of rounds, each with and without the alert rule.
const TURNS: usize = 5;

/// Measures the cost of an alert rule that applies to two of each agent's 20 modules, alternating with runs
/// without the rule.
pub(crate) async fn alerts(program: &Path, files: u32, report: &mut Report) -> Result<()> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let way = db.endpoint();
    let store = db.store().await.map_err(|e| anyhow!(e))?;
    let operator = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
    store.register(&operator).await?;
    let wanted = |list: &[(&str, &str)]| -> Wanted {
        list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let put = PutWay { name: "Nobody".into(), wanted: wanted(&[("to", "nobody@example.org")]) };
    store.ordered(&operator, &put, 0).await?;
    let mut bench = Bench::open(program, db, way)?;
    bench.prepare().await?;
    let (mut with, mut without) = (Vec::new(), Vec::new());
    for _ in 0..TURNS {
        for (off, rates) in [("yes", &mut without), ("no", &mut with)] {
            let tenth = [
                ("modules", "module 0, module 1"),
                ("when", "above 500000"),
                ("tell", "Nobody"),
                ("disabled", off),
            ];
            let rule = PutRule { name: "Tenth".into(), wanted: wanted(&tenth) };
            store.ordered(&operator, &rule, 0).await?;
            rates.push(bench.drain(files, MODULES, &format!("rule disabled: {off}")).await?);
        }
    }
    // Rounds can differ by a third, so use the mean.
    let mean = |rates: &[f64]| rates.iter().sum::<f64>() / rates.len() as f64;
    let (with, without) = (mean(&with), mean(&without));
    report.rates.extend([("values/s, alert rule on 10 %", with), ("values/s, no alert rule", without)]);
    report.row(
        "data server with alerts on 10 % of the modules vs. no alerts",
        "85 % of the rate without alerts",
        format!("{with:.0} of {without:.0} values/s: {:.0} %", 100.0 * with / without),
        with >= 0.85 * without,
    );
    Ok(())
}

impl Bench<'_> {
    /// Creates a benchmark that writes rows through `endpoint` and counts them in `db`.
    pub(crate) fn open(program: &Path, db: TestDb, way: Endpoint) -> Result<Bench<'_>> {
        let folder = tempfile::Builder::new().prefix("elpis-bench").tempdir()?;
        let first_s = jiff::Timestamp::now().as_second() - 80_000;
        let spooled = Spooled::open(&folder.path().join("spool"), first_s)?;
        Ok(Bench { program, db, node: NodeAgent::serve(way), folder, spooled })
    }

    /// Creates the agents and modules. Sends two reports per agent, because only the first two values of a
    /// module change its state.
    pub(crate) async fn prepare(&mut self) -> Result<()> {
        self.drain(UNMEASURED, MODULES, "creating agents and modules").await.map(drop)
    }

    /// Switches the endpoint through which rows are written.
    pub(crate) fn go(&mut self, way: Endpoint) {
        self.node.change(|map, _| {
            let named = map.database.as_mut().expect("the map has a database endpoint");
            (named.url, named.user, named.password) = (way.url, way.user, way.password.expose().to_owned());
            named.epoch += 1;
        });
    }

    /// Fills the spool and lets a data server drain it. Returns the rate in values per second, excluding the
    /// first fifth of the reports, during which the server is still loading its shards.
    pub(crate) async fn drain(&mut self, rounds: u32, changing: u32, what: &str) -> Result<f64> {
        let begin = Instant::now();
        let files = i64::try_from(self.spooled.fill(rounds, changing)?)?;
        println!("{files} files spooled in {:.0} s", begin.elapsed().as_secs_f64());
        let stored = async || reports_stored(&self.db).await;
        let before = stored().await;
        let server = Process::data_server(self.program, &self.node.socket, self.folder.path())?;
        let started = Instant::now();
        while stored().await == before {
            ensure!(started.elapsed() < PATIENCE, "{what}: nothing was stored within {PATIENCE:?}");
            if started.elapsed() > READS {
                self.spooled.give_files()?;
            }
            sleep(LOOK).await;
        }
        reached(stored, before + files / 5).await?;
        let (since, from) = (Instant::now(), stored().await);
        let done = before + files;
        ensure!(
            rounds <= UNMEASURED || from < done,
            "{what}: finished too quickly to be measured; increase --files"
        );
        let seconds = (reached(stored, done).await? - since).as_secs_f64().max(0.001);
        let rate = (done - from) as f64 * f64::from(MODULES) / seconds;
        println!(
            "{what}: {rate:.0} values/s over {seconds:.1} s, {:.1} us of CPU per value",
            server.cpu_s() * 1e6 / (files as f64 * f64::from(MODULES))
        );
        drop(server);
        self.spooled.clear()?;
        ensure!(number(&self.db, "SELECT COUNT(*) FROM tagent_module").await == i64::from(AGENTS * MODULES));
        Ok(rate)
    }
}
