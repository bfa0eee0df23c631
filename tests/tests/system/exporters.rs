//! Metrics checks on a cluster: the life of their series.

use crate::alerts::{add_webhook_rule, notified};
use crate::push::{state, wait_for_state};
use crate::support::dev::DevCluster;
use elpis_store::testdb::TestDb;
use elpis_test_devices::Daemon;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

/// Serves a text as metrics, or fails while it is empty.
fn serve(text: &str) -> (u16, Arc<Mutex<String>>) {
    let (listener, text) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mutex::new(text.to_owned())));
    let (port, served) = (listener.local_addr().unwrap().port(), text.clone());
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            assert!(client.read(&mut [0; 4096]).unwrap() > 0);
            let body = served.lock().unwrap().clone();
            let status = if body.is_empty() { 503 } else { 200 };
            write!(client, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        }
    });
    (port, text)
}

#[test]
fn series_appear_and_retire_and_a_dead_exporter_is_one_problem() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    let (port, text) = serve("depth{queue=\"a\"} 1.5e-9\ndepth{queue=\"b\"} 500\njobs_total 5\n");
    let definition =
        format!("metrics 127.0.0.1:{port} select 'depth as {{queue}} critical 100..' select jobs_total");
    let tested = dev.run(&["check", "test", &definition]);
    assert!(
        tested.contains("a: 1.50e-9") && tested.contains("jobs_total: a rate needs two runs"),
        "{tested}"
    );
    dev.run(&["check", "add", &definition, "--agent", "app", "--name", "App", "--interval", "2s"]);
    let wait = |module, start| wait_for_state(&dev, "app", module, start);
    let problems = || {
        let all = dev.json(&["problem", "list"]);
        let own = all.as_array().unwrap().iter().filter(|one| one["agent"] == "app");
        own.map(|one| one["module"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    wait("App: jobs_total", "0|0.00000");
    assert_eq!(["App: a", "App: b"].map(|name| state(&dev, "app", name)), ["0|1.5e-9|", "1|500.00000|"]);
    assert_eq!(dev.count("SELECT COUNT(*) FROM elpis.tagent_data WHERE data=1.5e-9"), 1);
    assert_eq!(problems(), ["App: b"]);

    *text.lock().unwrap() = "depth{queue=\"a\"} 2\ndepth{queue=\"c\"} 3\njobs_total 5\n".to_owned();
    wait("App: c", "0|3.00000");
    wait("App: b", "3|500.00000|No longer reported: the series vanished while it was critical at 500");
    assert_eq!(problems(), ["App: b"]);

    *text.lock().unwrap() = "depth{queue=\"b\"} 2\ndepth{queue=\"c\"} 3\njobs_total 5\n".to_owned();
    wait("App: b", "0|2.00000|");
    wait("App: a", "4||Retired");
    assert_eq!(problems(), [""; 0]);

    let webhook = add_webhook_rule(&dev, &["--agents", "app", "--when", "not normal"]);
    let healthy = std::mem::take(&mut *text.lock().unwrap());
    wait("App", "1|0.00000|status: ");
    wait("App: c", "4||Not measured");
    assert_eq!(problems(), ["App"]);
    dev.wait_until("the failure is notified", std::time::Duration::from_secs(60), || {
        !webhook.received().is_empty()
    });
    let notified = notified(&webhook);
    assert_eq!(notified.as_array().unwrap().iter().map(|one| &one["module"]).collect::<Vec<_>>(), ["App"]);
    assert!(state(&dev, "app", "App: a").contains("Retired"));

    *text.lock().unwrap() = healthy;
    dev.run(&["check", "set", "App", "--name", "Queue"]);
    wait("Queue: c", "0|3.00000|");
    assert_eq!(dev.count("SELECT COUNT(*) FROM elpis.tagent_module WHERE id_type_module=82"), 4);
    assert_eq!(
        dev.count(
            "SELECT COUNT(*) FROM elpis.tevent WHERE event_type='going_unknown' AND event LIKE '%App%'"
        ),
        1,
        "only the series that vanished with a problem was unknown"
    );
}

#[test]
fn an_aggregate_keeps_its_problem_while_a_series_is_missing_even_across_a_restart() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    let disks = |second: &str| format!("used{{disk=\"a\"}} 10\n{second}");
    let (port, text) = serve(&disks("used{disk=\"b\"} 97\n"));
    let definition = format!("metrics 127.0.0.1:{port} select 'max(used) as Fullest critical 90..'");
    dev.run(&["check", "add", &definition, "--agent", "host", "--name", "C", "--interval", "2s"]);
    let wait = |start| wait_for_state(&dev, "host", "C: Fullest", start);
    wait("1|97");
    dev.run(&["dev", "stop", "n1"]);
    *text.lock().unwrap() = disks("");
    dev.run(&["dev", "start", "n1"]);
    wait("3|97.00000|No longer reported: 1 of its 2 series vanished while it was critical at 97");
    *text.lock().unwrap() = disks("used{disk=\"b\"} 50\n");
    wait("0|50.00000|");
}

#[test]
fn a_condition_recovers_when_it_is_no_longer_met_but_not_when_its_series_vanish() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    let errors = |second: &str| format!("errors{{id=\"a\"}} 0\n{second}");
    let (port, text) = serve(&errors("errors{id=\"b\"} 5\n"));
    let webhook = add_webhook_rule(&dev, &["--agents", "host", "--when", "below 9", "--modules", "C: *"]);
    let rules =
        "select 'sum(errors > 0) as Sum critical 1..' select 'errors > 0 as {id} critical 1.. short-lived'";
    let definition = format!("metrics 127.0.0.1:{port} {rules}");
    dev.run(&["check", "add", &definition, "--agent", "host", "--name", "C", "--interval", "2s"]);
    let wait = |module, start| wait_for_state(&dev, "host", module, start);
    let wait_for_notifications = |count| {
        dev.wait_until("the notifications", std::time::Duration::from_secs(60), || {
            notified(&webhook).as_array().unwrap().len() >= count
        });
    };
    wait_for_notifications(2);
    *text.lock().unwrap() = errors("errors{id=\"b\"} 0\n");
    wait_for_notifications(4);
    for module in ["C: Sum", "C: b"] {
        wait(module, "4||No value: the series does not meet");
        let problem = &dev.json(&["problem", "show", &format!("host/{module}")])["problem"];
        assert!(problem["ended"].is_i64() && problem["resolution"] == "", "{problem}");
    }
    let all = notified(&webhook);
    assert!(all.as_array().unwrap()[2..].iter().all(|one| one["resolution"] == ""), "{all}");
    let recoveries =
        "SELECT COUNT(*) FROM elpis.tevent WHERE event_type='going_down_normal' AND event LIKE '%C: %'";
    assert_eq!(dev.count(recoveries), 2);

    *text.lock().unwrap() = errors("errors{id=\"b\"} 5\n");
    wait("C: Sum", "1|5");
    *text.lock().unwrap() = errors("");
    wait("C: Sum", "3|5.00000|No longer reported");
    wait("C: b", "4||Removed");
    let shown = dev.run(&["problem", "show", "host/C: Sum"]);
    assert!(shown.lines().last().unwrap().starts_with("Now unknown: No longer reported"), "{shown}");
}

