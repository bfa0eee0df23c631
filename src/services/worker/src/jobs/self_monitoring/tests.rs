//! Tests of the module statuses that an operator sees in each state of the cluster.

mod expiry;
mod past_failures;
mod reachability;
mod recovery;

use super::encryption;
use super::expiry::Expiring;
use super::gap::Gap;
use super::job_metrics::{self, BackupAge, JobErrors, Operations};
use super::nodes::{self, ErrorCounters};
use super::past_failures::{database_failovers, restarts};
use super::report::{Report, Timers, numeric};
use super::servers;
use super::status::{ClusterStatus, is_interrupted};
use crate::Schedule;
use elpis_monitor::self_monitoring::Observation;
use elpis_monitor::stored_text::INTERRUPTED;
use elpis_monitor::{
    Agent, AgentId, Context, GlobalSettings, Module, ModuleState, Severity, Status, Threshold,
};
use elpis_node_api::ENCRYPTED_SECRETS_LEVEL;
use elpis_store::{
    BuiltInProblem, EncryptionSummary, JobRow, JobState, LimitHit, LimitKind, PastFailure, UndeliveredCount,
};
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const START: i64 = 1_800_000_000;
const SCHEDULES: [(&str, Schedule); 4] = [
    ("alerts", Schedule { interval_s: 0, retry_delay_s: 1, takeover_delay_s: 0 }),
    ("backup", Schedule { interval_s: 600, retry_delay_s: 900, takeover_delay_s: 60 }),
    ("history", Schedule { interval_s: 600, retry_delay_s: 60, takeover_delay_s: 60 }),
    ("purge", Schedule { interval_s: 3600, retry_delay_s: 60, takeover_delay_s: 60 }),
];
const NONE: [&str; 0] = [];

fn node(number: usize) -> Value {
    let health = |metrics: Value| json!({ "uptime_s": 5000, "metrics": metrics });
    json!({
        "id": number, "name": format!("n{number}"), "address": format!("10.0.0.{number}:7946"), "state": "up", "voter": true, "program": "1.0",
        "services": { "tentacle-server": "up", "data-server": "up", "network-server": "up", "console": "up", "worker": "up" },
        "service_health": {
            "tentacle-server": health(json!({ "queued": 7, "lag_ms": 2000, "disk_bytes": [50u64 << 30, 100u64 << 30] })),
            "data-server": health(json!({ "threads": 2, "write_errors": 0 })),
            "network-server": health(json!({ "threads": 8192, "queued": 3, "lag_ms": 0 })),
            "console": health(json!({ "certificate_expires": START + 90 * 86_400 })),
            "worker": health(json!({})),
        },
        "database": { "main": if number == 1 { "primary" } else { "replica" }, "lag_ms": 0, "in_s": number > 1, "works": true },
    })
}

struct Cluster {
    now: i64,
    status: Value,
    operations: Operations,
    encryption: EncryptionSummary,
    /// Whether a console keeps `encryption` up to date.
    is_encryption_checked: bool,
    level: u16,
    timers: Timers,
    job_errors: JobErrors,
    counters: ErrorCounters,
    restarts: Vec<PastFailure>,
    failovers: Vec<PastFailure>,
    expiring: Vec<Expiring>,
    sites: Vec<elpis_store::sites::SiteRow>,
    modules: BTreeMap<String, (Module, ModuleState)>,
}

