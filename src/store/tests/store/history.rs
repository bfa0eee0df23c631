//! Tests for archiving old samples to the history database. Every sample is archived exactly once, wherever a
//! run is interrupted.

mod events;
mod hold;

use elpis_monitor::graph::Window;
use elpis_monitor::{AgentId, Module, ModuleId, ModuleType, Value};
use elpis_store::testdb::TestDb;
use elpis_store::*;
use std::future::poll_fn;
use std::pin::pin;
use std::process::{Child, Command as Process, Stdio};
use std::task::Poll;
use std::time::{Duration, Instant};

const DAY: i64 = 86_400;
/// 18 November 2026.
const NOW: i64 = 1_795_000_000;
const LONG: Duration = Duration::from_secs(60);
const ROWS: &str = "SELECT id_agent_module, utimestamp, n, data FROM tagent_data ORDER BY 1, 2, 3";

struct World {
    main: TestDb,
    old: TestDb,
    store: Store,
    job: Writer,
    settings: History,
}

fn address(db: &TestDb) -> History {
    let url = db.endpoint().url.replace("mysql://", "mysql://root@");
    let named = History::default().with(&[("url".to_owned(), url)].into()).unwrap();
    History { enabled: true, delay_s: 0, step: 7, ..named }
}

/// Creates 10 modules with one sample every eight hours for the last 60 days, plus one module with densely
/// packed samples.
async fn world() -> World {
    let main = TestDb::fresh().await.unwrap();
    let old = TestDb::empty().await.unwrap();
    let store = main.store().await.unwrap();
    let many = format!(
        "INSERT INTO tagent_data SELECT m.seq * 3, {NOW} - t.seq * 28800 + m.seq, 0, m.seq / 7 + t.seq \
         FROM seq_1_to_10 m JOIN seq_1_to_180 t"
    );
    main.execute(&many).await.unwrap();
    let at = NOW - 40 * DAY;
    main.execute(&format!(
        "INSERT INTO tagent_data SELECT 17, {at} + seq DIV 2, seq % 2, -seq FROM seq_1_to_100"
    ))
    .await
    .unwrap();
    let mut settings = address(&old);
    settings.id = make_history(&settings).await.unwrap();
    let job = Writer::of_job("history", 1);
    store.take_job(&job, "Moves", "n1").await.unwrap();
    let world = World { main, old, store, job, settings };
    world.set().await;
    world
}

impl World {
    async fn set(&self) {
        let console = Writer { name: "n1/console".into(), session: 1, incarnation: 1 };
        self.store.register(&console).await.unwrap();
        let order = SetHistory { history: self.settings.clone(), before: None, there: Vec::new() };
        self.store.ordered(&console, &order, NOW).await.unwrap();
    }

    async fn run(&self, now: i64) -> Result<Moved, CommitError> {
        self.store
            .move_history(&self.job, now, LONG)
            .await
            .map(|moved| moved.expect("archiving should be enabled"))
    }

    /// Returns the sorted, deduplicated samples of both databases.
    async fn all(&self) -> Vec<String> {
        let mut all = self.main.rows(ROWS).await.unwrap();
        all.extend(self.old.rows(ROWS).await.unwrap());
        all.sort();
        all.dedup();
        all
    }

    async fn count(&self, db: &TestDb, what: &str) -> i64 {
        let sql = format!("SELECT COUNT(*) FROM tagent_data WHERE {what}");
        db.rows(&sql).await.unwrap()[0].parse().unwrap()
    }

    async fn progress(&self) -> HistoryProgress {
        serde_json::from_str(&self.store.recall(&self.job).await.unwrap().unwrap()).unwrap()
    }
}

fn module(id: u32) -> Module {
    let base = Module::with_defaults(AgentId(1), "m", ModuleType::GENERIC_DATA);
    Module { id: ModuleId(id), interval_s: 28_800, ..base }
}

/// Returns the results of every kind of history query for several modules, in windows before, across and
/// after the archive boundary.
async fn read(db: &TestDb) -> Vec<String> {
    // Use a new store, so that nothing is cached.
    let store = db.store().await.unwrap();
    let mut found = Vec::new();
    for module in [3, 15, 17, 99].map(module) {
        for (from, to) in [(70, 0), (45, 25), (50, 35), (33, 20), (10, 0), (90, 70)] {
            let span = (NOW - from * DAY, NOW - to * DAY);
            let past = store.past().past(&module, Window::new(span, NOW, 150).unwrap()).await.unwrap();
            let samples = store.past().samples(&module, span, 1000).await.unwrap();
            let few = store.past().samples(&module, span, 5).await.unwrap();
            let newest = store.past().newest(&module, span, 20).await.unwrap();
            assert!(!past.away && !samples.away);
            found.push(format!("{} {from}-{to}: {past:?} {samples:?} {few:?} {newest:?}", module.id));
        }
    }
    found
}