#[test]
fn ended_series_make_room_for_new_ones() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    let deployment =
        |name: &str| (0..400).map(|n| format!("load{{id=\"{name}{n}\"}} 7\n")).collect::<Vec<_>>().concat();
    let (port, text) = serve(&deployment("a"));
    let definition = format!("metrics 127.0.0.1:{port} select 'load as {{id}} short-lived'");
    dev.run(&["check", "add", &definition, "--agent", "host", "--name", "C", "--interval", "2s"]);
    let wait = |module: &str, start| wait_for_state(&dev, "host", module, start);
    wait("C: a399", "0|7");
    for (old, new) in [("a", "b"), ("b", "c")] {
        *text.lock().unwrap() = deployment(new);
        wait(&format!("C: {new}99"), "0|7");
        wait(&format!("C: {old}99"), "4||Removed");
    }
    let count = |start: &str| {
        dev.count(&format!("SELECT COUNT(*) FROM elpis.tagent_module WHERE name LIKE 'C: {start}%'"))
    };
    assert_eq!(["a", "b", "c"].map(count), [200, 400, 400]);
    assert_eq!(state(&dev, "host", "C"), "0|1.00000|");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mysql_exporter_gets_its_template() {
    let server = TestDb::empty().await.unwrap();
    let url = server.endpoint().url;
    let (_, socket) = url.split_once("?socket=").unwrap();
    let exporter = Daemon::exporter("mysqld", "", &format!("root@unix({socket})/"));
    let dev = DevCluster::up(&["--nodes", "1"]);
    let definition = format!("metrics http://127.0.0.1:{}/metrics", exporter.port);
    dev.run(&["check", "add", &definition, "--agent", "db", "--name", "DB", "--interval", "2s"]);
    for name in [
        "Server up",
        "Connection usage",
        "Running threads",
        "Queries",
        "Slow queries",
        "Failed connections",
        "Pages read from disk",
        "Row lock waits",
        "Uptime",
    ] {
        wait_for_state(&dev, "db", &format!("DB: {name}"), "0|");
    }
    wait_for_state(&dev, "db", "DB", "0|1.00000|");
    drop(server);
    wait_for_state(&dev, "db", "DB: Server up", "1|0.00000");
}
