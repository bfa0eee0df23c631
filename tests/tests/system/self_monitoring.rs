//! Notifications about failures of the cluster itself, with real processes, the default alert rules and a
//! recording webhook receiver.

use crate::support::dev::{DevCluster, node};
use crate::support::recorder::{Behavior, Recorder};
use elpis_monitor::self_monitoring::AGENT_NAME as AGENT;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

const PROBLEMS: [&str; 2] = ["problem", "list"];
const MODULES: [&str; 4] = ["module", "list", "--agent", AGENT];
const RESTARTS: &str = "Unplanned restarts";
const FAILOVERS: &str = "Database failovers";
const TIMEOUT: Duration = Duration::from_secs(30);
/// A node that has not seen a stored result since its start waits for two minutes.
const STORAGE_OUTAGE_TIMEOUT: Duration = Duration::from_secs(130);
const LONG_TIMEOUT: Duration = Duration::from_secs(90);

/// Sets up the default rules, with no group wait for critical and unknown modules.
fn set_up_rules(dev: &DevCluster) -> Recorder {
    let webhook = Recorder::webhook();
    dev.run(&["alert", "setup", "--webhook", &format!("http://127.0.0.1:{}/secret-path", webhook.port)]);
    for rule in ["Critical", "Silent"] {
        dev.run(&["alert", "rule", "set", rule, "--gather", "0"]);
    }
    // The disk is shared with whatever else runs on this machine.
    dev.run(&["downtime", "add", "--agent", AGENT, "--module", "*disk space", "--for", "1h"]);
    webhook
}

/// Removes the delays of the default rule for warnings.
fn notify_warnings_at_once(dev: &DevCluster) {
    dev.run(&["alert", "rule", "set", "Cluster warnings", "--gather", "0", "--consecutive-samples", "1"]);
}

/// Sets up the default rules, and waits until every module is normal.
fn set_up(dev: &DevCluster) -> Recorder {
    let webhook = set_up_rules(dev);
    wait_until_healthy(dev);
    dev.wait_until("/healthz succeeds", TIMEOUT, || {
        ["n1", "n2", "n3"].iter().all(|node| healthz(dev, node).starts_with("HTTP/1.1 200"))
    });
    webhook
}

fn wait_until_healthy(dev: &DevCluster) {
    dev.wait_for_json("every module is normal and no value is 0", LONG_TIMEOUT, &MODULES, |modules| {
        let is_up = |name| {
            module(modules, name)
                .is_some_and(|module| module["value"].as_str().is_some_and(|value| value.starts_with('1')))
        };
        // The disk is shared with whatever else runs on this machine, and a restart counts for a day.
        let is_normal = |module: &Value| {
            module["status"] == "normal"
                || module["name"] == RESTARTS
                || module["name"].to_string().contains("disk space")
        };
        ["Node n1", "Node n2", "Node n3", "Fault tolerance"].into_iter().all(is_up)
            && rows(modules).iter().all(is_normal)
    });
}

fn rows(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

fn module<'a>(modules: &'a Value, name: &str) -> Option<&'a Value> {
    rows(modules).iter().find(|module| module["name"] == name)
}

/// Returns each alert that the webhook has received: whether it is a resolve, and its module or else the
/// notification's title.
fn alerts(webhook: &Recorder) -> Vec<(bool, String)> {
    let of_notification = |body: String| {
        let body: Value = serde_json::from_str(&body).unwrap();
        let alert = |problem: &Value| {
            let module = problem["module"].as_str().filter(|module| !module.is_empty());
            (problem["is_over"] == true, module.or(body["title"].as_str()).unwrap().to_owned())
        };
        rows(&body["problems"]).iter().map(alert).collect::<Vec<_>>()
    };
    webhook.received().into_iter().flat_map(of_notification).collect()
}

fn count(webhook: &Recorder, is_resolve: bool, text: &str) -> usize {
    alerts(webhook).iter().filter(|alert| alert.0 == is_resolve && alert.1.contains(text)).count()
}

fn outages(dev: &DevCluster) -> Vec<Value> {
    let events = dev.json(&["event", "list", "--limit", "1000"]);
    rows(&events)
        .iter()
        .filter(|event| event.to_string().contains("Monitoring outage from"))
        .cloned()
        .collect()
}

