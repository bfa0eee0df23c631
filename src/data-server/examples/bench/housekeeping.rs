//! Measures how much housekeeping slows down a data server. Runs alternate between archiving samples to a
//! history database, downsampling, and no housekeeping. The purge job runs alongside both archiving and
//! downsampling.

use crate::data::Bench;
use crate::report::Report;
use crate::reports::MODULES;
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use elpis_store::{COMPACTION, History, KeepDays, SetHistory, SetKeepDays, Store, Writer, make_history};
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

const TURNS: usize = 5;
const DAY: i64 = 86_400;
/// Number of module pairs with old samples, and the number of samples per module. One module of each pair is
/// copied in advance, so that archiving deletes some samples while it copies others.
const PAIRS: u32 = 200;
const SAMPLES: u32 = 2_000;
/// Number of expired events that the purge job finds in each round.
const EVENTS: u32 = 20_000;
/// Time budget for one call of a job. Its work is counted when the call returns.
const SLICE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Nothing,
    Moves,
    Thins,
}

/// Numbers of rows processed by the archive or downsample job and by the purge job.
#[derive(Debug, Default)]
struct Done {
    samples: u64,
    purged: u64,
}

struct Past {
    store: Store,
    operator: Writer,
    history: History,
    now: i64,
}

pub(crate) async fn run(program: &Path, files: u32, report: &mut Report) -> Result<()> {
    let db = TestDb::durable().await.map_err(|e| anyhow!(e))?;
    let there = TestDb::empty().await.map_err(|e| anyhow!(e))?;
    let past = Past::new(&db, &there).await?;
    let way = db.endpoint();
    let mut bench = Bench::open(program, db, way)?;
    bench.prepare().await?;
    let mut rates = [Work::Nothing, Work::Moves, Work::Thins].map(|work| (work, Vec::new()));
    for _ in 0..TURNS {
        for (work, rates) in &mut rates {
            if *work != Work::Nothing {
                bench.db.execute(&past.old_events()).await.map_err(|e| anyhow!(e))?;
            }
            past.choose(*work).await?;
            let (mut done, what) = (Done::default(), format!("old samples: {work:?}"));
            rates.push(tokio::select! {
                rate = bench.drain(files, MODULES, &what) => rate?,
                failed = past.work(*work, &mut done) => match failed? {},
            });
            println!("housekeeping progress: {done:?}");
            let worked = done.samples > 0 && done.purged > 0;
            ensure!(
                worked || *work == Work::Nothing,
                "{what}: one of the two jobs made no progress during the round; change --files to make \
                 the rounds longer or shorter"
            );
        }
    }
    // Rounds can differ by a third, so use the mean.
    let [alone, moves, thins] = rates.map(|(_, rates)| rates.iter().sum::<f64>() / rates.len() as f64);
    for (what, rate) in
        [("old samples are archived to a history database", moves), ("old samples are downsampled", thins)]
    {
        report.row(
            format!("data server while {what} and old events are deleted vs. no housekeeping"),
            "80 % of the rate without housekeeping",
            format!("{rate:.0} of {alone:.0} values/s: {:.0} %", 100.0 * rate / alone),
            rate >= 0.8 * alone,
        );
    }
    Ok(())
}

impl Past {
    async fn new(db: &TestDb, there: &TestDb) -> Result<Past> {
        let store = db.store().await.map_err(|e| anyhow!(e))?;
        let operator = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
        store.register(&operator).await?;
        for (job, what) in [("history", "Moves"), (COMPACTION, "Thins out"), ("purge", "Deletes")] {
            store.take_job(&Writer::of_job(job, 1), what, "n1").await?;
        }
        let keep = KeepDays { samples: 0, ..KeepDays::default() };
        store.ordered(&operator, &SetKeepDays(keep), 0).await?;
        let url = there.endpoint().url.replace("mysql://", "mysql://root@");
        let named = History::default().with(&[("url".to_owned(), url)].into())?;
        let id = make_history(&named).await?;
        let history = History { id, ..named };
        let past = Past { store, operator, history, now: jiff::Timestamp::now().as_second() };
        db.execute(&past.old_samples(1)).await.map_err(|e| anyhow!(e))?;
        past.set(&History { enabled: true, step: 20_000, delay_s: 0, ..past.history.clone() }).await?;
        let all = Duration::from_secs(600);
        let moved = past.store.move_history(&Writer::of_job("history", 1), past.now, all).await?;
        ensure!(
            moved.is_some_and(|moved| moved.copied > 0 && !moved.more),
            "not all old samples were copied in advance"
        );
        db.execute(&past.old_samples(0)).await.map_err(|e| anyhow!(e))?;
        Ok(past)
    }

    /// Returns SQL that inserts old samples for every second module: odd IDs if `odd` is 1, even IDs if it
    /// is 0.
    fn old_samples(&self, odd: u32) -> String {
        format!(
            "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) \
             SELECT m.seq * 2 - {odd}, {} - t.seq * 300, 0, ROUND(50 + 40 * SIN(t.seq / 97), 2) \
             FROM seq_1_to_{PAIRS} m JOIN seq_1_to_{SAMPLES} t",
            self.now - 40 * DAY
        )
    }

    fn old_events(&self) -> String {
        format!(
            "INSERT INTO tevent (utimestamp, event_type, event) SELECT {}, 'system', 'old' FROM seq_1_to_{EVENTS}",
            self.now - 100 * DAY
        )
    }

    async fn set(&self, history: &History) -> Result<()> {
        let order = SetHistory { history: history.clone(), before: None, there: Vec::new() };
        self.store.ordered(&self.operator, &order, 0).await?;
        Ok(())
    }

    async fn choose(&self, work: Work) -> Result<()> {
        self.set(&History { enabled: work == Work::Moves, ..self.history.clone() }).await
    }

    /// Runs the jobs in a loop until the future is dropped.
    async fn work(&self, work: Work, done: &mut Done) -> Result<Infallible> {
        // Advance the time so that the samples copied in advance are old enough to be deleted.
        let later = self.now + 2 * DAY;
        loop {
            done.samples += match work {
                Work::Nothing => std::future::pending().await,
                Work::Moves => {
                    let moved = self.store.move_history(&Writer::of_job("history", 1), later, SLICE).await?;
                    moved.map_or(0, |moved| moved.copied + moved.deleted)
                }
                Work::Thins => self.store.compact(&Writer::of_job(COMPACTION, 1), later, SLICE).await?.gone,
            };
            let purged = self.store.purge(&Writer::of_job("purge", 1), self.now).await?;
            done.purged += purged.rows.values().sum::<u64>();
        }
    }
}
