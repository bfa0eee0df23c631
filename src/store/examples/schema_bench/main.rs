//! Benchmark that compares layouts of the sample table with 5,000 agents, 100,000 modules, 30 million rows
//! and a 1 GiB buffer pool.
//!
//! Run `cargo run --release -p elpis-store --example schema_bench [-- LAYOUT ..]` as root. It takes half an
//! hour and 8 GB of disk space under `BENCH_DIR` (default `/var/tmp`). It runs the product's own statements,
//! because the layouts differ only in keys and partitions. `ROWS_M=3` loads 3 million rows instead. The
//! results are in `docs/measurements.md#sample-storage`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::large_futures)] // a developer tool may panic

mod server;

use elpis_monitor::{
    Agent, AgentId, Check, GroupId, Module, ModuleId, ModuleState, ModuleType, Shard, Value,
};
use elpis_store::*;
use server::Server;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::{AssertSqlSafe, ConnectOptions, Executor};
use std::sync::Arc;
use std::time::{Duration, Instant};

const AGENTS: usize = 5_000;
const MODULES_PER_AGENT: usize = 20;
/// Days of samples to load. One module in ten is busy and stores a sample every `SAMPLE_INTERVAL_S` seconds;
/// the others store one per day.
const DAYS: i64 = 30;
const SAMPLE_INTERVAL_S: i64 = 960;
const DAY: i64 = 86_400;
/// End of the generated samples: 2026-11-25T00:00:00Z.
const NOW: i64 = 1_795_564_800;

const COLUMNS: &str = "id_agent_module INT UNSIGNED NOT NULL, utimestamp BIGINT NOT NULL, \
    n SMALLINT UNSIGNED NOT NULL DEFAULT 0, data DOUBLE NOT NULL";
const BY_MODULE: &str = "PRIMARY KEY (id_agent_module, utimestamp, n)";

/// Layouts as (name, extra column, keys, partition span in seconds). A span of 0 means no partitions.
const LAYOUTS: &[(&str, &str, &str, i64)] = &[
    ("clustered-monthly", "", BY_MODULE, 30 * DAY),
    ("clustered-daily", "", BY_MODULE, DAY),
    ("clustered-weekly", "", BY_MODULE, 7 * DAY),
    (
        "auto-id-monthly",
        "id BIGINT UNSIGNED NOT NULL AUTO_INCREMENT, ",
        "PRIMARY KEY (id, utimestamp), UNIQUE KEY module (id_agent_module, utimestamp, n)",
        30 * DAY,
    ),
    (
        "time-first-monthly",
        "",
        "PRIMARY KEY (utimestamp, id_agent_module, n), KEY module (id_agent_module, utimestamp)",
        30 * DAY,
    ),
];

/// IDs of the created agents and their modules, with the server that handles each agent.
struct Dataset {
    agents: Vec<(AgentId, ServerKind, Vec<ModuleId>)>,
}

fn writer(name: &str) -> Writer {
    Writer { name: name.to_owned(), session: 1, incarnation: 1 }
}

async fn connect(server: &Server) -> Store {
    Store::connect(&server.endpoint(), 8, Arc::new(|| Some(1))).await.unwrap()
}

async fn connect_raw(server: &Server) -> MySqlConnection {
    let endpoint = server.endpoint();
    let options: MySqlConnectOptions = endpoint.url.parse().unwrap();
    options.username(&endpoint.user).connect().await.unwrap()
}

async fn execute_timed(conn: &mut MySqlConnection, sql: String) -> Duration {
    let started = Instant::now();
    conn.execute(AssertSqlSafe(sql)).await.unwrap();
    started.elapsed()
}

/// Creates the agents. Every fifth agent has network checks, and the others send reports.
async fn create_dataset(store: &Store) -> Dataset {
    let w = writer("n1/console");
    let mut agents = Vec::with_capacity(AGENTS);
    for number in 0..AGENTS {
        let kind = if number % 5 == 0 { ServerKind::Network } else { ServerKind::Data };
        let name = format!("agent-{number:05}");
        let agent = Agent {
            name: name.clone(),
            alias: name,
            group: GroupId(10),
            interval_s: 300,
            last_contact: NOW,
            ..Agent::default()
        };
        let type_name = if kind == ServerKind::Network { "remote_icmp" } else { "generic_data" };
        let module = |m: usize| {
            let module_type = ModuleType::from_name(type_name).unwrap();
            let base = Module::with_defaults(AgentId(0), &format!("module {m:02}"), module_type);
            let check = (kind == ServerKind::Network).then(|| Check {
                target: format!("10.0.{}.{}", number / 250, number % 250),
                ..Check::default()
            });
            Module { check, description: "what it measures, in some words".into(), ..base }
        };
        let modules: Vec<Module> = (0..MODULES_PER_AGENT).map(module).collect();
        let created = store.create_agent(&w, &agent, &modules).await.unwrap();
        let all = store.load_agents(&[created.agent.id]).await.unwrap();
        let ids = all[0].modules.iter().map(|(m, _)| m.id).collect();
        agents.push((created.agent.id, kind, ids));
    }
    Dataset { agents }
}