#[tokio::test]
async fn a_graph_across_the_seam_is_that_of_a_single_database() {
    let world = world().await;
    let one = TestDb::fresh().await.unwrap();
    let from = world.main.rows("SELECT DATABASE()").await.unwrap().remove(0);
    one.execute(&format!("INSERT INTO tagent_data SELECT * FROM {from}.tagent_data")).await.unwrap();
    let whole = read(&one).await;
    assert!(whole[0].contains("cut: false") && whole[0].len() > 5000);
    assert!(read(&world.main).await == whole, "results differ before archiving");
    world.run(NOW).await.unwrap();
    assert!(read(&world.main).await == whole, "results differ while the samples are in both databases");
    world.run(NOW + 2 * DAY).await.unwrap();
    assert!(world.count(&world.main, "1").await < 1000);
    for (seen, whole) in read(&world.main).await.iter().zip(&whole) {
        assert_eq!(seen, whole);
    }
    // Late samples stay in the main database for a while, interleaved in time with samples that are already
    // archived.
    let late = NOW - 44 * DAY + 7;
    let insert =
        format!("INSERT INTO tagent_data VALUES (3, {late}, 0, 77), (99, {late}, 0, 1), (99, {late}, 1, 2)");
    one.execute(&insert).await.unwrap();
    world.main.execute(&insert).await.unwrap();
    let whole = read(&one).await;
    for (seen, whole) in read(&world.main).await.iter().zip(&whole) {
        assert_eq!(seen, whole);
    }
    world.run(NOW + 4 * DAY).await.unwrap();
    assert!(read(&world.main).await == whole, "results differ while the late samples are in both databases");
}

async fn read_texts(db: &TestDb, text: &Module, span: (i64, i64)) -> (Past, Samples, Vec<(i64, Value)>) {
    let store = db.store().await.unwrap();
    let past = store.past().past(text, Window::new(span, NOW, 50).unwrap()).await.unwrap();
    let samples = store.past().samples(text, span, 1000).await.unwrap();
    (past, samples, store.past().newest(text, span, 70).await.unwrap())
}

#[tokio::test]
async fn texts_stay_until_somebody_wants_them_to_move() {
    let mut world = world().await;
    let texts = "SELECT id_agent_module, utimestamp, n, data FROM tagent_data_string ORDER BY 1, 2, 3";
    let insert = format!(
        "INSERT INTO tagent_data_string SELECT 5, {NOW} - seq * 43200, 0, CONCAT('é ', seq, REPEAT('x', seq)) FROM seq_1_to_120"
    );
    world.main.execute(&insert).await.unwrap();
    let before = world.main.rows(texts).await.unwrap();
    let text = Module {
        id: ModuleId(5),
        ..Module::with_defaults(AgentId(1), "t", ModuleType::from_name("generic_data_string").unwrap())
    };
    let span = (NOW - 50 * DAY, NOW - DAY);
    let whole = read_texts(&world.main, &text, span).await;
    assert_eq!(whole.1.rows.len(), 98);
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(
        (world.main.rows(texts).await.unwrap() == before, world.old.rows(texts).await.unwrap().len()),
        (true, 0)
    );

    world.settings.text_days = 3;
    world.set().await;
    let purge = Writer::of_job("purge", 1);
    world.store.register(&purge).await.unwrap();
    world.store.purge(&purge, NOW).await.unwrap();
    assert!(
        world.main.rows(texts).await.unwrap() == before,
        "the purge must not delete text samples before they are archived"
    );
    let moved = world.run(NOW + 4 * DAY).await.unwrap();
    assert_eq!((moved.copied > 100, moved.more), (true, false));
    world.run(NOW + 6 * DAY).await.unwrap();
    assert!(world.main.rows(texts).await.unwrap().len() < 10);
    assert!(read_texts(&world.main, &text, span).await == whole);

    // The retention setting stored in the history database takes effect.
    world.old.execute("UPDATE tconfig SET value=30 WHERE token='string_purge'").await.unwrap();
    let now = NOW + 8 * DAY;
    world.run(now).await.unwrap();
    let oldest =
        world.old.rows("SELECT MIN(utimestamp) FROM tagent_data_string").await.unwrap()[0].parse::<i64>();
    let oldest = oldest.unwrap();
    assert!(oldest >= now - 30 * DAY && oldest < now - 29 * DAY, "{oldest}");
}

