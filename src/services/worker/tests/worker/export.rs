//! Tests of the `export` job with a real data server, Prometheus, InfluxDB and Tentacle server.

use crate::fake::{ME, OTHER, query_number, wait_until};
use crate::{World, start_worker};
use elpis_monitor::Shard;
use elpis_node_api::Job;
use elpis_store::export::ExportStatus;
use elpis_store::{
    AddGroup, DeleteExportTarget, RestoredNotifications, ResumeAfterRestore, SaveExportTarget,
};
use elpis_tentacle::audit::AuditDestination;
use elpis_tentacle::files::{FileSettings, Filters};
use elpis_tentacle::protocol::Limits;
use elpis_tentacle::spool::Intake;
use elpis_tentacle::standalone::{Mode, StandaloneConfig, StandaloneServer};
use elpis_test_devices::{TimeSeriesServer, free_address};
use elpis_worker::jobs;
use serde_json::{Value, json};
use std::ops::Range;
use std::path::Path;
use tokio_util::sync::{CancellationToken, DropGuard};

const TEXT: &str = "a \"b\" <ç> \\";
const ROUNDS: i64 = 8;

impl World {
    async fn add_target(&self, name: &str, settings: &[(&str, &str)]) {
        let values = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        self.execute(&SaveExportTarget::new(name, values.collect(), true)).await.unwrap();
    }

    async fn export_status(&self, name: &str) -> ExportStatus {
        self.store
            .export_targets()
            .await
            .unwrap()
            .into_iter()
            .find(|row| row.target.name == name)
            .unwrap()
            .status
    }

    /// Waits until a target's queue is empty and its counts of sent, refused, skipped and dropped samples are these.
    async fn wait_for_counts(&self, name: &str, expected: [u64; 4]) {
        let mut last = None;
        wait_until(&format!("{name} has the counts {expected:?}"), async || {
            let status = self.export_status(name).await;
            let counts = [status.sent, status.refused, status.skipped, status.dropped];
            if last.replace(counts) != Some(counts) {
                println!("{name}: {status:?}");
            }
            counts == expected && status.oldest_queued_at.is_none()
        })
        .await;
    }

    fn assign_job(&self, node: u64, epoch: u64) {
        self.daemon.change(|map, _| map.jobs = [("events".to_owned(), Job { node, epoch })].into());
    }

    /// Hands a report to the data server, and waits until it is stored or discarded as a duplicate.
    async fn ingest(&self, intake: &Intake, name: &str, content: &[u8]) {
        let shard = Shard::of_file(name).unwrap().number();
        intake.accept(name, content, shard, jiff::Timestamp::now().as_millisecond()).unwrap();
        wait_until("the report is processed", async || !intake.spool().has_work(shard)).await;
    }

    /// Reports a value, a counter whose rate is 2, and an unchanged text for each round, which lasts a minute.
    async fn report_rounds(
        &self,
        intake: &Intake,
        (agent, group): (&str, &str),
        start: i64,
        rounds: Range<i64>,
    ) {
        let module = |name: &str, module_type: &str, value: &dyn Fn(i64) -> String| {
            let item = |n| {
                format!(
                    "<data><value><![CDATA[{}]]></value><timestamp>{}</timestamp></data>",
                    value(n),
                    start + 60 * n
                )
            };
            let items: String = rounds.clone().map(item).collect();
            format!(
                "<module><name>{name}</name><type>{module_type}</type><datalist>{items}</datalist></module>"
            )
        };
        let modules = [
            module("C: load, a=b", "generic_data", &|n| format!("{n}.5")),
            module("in", "generic_data_inc", &|n| (120 * n).to_string()),
            module("text", "generic_data_string", &|_| TEXT.to_owned()),
            module("private", "generic_data", &|_| "1".to_owned()),
        ];
        let xml = format!(
            "<agent_data agent_name='{agent}' group='{group}' interval='300'>{}</agent_data>",
            modules.concat()
        );
        self.ingest(intake, &format!("{agent}.{}.data", rounds.start), xml.as_bytes()).await;
    }
}