async fn create_table(conn: &mut MySqlConnection, (_, column, keys, span): (&str, &str, &str, i64)) {
    execute_timed(conn, "DROP TABLE IF EXISTS tagent_data".to_owned()).await;
    let mut partitions = String::new();
    let mut end = NOW - DAYS * DAY;
    while span > 0 && end < NOW + 2 * span {
        end += span;
        partitions.push_str(&format!("PARTITION p{end} VALUES LESS THAN ({end}), "));
    }
    let partition_clause = if span > 0 {
        format!(" PARTITION BY RANGE (utimestamp) ({partitions}PARTITION pmax VALUES LESS THAN MAXVALUE)")
    } else {
        String::new()
    };
    execute_timed(
        conn,
        format!("CREATE TABLE tagent_data ({column}{COLUMNS}, {keys}) ENGINE=InnoDB{partition_clause}"),
    )
    .await;
}

/// Inserts rows in chronological order, 1,000 per transaction, over two connections. Returns the row count
/// and the elapsed time.
async fn load(server: &Server, dataset: &Dataset, rows: u64) -> (u64, Duration) {
    let modules: Vec<ModuleId> = dataset.agents.iter().flat_map(|a| a.2.iter().copied()).collect();
    let started = Instant::now();
    let (send, receive) = tokio::sync::mpsc::channel::<String>(8);
    let receive = Arc::new(tokio::sync::Mutex::new(receive));
    let mut tasks = Vec::new();
    for _ in 0..2 {
        let (receive, mut conn) = (Arc::clone(&receive), connect_raw(server).await);
        tasks.push(tokio::spawn(async move {
            loop {
                let next = receive.lock().await.recv().await;
                let Some(sql) = next else { return };
                conn.execute(AssertSqlSafe(sql)).await.unwrap();
            }
        }));
    }
    let steps = DAYS * DAY / SAMPLE_INTERVAL_S;
    let steps_per_day = DAY / SAMPLE_INTERVAL_S;
    let (mut inserted, mut batch, mut count) = (0u64, String::new(), 0);
    'all: for step in 0..steps {
        let time = NOW - DAYS * DAY + step * SAMPLE_INTERVAL_S;
        for (number, module) in modules.iter().enumerate() {
            let is_off_step = (step + i64::try_from(number).unwrap()) % steps_per_day != 0;
            if number % 10 != 0 && is_off_step {
                continue;
            }
            let comma = if batch.is_empty() {
                "INSERT INTO tagent_data (id_agent_module, utimestamp, n, data) VALUES "
            } else {
                ","
            };
            batch.push_str(&format!("{comma}({module},{time},0,{}.5)", step % 97));
            (inserted, count) = (inserted + 1, count + 1);
            if count == 1_000 {
                batch.push_str(" ON DUPLICATE KEY UPDATE data=VALUES(data)");
                send.send(std::mem::take(&mut batch)).await.unwrap();
                count = 0;
                if inserted >= rows {
                    break 'all;
                }
            }
        }
    }
    if !batch.is_empty() {
        send.send(batch).await.unwrap();
    }
    drop(send);
    for task in tasks {
        task.await.unwrap();
    }
    (inserted, started.elapsed())
}

/// Commits batches of 50 agents' reports through [`Store::commit`] over two connections. In each report,
/// `changed` modules have a new value. Returns the values per second and the p50 and p99 commit times.
async fn measure_inserts(
    store: &Store,
    dataset: &Arc<Dataset>,
    changed: usize,
    run: i64,
    duration: Duration,
) -> (f64, Duration, Duration) {
    let started = Instant::now();
    let mut tasks = Vec::new();
    for half in 0..2usize {
        let (store, dataset) = (store.clone(), Arc::clone(dataset));
        tasks.push(tokio::spawn(async move {
            let assigned: Vec<_> =
                dataset.agents.iter().filter(|a| a.1 == ServerKind::Data).skip(half).step_by(2).collect();
            let w = writer(if half == 0 { "n1/data-server" } else { "n2/data-server" });
            let (mut values, mut times) = (0usize, Vec::new());
            for round in 0.. {
                // All reports of a round share one timestamp, which advances like the agents' clocks. Each
                // run uses a different offset.
                let at = NOW + run * 7 + round * 300;
                for (number, agents) in assigned.chunks(50).enumerate() {
                    if started.elapsed() > duration {
                        return (values, times);
                    }
                    let batch = build_report_batch(&w, agents, changed, at, u64::try_from(number).unwrap());
                    let start = Instant::now();
                    assert_eq!(store.commit(&batch).await.unwrap(), Committed::Done);
                    times.push(start.elapsed());
                    values += agents.len() * MODULES_PER_AGENT;
                }
            }
            (values, times)
        }));
    }
    let (mut values, mut times) = (0, Vec::new());
    for task in tasks {
        let (v, t) = task.await.unwrap();
        values += v;
        times.extend(t);
    }
    let seconds = started.elapsed().as_secs_f64();
    times.sort();
    (values as f64 / seconds, times[times.len() / 2], times[times.len() * 99 / 100])
}