impl Cluster {
    fn new(nodes: usize) -> Cluster {
        let job = |(name, _): (&str, Schedule)| JobRow {
            name: name.into(),
            state: JobState::Done,
            ..JobRow::default()
        };
        let mut cluster = Cluster {
            now: START,
            status: json!({ "master": "n1", "can_lose": u32::from(nodes > 2), "nodes": (1..=nodes).map(node).collect::<Vec<_>>() }),
            operations: Operations {
                jobs: Ok(SCHEDULES.map(job).into()),
                backup: Ok(None),
                is_archiving_enabled: Ok(false),
                purge_postponement: Ok(None),
                undelivered: Ok(Vec::new()),
                invalid_rules: Ok(Vec::new()),
                limit_hits: Ok(Vec::new()),
                pending_agents: Ok(0),
            },
            encryption: EncryptionSummary { has_active_key: true, ..EncryptionSummary::default() },
            is_encryption_checked: true,
            level: ENCRYPTED_SECRETS_LEVEL,
            timers: Timers::new(),
            job_errors: JobErrors::new(),
            counters: ErrorCounters::default(),
            restarts: Vec::new(),
            failovers: Vec::new(),
            expiring: Vec::new(),
            sites: Vec::new(),
            modules: BTreeMap::new(),
        };
        cluster.run_for(5);
        cluster
    }

    fn status(&self) -> ClusterStatus {
        serde_json::from_value(self.status.clone()).unwrap()
    }

    fn node(&mut self, number: usize) -> &mut Value {
        &mut self.status["nodes"][number - 1]
    }

    fn job(&mut self, name: &str, state: JobState, result: &str) {
        let row = self.operations.jobs.as_mut().unwrap().iter_mut().find(|row| row.name == name).unwrap();
        (row.state, row.started, row.result) = (state, self.now, result.to_owned());
    }

    /// Reports every five seconds. Returns the modules that were problems at any time, as `status name`.
    fn run_for(&mut self, seconds: i64) -> Vec<String> {
        let mut problems = Vec::new();
        for _ in 0..seconds / 5 {
            self.now += 5;
            self.report();
            problems.extend(self.problems());
        }
        problems.sort();
        problems.dedup();
        problems
    }

    fn report(&mut self) {
        let status = self.status();
        let open = self.open_problems();
        let mut report = Report::new(self.now, &self.timers).with_open_problems(&open);
        nodes::measure(&mut report, &status, &mut self.counters);
        super::reachability::measure(&mut report, &status);
        super::reachability::measure_pollers(&mut report, &status, &self.sites);
        self.restarts = restarts(&mut report, &status, &self.restarts);
        self.failovers = database_failovers(&mut report, &status, &self.failovers);
        super::expiry::measure(&mut report, &status, Ok(&self.expiring));
        self.job_errors =
            job_metrics::measure(&mut report, &status, &self.operations, &SCHEDULES, &self.job_errors);
        if self.is_encryption_checked {
            self.encryption.checked_at = self.now;
        }
        encryption::measure(&mut report, &Ok(Some(self.encryption.clone())), self.level);
        report.keep_omitted_problems(|module| is_interrupted(&status, module));
        let Report { timers, measurements, .. } = report;
        self.timers = timers;
        for definition in measurements.iter().map(|measurement| &measurement.definition) {
            self.modules.entry(definition.name.clone()).or_insert_with(|| {
                let mut module = Module::with_defaults(AgentId(1), &definition.name, definition.module_type);
                module.warning = Threshold::parse(&definition.warning, "", false).unwrap();
                module.critical = Threshold::parse(&definition.critical, "", false).unwrap();
                let state = ModuleState::new(&module);
                (module, state)
            });
        }
        let ctx =
            Context { now: self.now, local_offset_s: 0, mute: false, settings: &GlobalSettings::default() };
        for (name, (module, state)) in &mut self.modules {
            let measured = measurements.iter().find(|measurement| measurement.definition.name == *name);
            let (observation, note) =
                measured.map_or((Observation::NotApplicable, ""), |one| (one.observation, &one.note));
            *state = observation.apply(note, (&Agent::default(), module, state), self.now, &ctx).state;
        }
    }

    fn open_problems(&self) -> Vec<BuiltInProblem> {
        let open = self
            .modules
            .values()
            .filter(|(_, state)| !matches!(state.known_status, Status::Normal | Status::NotInit));
        let problem = |(module, state): &(Module, ModuleState)| BuiltInProblem {
            definition: numeric(module.name.clone(), "", "", ("", "")),
            status: state.known_status,
            value: state.data.parse().ok(),
        };
        open.map(problem).collect()
    }

