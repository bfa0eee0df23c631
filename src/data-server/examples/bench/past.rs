//! What old data costs a data server: while samples move to a history database, and while they are thinned out, each beside the
//! purge, in turns with neither.

use crate::data::Bench;
use crate::files::MODULES;
use crate::report::Report;
use anyhow::{Result, anyhow, ensure};
use elpis_store::testdb::TestDb;
use elpis_store::{COMPACTION, History, KeepDays, SetHistory, SetKeepDays, Store, Writer, make_history};
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

const TURNS: usize = 5;
const DAY: i64 = 86_400;
/// Modules with old samples, and how many each has. Half of them are copied beforehand, so that some leave while others come.
const PAIRS: u32 = 200;
const SAMPLES: u32 = 2_000;
/// Events that the purge finds in each turn.
const EVENTS: u32 = 20_000;
/// A call of a job; what it did counts when it ends.
const SLICE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Nothing,
    Moves,
    Thins,
}

/// Rows of both jobs.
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
            println!("meanwhile {done:?}");
            let worked = done.samples > 0 && done.purged > 0;
            ensure!(
                worked || *work == Work::Nothing,
                "{what}: it did not get to both meanwhile; other --files give longer or shorter turns"
            );
        }
    }
    // One turn may differ from the next by a third.
    let [alone, moves, thins] = rates.map(|(_, rates)| rates.iter().sum::<f64>() / rates.len() as f64);
    for (what, rate) in [("old samples move to a history database", moves), ("they are thinned out", thins)] {
        report.row(
            format!("data server while {what} and old events are deleted, in turns with neither"),
            "80 % of the values/s",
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
        ensure!(moved.is_some_and(|moved| moved.copied > 0 && !moved.more), "not all was copied beforehand");
        db.execute(&past.old_samples(0)).await.map_err(|e| anyhow!(e))?;
        Ok(past)
    }

    /// Of every other module.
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

    /// Goes on for as long as somebody waits for it.
    async fn work(&self, work: Work, done: &mut Done) -> Result<Infallible> {
        // What was copied beforehand has been there for long enough.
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