fn build_report_batch(
    w: &Writer,
    agents: &[&(AgentId, ServerKind, Vec<ModuleId>)],
    changed: usize,
    at: i64,
    number: u64,
) -> Batch {
    let mut batch = Batch::new(w.clone());
    for (agent, kind, modules) in agents {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&at.to_be_bytes());
        key[8..16].copy_from_slice(&number.to_be_bytes());
        key[16..20].copy_from_slice(&agent.0.to_be_bytes());
        key[20] = u8::try_from(changed).unwrap();
        batch.reports.push(key);
        let mut seen = LastSamples::default();
        for (position, module) in modules.iter().enumerate() {
            seen.set(*kind, u16::try_from(position).unwrap(), at + 1, at);
            // Different modules change in each round, as in production.
            if (position + usize::try_from(at / 300).unwrap()) % MODULES_PER_AGENT < changed {
                batch.rows.push(Row {
                    module: *module,
                    utimestamp: at,
                    n: 0,
                    value: Value::Number(at as f64 / 3.0),
                });
                let state = ModuleState {
                    data: format!("{}.25", at % 1000),
                    utimestamp: at + 1,
                    timestamp: at,
                    ..ModuleState::default()
                };
                batch.states.save(*agent, *module, state);
            }
        }
        batch.states.record_contact(*agent, *kind, at + 1, &seen);
        batch.agents.push(AgentUpdate { agent: *agent, last_contact: at + 1, ..AgentUpdate::default() });
    }
    batch
}

/// Runs the queries one after another and prints their p50 and p95 latency.
async fn measure_latency<F: Future<Output = usize>>(label: &str, items: impl Iterator<Item = F>) {
    let (mut times, mut rows) = (Vec::new(), 0);
    for item in items {
        let started = Instant::now();
        rows += item.await;
        times.push(started.elapsed());
    }
    times.sort();
    let (p50, p95) = (times[times.len() / 2], times[times.len() * 95 / 100]);
    println!("  {label:<44} p50 {p50:>10.2?}  p95 {p95:>10.2?}  rows {}", rows / times.len());
}

async fn measure_reads(server: &mut Server, dataset: &Dataset) {
    for temperature in ["cold", "warm"] {
        if temperature == "cold" {
            server.restart();
        }
        let store = connect(server).await;
        let store = &store;
        // Warm up: the first read after a restart has to open tables.
        store.settings().await.unwrap();
        let busy: Vec<Module> = dataset
            .agents
            .iter()
            .step_by(123)
            .take(40)
            .map(|(agent, _, modules)| {
                let base = Module::with_defaults(*agent, "m", ModuleType::from_name("generic_data").unwrap());
                Module { id: modules[0], ..base }
            })
            .collect();
        for (label, days) in [("1-day graph", 1), ("30-day graph", 30)] {
            let graph = |m: Module| async move {
                store.samples(&m, NOW - days * DAY, NOW, 50_000).await.unwrap().rows.len()
            };
            measure_latency(&format!("{temperature}: {label}"), busy.iter().cloned().map(graph)).await;
        }
        let third: Vec<u16> = (0..4096).filter(|s| s % 3 == 0).collect();
        let takeover =
            async { store.load_shards(&third).await.unwrap().iter().map(|a| a.modules.len()).sum() };
        measure_latency(&format!("{temperature}: takeover of 1/3 of the shards"), std::iter::once(takeover))
            .await;
        let repetitions = || 0..10;
        measure_latency(
            &format!("{temperature}: overview"),
            repetitions().map(|_| async { store.overview(NOW).await.unwrap().groups.len() }),
        )
        .await;
        let page = |n: u32| AgentFilter { limit: 100, offset: n * 100, ..AgentFilter::default() };
        measure_latency(
            &format!("{temperature}: agents, pages of 100"),
            (0..10).map(|n| async move { store.agents(&page(n * 5), NOW).await.unwrap().len() }),
        )
        .await;
        let filter =
            |agent: AgentId| ModuleFilter { agent: Some(agent), limit: 2_000, ..ModuleFilter::default() };
        measure_latency(
            &format!("{temperature}: modules of an agent"),
            dataset
                .agents
                .iter()
                .step_by(500)
                .map(|a| async move { store.modules(&filter(a.0)).await.unwrap().len() }),
        )
        .await;
        measure_latency(
            &format!("{temperature}: events, 100"),
            repetitions().map(|_| async { store.events(&EventFilter::default()).await.unwrap().len() }),
        )
        .await;
    }
}