    fn problems(&self) -> Vec<String> {
        let problems = self
            .modules
            .iter()
            .filter(|(_, (_, state))| !matches!(state.status, Status::Normal | Status::NotInit));
        let mut problems: Vec<String> =
            problems.map(|(name, (_, state))| format!("{} {name}", state.status.as_str())).collect();
        problems.sort();
        problems
    }

    fn state(&self, module: &str) -> &ModuleState {
        &self.modules[module].1
    }

    fn stop(&mut self, number: usize) {
        self.node(number)["state"] = json!("down");
        self.status["can_lose"] = json!(0);
    }
}

#[test]
fn a_failing_task_is_its_own_problem_and_hides_no_other() {
    let mut cluster = Cluster::new(3);
    cluster.node(2)["service_health"]["worker"]["task_error"] = json!("cannot count: denied");
    assert_eq!(cluster.run_for(25), NONE);
    assert!(!cluster.modules.contains_key("Node n2: background tasks"));
    assert_eq!(cluster.run_for(15), ["critical Node n2: background tasks"]);
    assert_eq!(cluster.state("Node n2: background tasks").last_error, "worker cannot count: denied");
    cluster.status["can_lose"] = json!(0);
    assert_eq!(cluster.run_for(130), ["critical Fault tolerance", "critical Node n2: background tasks"]);
    cluster.status["can_lose"] = json!(1);
    cluster.node(2)["service_health"]["worker"]["error"] = json!("no database");
    assert_eq!(cluster.run_for(30), ["critical Node n2: background tasks", "critical Node n2: worker"]);
    cluster.stop(2);
    cluster.run_for(30);
    assert_eq!(cluster.state("Node n2: background tasks").status, Status::Critical);
    *cluster.node(2) = node(2);
    cluster.run_for(5);
    assert_eq!(cluster.state("Node n2: background tasks").status, Status::Normal);
}

#[test]
fn overload_is_one_problem_with_demand_capacity_and_remedy() {
    let mut cluster = Cluster::new(3);
    let set = |cluster: &mut Cluster, number, service: &str, metrics: Value| {
        cluster.node(number)["service_health"][service]["metrics"] = metrics;
    };
    let checks = |due: u32, bottleneck: Value, lag_ms: u32| json!({ "due_per_s": due, "completed_per_s": 1000, "bottleneck": bottleneck, "lag_ms": lag_ms });
    let spool = |cluster: &mut Cluster, growth: i32, lag_ms: u32| {
        let queue = json!({ "queued": 9000, "queue_growth_per_s": growth, "lag_ms": lag_ms, "disk_bytes": [1u64 << 40, 1u64 << 40] });
        set(cluster, 3, "tentacle-server", queue);
        set(
            cluster,
            3,
            "data-server",
            json!({ "completed_per_s": 100, "lag_ms": lag_ms, "write_errors": 0 }),
        );
    };
    // Catching up after an outage is no overload.
    set(&mut cluster, 1, "network-server", checks(500, json!("cpu"), 20_000));
    spool(&mut cluster, -50, 40_000);
    assert_eq!(cluster.run_for(60), NONE);

    set(&mut cluster, 1, "network-server", checks(4000, json!("targets"), 900_000));
    spool(&mut cluster, 50, 900_000);
    assert_eq!(cluster.run_for(15), NONE);
    assert_eq!(cluster.run_for(600), ["critical Capacity"]);
    let note = cluster.state("Capacity").last_error.clone();
    for part in [
        "n1 has 4000 checks due per second but completes 1000",
        "4.0 times",
        "shorten their timeouts",
        "behind: 1",
    ] {
        assert!(note.contains(part), "{note}");
    }
    set(&mut cluster, 1, "network-server", checks(500, Value::Null, 0));
    assert_eq!(cluster.run_for(5), ["critical Capacity"]);
    assert!(
        cluster.state("Capacity").last_error.contains("n3 receives 150 reports per second and stores 100")
    );
    spool(&mut cluster, -50, 900_000);
    assert_eq!(cluster.run_for(600), ["critical Capacity"]);
    spool(&mut cluster, -50, 5000);
    assert_eq!(cluster.run_for(60), NONE);
}

