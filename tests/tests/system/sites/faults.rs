//! Lost sites whose pollers return separately, forward reports, or lose their node.

use super::*;
use crate::support::dev::program;
use crate::support::network::run;
use elpis_test_devices::{free_address, free_port};
use std::net::TcpListener;
use std::process::Command;

#[test]
#[ignore = "takes a minute: make test-faults"]
fn the_results_of_a_poller_that_returns_late_enter_the_history() {
    let (dev, target) = (DevCluster::up(&["--nodes", "1"]), Target::start());
    let (token, links) = (add_site(&dev, "branch"), [Link::start(), Link::start()]);
    add_checks(&dev, "branch", &target, AGENT_COUNT);
    // In the outage, this port refuses connections, and the exporter's value is 0.
    let (listener, exporter) = (TcpListener::bind(free_address()).unwrap(), target.exporter());
    let address = listener.local_addr().unwrap();
    for number in 1..=AGENT_COUNT {
        for (name, check) in [("port", format!("tcp {address}")), ("exporter", exporter.clone())] {
            let agent = format!("branch-{number}");
            dev.run(&["check", "add", &check, "--agent", &agent, "--name", name, "--interval", INTERVAL_S]);
        }
    }
    let _pollers =
        [Poller::start(&dev, &links[0], &token, "first"), Poller::start(&dev, &links[1], &token, "second")];
    wait_for_runners(&dev, "branch", &["first", "second"]);
    target.serve(&dev, true, 2 * AGENT_COUNT);
    links.iter().for_each(Link::cut);
    drop(listener);
    target.serve(&dev, false, 4 * AGENT_COUNT);
    let _listener = TcpListener::bind(address).unwrap();
    target.serve(&dev, true, AGENT_COUNT);
    links[0].restore();
    wait_for_runners(&dev, "branch", &["first"]);
    let with_outage = |dev: &DevCluster, table: &str, condition: &str| {
        dev.count(&format!("SELECT COUNT(DISTINCT id_agent_module) FROM {table} JOIN tagent_module m USING (id_agent_module) WHERE m.name='branch' AND {condition}"))
    };
    let of_first = with_outage(&dev, "tagent_data", "data=0");
    assert!((1..AGENT_COUNT as i64).contains(&of_first), "{of_first}");
    // The next data server knows the gaps only from the database.
    dev.run(&["dev", "stop", "n1"]);
    let dev = dev.with_all_nodes();
    target.serve(&dev, true, 2 * AGENT_COUNT);
    links[1].restore();
    let in_samples = || with_outage(&dev, "tagent_data", "data=0");
    dev.wait_until("all checks have the outage", TIMEOUT, || in_samples() == AGENT_COUNT as i64);
    assert_eq!(with_outage(&dev, "tstatus_late l", "l.status=1"), AGENT_COUNT as i64 - of_first);
    let others = "SELECT COUNT(DISTINCT id_agent_module) FROM tagent_data JOIN tagent_module m USING (id_agent_module) \
        WHERE (m.name='port' OR m.name LIKE 'exporter:%') AND data=0";
    dev.wait_until("refused connections and series have it too", TIMEOUT, || {
        dev.count(others) == 2 * AGENT_COUNT as i64
    });
    wait_for_runners(&dev, "branch", &["first", "second"]);
}

#[test]
#[ignore = "takes half a minute: make test-faults"]
fn a_poller_that_a_restored_backup_lacks_keeps_its_buffer_for_its_site() {
    let (dev, link, target) = (DevCluster::up(&["--nodes", "1"]), Link::start(), Target::start());
    let token = add_site(&dev, "branch");
    add_checks(&dev, "branch", &target, AGENT_COUNT);
    let mut poller = Poller::start(&dev, &link, &token, "first");
    let buffer_an_outage_and_enroll = |poller: &mut Poller, token: &str| {
        wait_for_runners(&dev, "branch", &["first"]);
        link.cut();
        target.serve(&dev, false, 2 * AGENT_COUNT);
        target.serve(&dev, true, AGENT_COUNT);
        dev.sql("DELETE FROM elpis.tpoller");
        link.restore();
        let process = std::cell::RefCell::new(&mut poller.process);
        dev.wait_until("it is refused", TIMEOUT, || process.borrow_mut().try_wait().unwrap().is_some());
        std::fs::write(dev.dir().join("first.token"), token).unwrap();
        poller.restart();
    };
    buffer_an_outage_and_enroll(&mut poller, &token);
    let outages = "SELECT COUNT(*) FROM tagent_data JOIN tagent_module m USING (id_agent_module) WHERE m.name='branch' AND data=0";
    dev.wait_until("the outage is stored", TIMEOUT, || dev.count(outages) == AGENT_COUNT as i64);

    // Another site gets nothing of it.
    buffer_an_outage_and_enroll(&mut poller, &add_site(&dev, "other"));
    add_checks(&dev, "other", &target, 1);
    wait_for_runners(&dev, "other", &["first"]);
    assert_eq!(dev.count("SELECT COUNT(*) FROM taudit WHERE refused=1 AND operation='poller report'"), 0);
}

