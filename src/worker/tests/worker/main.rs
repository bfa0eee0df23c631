//! Integration tests of the worker against a real database and a fake node daemon.
#![allow(clippy::unwrap_used, clippy::expect_used)] // a failed step should fail the test

#[allow(dead_code)] // the data server's tests use more of this module
#[path = "../../../data-server/tests/data_server/fake_node.rs"]
mod fake;
#[allow(dead_code)] // the system tests use more of this module
#[path = "../../../../tests/tests/system/support/recorder.rs"]
mod recorder;

mod delivery;

use elpis_command_runner::{Rules, Runner, serve};
use elpis_monitor::alert::News;
use elpis_monitor::{AgentId, ModuleId, Status};
use elpis_node_api::{Job as Named, LinkError, Node, boottime_ms};
use elpis_store::testdb::TestDb;
use elpis_store::{
    Batch, Command, CommitError, DecideMessage, Flush, History, JobRow, JobState, Message, MessageFilter,
    MessageKind, MessageRow, PutWay, RunJob, SetHistory, SetUpAlerts, Store, TestWays, Writer, make_history,
};
use elpis_worker::{Job, Needs, Outcome, Run, Schedule, jobs};
use fake::{ME, NodeAgent, OTHER, number, until};
use futures_util::future::BoxFuture;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

/// A job defined by a closure. It runs immediately, then every second, and is retried one second after a
/// failure.
struct Made<F> {
    name: &'static str,
    work: F,
}

impl<F: Fn(Run) -> BoxFuture<'static, Outcome> + Send + Sync + 'static> Job for Made<F> {
    fn name(&self) -> &'static str {
        self.name
    }
    fn description(&self) -> &'static str {
        "Test job"
    }
    fn schedule(&self) -> Schedule {
        Schedule { every_s: 1, again_s: 1, settle_s: 0 }
    }
    fn needs(&self) -> Needs {
        Needs { connections: 1, limit: Duration::from_millis(500) }
    }
    fn run(&self, run: Run) -> BoxFuture<'_, Outcome> {
        (self.work)(run)
    }
}

fn made(
    name: &'static str,
    work: impl Fn(Run) -> BoxFuture<'static, Outcome> + Send + Sync + 'static,
) -> Arc<dyn Job> {
    Arc::new(Made { name, work })
}

struct World {
    db: TestDb,
    store: Store,
    agent: Arc<NodeAgent>,
    worker: JoinHandle<Result<(), LinkError>>,
    _stop: DropGuard,
}

/// Starts a worker on a node to which all of `jobs` are assigned, in epoch 3.
async fn world(jobs: Vec<Arc<dyn Job>>) -> World {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    let agent = NodeAgent::start(&db);
    let named = jobs.iter().map(|job| (job.name().to_owned(), Named { node: ME, epoch: 3 }));
    agent.change(|map, _| map.jobs = named.collect());
    let (socket, stop) = (agent.socket.clone(), CancellationToken::new());
    let told = stop.clone();
    let worker = tokio::spawn(async move { elpis_worker::run(&socket, jobs, told).await });
    World { db, store, agent, worker, _stop: stop.drop_guard() }
}

impl World {
    async fn row(&self, name: &str) -> JobRow {
        let rows = self.store.jobs().await.unwrap();
        rows.into_iter().find(|row| row.name == name).unwrap_or_default()
    }

    async fn ask(&self, name: &str) -> Result<(), CommitError> {
        self.order(&RunJob(name.to_owned())).await
    }

    async fn order<C: Command>(&self, order: &C) -> Result<C::Done, CommitError> {
        let console = Writer { name: "n5/console".into(), session: 1, incarnation: 1 };
        self.store.register(&console).await.unwrap();
        self.store.ordered(&console, order, jiff::Timestamp::now().as_second()).await
    }