#[test]
fn a_healthy_cluster_has_no_problems_even_with_one_node_and_no_backups() {
    assert_eq!(Cluster::new(3).run_for(3600), NONE);
    assert_eq!(Cluster::new(1).run_for(3600), NONE);
    let mut pair = Cluster::new(2);
    assert_eq!(pair.run_for(3600), ["warning Fault tolerance"]);
    pair.node(2)["drained"] = json!(true);
    assert_eq!(pair.run_for(5), ["warning Fault tolerance"], "maintenance must not send a resolve");
}

#[test]
fn a_dead_node_is_one_critical_problem_and_its_other_modules_are_not_healthy() {
    let mut cluster = Cluster::new(3);
    cluster.stop(2);
    assert_eq!(cluster.run_for(5), NONE, "a restart of the node daemon must not raise a problem");
    assert_eq!(cluster.run_for(5), ["critical Node n2"]);
    assert_eq!(cluster.run_for(3600), ["critical Node n2"]);
    assert_eq!(cluster.state("Node n2: disk space").status, Status::NotInit);
    // The node returns: its services start, and its replica catches up.
    *cluster.node(2) = node(2);
    cluster.node(2)["services"]["data-server"] = json!("starting");
    cluster.node(2)["service_health"] = json!({});
    cluster.node(2)["database"]["works"] = json!(false);
    assert_eq!(cluster.run_for(10), ["critical Node n2"]);
    cluster.node(2)["database"]["works"] = json!(true);
    assert_eq!(cluster.run_for(5), NONE);
    *cluster.node(2) = node(2);
    cluster.status["can_lose"] = json!(1);
    assert_eq!(cluster.run_for(600), NONE);
    assert_eq!(cluster.state("Node n2: disk space").status, Status::Normal);
}

#[test]
fn removed_node_is_not_a_problem() {
    let mut cluster = Cluster::new(4);
    cluster.node(4)["state"] = json!("down");
    assert_eq!(cluster.run_for(60), ["critical Node n4"]);
    cluster.status["nodes"].as_array_mut().unwrap().pop();
    assert_eq!(cluster.run_for(600), NONE);
}

#[test]
fn maintenance_becomes_a_problem_after_two_hours() {
    let update = json!({ "state": "going", "nodes": [{ "name": "n2", "step": "restarts" }, { "name": "n3", "step": "waits" }] });
    for is_update in [false, true] {
        let mut cluster = Cluster::new(3);
        match is_update {
            true => cluster.status["update"] = update.clone(),
            false => cluster.node(2)["drained"] = json!(true),
        }
        cluster.stop(2);
        assert_eq!(cluster.run_for(7200), NONE);
        assert_eq!(cluster.run_for(5), ["critical Node n2: maintenance"]);
        cluster.node(3)["state"] = json!("down");
        assert!(
            cluster.run_for(10).contains(&"critical Node n3".to_owned()),
            "failures of other nodes are still reported"
        );
    }
}

