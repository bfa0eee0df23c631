//! A real node whose clock is wrong at its start or jumps while it runs, and its purge.

use crate::support::dev::{DevCluster, program};
use crate::support::recorder::Recorder;
use serde_json::Value;
use std::cell::Cell;
use std::process::Command;
use std::time::{Duration, SystemTime};

const TIMEOUT: Duration = Duration::from_secs(90);
const HOUR: i64 = 3600;
const YEAR: i64 = 365 * 24 * HOUR;
const HISTORY: &str = "USE elpis; SELECT 'sample', id_agent_module, utimestamp, data FROM tagent_data \
    UNION ALL SELECT 'status', id_agent_module, utimestamp, status FROM tstatus_change \
    UNION ALL SELECT 'event', id_event, utimestamp, 0 FROM tevent";

/// A one-node cluster whose processes read their clock error from a file.
struct Node {
    dev: DevCluster,
    files: tempfile::TempDir,
    error_s: Cell<i64>,
    last_value: Cell<u32>,
}

impl Node {
    fn set_clock_error(&self, seconds: i64) {
        println!("the clock error is now {seconds} s");
        let new = self.files.path().join("new");
        std::fs::write(&new, format!("{seconds:+}")).unwrap();
        std::fs::rename(new, self.files.path().join("clock")).unwrap();
        self.error_s.set(seconds);
    }

    fn now(&self) -> i64 {
        SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed() + self.error_s.get()
    }

    fn start(&self, error_s: i64, options: &[&str]) {
        self.set_clock_error(error_s);
        let mut up = Command::new(program());
        up.args(["dev", "up", "--detach", "--dir"]).arg(self.dev.dir()).args(options);
        up.env(
            "LD_PRELOAD",
            format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH),
        );
        up.env("FAKETIME_TIMESTAMP_FILE", self.files.path().join("clock"))
            .env("FAKETIME_CACHE_DURATION", "1");
        let output = up
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1")
            .env("FAKETIME_FORCE_MONOTONIC_FIX", "0")
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn restart(&self, error_s: i64) {
        self.dev.run(&["dev", "down"]);
        self.start(error_s, &[]);
    }

    /// Asserts that the check and self-monitoring run, and that a report raises or resolves its alert.
    fn assert_monitoring(&self, webhook: &Recorder) {
        let since = self.now();
        let current = format!(
            "SELECT COUNT(*) FROM tagent_status s JOIN tagent_module m USING (id_agent_module) \
             WHERE m.name IN ('port', 'Node n1') AND s.last_execution_try BETWEEN {since}+1 AND {since}+100"
        );
        self.dev.wait_until("the check and self-monitoring run", TIMEOUT, || self.dev.count(&current) == 2);
        let value = self.last_value.replace(self.last_value.get() + 1);
        let file = self.files.path().join(format!("web.{value}.data"));
        let module = format!(
            "<module><name>backlog-size</name><type>generic_proc</type><data>{}</data></module>",
            value % 2
        );
        std::fs::write(
            &file,
            format!("<agent_data agent_name='web' version='{value}' interval='300'>{module}</agent_data>"),
        )
        .unwrap();
        self.dev.run(&["tentacle-client", "send", file.to_str().unwrap()]);
        self.dev.wait_until("the report is notified", TIMEOUT, || {
            webhook.received().iter().filter(|body| body.contains("backlog-size")).count() > value as usize
        });
    }

    fn wait_for_problem(&self, text: &str, exists: bool) {
        let condition = |problems: &Value| problems.to_string().contains(text) == exists;
        self.dev.wait_for_json(text, TIMEOUT, &["problem", "list"], condition);
    }
}

#[test]
fn a_wrong_clock_deletes_nothing_and_monitoring_continues() {
    let files = tempfile::tempdir().unwrap();
    let node = Node { dev: DevCluster::empty(), files, error_s: Cell::new(0), last_value: Cell::new(0) };
    let (dev, webhook, service) = (&node.dev, Recorder::webhook(), Recorder::lines());
    node.start(0, &["--nodes", "1", "--one-database"]);
    dev.run(&["alert", "channel", "set", "Hook", "--to", &format!("http://127.0.0.1:{}/", webhook.port)]);
    dev.run(&[
        "alert",
        "rule",
        "set",
        "Web",
        "--agents",
        "web",
        "--when",
        "critical",
        "--notify",
        "Hook",
        "--group-wait",
        "0",
    ]);
    dev.run(&[
        "check",
        "add",
        &format!("tcp 127.0.0.1:{}", service.port),
        "--agent",
        "db",
        "--name",
        "port",
        "--interval",
        "2",
    ]);
    node.assert_monitoring(&webhook);
    let history = dev.sql(HISTORY);

    node.restart(2 * YEAR);
    node.assert_monitoring(&webhook);
    node.wait_for_problem("stored data has not aged", true);
    dev.run(&["housekeeping", "run", "--force"]);
    // Version 0.3.0 leaves the same times in the future, but no record of the jump.
    node.dev.sql("UPDATE elpis.tclock SET history='{}'");
    node.restart(0);
    node.assert_monitoring(&webhook);
    dev.run(&["clock", "confirm"]);

    for error_s in [HOUR, 0, -YEAR] {
        node.set_clock_error(error_s);
        node.assert_monitoring(&webhook);
    }
    node.wait_for_problem("No availability is recorded", true);
    dev.run(&["housekeeping", "run", "--force"]);
    node.set_clock_error(0);
    node.assert_monitoring(&webhook);

    let remaining = dev.sql(HISTORY);
    assert_eq!(Vec::from_iter(history.iter().filter(|row| !remaining.contains(row))), Vec::<&String>::new());
    assert_eq!(dev.count("SELECT COUNT(*) FROM tmonitoring_outage WHERE date_to-date_from>600"), 0);
    assert!(dev.run(&["clock", "steps"]).contains("Cluster time jumped"));
    dev.run(&["clock", "confirm"]);
    node.wait_for_problem("Cluster time", false);
    assert!(!dev.read("n1/log/data-server.log").contains("a default threshold is invalid"));

    // This is more than one round of the purge deletes.
    dev.sql("USE elpis; INSERT INTO treport_done SELECT LPAD(seq, 32, '0'), 1 FROM seq_1_to_501000");
    dev.run(&["housekeeping", "run", "--force", "--no-compaction"]);
    assert_eq!(dev.count("SELECT COUNT(*) FROM treport_done WHERE utimestamp=1"), 0);
}