fn sorted(mut rows: Vec<String>) -> Vec<String> {
    rows.sort();
    rows
}

#[tokio::test]
async fn old_samples_are_copied_and_leave_a_day_later() {
    let world = world().await;
    let before = sorted(world.main.rows(ROWS).await.unwrap());
    let old = format!("utimestamp<{}", NOW - 30 * DAY);
    let count = world.count(&world.main, &old).await;
    assert!(count > 900);

    let moved = world.run(NOW).await.unwrap();
    assert_eq!((moved.copied, moved.deleted, moved.more), (count as u64, 0, false));
    assert_eq!(world.count(&world.old, "1").await, count);
    assert_eq!(
        sorted(world.main.rows(ROWS).await.unwrap()),
        before,
        "the main database should still have all samples"
    );
    assert!(world.run(NOW + DAY / 2).await.unwrap().waits);

    let later = NOW + DAY + 60;
    let moved = world.run(later).await.unwrap();
    assert_eq!(moved.deleted, count as u64);
    assert_eq!(world.count(&world.main, &old).await, 0);
    assert_eq!(world.all().await, before);
    let progress = world.progress().await;
    assert_eq!((progress.numbers.moved, progress.numbers.copied), (NOW - 30 * DAY, later - 30 * DAY));
    // The history database is partitioned by month, like the main database.
    let months = "SELECT partition_name FROM information_schema.partitions WHERE table_schema=DATABASE() \
        AND table_name='tagent_data' ORDER BY partition_ordinal_position";
    assert!(world.old.rows(months).await.unwrap().len() > 2);
}

#[tokio::test]
async fn samples_that_come_late_move_too() {
    let world = world().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let late = NOW - 50 * DAY + 500;
    // One late sample for a module that had none, and one between existing samples.
    let insert = format!("INSERT INTO tagent_data VALUES (99, {late}, 0, 1.25), (3, {late}, 0, 0.1)");
    world.main.execute(&insert).await.unwrap();
    let before = world.all().await;
    let moved = world.run(NOW + 4 * DAY).await.unwrap();
    let theirs = format!("utimestamp={late}");
    assert_eq!(world.count(&world.old, &theirs).await, 2);
    assert_eq!(
        world.count(&world.main, &theirs).await,
        2,
        "late samples should stay in the main database for a day: {moved:?}"
    );
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!(world.count(&world.main, &theirs).await, 0);
    assert_eq!(world.all().await, before);
}

#[tokio::test]
async fn a_late_sample_does_not_take_the_place_of_one_that_has_moved() {
    let world = world().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let theirs = format!(
        "SELECT n, data FROM tagent_data WHERE id_agent_module=17 AND utimestamp={}",
        NOW - 40 * DAY + 3
    );
    let before = world.old.rows(&theirs).await.unwrap().len();
    let at = NOW - 40 * DAY + 3;
    world.main.execute(&format!("INSERT INTO tagent_data VALUES (17, {at}, 0, 0.25)")).await.unwrap();
    for (days, here) in [(4, 1), (6, 0), (8, 0)] {
        world.run(NOW + days * DAY).await.unwrap();
        assert_eq!(world.old.rows(&theirs).await.unwrap().len(), before + 1, "after {days} days");
        assert_eq!(world.count(&world.main, &format!("utimestamp={at}")).await, here);
    }
    assert_eq!(world.count(&world.old, &format!("utimestamp={at} AND n=2 AND data=0.25")).await, 1);
}