#[test]
fn each_fault_of_a_node_is_reported_by_its_own_module() {
    let metric = |role: &str, name: &str| format!("/service_health/{role}/metrics/{name}");
    for (path, value, expected) in [
        ("/services/worker".to_owned(), json!("down"), "critical Node n2: worker"),
        (
            "/service_health/console".to_owned(),
            json!({ "error": "it exited", "metrics": { "certificate_expires": START * 2 } }),
            "critical Node n2: console",
        ),
        ("/database/works".to_owned(), json!(false), "critical Node n2: replication"),
        ("/database/lag_ms".to_owned(), Value::Null, "critical Node n2: replication"),
        (metric("tentacle-server", "lag_ms"), json!(400_000), "critical Node n2: spool backlog"),
        (metric("network-server", "lag_ms"), json!(40_000), "warning Node n2: check lag"),
        (metric("network-server", "lag_ms"), Value::Null, "unknown Node n2: check lag"),
        (
            metric("tentacle-server", "disk_bytes"),
            json!([1u64 << 30, 100u64 << 30]),
            "critical Node n2: disk space",
        ),
        (metric("tentacle-server", "disk_bytes"), Value::Null, "unknown Node n2: disk space"),
        (
            metric("console", "certificate_expires"),
            json!(START + 10 * 86_400),
            "warning Node n2: certificate expiry",
        ),
        (metric("console", "certificate_expires"), json!(START - 1), "critical Node n2: certificate expiry"),
        (metric("data-server", "write_errors"), json!(50), "critical Node n2: database write errors"),
    ] {
        let mut cluster = Cluster::new(3);
        *cluster.node(2).pointer_mut(&path).unwrap() = value;
        assert_eq!(cluster.run_for(300), [expected], "{path}");
        *cluster.node(2) = node(2);
        assert_eq!(cluster.run_for(5), NONE, "{path}");
    }
}

#[test]
fn a_disk_that_cannot_be_measured_is_not_hidden_by_a_healthy_one() {
    let mut cluster = Cluster::new(3);
    let others = json!([{ "what": "spool", "room": "unknown" }]);
    cluster.node(2)["disk"] =
        json!({ "room": "enough", "free_bytes": 9, "total_bytes": 10, "others": others });
    assert_eq!(cluster.run_for(300), ["unknown Node n2: disk space"]);
}

#[test]
fn a_damaged_copy_is_one_problem_that_outlasts_its_repair() {
    let mut cluster = Cluster::new(3);
    cluster.node(2)["integrity"] = json!({ "main": { "damage": "page 3" } });
    cluster.node(2)["database"]["lag_ms"] = json!(null);
    assert_eq!(cluster.run_for(300), ["critical Node n2: database integrity"]);
    cluster.node(2)["integrity"] =
        json!({ "main": { "repaired": { "at": cluster.now, "damage": "page 3" } } });
    cluster.node(2)["database"]["lag_ms"] = json!(0);
    cluster.run_for(10);
    assert_eq!(cluster.problems(), ["warning Node n2: database integrity"]);
    cluster.node(2)["integrity"]["main"]["repaired"]["at"] = json!(cluster.now - 86_400);
    cluster.run_for(10);
    assert_eq!(cluster.problems(), NONE);
    cluster.node(2)["integrity"]["main"]["log_error"] = json!("permission denied");
    assert_eq!(cluster.run_for(10), ["warning Node n2: database integrity"]);
}

#[test]
fn a_warning_of_a_node_is_a_problem_while_it_lasts() {
    let mut cluster = Cluster::new(3);
    cluster.node(2)["warnings"] = json!(["The key is unbound"]);
    assert_eq!(cluster.run_for(30), ["warning Node n2: configuration"]);
    cluster.node(2)["warnings"] = json!([]);
    cluster.run_for(10);
    assert_eq!(cluster.problems(), NONE);
}

#[test]
fn a_join_that_keeps_failing_loses_its_grace_time() {
    let mut cluster = Cluster::new(3);
    cluster.node(2)["database"]["main"] = json!("joining");
    assert_eq!(cluster.run_for(300), NONE);
    cluster.node(2)["integrity"] = json!({ "main": { "join_error": "the disk is full" } });
    assert_eq!(cluster.run_for(10), ["critical Node n2: replication"]);
}

