//! Tests how many samples need no row because they are unchanged.

use elpis_data_server::batch::BatchBuilder;
use elpis_monitor::{
    Agent, AgentId, Context, GlobalSettings, Module, ModuleId, ModuleState, ModuleType, Reading, process,
};
use elpis_store::Writer;
use elpis_store::testdb::TestDb;

const START: i64 = 1_795_000_000 / 86_400 * 86_400;
const REPORTS_PER_HOUR: i64 = 12;
const REPORTS: i64 = 7 * 24 * REPORTS_PER_HOUR;

/// Returns the type and value of each module in the n-th report of a Linux server that is busy during the day.
fn report(n: i64) -> Vec<(&'static str, String)> {
    let noise = |seed: i64, range: i64| (n * n * 31 + n * 7919 + seed * 104_729) % 10_007 % range;
    let load = if (8..18).contains(&(n / REPORTS_PER_HOUR % 24)) { 10 } else { 1 };
    let number = |value: i64| ("generic_data", value.to_string());
    let is_up = |is_up: bool| ("generic_proc", u8::from(is_up).to_string());
    vec![
        number(load * 3 + noise(1, load * 4)),                          // CPU, %
        ("generic_data", format!("{}.{:02}", load / 5, noise(2, 100))), // load average
        number(noise(3, load + 1) / 2),                                 // I/O wait, %
        number(40 + load + noise(4, 3)),                                // memory, %
        number(2 + n / 700),                                            // swap, %
        number(61 + n / 400),                                           // root file system, %
        number(30 + n % 288 / 60),                                      // log file system, %
        number(180 + noise(5, load * 2 + 2)),                           // processes
        number(noise(6, load * 20)),                                    // TCP connections
        number(i64::from(load > 1 && n % 48 < 6)),                      // users
        number(n * 300),                                                // uptime, s
        ("generic_data_inc", (n * 9_000_000 + noise(7, 9000) * 900).to_string()), // network traffic
        is_up(true),                                                    // SSH
        is_up(true),                                                    // cron
        is_up(!(900..903).contains(&n)),                                // web server
        is_up(n % 500 != 499),                                          // database
    ]
}

#[tokio::test]
async fn a_week_of_a_typical_server_saves_at_least_40_percent() {
    let db = TestDb::fresh().await.unwrap();
    db.execute("INSERT INTO tagent (id_agent, name, alias, shard) VALUES (1, 'a', 'a', 0)").await.unwrap();
    db.execute(
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) SELECT seq, 1, seq, seq FROM seq_1_to_16",
    )
    .await
    .unwrap();
    let store = db.store().await.unwrap();
    let writer = Writer { name: "n1/data-server".into(), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    let agent = Agent { id: AgentId(1), interval_s: 300, ..Agent::default() };
    let create = |(id, (module_type, _)): (u32, (&str, String))| {
        let defaults = Module::with_defaults(agent.id, "m", ModuleType::from_name(module_type).unwrap());
        let module = Module { id: ModuleId(id), ..defaults };
        (ModuleState::new(&module), module)
    };
    let mut modules: Vec<(ModuleState, Module)> = (1..).zip(report(0)).map(create).collect();
    let settings = GlobalSettings::default();
    // The last batch has no samples. It writes the counts of the one before.
    for hour in 0..=REPORTS / REPORTS_PER_HOUR {
        let mut builder = BatchBuilder::default();
        for n in hour * REPORTS_PER_HOUR..REPORTS.min((hour + 1) * REPORTS_PER_HOUR) {
            let ctx = Context { now: START + n * 300, local_offset_s: 0, mute: true, settings: &settings };
            for ((state, module), (_, raw)) in modules.iter_mut().zip(report(n)) {
                let outcome =
                    process(&agent, module, state, &Reading { time: ctx.now, raw, given_status: None }, &ctx);
                *state = builder.add_outcome(&agent, module, outcome);
            }
        }
        let (number, now) = (hour.unsigned_abs() + 1, START + (hour + 1) * 3600);
        let mut batch = builder.seal(writer.clone(), number, now, |_| None).batch;
        batch.flush = Some(elpis_store::Flush { number, executions: Vec::new(), now });
        store.commit(&batch).await.unwrap();
        // A batch that is retried after it was committed must not count twice.
        store.commit(&batch).await.unwrap();
    }
    let counts = store.sample_sizes().await.unwrap().counts;
    // The counter's first reading yields no rate.
    assert_eq!(counts.received, REPORTS.unsigned_abs() * modules.len() as u64 - 1);
    let rows = db.rows("SELECT COUNT(*) FROM tagent_data").await.unwrap();
    assert_eq!(rows, [(counts.received - counts.unchanged).to_string()]);
    let saved = counts.saved_fraction().unwrap();
    println!("{:.1} % of {} samples needed no row", saved * 100.0, counts.received);
    assert!((0.4..0.7).contains(&saved), "{saved}");
}