/// Starts a Tentacle server whose size limit forces reports with several rounds to be split.
async fn start_tentacle(port: u16, directory: &Path) -> DropGuard {
    let files = FileSettings {
        directory: directory.join("in"),
        filters: Filters::default(),
        overwrite: false,
        quota: u64::MAX,
        max_download_size: 0,
    };
    let config = StandaloneConfig {
        mode: Mode::Store(files),
        limits: Limits { max_file_size: 1000, ..Limits::default() },
        max_connections: 10,
        password: Some("hush".into()),
        tls: None,
        allowed_networks: Vec::new(),
        cluster_networks: Vec::new(),
        audit_log: AuditDestination::File(directory.join("audit")),
    };
    let (listener, stop) =
        (tokio::net::TcpListener::bind(("127.0.0.1", port)).await.unwrap(), CancellationToken::new());
    tokio::spawn(StandaloneServer::open(config).unwrap().run(vec![listener], stop.clone()));
    stop.drop_guard()
}

fn query(server: &TimeSeriesServer, query: &str) -> Value {
    serde_json::from_str(&server.query(query).unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_sample_arrives_after_an_outage_and_a_takeover() {
    let world = start_worker(
        jobs::all(None).into_iter().filter(|job| ["events", "export"].contains(&job.name())).collect(),
    )
    .await;
    world.assign_job(ME, 3);
    let [prometheus_port, influx_port, tentacle_port, unused_port] = [(); 4].map(|()| free_address().port());
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    for (name, values) in [("Shop", [].into()), ("Tills", [("parent".to_owned(), "Shop".to_owned())].into())]
    {
        world.execute(&AddGroup { name: name.into(), values }).await.unwrap();
    }
    let modules = ("modules", "c:*, IN, text");
    world.add_target("prometheus", &[("address", &url(prometheus_port)), ("groups", "shop"), modules]).await;
    let influx = [
        ("protocol", "influxdb1"),
        ("address", &url(influx_port)),
        ("database", "elpis"),
        ("agents", "web*"),
        modules,
    ];
    world.add_target("influx", &influx).await;
    let addresses = format!("127.0.0.1:{unused_port}, 127.0.0.1:{tentacle_port}");
    let tentacle = [
        ("protocol", "tentacle"),
        ("address", &addresses),
        ("secret", "hush"),
        ("prefix", "copy"),
        ("agents", "*web"),
        modules,
    ];
    world.add_target("tentacle", &tentacle).await;
    world.add_target("dead", &[("address", &url(unused_port)), ("modules", "private")]).await;
    let (_server, intake, _spool) = world.start_data_server();
    let start = jiff::Timestamp::now().as_second() - 900;
    world.report_rounds(&intake, ("other", ""), start, 0..1).await;
    world.report_rounds(&intake, ("web", "Tills"), start, 0..4).await;
    for name in ["prometheus", "influx", "tentacle"] {
        wait_until("the target fails", async || {
            world.export_status(name).await.last_error.contains("refused")
        })
        .await;
    }

    // While no job runs, the data server keeps queueing, and enforces the limits.
    world.assign_job(OTHER, 4);
    world.report_rounds(&intake, ("web", "Tills"), start, 4..6).await;
    world.db.execute("UPDATE texport_queue SET queued_at=queued_at-90000 WHERE id_target=4").await.unwrap();
    wait_until("old samples are dropped", async || {
        world.db.execute("UPDATE texport_state SET measured_at=0").await.unwrap();
        world.export_status("dead").await.dropped == 7
    })
    .await;
    let events =
        "SELECT COUNT(*) FROM tevent WHERE event LIKE '%export target dead has reached its maximum age%'";
    assert_eq!(query_number(&world.db, events).await, 1);

    let directory = tempfile::tempdir().unwrap();
    let _tentacle = start_tentacle(tentacle_port, directory.path()).await;
    let (prometheus, influx) =
        (TimeSeriesServer::prometheus(prometheus_port), TimeSeriesServer::influxdb(influx_port));
    // The InfluxDB target belongs to another cluster, as after a restore.
    world.db.execute("UPDATE texport_state SET cluster='original' WHERE id_target=2").await.unwrap();
    world.assign_job(ME, 5);
    world.report_rounds(&intake, ("web", "Tills"), start, 6..ROUNDS).await;
    world.wait_for_counts("prometheus", [15, 0, 8, 0]).await;
    world.wait_for_counts("tentacle", [23, 0, 0, 0]).await;
    assert_eq!(
        (world.export_status("influx").await.sent, world.export_status("tentacle").await.failing_since),
        (0, 0)
    );
    world
        .execute(&ResumeAfterRestore { notifications: RestoredNotifications::Keep, cluster: "c".into() })
        .await
        .unwrap();
    world.wait_for_counts("influx", [23, 0, 0, 0]).await;

    let rounds = |first: i64, row: &dyn Fn(i64, f64) -> Value| {
        Value::from_iter((first..ROUNDS).map(|n| row(start + 60 * n, n as f64 + 0.5)))
    };
    let series = |module: &str, values: Value| json!({ "metric": { "__name__": "elpis_module_value", "agent": "web", "alias": "web", "module": module }, "values": values });
    let load = series("C: load, a=b", rounds(0, &|time, value| json!([time, value.to_string()])));
    let rate = series("in", rounds(1, &|time, _| json!([time, "2"])));
    assert_eq!(query(&prometheus, "elpis_module_value[1h]")["data"]["result"], json!([load, rate]));
    let points = |sql: &str| query(&influx, sql)["results"][0]["series"][0]["values"].clone();
    assert_eq!(
        points("SELECT value FROM elpis WHERE module='C: load, a=b'"),
        rounds(0, &|time, value| json!([time, value]))
    );
    assert_eq!(points("SELECT text FROM elpis WHERE agent='web'"), rounds(0, &|time, _| json!([time, TEXT])));

    // The exported reports rebuild the same history, and are not exported by Tentacle again.
    let mut files = Vec::from_iter(
        std::fs::read_dir(directory.path().join("in")).unwrap().map(|entry| entry.unwrap().path()),
    );
    files.sort();
    assert!(files.len() > 3, "{files:?}");
    for file in &files {
        world
            .ingest(&intake, file.file_name().unwrap().to_str().unwrap(), &std::fs::read(file).unwrap())
            .await;
    }
    let history = async |agent: &str| {
        let sql = format!(
            "SELECT m.name, d.utimestamp, d.data FROM (SELECT id_agent_module, utimestamp, CAST(data AS CHAR) data FROM tagent_data \
             UNION ALL SELECT id_agent_module, utimestamp, CAST(data AS CHAR) FROM tagent_data_string) d JOIN tagent_module m USING (id_agent_module) \
             JOIN tagent a USING (id_agent) WHERE a.name='{agent}' AND m.name<>'private' ORDER BY 1, 2"
        );
        world.db.rows(&sql).await.unwrap()
    };
    let original = history("web").await;
    assert_eq!((original.len(), history("copy-web").await), (10, original));
    world.wait_for_counts("tentacle", [23, 0, 23, 0]).await;

    // Prometheus refuses a whole request because of a late sample, and a new series because it is too old.
    let item =
        |value: u32, time: i64| format!("<data><value>{value}</value><timestamp>{time}</timestamp></data>");
    let xml = format!(
        "<agent_data agent_name='web' interval='300'><module><name>C: load, a=b</name><datalist>{}{}</datalist></module>\
         <module><name>C: old</name><datalist>{}</datalist></module></agent_data>",
        item(70, start + 30),
        item(80, start + 600),
        item(90, start - 30 * 86_400)
    );
    influx.query("ALTER RETENTION POLICY autogen ON elpis DURATION 2h SHARD DURATION 1h").unwrap();
    world.ingest(&intake, "web.99.data", xml.as_bytes()).await;
    world.wait_for_counts("prometheus", [16, 2, 8, 0]).await;
    world.wait_for_counts("influx", [25, 1, 0, 0]).await;
    assert_eq!(
        query(&prometheus, "max(last_over_time(elpis_module_value[1h]))")["data"]["result"][0]["value"][1],
        "80"
    );
    assert!(world.export_status("prometheus").await.last_refusal.contains("HTTP 400 (out of "));

    assert!(world.export_status("dead").await.oldest_queued_at.is_some());
    world.execute(&DeleteExportTarget("dead".into())).await.unwrap();
    wait_until("the queue is deleted", async || {
        query_number(&world.db, "SELECT COUNT(*) FROM texport_queue").await == 0
    })
    .await;
}