#[test]
fn a_stuck_intake_folder_is_critical_on_a_node_that_has_one() {
    let mut cluster = Cluster::new(3);
    for (failed_scans, seconds, expected) in [
        (0, 60, &NONE[..]),
        (1, 15, &NONE[..]),
        (20, 15, &["critical Node n2: intake folder"][..]),
        (0, 5, &NONE[..]),
    ] {
        cluster.node(2)["service_health"]["tentacle-server"]["metrics"]["write_errors"] = json!(failed_scans);
        assert_eq!(cluster.run_for(seconds), expected);
    }
    assert!(!cluster.modules.contains_key("Node n1: intake folder"));
}

#[test]
fn a_disabled_console_is_critical_if_it_cannot_write_the_files_for_agents() {
    let mut cluster = Cluster::new(3);
    cluster.node(2)["roles_off"] = json!(["console"]);
    assert_eq!(cluster.run_for(60), NONE);
    cluster.node(2)["service_health"]["console"]["error"] = json!("the disk is read-only");
    assert_eq!(cluster.run_for(60), ["critical Node n2: console"]);
    assert!(cluster.state("Node n2: console").last_error.contains("read-only"));
    cluster.node(2)["service_health"]["console"]["error"] = json!("");
    assert_eq!(cluster.run_for(5), NONE);
}

#[test]
fn pending_agents_are_a_warning_and_critical_after_an_hour() {
    let mut cluster = Cluster::new(3);
    cluster.operations.pending_agents = Ok(2);
    assert_eq!(cluster.run_for(3600), ["warning Pending agents"]);
    assert_eq!(cluster.run_for(5), ["critical Pending agents"]);
    cluster.operations.pending_agents = Err("timed out".into());
    assert_eq!(cluster.run_for(40), ["critical Pending agents", "unknown Pending agents"]);
    cluster.operations.pending_agents = Ok(1);
    assert_eq!(cluster.run_for(5), ["critical Pending agents"]);
    cluster.operations.pending_agents = Ok(0);
    assert_eq!(cluster.run_for(5), NONE);
}

#[test]
fn unusable_credentials_are_critical_at_once_and_a_stuck_conversion_after_a_while() {
    let on = || EncryptionSummary { has_active_key: true, ..EncryptionSummary::default() };
    let (new, old) = (ENCRYPTED_SECRETS_LEVEL, ENCRYPTED_SECRETS_LEVEL - 1);
    for (summary, level, grace_s, note) in [
        (EncryptionSummary { unreadable_values: 2, ..on() }, new, 0, "cannot be decrypted: 2"),
        (EncryptionSummary { is_active_key_unreadable: true, ..on() }, new, 0, "elpis secret recover"),
        (on(), old, 0, "elpis secret decrypt"),
        (on(), 0, 60, "elpis secret decrypt"),
        (EncryptionSummary { unconverted: 3, ..on() }, new, 900, "not converted yet: 3"),
        (EncryptionSummary { error: "no such table".into(), ..on() }, new, 900, "no such table"),
    ] {
        let mut cluster = Cluster::new(3);
        (cluster.encryption, cluster.level) = (summary, level);
        assert_eq!(cluster.run_for(grace_s), NONE, "{note}");
        assert_eq!(cluster.run_for(5), ["critical Credential encryption"], "{note}");
        assert!(cluster.state("Credential encryption").last_error.contains(note), "{note}");
        (cluster.encryption, cluster.level) = (EncryptionSummary::default(), old);
        assert_eq!(cluster.run_for(5), NONE, "an old node is no problem without encryption");
    }
}

#[test]
fn an_outdated_encryption_summary_is_unknown() {
    let mut cluster = Cluster::new(3);
    cluster.is_encryption_checked = false;
    assert_eq!(cluster.run_for(1795), NONE);
    assert_eq!(cluster.run_for(60), ["unknown Credential encryption"]);
}