#[tokio::test]
async fn what_the_history_database_would_delete_at_once_is_not_copied() {
    let mut world = world().await;
    let texts =
        format!("INSERT INTO tagent_data_string SELECT 5, {NOW} - seq * {DAY}, 0, 'x' FROM seq_1_to_100");
    world.main.execute(&texts).await.unwrap();
    world
        .main
        .execute(&format!("INSERT INTO tagent_data VALUES (5, {NOW} - 400 * {DAY}, 0, 1)"))
        .await
        .unwrap();
    world
        .old
        .execute("UPDATE tconfig SET value=60 WHERE token IN ('string_purge', 'days_purge')")
        .await
        .unwrap();
    world.settings.text_days = 30;
    world.set().await;
    world.run(NOW).await.unwrap();
    let left = "SELECT COUNT(*) FROM tagent_data_string";
    assert_eq!(world.main.rows(left).await.unwrap(), ["60"]);
    assert_eq!(world.old.rows(left).await.unwrap(), ["30"]);
    let old = format!("utimestamp<{}", NOW - 300 * DAY);
    assert_eq!((world.count(&world.main, &old).await, world.count(&world.old, &old).await), (0, 0));

    // A retention that would delete newly archived data is rejected, even if it was set directly in the
    // database.
    world.old.execute("UPDATE tconfig SET value=20 WHERE token='days_purge'").await.unwrap();
    let why = world.run(NOW + 2 * DAY).await.unwrap_err().to_string();
    assert!(why.contains("would lose what moves there: keep: ") && why.contains("more than 31"), "{why}");
}

#[tokio::test]
async fn a_run_that_is_over_within_a_module_goes_on_there() {
    let mut world = world().await;
    let insert =
        format!("INSERT INTO tagent_data SELECT 1, {NOW} - 35 * {DAY} + seq, 0, seq FROM seq_1_to_60");
    world.main.execute(&insert).await.unwrap();
    let before = world.all().await;
    // Each run copies one batch, because the pause between batches is longer than the run's time limit.
    (world.settings.step, world.settings.delay_s) = (20, 3600);
    world.set().await;
    let (time, mut stopped) = (Duration::from_millis(600), 0);
    for _ in 0..20 {
        let begun = Instant::now();
        let moved = world.store.move_history(&world.job, NOW, time).await.unwrap().unwrap();
        assert!(moved.more && begun.elapsed() < Duration::from_secs(20), "{moved:?}");
        let pass = world.progress().await.numbers.pass.unwrap();
        stopped += u32::from(pass.at.is_some_and(|at| at.0 == 1));
        if pass.done > 0 {
            break;
        }
    }
    assert!(stopped > 0 && world.count(&world.old, "id_agent_module=1").await == 60, "{stopped}");
    world.settings.delay_s = 0;
    world.set().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(world.all().await, before);
    assert_eq!(world.count(&world.main, &format!("utimestamp<{}", NOW - 30 * DAY)).await, 0);
}

#[tokio::test]
async fn a_history_database_belongs_to_one_cluster() {
    let mut world = world().await;
    claim_history(&world.settings, "a", false).await.unwrap();
    world.settings.cluster = "a".to_owned();
    world.set().await;
    world.run(NOW).await.unwrap();
    claim_history(&world.settings, "a", false).await.unwrap();
    let why = claim_history(&world.settings, "b", false).await.unwrap_err().to_string();
    assert!(why.contains("samples of another cluster") && why.contains("--take-over"), "{why}");
    world.run(NOW + 2 * DAY).await.unwrap();
    claim_history(&world.settings, "b", true).await.unwrap();
    let why = world.run(NOW + 4 * DAY).await.unwrap_err().to_string();
    assert!(why.contains("belongs to another cluster"), "{why}");
}

#[tokio::test]
async fn settings_that_somebody_else_changed_meanwhile_stay() {
    let world = world().await;
    let console = Writer { name: "n1/console".into(), session: 1, incarnation: 2 };
    world.store.register(&console).await.unwrap();
    let read = world.store.history_settings().await.unwrap();
    let order = |days| SetHistory {
        history: History { days, ..read.clone() },
        before: Some(read.clone()),
        there: Vec::new(),
    };
    world.store.ordered(&console, &order(40), NOW).await.unwrap();
    world.store.ordered(&console, &order(40), NOW).await.unwrap();
    let why = world.store.ordered(&console, &order(50), NOW).await.unwrap_err().to_string();
    assert!(why.contains("somebody else has just changed"), "{why}");
    assert_eq!(world.store.history_settings().await.unwrap().days, 40);
}