/// Returns the HTTP response from a local socket, or an empty string if nothing is listening.
fn get(dev: &DevCluster, socket: &str, path: &str) -> String {
    let Ok(mut socket) = UnixStream::connect(dev.dir().join(socket)) else { return String::new() };
    write!(socket, "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

fn check_metrics_format(dev: &DevCluster) {
    for socket in ["n1/run/node.sock", "n1/run/api.sock"] {
        let response = get(dev, socket, "/metrics");
        let (_, text) = response.split_once("\r\n\r\n").unwrap();
        assert!(text.starts_with("# HELP elpis_"), "{response}");
        let mut remarks = elpis_test_devices::lint_metrics(text);
        // Some released names contain `_ms`.
        remarks.retain(|remark| !remark.ends_with("should not contain abbreviated units"));
        assert_eq!(remarks, [""; 0], "{text}");
    }
}

fn healthz(dev: &DevCluster, node: &str) -> String {
    get(dev, &format!("{node}/run/api.sock"), "/healthz")
}

/// Returns whether the node's local copy of the channels contains the webhook. The node daemon decrypts the
/// copy for the worker's user.
fn has_stored_channels(dev: &DevCluster, node: &str) -> bool {
    get(dev, &format!("{node}/run/node.sock"), "/v1/worker-state").contains("secret-path")
}

fn assert_problems_are_unknown(dev: &DevCluster) {
    let (succeeded, output) = dev.try_run(&PROBLEMS);
    assert!(!succeeded || output.contains("may be out of date"), "{output}");
}

fn signal(dev: &DevCluster, process: &str, signal: Signal) {
    let pid = dev.read(&format!("n1/run/{process}.pid"));
    kill(Pid::from_raw(pid.trim().parse().unwrap()), signal).unwrap();
}

/// Ends a process of n1. Returns whether the start of its successor, which the status calls `name`, is unplanned.
fn restart(dev: &DevCluster, (process, name): (&str, &str), with: Signal) -> bool {
    let start = |status: &Value| status["nodes"][0]["starts"][name].clone();
    let wait_for_other = |id: &Value| {
        dev.wait_for_json(name, LONG_TIMEOUT, &["cluster", "status"], |status| {
            ![id, &Value::Null].contains(&&start(status)["id"])
        });
        start(&dev.json(&["cluster", "status"]))
    };
    let before = wait_for_other(&Value::Null);
    signal(dev, process, with);
    wait_for_other(&before["id"])["unplanned"] == true
}

fn wait_for_module(dev: &DevCluster, name: &str, status: &str, text: &str) {
    dev.wait_for_json(&format!("{name} is {status}: {text}"), LONG_TIMEOUT, &MODULES, |modules| {
        module(modules, name).is_some_and(|one| one["status"] == status && one.to_string().contains(text))
    });
}

#[test]
fn crashes_and_a_database_failover_are_notified_once_and_planned_restarts_never() {
    const DAEMON: (&str, &str) = ("node", "node daemon");
    const SERVICE: (&str, &str) = ("network-server", "network-server");
    let dev = DevCluster::managed(&["--nodes", "1"]);
    let webhook = set_up_rules(&dev);
    notify_warnings_at_once(&dev);
    assert!(!restart(&dev, DAEMON, Signal::SIGTERM));
    assert!(!restart(&dev, SERVICE, Signal::SIGTERM));
    dev.wait_for_json("the restart explains no failover", LONG_TIMEOUT, &["cluster", "status"], |status| {
        status["nodes"][0]["starts"]["db-gate"]["age_s"].as_i64() > Some(30)
    });
    for name in [RESTARTS, FAILOVERS] {
        wait_for_module(&dev, name, "normal", "");
    }
    assert_eq!(alerts(&webhook), []);

    assert!(restart(&dev, SERVICE, Signal::SIGKILL));
    signal(&dev, "mariadbd", Signal::SIGKILL);
    wait_for_module(&dev, RESTARTS, "warning", "network-server on n1");
    wait_for_module(&dev, FAILOVERS, "warning", "the primary on n1 (its server exited)");
    let notified = || [RESTARTS, FAILOVERS].map(|name| count(&webhook, false, name));
    dev.wait_until("both are notified", TIMEOUT, || notified() == [1, 1]);
    assert!(restart(&dev, DAEMON, Signal::SIGKILL));
    wait_for_module(&dev, RESTARTS, "warning", "node daemon on n1");
    let queued = dev.json(&["alert", "notification", "list"]);
    assert_eq!(rows(&queued).iter().filter(|one| one["module"] == RESTARTS).count(), 1, "{queued}");
}

#[test]
fn an_expired_certificate_and_a_missed_recipient_are_problems() {
    const MISSED: &str = "Missed email recipients";
    let (dev, smtp) = (DevCluster::up(&["--nodes", "1"]), Recorder::smtp(Behavior::RejectGone));
    wait_for_module(&dev, "Next expiry", "normal", "Nothing expires");
    let mut expired = rcgen::CertificateParams::default();
    expired.not_after = rcgen::date_time_ymd(2020, 1, 1);
    let file = dev.dir().join("expired.pem").display().to_string();
    std::fs::write(&file, expired.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem()).unwrap();
    let server = format!("smtp://127.0.0.1:{}", smtp.port);
    dev.run(&["alert", "delivery", "--smtp-server", &server, "--ca-certificates-file", &file]);
    for (recipients, status) in
        [("gone@example.org, kim@example.org", "warning"), ("kim@example.org", "normal")]
    {
        dev.run(&["alert", "channel", "set", "Mail", "--to", recipients]);
        let (is_delivered, output) = dev.try_run(&["alert", "test", "Mail"]);
        assert_eq!(is_delivered, status == "normal", "{output}");
        // Any change saves the wait for the next minute's reading.
        dev.run(&["group", "add", status]);
        wait_for_module(&dev, MISSED, status, "");
    }
    wait_for_module(&dev, "Next expiry", "critical", "for notifications expired on 2020-01-01");
}

/// A part of a test in `multi_node`.
pub(crate) fn a_dead_node_is_one_problem_with_one_trigger_and_one_resolve(dev: &DevCluster) {
    let webhook = set_up(dev);
    check_metrics_format(dev);

    // A report from outside cannot write into the built-in agent, and an operator's threshold stays.
    let forged = dev.dir().join(format!("{AGENT}.1.data"));
    let xml = format!(
        "<agent_data agent_name='{AGENT}'><module><name>forged</name><data>1</data></module></agent_data>"
    );
    std::fs::write(&forged, xml).unwrap();
    dev.run(&[
        "tentacle-client",
        "send",
        "--server",
        &dev.env("ELPIS_TENTACLE_1"),
        &forged.display().to_string(),
    ]);
    dev.wait_for_json("the forged report is rejected", TIMEOUT, &["event", "list"], |events| {
        events.to_string().contains("is reserved")
    });
    let lag = module(&dev.json(&MODULES), "Node n1: check lag").unwrap()["id"].to_string();
    assert!(!dev.run(&["config", "export"]).contains("Node n1"));
    dev.run(&["module", "set", "Node n1: check lag", "--agent", AGENT, "--critical", "777.."]);
    let export = dev.run(&["config", "export"]);
    assert!(export.contains("777..") && !export.contains("Node n2"), "{export}");
    let file = dev.dir().join("export.yaml");
    std::fs::write(&file, export).unwrap();
    dev.run(&["config", "apply", &file.display().to_string()]);

    // Kill the node that runs self-monitoring, so that the job has to fail over first.
    let victim = dev.json(&["cluster", "status"])["jobs"]["events"].as_str().unwrap().to_owned();
    let name = format!("Node {victim}");
    dev.run(&["dev", "kill", &victim]);
    let killed = Instant::now();
    dev.wait_until("the failure is notified", TIMEOUT, || !webhook.received().is_empty());
    eprintln!("node killed: notified after {:.1?}", killed.elapsed());
    let problems = dev.json(&PROBLEMS);
    let critical: Vec<&Value> =
        rows(&problems).iter().filter(|one| one["status"] != "warning").map(|one| &one["module"]).collect();
    assert_eq!(critical, [&name], "{problems}");
    let servers = dev.json(&["cluster", "servers"]);
    let is_as_expected = |server: &Value| (server["status"] == "down") == (server["node"] == victim);
    // A trap server is listed only after its first statistics, which a database failover delays.
    let services: Vec<_> = rows(&servers).iter().filter(|server| server["type"] != "trap-server").collect();
    assert!(services.len() == 6 && services.into_iter().all(is_as_expected), "{servers}");

    dev.run(&["dev", "start", &victim]);
    wait_until_healthy(dev);
    dev.wait_until("the recovery is notified", TIMEOUT, || webhook.received().len() > 1);
    assert_eq!(alerts(&webhook), [(false, name.clone()), (true, name)]);
    assert_eq!(outages(dev), Vec::<Value>::new(), "a failover must not count as an outage");
    assert_eq!(module(&dev.json(&MODULES), RESTARTS).unwrap()["status"], "normal");
    assert!(module(&dev.json(&MODULES), "forged").is_none());
    assert!(dev.run(&["module", "show", &lag]).contains("777"));
}

#[test]
#[ignore = "takes two minutes: make test-faults"]
fn a_node_without_quorum_notifies_once_even_across_restarts() {
    let dev = DevCluster::managed(&[]);
    let webhook = set_up(&dev);
    let stored = |node: &str| dev.read(&format!("{node}/worker.state"));
    dev.wait_until("the channels are stored", TIMEOUT, || {
        ["n1", "n2"].into_iter().all(|node| has_stored_channels(&dev, node))
    });
    assert!(!stored("n2").is_empty() && !stored("n2").contains("secret-path"), "{}", stored("n2"));
    dev.run(&["dev", "kill", "n1"]);
    dev.run(&["dev", "kill", "n3"]);
    let killed = Instant::now();
    dev.wait_until("/healthz fails", Duration::from_secs(15), || {
        healthz(&dev, "n2").starts_with("HTTP/1.1 503")
    });
    eprintln!("quorum lost: /healthz is 503 after {:.1?}", killed.elapsed());
    dev.wait_until("/healthz gives the reason", TIMEOUT, || healthz(&dev, "n2").contains("no quorum"));
    dev.wait_until("the problem list gives the reason", TIMEOUT, || {
        dev.try_run(&PROBLEMS).1.contains("no quorum")
    });
    assert_problems_are_unknown(&dev);
    let trigger = "n2 has lost quorum; monitoring may have stopped";
    dev.wait_until("the outage is notified", Duration::from_secs(60) - killed.elapsed(), || {
        count(&webhook, false, trigger) == 1
    });
    eprintln!("quorum lost: notified after {:.1?}", killed.elapsed());

    // The survivor remembers that it has notified, and a node that starts without quorum notifies from its stored copy.
    dev.wait_until("the delivery is recorded", TIMEOUT, || {
        get(&dev, "n2/run/node.sock", "/v1/worker-state").replace('\\', "").contains(r#""stage":"resolve""#)
    });
    dev.run(&["dev", "stop", "n2"]);
    dev.run(&["dev", "start", "n1"]);
    dev.wait_until("n1 notifies", Duration::from_secs(60), || {
        count(&webhook, false, "n1 has lost quorum") == 1
    });
    dev.run(&["dev", "start", "n2"]);
    dev.run(&["dev", "start", "n3"]);
    dev.wait_until("both resolve", LONG_TIMEOUT, || count(&webhook, true, "has quorum again") == 2);
    wait_until_healthy(&dev);
    assert_eq!(
        (count(&webhook, false, trigger), count(&webhook, true, "n2 has")),
        (1, 1),
        "{:?}",
        alerts(&webhook)
    );
    assert_eq!(outages(&dev).len(), 1);
    assert!(healthz(&dev, "n2").starts_with("HTTP/1.1 200"));
}

#[test]
#[ignore = "takes three minutes: make test-faults"]
fn a_power_loss_is_recorded_with_its_start_and_end() {
    let dev = DevCluster::managed(&[]);
    let webhook = set_up(&dev);
    for action in ["kill", "start"] {
        for name in ["n1", "n2", "n3"] {
            dev.run(&["dev", action, name]);
        }
    }
    let has_outage = |events: &Value| events.to_string().contains("all nodes were stopped or restarted");
    dev.wait_for_json("the outage is recorded", LONG_TIMEOUT, &["event", "list"], has_outage);
    wait_until_healthy(&dev);
    let events = outages(&dev);
    assert!(events.len() == 1 && events[0]["criticity"] == 4, "{events:?}");
    dev.wait_until("the restarts are notified", LONG_TIMEOUT * 2, || !webhook.received().is_empty());
    assert_eq!(alerts(&webhook), [(false, RESTARTS.to_owned())]);
}

#[test]
#[ignore = "takes three minutes: make test-faults"]
fn maintenance_notifies_only_if_it_lasts_too_long() {
    let dev = DevCluster::managed(&["--nodes", "4"]);
    let webhook = set_up(&dev);
    dev.run(&["module", "set", "Node n2: maintenance", "--agent", AGENT, "--critical", "1.."]);
    // A node that is removed while it runs loses its lease, and must not report that as an outage.
    dev.wait_until("n4 could notify", TIMEOUT, || has_stored_channels(&dev, "n4"));
    dev.run(&["node", "drain", "n4"]);
    dev.wait_until("n4 is removed", LONG_TIMEOUT, || dev.try_run(&["node", "remove", "n4"]).0);
    dev.run(&["node", "drain", "n2"]);
    dev.wait_for_json("n2 is drained", LONG_TIMEOUT, &["cluster", "status"], |status| {
        node(status, "n2")["shards"] == 0
    });
    dev.run(&["dev", "stop", "n2"]);
    dev.wait_until("the first notification", LONG_TIMEOUT, || !webhook.received().is_empty());
    let name = "Node n2: maintenance".to_owned();
    assert_eq!(alerts(&webhook), [(false, name.clone())]);
    dev.run(&["dev", "start", "n2"]);
    dev.wait_for_json("n2 is back", LONG_TIMEOUT, &["cluster", "status"], |status| {
        node(status, "n2")["state"] == "draining"
    });
    dev.run(&["node", "undrain", "n2"]);
    dev.wait_for_json("there is no problem", LONG_TIMEOUT, &PROBLEMS, |problems| {
        rows(problems).iter().all(|one| one.to_string().contains("disk space"))
    });
    dev.wait_until("the resolve", TIMEOUT, || webhook.received().len() > 1);
    assert_eq!(alerts(&webhook), [(false, name.clone()), (true, name)]);
}

#[test]
#[ignore = "takes two minutes: make test-faults"]
fn each_node_notifies_when_the_database_rejects_writes() {
    let dev = DevCluster::up(&[]);
    let webhook = set_up(&dev);
    dev.wait_until("each node knows the channel", TIMEOUT, || {
        ["n1", "n2", "n3"].iter().all(|node| has_stored_channels(&dev, node))
    });
    dev.sql("SET GLOBAL read_only=1");
    dev.wait_until("/healthz fails", TIMEOUT, || {
        ["n1", "n2", "n3"].iter().all(|node| healthz(&dev, node).starts_with("HTTP/1.1 503"))
    });
    assert_problems_are_unknown(&dev);
    dev.wait_until("each node notifies", STORAGE_OUTAGE_TIMEOUT, || {
        count(&webhook, false, "cannot write to the database") == 3
    });
    dev.wait_until("the gap is longer than any failover", TIMEOUT, || {
        let modules = dev.json(&MODULES);
        let stored = module(&modules, "Node n1").unwrap()["timestamp"].as_i64().unwrap();
        std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - stored as f64 > 50.0
    });
    dev.sql("SET GLOBAL read_only=0");
    dev.wait_until("each node resolves", LONG_TIMEOUT, || {
        count(&webhook, true, "can write to the database again") == 3
    });
    wait_until_healthy(&dev);
    assert_eq!((alerts(&webhook).len(), outages(&dev).len()), (6, 1), "{:?}", alerts(&webhook));
}

#[test]
#[ignore = "takes two minutes: make test-faults"]
fn each_node_notifies_when_a_missing_table_stops_the_alerts() {
    let dev = DevCluster::up(&[]);
    let webhook = set_up(&dev);
    dev.wait_until("each node knows the channel", TIMEOUT, || {
        ["n1", "n2", "n3"].iter().all(|node| has_stored_channels(&dev, node))
    });
    dev.sql("RENAME TABLE elpis.talert_action_limits TO elpis.misplaced");
    dev.wait_until("each node notifies", STORAGE_OUTAGE_TIMEOUT, || {
        count(&webhook, false, "monitoring may have stopped") == 3
    });
    for body in webhook.received() {
        assert!(body.contains("No alerts can be sent") && body.contains("talert_action_limits"), "{body}");
    }
    dev.sql("RENAME TABLE elpis.misplaced TO elpis.talert_action_limits");
    dev.wait_until("each node resolves", LONG_TIMEOUT, || count(&webhook, true, "the database again") == 3);
}