#[test]
fn metrics_of_a_down_service_are_omitted() {
    let mut cluster = Cluster::new(3);
    cluster.node(2)["services"]["data-server"] = json!("down");
    cluster.node(2)["service_health"].as_object_mut().unwrap().remove("data-server");
    cluster.node(2)["service_health"]["network-server"]["error"] = json!("its data server is unreachable");
    assert_eq!(cluster.run_for(300), ["critical Node n2: data-server"]);
    cluster.node(2)["roles_off"] = json!(["data-server"]);
    assert_eq!(cluster.run_for(300), NONE);
}

#[test]
fn fault_tolerance_is_critical_when_nothing_else_explains_its_loss() {
    let mut cluster = Cluster::new(3);
    cluster.status["can_lose"] = json!(0);
    assert_eq!(cluster.run_for(120), NONE);
    assert_eq!(cluster.run_for(5), ["critical Fault tolerance"]);
}

#[test]
fn a_job_that_keeps_failing_is_critical_until_a_run_succeeds() {
    let mut cluster = Cluster::new(3);
    for _ in 0..10 {
        cluster.job("alerts", JobState::Failed, "the outbox cannot be read");
        cluster.run_for(5);
        cluster.job("alerts", JobState::Running, "");
        cluster.run_for(5);
    }
    assert_eq!(cluster.problems(), ["critical Job alerts"]);
    assert_eq!(cluster.state("Job alerts").last_error, "the outbox cannot be read");
    cluster.run_for(30);
    assert_eq!(cluster.problems(), NONE);

    cluster.job("backup", JobState::Failed, "the destination is full");
    assert_eq!(cluster.run_for(5), ["critical Job backup"]);
    cluster.job("backup", JobState::Running, "");
    cluster.run_for(3600);
    assert_eq!(cluster.problems(), ["critical Job backup"]);
    cluster.job("backup", JobState::Done, "");
    assert_eq!(cluster.run_for(5), NONE);

    cluster.operations.is_archiving_enabled = Ok(true);
    cluster.job("history", JobState::Failed, "the history database is unreachable");
    assert_eq!(cluster.run_for(100), ["critical Archiving"]);
}

#[test]
fn a_purge_of_archived_data_that_stays_postponed_is_critical() {
    let mut cluster = Cluster::new(3);
    cluster.operations.purge_postponement = Ok(Some("archiving is off".to_owned()));
    assert_eq!(cluster.run_for(3600), NONE);
    cluster.job("purge", JobState::Running, "");
    assert_eq!(cluster.run_for(60), NONE);
    cluster.job("purge", JobState::Done, "0 rows deleted");
    assert_eq!(cluster.run_for(3600), ["critical Job purge"]);
    assert_eq!(
        cluster.state("Job purge").last_error,
        "Deletions from the history database are postponed: archiving is off"
    );
    cluster.operations.purge_postponement = Ok(None);
    assert_eq!(cluster.run_for(5), NONE);

    // A postponement does not extend the grace period of a failure.
    cluster.operations.purge_postponement = Ok(Some("archiving is off".to_owned()));
    cluster.job("purge", JobState::Failed, "the disk is full");
    assert_eq!(cluster.run_for(100), ["critical Job purge"]);
}

#[test]
fn job_failure_during_failover_is_ignored_but_stall_is_critical() {
    let mut cluster = Cluster::new(3);
    cluster.job("backup", JobState::Failed, INTERRUPTED);
    assert_eq!(cluster.run_for(300), NONE);
    cluster.status["database"] = json!({ "moved": [{ "at": cluster.now * 1000 }] });
    cluster.job("backup", JobState::Failed, "the database moved");
    assert_eq!(cluster.run_for(300), NONE);
    cluster.operations.jobs.as_mut().unwrap()[1].next_run = cluster.now;
    assert_eq!(cluster.run_for(1100), ["critical Job backup"]);
}