#[tokio::test]
async fn after_the_end_of_the_move_all_of_it_is_shown() {
    let mut world = world().await;
    let whole = read(&world.main).await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    // The second pass copied these rows but has not deleted them yet. Once archiving stops, the purge may
    // delete them.
    world.settings.enabled = false;
    world.set().await;
    let both = format!("utimestamp<{}", NOW - 28 * DAY);
    assert!(world.count(&world.main, &both).await > 0);
    world.main.execute(&format!("DELETE FROM tagent_data WHERE {both}")).await.unwrap();
    for (seen, whole) in read(&world.main).await.iter().zip(&whole) {
        assert_eq!(seen, whole);
    }
}

#[tokio::test]
async fn a_slow_history_database_counts_as_away_and_a_busy_one_does_not() {
    let world = world().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    let store = world.main.store().await.unwrap();
    let long = Window::new((NOW - 50 * DAY, NOW), NOW, 150).unwrap();
    let (one, reader) = (module(3), store.past());
    let many = futures_util::future::join_all((0..24).map(|_| reader.past(&one, long))).await;
    assert!(many.into_iter().all(|past| !past.unwrap().away));

    // Another connection locks the sample table of the history database.
    let _held = world.old.locked("tagent_data").await.unwrap();
    let asked = Instant::now();
    let past = reader.past(&one, long).await.unwrap();
    assert!(past.away && past.graph.points().len() > 50 && asked.elapsed() < Duration::from_secs(9));
    // A short window does not need the history database, even if the module has no samples in the days before
    // it.
    let quiet = Window::new((NOW - 20 * DAY, NOW - 19 * DAY), NOW, 150).unwrap();
    let store = world.main.store().await.unwrap();
    let asked = Instant::now();
    assert!(!store.past().past(&module(99), quiet).await.unwrap().away);
    assert!(asked.elapsed() < Duration::from_secs(2), "{:?}", asked.elapsed());
}

/// Polls `work` at most `steps` times and then drops it. Returns `None` if it did not finish.
async fn at_most<T>(steps: u32, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    let mut left = steps;
    poll_fn(|context| {
        if left == 0 {
            return Poll::Ready(None);
        }
        left -= 1;
        work.as_mut().poll(context).map(Some)
    })
    .await
}

#[tokio::test]
async fn ended_at_any_step_it_goes_on_and_nothing_is_lost_or_doubled() {
    let mut world = world().await;
    world.settings.step = 200;
    world.set().await;
    let before = sorted(world.main.rows(ROWS).await.unwrap());
    let old = format!("utimestamp<{}", NOW - 30 * DAY);
    let count = world.count(&world.main, &old).await;
    let mut ended = 0;
    for now in [NOW, NOW + 2 * DAY, NOW + 4 * DAY] {
        let mut steps = 1;
        while at_most(steps, world.run(now)).await.is_none_or(|done| done.is_err()) {
            (steps, ended) = (steps + 1, ended + 1);
            if steps % 5 == 0 {
                assert_eq!(world.all().await, before, "after {steps} steps");
            }
            assert!(
                now > NOW || world.count(&world.main, &old).await == count,
                "no samples may be deleted on the first day"
            );
        }
    }
    assert!(ended > 50, "{ended}");
    // At the point of an interruption, samples stay in the main database for one more day.
    world.run(NOW + 6 * DAY).await.unwrap();
    assert_eq!(world.all().await, before);
    assert_eq!(world.count(&world.main, &old).await, 0);
}

