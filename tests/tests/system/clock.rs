//! Real nodes whose clocks are wrong at their start or jump while they run, and their purge.

use crate::support::dev::{DevCluster, program};
use crate::support::recorder::{Behavior, Recorder};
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

/// A cluster whose processes read their clock error from a file.
struct Cluster {
    dev: DevCluster,
    files: tempfile::TempDir,
    webhook: Recorder,
    error_s: Cell<i64>,
    last_value: Cell<u32>,
}

impl Cluster {
    /// Starts a cluster with the right time, a check and an alert rule.
    fn new(options: &[&str]) -> Cluster {
        let (dev, files, webhook) = (DevCluster::empty(), tempfile::tempdir().unwrap(), Recorder::webhook());
        let cluster = Cluster { dev, files, webhook, error_s: Cell::new(0), last_value: Cell::new(0) };
        cluster.start(0, options);
        cluster.run(&format!("alert channel set Hook --to http://127.0.0.1:{}/", cluster.webhook.port));
        cluster.run("alert rule set Web --agents web --when critical --notify Hook --group-wait 0");
        let check = format!("tcp 127.0.0.1:{}", Recorder::lines().port);
        cluster.dev.run(&["check", "add", &check, "--agent", "db", "--name", "port", "--interval", "2"]);
        cluster.assert_monitoring();
        cluster
    }

    fn run(&self, command: &str) {
        self.dev.run(&Vec::from_iter(command.split(' ')));
    }

    /// Waits until a run of a job, started at the current time, has succeeded.
    fn run_job(&self, name: &str) {
        let since = self.now() - 1;
        self.dev.run(&["job", "run", name]);
        self.dev.wait_for_json(name, 2 * TIMEOUT, &["job", "list"], |jobs| {
            let job = jobs.as_array().unwrap().iter().find(|job| job["name"] == name).unwrap();
            job["state"] == "done" && (since..since + HOUR).contains(&job["started"].as_i64().unwrap())
        });
    }

    fn assert_kept(&self, history: &[String]) {
        let remaining = self.dev.sql(HISTORY);
        let deleted = Vec::from_iter(history.iter().filter(|row| !remaining.contains(row)));
        assert!(deleted.is_empty(), "{deleted:?}");
    }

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
        up.envs(elpis_test_devices::dev_cluster_ports());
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
    fn assert_monitoring(&self) {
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
            self.webhook.received().iter().filter(|body| body.contains("backlog-size")).count()
                > value as usize
        });
    }

    fn wait_for_problem(&self, text: &str, exists: bool) {
        let condition = |problems: &Value| problems.to_string().contains(text) == exists;
        self.dev.wait_for_json(text, TIMEOUT, &["problem", "list"], condition);
    }
}

#[test]
fn a_wrong_clock_deletes_nothing_and_monitoring_continues() {
    let node = Cluster::new(&["--nodes", "1", "--one-database"]);
    let dev = &node.dev;
    let history = dev.sql(HISTORY);

    node.restart(2 * YEAR);
    node.assert_monitoring();
    node.wait_for_problem("stored data has not aged", true);
    dev.run(&["housekeeping", "run", "--force"]);
    // Version 0.3.0 leaves the same times in the future, but no record of the jump.
    node.dev.sql("UPDATE elpis.tclock SET history='{}'");
    node.restart(0);
    node.assert_monitoring();
    dev.run(&["clock", "confirm"]);

    for error_s in [HOUR, 0, -YEAR] {
        node.set_clock_error(error_s);
        node.assert_monitoring();
    }
    node.wait_for_problem("No availability is recorded", true);
    dev.run(&["housekeeping", "run", "--force"]);
    node.set_clock_error(0);
    node.assert_monitoring();

    node.assert_kept(&history);
    assert_eq!(dev.count("SELECT COUNT(*) FROM tmonitoring_outage WHERE date_to-date_from>600"), 0);
    assert!(dev.run(&["clock", "steps"]).contains("run `elpis clock confirm`"));
    dev.run(&["clock", "confirm"]);
    node.wait_for_problem("Cluster time", false);
    assert!(!dev.read("n1/log/data-server.log").contains("a default threshold is invalid"));

    // This is more than one round of the purge deletes. A faked clock would slow the database down sevenfold.
    dev.run(&["dev", "down"]);
    dev.run(&["dev", "up", "--detach"]);
    dev.sql("USE elpis; INSERT INTO treport_done SELECT LPAD(seq, 32, '0'), 1 FROM seq_1_to_501000");
    dev.run(&["housekeeping", "run", "--force", "--no-compaction"]);
    assert_eq!(dev.count("SELECT COUNT(*) FROM treport_done WHERE utimestamp=1"), 0);
}

#[test]
#[ignore = "5 minutes: make test-faults"]
fn three_wrong_clocks_spare_backups_archives_and_schedules() {
    let (cluster, mail) = (Cluster::new(&[]), Recorder::smtp(Behavior::AcceptAll));
    let (dev, backups) = (&cluster.dev, tempfile::tempdir().unwrap());
    let backups = backups.path().to_str().unwrap();
    cluster.run(&format!("alert setup --email ops@example.org --smtp-server smtp://127.0.0.1:{}", mail.port));
    cluster.run("report schedule add Daily --report weekly-summary --frequency daily --recipients boss@example.org --owner admin");
    let module = dev.count("SELECT id_agent_module FROM tagent_module WHERE name='backlog-size'");
    let history = dev.sql(HISTORY);
    dev.sql(&format!(
        "INSERT INTO tsample_row SELECT {module}, UNIX_TIMESTAMP()-40*86400+seq, 0, seq FROM seq_1_to_50"
    ));
    cluster.run("history set --here --days 30 --keep 100");
    cluster.run_job("history");
    cluster.run(&format!("backup key --out {}/key", cluster.files.path().display()));
    cluster.run(&format!("settings set --backup-destination {backups}"));
    cluster.run_job("backup");

    let mut times = vec![cluster.now()];
    for error_s in [2 * YEAR, 0, -YEAR, 0] {
        cluster.set_clock_error(error_s);
        times.push(cluster.now());
        cluster.assert_monitoring();
        for job in ["history", "purge", "backup"] {
            cluster.run_job(job);
        }
        cluster.assert_kept(&history);
        assert_eq!(dev.json(&["history", "status"])["rows"], 50);
        let list = dev.json(&["backup", "list", "--from", backups]);
        for time in &times {
            let is_near = |backup: &Value| (backup["at"].as_i64().unwrap() - time).abs() < HOUR;
            assert!(list.as_array().unwrap().iter().any(is_near), "no backup from {time}: {list}");
        }
        // A clock that is behind must not send the reports of past periods again.
        let horizon = cluster.now() - error_s.min(0);
        dev.wait_for_json(
            "the report is due within a day",
            TIMEOUT,
            &["report", "schedule", "list"],
            |list| (0..=24 * HOUR).contains(&(list[0]["next_run_at"].as_i64().unwrap() - horizon)),
        );
    }
    let reports = mail.received().iter().filter(|email| email.contains("boss@example.org")).count();
    assert!(reports <= 4, "{reports} reports were sent for the skipped days");
}