/// Measures how long it takes to delete the oldest day, or the oldest partition if that is the layout's unit
/// of deletion.
async fn measure_purge(server: &Server, (name, _, _, span): (&str, &str, &str, i64)) {
    let mut conn = connect_raw(server).await;
    let first = NOW - DAYS * DAY;
    if span <= 7 * DAY {
        let elapsed =
            execute_timed(&mut conn, format!("ALTER TABLE tagent_data DROP PARTITION p{}", first + span))
                .await;
        println!("  purge: partition of {} days dropped           {elapsed:.2?}", span / DAY);
    } else {
        let elapsed =
            execute_timed(&mut conn, format!("DELETE FROM tagent_data WHERE utimestamp<{}", first + DAY))
                .await;
        println!("  purge: one day with a single DELETE           {elapsed:.2?} ({name})");
        let elapsed =
            execute_timed(&mut conn, format!("ALTER TABLE tagent_data DROP PARTITION p{}", first + span))
                .await;
        println!("  purge: partition of {} days dropped          {elapsed:.2?}", span / DAY);
    }
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let selected: Vec<String> = std::env::args().skip(1).collect();
    let rows = std::env::var("ROWS_M").ok().and_then(|m| m.parse::<u64>().ok()).unwrap_or(30) * 1_000_000;
    let base_dir = std::env::var("BENCH_DIR").unwrap_or_else(|_| "/var/tmp".to_owned());
    let mut server = Server::start(&base_dir);
    migrate(&server.endpoint()).await.unwrap();
    let store = connect(&server).await;
    for name in ["n1/console", "n1/data-server", "n2/data-server"] {
        store.register(&writer(name)).await.unwrap();
    }
    let started = Instant::now();
    let dataset = Arc::new(create_dataset(&store).await);
    let owned: std::collections::BTreeSet<u16> =
        (0..AGENTS).map(|n| Shard::of_agent(&format!("agent-{n:05}")).number()).collect();
    println!(
        "created {AGENTS} agents and {} modules in {} shards in {:.1?}",
        AGENTS * MODULES_PER_AGENT,
        owned.len(),
        started.elapsed()
    );
    for table in ["tagent", "tagent_module", "tmodule_state", "tevent"] {
        println!("  {table:<16} {:>5} MiB", server.table_mib(table));
    }
    for layout in LAYOUTS.iter().filter(|l| selected.is_empty() || selected.iter().any(|a| a == l.0)) {
        println!("{}", layout.0);
        let mut conn = connect_raw(&server).await;
        create_table(&mut conn, *layout).await;
        let before = server.cpu_us();
        let (inserted, elapsed) = load(&server, &dataset, rows).await;
        let (rate, cpu) =
            (inserted as f64 / elapsed.as_secs_f64(), (server.cpu_us() - before) / inserted as f64);
        println!("  load: {inserted} rows in {elapsed:.1?}, {rate:.0} rows/s, {cpu:.1} us CPU per row");
        let mib = server.table_mib("tagent_data");
        println!("  on disk: {mib} MiB, {:.1} bytes per row", (mib << 20) as f64 / inserted as f64);
        for (run, changed, seconds) in [(1, 2, 30), (2, MODULES_PER_AGENT, 60)] {
            let store = connect(&server).await;
            let before = server.cpu_us();
            let (rate, p50, p99) =
                measure_inserts(&store, &dataset, changed, run, Duration::from_secs(seconds)).await;
            let cpu = (server.cpu_us() - before) / (rate * seconds as f64);
            let share = changed * 100 / MODULES_PER_AGENT;
            println!(
                "  insert, {share:>3} % changed: {rate:.0} values/s, {cpu:.1} us per value, commit p50 \
                 {p50:.1?} p99 {p99:.1?}"
            );
        }
        measure_reads(&mut server, &dataset).await;
        measure_purge(&server, *layout).await;
        let mut conn = connect_raw(&server).await;
        for sql in [
            "DROP TABLE tagent_data",
            "DELETE FROM treport_done",
            "FLUSH BINARY LOGS",
            "PURGE BINARY LOGS BEFORE NOW()",
        ] {
            execute_timed(&mut conn, sql.to_owned()).await;
        }
    }
}