#[test]
fn overdue_backups_undelivered_notifications_and_unreadable_metrics_are_problems() {
    let mut cluster = Cluster::new(3);
    cluster.operations.backup =
        Ok(Some(BackupAge { verified: None, configured: Some(START), max_age_s: 1000 }));
    assert_eq!(cluster.run_for(900), NONE);
    assert_eq!(cluster.run_for(200), ["critical Backup age"]);
    cluster.operations.backup = Ok(None);
    cluster.operations.undelivered =
        Ok(vec![UndeliveredCount { channel: "Web".into(), failed: 2, ..Default::default() }]);
    assert_eq!(cluster.run_for(70), ["critical Undeliverable notifications"]);
    cluster.operations.undelivered = Err("access denied".into());
    cluster.run_for(40);
    assert_eq!(cluster.problems(), ["unknown Undeliverable notifications"]);
    cluster.operations.invalid_rules = Ok(vec!["Disks".into()]);
    assert_eq!(cluster.run_for(5)[0], "critical Invalid alert rules");
    let hit = LimitHit {
        kind: LimitKind::Modules,
        agent: AgentId(2),
        agent_name: "web".into(),
        limit: 9,
        until: 0,
    };
    cluster.operations.limit_hits = Ok(vec![hit.clone()]);
    assert_eq!(cluster.run_for(5)[1], "critical Module limit");
    cluster.operations.limit_hits = Ok(vec![LimitHit { kind: LimitKind::LogLines, ..hit }]);
    cluster.run_for(5);
    assert!(cluster.problems().iter().any(|problem| problem == "warning Log limit"));
}

#[test]
fn only_a_real_outage_is_recorded() {
    let mut cluster = Cluster::new(3);
    let gap = |length_s, without_quorum_s| Gap { start: START, end: START + length_s, without_quorum_s };
    let status = cluster.status();
    assert_eq!(gap(25, 3).cause(&status), None);
    assert_eq!(gap(5, 30).cause(&status), None, "only this node was isolated");
    assert_eq!(Gap { start: 0, ..gap(0, 0) }.cause(&status), None);
    assert_eq!(gap(25, 15).cause(&status), Some("the cluster had no quorum"));
    assert_eq!(gap(50, 0).cause(&status), Some("the cluster could not store results"));
    for number in 1..=3 {
        assert_eq!(gap(25, 0).cause(&cluster.status()), None);
        for role in ["data-server", "worker"] {
            cluster.node(number)["service_health"][role]["uptime_s"] = json!(8);
        }
    }
    let (gap, status) = (gap(125, 0), cluster.status());
    let event = gap.event(gap.cause(&status).unwrap(), &status, &TimeZone::UTC);
    assert_eq!((event.severity, event.validated), (Severity::Critical, false));
    let text = "Monitoring outage from 2027-01-15 08:00:00 UTC to 2027-01-15 08:02:05 UTC (2 min 5 s): all nodes were";
    assert!(event.text.starts_with(text), "{}", event.text);
}

#[test]
fn each_server_has_a_row_with_its_state_and_queue() {
    let mut cluster = Cluster::new(3);
    cluster.stop(2);
    cluster.node(3)["roles_off"] = json!(["network-server"]);
    let traps = [("n1", START), ("n2", START), ("n3", START - 60)].map(|(node, updated_at)| {
        let statistics = elpis_monitor::trap::ReceiverStatistics::default();
        elpis_store::traps::TrapNodeRow { node: node.to_owned(), updated_at, statistics }
    });
    let rows = servers::rows(&cluster.status(), &traps, START).into_iter();
    let (traps, rows): (Vec<_>, Vec<_>) = rows.partition(|row| row.kind == elpis_store::ServerType::Trap);
    assert_eq!(traps.iter().map(|row| row.status).collect::<Vec<_>>(), [1, -1, -1]);
    let rows: Vec<_> =
        rows.iter().map(|row| (row.status, row.is_master, row.threads, row.queued, row.lag_s)).collect();
    let down = (-1, false, 0, 0, 0);
    assert_eq!(
        rows,
        [(1, true, 2, 7, 2), (1, true, 8192, 3, 0), down, down, (1, false, 2, 7, 2), (0, false, 8192, 3, 0)]
    );
}
