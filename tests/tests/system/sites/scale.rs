//! Many sites on one node.

use super::*;
use serde_json::json;

#[test]
#[ignore = "takes five minutes: make test-other"]
fn two_hundred_sites_cause_no_false_problem() {
    const SITE_COUNT: usize = 200;
    const CHECK_COUNT: usize = 5;
    let (dev, target) = (DevCluster::up(&["--nodes", "1"]), Target::start());
    let (link, bad_link) = (Link::start(), Link::with_delay(Duration::from_millis(100)));
    let names = Vec::from_iter((0..SITE_COUNT).map(|number| format!("site-{number}")));
    let _pollers = Vec::from_iter(names.iter().map(|name| {
        Poller::start(&dev, if name == "site-0" { &bad_link } else { &link }, &add_site(&dev, name), name)
    }));
    let wait_for_sites = || {
        dev.wait_for_json("all sites are connected", TIMEOUT, &["site", "list"], |sites| {
            sites.as_array().unwrap().iter().filter(|site| site["state"] == "connected").count() == SITE_COUNT
        })
    };
    wait_for_sites();

    let began = dev.count("SELECT UNIX_TIMESTAMP()");
    let checks = Vec::from_iter(
        (0..CHECK_COUNT).map(|number| json!({ "check": target.check(), "name": format!("port {number}") })),
    );
    let agents = Vec::from_iter(
        names.iter().map(|name| json!({ "name": name, "site": name, "interval": "10s", "checks": checks })),
    );
    let file = dev.dir().join("sites.json");
    std::fs::write(&file, json!({ "version": 1, "agents": agents }).to_string()).unwrap();
    dev.run(&["config", "apply", file.to_str().unwrap()]);
    target.serve(&dev, true, 18 * SITE_COUNT * CHECK_COUNT);

    wait_for_sites();
    let is_ours = "(m.name LIKE 'port %' OR m.name LIKE 'Site site-%')";
    let changes = dev.sql(&format!(
        "USE elpis; SELECT CONCAT(m.name, ': ', c.status) FROM tstatus_change c JOIN tagent_module m USING (id_agent_module) \
         WHERE {is_ours} AND c.status IN (1, 2, 3) AND c.utimestamp>={began}"
    ));
    assert!(changes.is_empty(), "{changes:?}");
    let normal = format!(
        "SELECT COUNT(DISTINCT id_agent_module) FROM tstatus_change c JOIN tagent_module m USING (id_agent_module) WHERE {is_ours} AND c.status=0"
    );
    assert_eq!(dev.count(&normal), (SITE_COUNT * (CHECK_COUNT + 1)) as i64);
    let runs = dev.json(&["run-history", "check", "--from", &began.to_string(), "--to", "0s"]);
    assert!(runs["missed"] == 0 && runs["recorded_twice"] == 0, "{runs}");
}