/// `ELPIS_OUTAGE_ROUNDS` prolongs the outage by so many rounds of 3 s.
#[test]
#[ignore = "takes two minutes: make test-faults"]
fn a_replay_survives_the_loss_of_its_node() {
    let dev = DevCluster::up(&[]).with_all_nodes();
    let rounds = std::env::var("ELPIS_OUTAGE_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    lose_and_replay(&dev, rounds, || drop(dev.run(&["dev", "kill", "n2"])));
}

#[test]
#[ignore = "takes two minutes: make test-faults"]
fn a_software_agent_in_a_lost_site_is_unreachable_and_its_replay_pages_nobody() {
    let (dev, link, webhook) = (DevCluster::up(&["--nodes", "1"]), Link::start(), Recorder::webhook());
    dev.run(&["alert", "setup", "--webhook", &format!("http://127.0.0.1:{}/", webhook.port)]);
    let (mut command, address) = (Poller::command(&dev, &link), format!("127.0.0.1:{}", free_port()));
    command.args(["--tentacle-listen", &address]);
    let _poller = Poller::spawn(&dev, command, &add_site(&dev, "branch"), "first");
    let wait_for_site = || {
        dev.wait_for_json("it connects", TIMEOUT, &["site", "show", "branch"], |site| {
            site["state"] == "connected"
        })
    };
    let report = |value: u32| {
        let (now, file) = (dev.count("SELECT UNIX_TIMESTAMP()"), dev.dir().join(format!("web.{value}.data")));
        let module = format!(
            "<module><name>branch</name><type>generic_data</type><min_critical>90</min_critical><data>{value}</data></module>"
        );
        std::fs::write(&file, format!("<agent_data agent_name='web' interval='10'>{module}</agent_data>"))
            .unwrap();
        run(Command::new(program()).args(["tentacle-client", "send", "--server", &address]).arg(file));
        dev.wait_until("the next second begins", TIMEOUT, || dev.count("SELECT UNIX_TIMESTAMP()") > now + 1);
    };
    let wait_for_value = |value: &str| {
        wait_for_checks(
            &dev,
            "branch",
            value,
            |modules| matches!(modules, [one] if one["value"] == value && one["status"] == "normal"),
        )
    };
    wait_for_site();
    report(1);
    wait_for_value("1.00000");

    link.cut();
    report(95);
    dev.wait_for_json("the agent is unreachable", TIMEOUT, &["agent", "show", "web@branch"], |agent| {
        agent.to_string().contains(r#""host_state":"unreachable""#)
    });
    let notifications =
        || Vec::from_iter(webhook.received().into_iter().filter(|text| text.contains("branch")));
    dev.wait_until("the site is notified", TIMEOUT, || !notifications().is_empty());
    let problems = dev.json(&["problem", "list"]).to_string();
    assert!(problems.contains("Site branch") && !problems.contains("web@branch"), "{problems}");
    report(2);
    link.restore();
    wait_for_value("2.00000");
    dev.run(&["agent", "set", "web@branch", "--interval", "1h"]);
    wait_for_site();
    dev.wait_until("the recovery is notified", TIMEOUT, || notifications().len() >= 2);
    let received = notifications();
    assert!(received.iter().all(|text| !text.contains("web@branch")), "{received:#?}");
    let stored = "SELECT COUNT(*) FROM tagent_data JOIN tagent_module m USING (id_agent_module) WHERE m.name='branch' AND data=95";
    assert_eq!(dev.count(stored), 1);
}

#[test]
#[ignore = "takes half a minute: make test-faults"]
fn a_site_does_not_excuse_a_module_that_is_missing_from_direct_reports() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    add_site(&dev, "branch");
    dev.run(&["agent", "add", "web", "--site", "branch"]);
    let report = |name: &str| {
        let now = dev.count("SELECT UNIX_TIMESTAMP()");
        let (file, module) = (
            dev.dir().join(format!("web.{now}.data")),
            format!("<module><name>{name}</name><type>generic_data</type><data>{now}</data></module>"),
        );
        std::fs::write(&file, format!("<agent_data agent_name='web' interval='3'>{module}</agent_data>"))
            .unwrap();
        run(Command::new(program())
            .args(["tentacle-client", "send", "--server", &dev.address("TENTACLE", "n1")])
            .arg(file));
    };
    report("branch");
    wait_for_checks(
        &dev,
        "branch",
        "it has arrived",
        |modules| matches!(modules, [one] if one["status"] == "normal"),
    );
    wait_for_checks(&dev, "branch", "it is missing", |modules| {
        report("other");
        modules[0]["status"] == "unknown"
    });
    let modules = dev.json(&["module", "list", "--agent", "web"]).to_string();
    assert!(!modules.contains("Site unreachable"), "{modules}");
}