#[tokio::test]
async fn the_purge_leaves_what_was_not_moved_and_joins_months_that_are_empty() {
    let world = world().await;
    let months = "SELECT partition_name FROM information_schema.partitions WHERE table_schema=DATABASE() \
        AND table_name='tagent_data' ORDER BY partition_ordinal_position";
    // Partition the table like a database that has been running since August.
    let parts: Vec<String> =
        [(8, 1_788_220_800_i64), (9, 1_790_812_800), (10, 1_793_491_200), (11, 1_796_083_200)]
            .map(|(month, end)| format!("PARTITION p2026{month:02} VALUES LESS THAN ({end})"))
            .into();
    let parts = format!("{}, PARTITION pmax VALUES LESS THAN MAXVALUE", parts.join(", "));
    world
        .main
        .execute(&format!("ALTER TABLE tagent_data PARTITION BY RANGE (utimestamp) ({parts})"))
        .await
        .unwrap();
    let before = world.all().await;
    let purge = Writer::of_job("purge", 1);
    world.store.register(&purge).await.unwrap();
    let later = NOW + 60 * DAY;
    assert_eq!(world.store.purge(&purge, later).await.unwrap().months, 0);
    assert_eq!(world.all().await, before, "the purge must not delete samples that are not archived yet");
    world.run(later).await.unwrap();
    world.run(later + 2 * DAY).await.unwrap();
    assert_eq!(world.all().await, before);
    let left = world.main.rows(months).await.unwrap();
    assert_eq!(left.first().map(String::as_str), Some("p202611"), "{left:?}");

    // The history database applies its own retention.
    world.old.execute("UPDATE tconfig SET value='75' WHERE token='days_purge'").await.unwrap();
    world.run(later + 4 * DAY).await.unwrap();
    let oldest =
        world.old.rows("SELECT MIN(utimestamp) FROM tagent_data").await.unwrap()[0].parse::<i64>().unwrap();
    assert!(oldest >= 1_793_491_200, "September and October should have been deleted: {oldest}");

    // Without a history database, the normal retention applies again.
    let off = History { enabled: false, ..world.settings.clone() };
    let world = World { settings: off, ..world };
    world.set().await;
    assert_eq!(world.store.move_history(&world.job, later, LONG).await.unwrap(), None);
    world.store.ordered(&purge, &ReleaseRetentionHold, NOW).await.unwrap();
    assert!(world.store.purge(&purge, later + 60 * DAY).await.unwrap().months > 0);
}

#[tokio::test]
async fn what_the_server_refuses_is_told_and_nothing_leaves() {
    let mut world = world().await;
    let before = world.all().await;
    let full = "CREATE TRIGGER full BEFORE INSERT ON tagent_data FOR EACH ROW \
        SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO=1114, MESSAGE_TEXT='The table is full'";
    world.old.execute(full).await.unwrap();
    let why = world.run(NOW).await.unwrap_err().to_string();
    assert!(why.contains("cannot store more (The table is full); make room on its disk"), "{why}");
    assert_eq!(world.all().await, before);
    world.old.execute("DROP TRIGGER full").await.unwrap();

    // Simulate a server that stores a different value from the one it was sent.
    let odd = "CREATE TRIGGER odd BEFORE INSERT ON tagent_data FOR EACH ROW SET NEW.data=NEW.data+1";
    world.old.execute(odd).await.unwrap();
    let why = world.run(NOW).await.unwrap_err().to_string();
    assert!(why.contains("with other values; they stay in the main database"), "{why}");
    world.old.execute("DROP TRIGGER odd").await.unwrap();

    // Switch to another account, which initially has no privileges.
    let (name, user) = (world.settings.name.clone(), format!("h{}", world.settings.name));
    world.old.execute(&format!("CREATE USER {user}@localhost IDENTIFIED BY 'right'")).await.unwrap();
    world.settings.user = user.clone();
    world.settings.password = Secret::new("wrong");
    world.set().await;
    let why = world.run(NOW).await.unwrap_err().to_string();
    assert!(why.contains("refuses the account") && !why.contains("wrong"), "{why}");
    assert!(look_at_history(&world.settings, LONG).await.problem.contains("refuses the account"));

    world.settings.password = Secret::new("right");
    world.set().await;
    let why = world.run(NOW).await.unwrap_err().to_string();
    assert!(why.contains("`elpis history test` says what it lacks"), "{why}");
    let look = look_at_history(&world.settings, LONG).await;
    assert!(look.reachable && look.lacks.len() == 7, "{look:?}");
    assert!(look.problem.contains("lacks rights on the database"), "{}", look.problem);
    for statement in &look.statements {
        world.old.execute(statement).await.unwrap();
    }
    let look = look_at_history(&world.settings, LONG).await;
    assert_eq!((look.problem.as_str(), look.prepared, look.lacks.len()), ("", true, 0));
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(world.all().await, before);

    // Neither the main database nor a recreated database is accepted as the history database.
    let main = History { id: String::new(), ..address(&world.main) };
    assert!(look_at_history(&main, LONG).await.problem.contains("holds other tables"));
    world.old.execute("UPDATE tconfig SET value='other' WHERE token='history_id'").await.unwrap();
    let why = world.run(NOW + 4 * DAY).await.unwrap_err().to_string();
    assert!(why.contains(&format!("the database {name} on localhost:3306 is another one")), "{why}");
}

/// A dedicated MariaDB server that a test can kill and restart.
struct Stopped {
    folder: tempfile::TempDir,
    process: Option<Child>,
}