    /// Returns the only notification, and asserts that there is exactly one.
    async fn message(&self) -> MessageRow {
        let filter = MessageFilter { limit: 9, ..MessageFilter::default() };
        let mut messages = self.store.messages(&filter).await.unwrap();
        assert_eq!(messages.len(), 1, "{messages:?}");
        messages.remove(0)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_purge_that_somebody_asks_for_runs_soon_and_says_what_went() {
    let world = world(jobs::all(None)).await;
    let old = "INSERT INTO tevent (event_type, event, utimestamp) VALUES ('system', 'old', 1000)";
    world.db.execute(old).await.unwrap();
    until("the job is scheduled", async || world.row("purge").await.next_run > 0).await;
    let row = world.row("purge").await;
    assert_eq!((row.state, row.node.as_str(), row.started), (JobState::New, "n5", 0));
    assert_eq!(number(&world.db, "SELECT COUNT(*) FROM tevent").await, 1);

    let asked = Instant::now();
    world.ask("purge").await.unwrap();
    until("the job has run", async || world.row("purge").await.state == JobState::Done).await;
    assert!(asked.elapsed() < Duration::from_secs(10), "{:?}", asked.elapsed());
    assert_eq!(number(&world.db, "SELECT COUNT(*) FROM tevent").await, 0);
    until("the next run is scheduled", async || world.row("purge").await.next_run > row.next_run + 3000)
        .await;
    let row = world.row("purge").await;
    assert_eq!((row.result.as_str(), row.asked, row.next_run), ("1 rows deleted", 0, row.started + 3600));
    let stands = "SELECT CONCAT(session, ' ', incarnation) FROM cluster_fence WHERE writer='job/purge'";
    assert_eq!(
        world.db.rows(stands).await.unwrap(),
        ["3 0"],
        "the fence row is compatible with data servers of earlier versions"
    );

    let mut known: Vec<&str> = jobs::all(None).iter().map(|job| job.name()).collect();
    known.sort_unstable();
    let unknown = world.ask("cleaning").await.unwrap_err().to_string();
    let list = format!("there is no job cleaning; jobs are {}", known.join(", "));
    assert!(unknown.ends_with(&list), "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_happens_to_nodes_becomes_events() {
    let world = world(jobs::all(None)).await;
    let set = |live| {
        let (name, empty) = ("north".to_owned(), String::new);
        let (spool_address, spki, gate_address) = (empty(), empty(), empty());
        let node = Node { name, session: 1, live, spool_address, spki, gate_address };
        world.agent.change(|map, _| drop(map.nodes.insert(77, node)));
    };
    let seen = async |sql: &str| number(&world.db, sql).await == 1;
    set(true);
    until("the node is in the snapshot", async || {
        seen("SELECT COUNT(*) FROM tjob_memory WHERE value LIKE '%north%'").await
    })
    .await;
    set(false);
    let down = "SELECT COUNT(*) FROM tevent WHERE event_type='system' AND severity=4 AND event LIKE 'north is down%'";
    until("the node's failure is recorded as an event", async || seen(down).await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_fails_says_why_and_is_tried_again() {
    let runs = Arc::new(AtomicU32::new(0));
    let counted = runs.clone();
    let job = made("flaky", move |_| {
        let run = counted.fetch_add(1, Relaxed);
        Box::pin(async move {
            match run {
                0 => Err("the disk is full".into()),
                1 => panic!("a fault"),
                _ => Ok("all is well".to_owned()),
            }
        })
    });
    let world = world(vec![job]).await;
    let mut seen = Vec::new();
    until("the job has succeeded", async || {
        let row = world.row("flaky").await;
        if !row.result.is_empty() && seen.last() != Some(&(row.state, row.result.clone())) {
            seen.push((row.state, row.result));
        }
        seen.len() == 3
    })
    .await;
    assert_eq!(seen[0], (JobState::Failed, "the disk is full".to_owned()));
    assert!(seen[1].0 == JobState::Failed && seen[1].1.contains("panic"), "{seen:?}");
    assert_eq!(seen[2], (JobState::Done, "all is well".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_hangs_is_ended_and_holds_up_no_other() {
    let runs = Arc::new(AtomicU32::new(0));
    let counted = runs.clone();
    let world = world(vec![
        made("hangs", |_| Box::pin(std::future::pending())),
        made("works", move |_| {
            counted.fetch_add(1, Relaxed);
            Box::pin(async { Ok(String::new()) })
        }),
    ])
    .await;
    until("the job times out", async || world.row("hangs").await.state == JobState::Failed).await;
    assert_eq!(world.row("hangs").await.result, "the job timed out after 0.5 s");
    let before = runs.load(Relaxed);
    until("the job hangs again", async || world.row("hangs").await.state == JobState::Running).await;
    until("the other job has run", async || runs.load(Relaxed) > before).await;
}

/// Increments a counter when a run is dropped.
struct Dropped(Arc<AtomicU32>);
impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.fetch_add(1, Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_went_to_another_node_writes_nothing_any_more() {
    let (kept, ended) = (Arc::new(Mutex::new(None)), Arc::new(AtomicU32::new(0)));
    let (keeps, ends) = (kept.clone(), ended.clone());
    let job = made("long", move |run| {
        *keeps.lock().unwrap() = Some(run);
        let dropped = Dropped(ends.clone());
        Box::pin(async move {
            let _dropped = dropped;
            std::future::pending().await
        })
    });
    let world = world(vec![job]).await;
    until("the job is running", async || kept.lock().unwrap().is_some()).await;
    let run: Run = kept.lock().unwrap().clone().unwrap();
    run.store.plan_job(&run.writer, 7).await.unwrap();

    // Another node has taken over the job, but this node has not received the new map yet.
    let next = Writer::of_job("long", 4);
    world.store.take_job(&next, "Test job", "n6").await.unwrap();
    let late = run.store.plan_job(&run.writer, 8).await;
    assert!(matches!(late, Err(CommitError::Fenced)), "{late:?}");
    let row = world.row("long").await;
    assert_eq!((row.node.as_str(), row.next_run, row.state), ("n6", 7, JobState::Failed));
    assert!(row.result.contains("ended midway"), "{row:?}");

    // This node receives the new map and cancels the run. The other node's writes succeed.
    world.agent.change(|map, _| map.jobs = [("long".to_owned(), Named { node: OTHER, epoch: 4 })].into());
    until("the run is cancelled", async || ended.load(Relaxed) > 0).await;
    world.store.begin_job(&next, 9).await.unwrap();
    // If the job is assigned to this node again while it has no lease, the job does not start.
    let runs = ended.load(Relaxed);
    *kept.lock().unwrap() = None;
    world.agent.change(|map, lease| {
        lease.until_boot_ms = 0;
        map.jobs = [("long".to_owned(), Named { node: ME, epoch: 5 })].into();
    });
    // Further heartbeats to the node daemon show that the worker has seen the new map.
    let beats = world.agent.beats.lock().unwrap().len();
    until("two heartbeats", async || world.agent.beats.lock().unwrap().len() > beats + 2).await;
    assert_eq!((world.row("long").await.started, ended.load(Relaxed)), (9, runs));
    world.agent.change(|_, lease| lease.until_boot_ms = boottime_ms() + 600_000);
    until("the job is running again", async || kept.lock().unwrap().is_some()).await;
    assert_eq!(world.row("long").await.node, "n5");
    assert!(!world.worker.is_finished());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_this_program_does_not_know_goes_elsewhere() {
    let world = world(jobs::all(None)).await;
    world.agent.change(|map, _| {
        map.jobs.insert("newer".into(), Named { node: ME, epoch: 1 });
    });
    let unfit =
        || world.agent.beats.lock().unwrap().last().map(|beat| beat.unfit.clone()).unwrap_or_default();
    until("the worker reports itself unhealthy", async || unfit().contains("does not support the job newer"))
        .await;
    world.agent.change(|map, _| {
        map.jobs.remove("newer");
    });
    until("the worker is healthy again", async || unfit().is_empty()).await;
}

/// An alert command that logs each start and blocks until it is released.
struct Pager(tempfile::TempDir);

impl Pager {
    fn new() -> Pager {
        let dir = tempfile::tempdir().unwrap();
        let at = dir.path().display();
        let text = format!(
            "#!/bin/sh\necho $ELPIS_POSSIBLE_REPEAT >> {at}/begun\nwhile [ ! -e {at}/go ]; do sleep 0.05; done\n\
             touch {at}/ended\n"
        );
        let file = dir.path().join("page");
        std::fs::write(&file, text).unwrap();
        std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        Pager(dir)
    }

    /// Returns a runner that serves each connection separately, as systemd does.
    fn runner(&self) -> Runner {
        let socket = self.0.path().join("socket");
        let listener = tokio::net::UnixListener::bind(&socket).unwrap();
        let limit = Duration::from_secs(60);
        let rules = Rules { folder: self.0.path().to_owned(), users: Vec::new(), limit };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (stream, rules) = (stream.into_std().unwrap(), rules.clone());
                stream.set_nonblocking(false).unwrap();
                tokio::task::spawn_blocking(move || serve(stream, &rules));
            }
        });
        Runner::Socket(socket)
    }

    /// Returns the value of `ELPIS_POSSIBLE_REPEAT` for each start of the command.
    fn begun(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.0.path().join("begun")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    async fn let_go(&self) {
        std::fs::write(self.0.path().join("go"), "").unwrap();
        until("the command exits", async || self.0.path().join("ended").exists()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_may_have_done_its_work_is_not_run_again() {
    let pager = Pager::new();
    let world = world(jobs::all(Some(pager.runner()))).await;
    let wanted = [("to".to_owned(), "command: page _agent_".to_owned())].into();
    world.order(&PutWay { name: "Pager".into(), wanted }).await.unwrap();
    world.order(&TestWays { way: String::new(), now_ms: 1 }).await.unwrap();
    until("the command is running", async || pager.begun() == ["0"]).await;
    assert_eq!(world.message().await.state, "handing");

    // Restart the job in a new epoch, as if it had moved to another node.
    world.agent.change(|map, _| map.jobs = [("alerts".to_owned(), Named { node: ME, epoch: 4 })].into());
    until("the notification needs review", async || world.message().await.state == "held").await;
    let held = world.message().await;
    assert!(held.repeated && held.result == "an earlier attempt ended without a response", "{held:?}");
    let shown = world.store.undelivered(jiff::Timestamp::now().as_second()).await.unwrap();
    assert_eq!((shown.len(), shown[0].messages), (1, 1));
    assert_eq!(pager.begun().len(), 1);

    // An operator resends the notification.
    pager.let_go().await;
    world.order(&DecideMessage::Resend(held.id, 2)).await.unwrap();
    until("the command has run again", async || world.message().await.state == "sent").await;
    assert_eq!(pager.begun(), ["0", "1"]);
    let why = world.order(&DecideMessage::Dismiss(held.id)).await.unwrap_err().to_string();
    assert!(why.contains("is sent: only one that failed or is held"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_of_traps_that_starts_anew_has_a_higher_number() {
    let world = world(jobs::all(None)).await;
    let manager = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let to = ("to".to_owned(), format!("snmp://elpis@{}", manager.local_addr().unwrap()));
    let way = |wanted| PutWay { name: "NMS".into(), wanted };
    let why = world.order(&way([to.clone()].into())).await.unwrap_err().to_string();
    assert!(why.contains("way NMS: the SNMP user elpis needs a password"), "{why}");
    world.order(&way([to, ("secret".to_owned(), "secret-1".to_owned())].into())).await.unwrap();
    let sent = async || {
        let messages = world.store.messages(&MessageFilter { limit: 9, ..MessageFilter::default() }).await;
        messages
            .unwrap()
            .iter()
            .filter(|one| one.state == "sent" && one.result.contains("SNMP engine 0x8"))
            .count()
    };
    let starts = "SELECT JSON_VALUE(value, '$.boots') FROM tjob_memory WHERE name='alerts'";
    world.order(&TestWays { way: String::new(), now_ms: 1 }).await.unwrap();
    until("a trap is sent", async || sent().await == 1).await;
    let first = number(&world.db, starts).await;
    world.agent.change(|map, _| map.jobs = [("alerts".to_owned(), Named { node: ME, epoch: 4 })].into());
    world.order(&TestWays { way: String::new(), now_ms: 2 }).await.unwrap();
    until("a second trap is sent", async || sent().await == 2).await;
    assert!(first > 0 && number(&world.db, starts).await > first);
}

/// Queues a notification, due immediately, that module 7 is critical.
async fn fires(world: &World, number: u64) {
    let judge = Writer { name: "n5/data-server".into(), session: 1, incarnation: number };
    world.store.register(&judge).await.unwrap();
    let now = jiff::Timestamp::now().as_second();
    let limits = [("_critical_threshold_min_", "90"), ("_critical_threshold_max_", "0"), ("_dataunit_", "%")];
    let news = News {
        agent: "db-2".into(),
        module: "disk /".into(),
        status: Status::Critical,
        value: "95 %".into(),
        limit: "critical from 90 %".into(),
        more: limits.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..News::default()
    };
    let message = Message {
        module: ModuleId(7),
        agent: AgentId(1),
        rule: 1,
        way: 1,
        kind: MessageKind::Fired,
        reference: now + number as i64,
        fired: 1,
        queued_ms: now * 1000,
        gather_s: 0,
        after_s: 0,
        news,
    };
    let flush = Some(Flush { number: 1, executions: Vec::new(), now });
    let mut batch = Batch { flush, ..Batch::new(judge) };
    batch.alerts.messages.push(message);
    world.store.commit(&batch).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mail_shows_how_the_value_ran_and_does_not_wait_for_that() {
    let world = world(jobs::all(None)).await;
    let relay = recorder::Recorder::mail(recorder::Manner::Kind);
    let delivery = [("relay".to_owned(), format!("smtp://127.0.0.1:{}", relay.port))].into();
    let mail = "kim@example.org".to_owned();
    world.order(&SetUpAlerts { mail, delivery, ..SetUpAlerts::default() }).await.unwrap();
    let now = jiff::Timestamp::now().as_second();
    // The first sample is from long before the start of the graph.
    for (hours, value) in [(20, 10), (3, 60), (1, 95)] {
        let at = now - hours * 3600;
        world.db.execute(&format!("INSERT INTO tagent_data VALUES (7, {at}, 0, {value})")).await.unwrap();
    }
    fires(&world, 1).await;
    until("an email arrives", async || relay.kept().len() == 1).await;
    let plain = |mail: &str| mail.replace("=\r\n", "").replace("=3D", "=");
    let first = plain(&relay.kept()[0]);
    assert!(first.contains("last 6 h: 10 to 95") && first.contains("bgcolor=\"#"), "{first}");

    // While the samples table is locked, the next email still arrives promptly.
    let lock = world.db.locked("tagent_data").await.unwrap();
    let begun = Instant::now();
    fires(&world, 2).await;
    until("a second email arrives", async || relay.kept().len() == 2).await;
    assert!(begun.elapsed() < Duration::from_secs(8), "{:?}", begun.elapsed());
    drop(lock);
    let second = plain(&relay.kept()[1]);
    assert!(second.contains("disk / on db-2") && !second.contains("bgcolor"), "{second}");
}

#[tokio::test(flavor = "multi_thread")]
async fn old_samples_go_to_the_history_database() {
    let world = world(jobs::all(None)).await;
    until("the job is scheduled", async || world.row("history").await.next_run > 0).await;
    let old = TestDb::empty().await.unwrap();
    let url = old.endpoint().url.replace("mysql://", "mysql://root@");
    let mut history = History::default().with(&[("url".to_owned(), url)].into()).unwrap();
    (history.id, history.enabled) = (make_history(&history).await.unwrap(), true);
    world.db.execute("INSERT INTO tagent_data VALUES (7, 1000000000, 0, 1.5)").await.unwrap();
    world.order(&SetHistory { history, before: None, there: Vec::new() }).await.unwrap();
    world.ask("history").await.unwrap();
    until("the job has run", async || world.row("history").await.state == JobState::Done).await;
    let said = world.row("history").await.result;
    assert_eq!(said, "1 samples archived, 0 previously archived samples deleted from the main database");
    assert_eq!(old.rows("SELECT data FROM tagent_data").await.unwrap(), ["1.5"]);
}