impl Stopped {
    fn make() -> Stopped {
        let folder = tempfile::Builder::new().prefix("elpis-hi").tempdir().unwrap();
        let made = Process::new("mariadb-install-db")
            .env("TMPDIR", folder.path())
            .args([
                "--no-defaults",
                "--auth-root-authentication-method=normal",
                "--skip-test-db",
                "--user=root",
            ])
            .arg(format!("--datadir={}", folder.path().join("data").display()))
            .output()
            .unwrap();
        assert!(made.status.success());
        let mut server = Stopped { folder, process: None };
        server.start();
        server
    }

    fn start(&mut self) {
        let path = |name: &str| self.folder.path().join(name).display().to_string();
        let process = Process::new("mariadbd")
            .env("TMPDIR", self.folder.path())
            .args(["--no-defaults", "--user=root", "--skip-networking", "--innodb-buffer-pool-size=16M"])
            .args([format!("--datadir={}", path("data")), format!("--socket={}", path("s"))])
            .arg(format!("--pid-file={}", path("pid")))
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        self.process = Some(process);
        let deadline = Instant::now() + Duration::from_secs(30);
        while std::os::unix::net::UnixStream::connect(path("s")).is_err() {
            assert!(Instant::now() < deadline, "the server did not start");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        self.kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_is_killed_midway_costs_nothing() {
    let mut server = tokio::task::spawn_blocking(Stopped::make).await.unwrap();
    let mut world = world().await;
    let before = world.all().await;
    world.old = TestDb::of("old", server.folder.path().join("s"), "root");
    world.settings = History { step: 20, delay_s: 1, ..address(&world.old) };
    world.settings.id = make_history(&world.settings).await.unwrap();
    world.set().await;

    let (store, job) = (world.store.clone(), world.job.clone());
    let work = tokio::spawn(async move { store.move_history(&job, NOW, LONG).await });
    let deadline = Instant::now() + Duration::from_secs(20);
    while world.count(&world.old, "1").await == 0 {
        assert!(Instant::now() < deadline, "timed out waiting for samples to be copied");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    server.kill();
    let why = work.await.unwrap().unwrap_err().to_string();
    assert!(why.contains("cannot be reached"), "{why}");
    let why = world.run(NOW).await.unwrap_err().to_string();
    assert!(why.contains("the history database localhost:3306 cannot be reached"), "{why}");
    assert_eq!(sorted(world.main.rows(ROWS).await.unwrap()), before);

    let server_again = tokio::task::spawn_blocking(move || {
        server.start();
        server
    });
    let mut server = server_again.await.unwrap();
    world.settings.delay_s = 0;
    world.set().await;
    world.run(NOW).await.unwrap();
    world.run(NOW + 2 * DAY).await.unwrap();
    assert_eq!(world.all().await, before);
    assert_eq!(world.count(&world.main, &format!("utimestamp<{}", NOW - 30 * DAY)).await, 0);

    // Graphs still work without the history database, and report that it is unavailable.
    let store = world.main.store().await.unwrap();
    let window = Window::new((NOW - 50 * DAY, NOW), NOW, 150).unwrap();
    assert!(!store.past().past(&module(3), window).await.unwrap().away);
    server.kill();
    let asked = Instant::now();
    let past = store.past().past(&module(3), window).await.unwrap();
    assert!(past.away && past.graph.points().len() > 50, "{past:?}");
    let recent = Window::new((NOW - 20 * DAY, NOW), NOW, 150).unwrap();
    assert!(
        !store.past().past(&module(3), recent).await.unwrap().away,
        "a recent window should not need the history database"
    );
    assert!(asked.elapsed() < Duration::from_secs(8), "{:?}", asked.elapsed());
}

#[tokio::test]
async fn months_are_made_once_a_reader_has_gone() {
    let world = world().await;
    // An open transaction holds a metadata lock on the table that it has read.
    let mut reader = world.old.connection().await.unwrap();
    for sql in ["START TRANSACTION", "SELECT * FROM tagent_data"] {
        sqlx::raw_sql(sql).execute(&mut reader).await.unwrap();
    }
    let (moved, ()) = tokio::join!(world.run(NOW), async {
        tokio::time::sleep(Duration::from_millis(400)).await;
        sqlx::raw_sql("COMMIT").execute(&mut reader).await.unwrap();
    });
    assert!(moved.unwrap().copied > 900);
}
