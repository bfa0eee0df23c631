//! Tags from operators, templates and reports, and everything that selects by them, on a cluster of real processes.

use crate::alerts::{add_webhook_rule, notified, send_report, wait_for_rules_loaded};
use crate::support::dev::DevCluster;
use serde_json::{Value, json};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Reports the modules Disk, which has these tags, and Load. Both are critical from 90.
fn report(dev: &DevCluster, agent: &str, tags: &str, value: u32) {
    let module = |name: &str, tags: &str| {
        format!(
            "<module><name>{name}</name><data>{value}</data><min_critical>90</min_critical><tags>{tags}</tags></module>"
        )
    };
    send_report(dev, agent, &(module("Disk", tags) + &module("Load", "")));
}

/// Returns `agent/module` for each row of a list, sorted.
fn paths(rows: &Value, module: &str) -> Vec<String> {
    let path = |row: &Value| format!("{}/{}", row["agent"].as_str().unwrap(), row[module].as_str().unwrap());
    let mut paths: Vec<String> = rows.as_array().unwrap().iter().map(path).collect();
    paths.sort();
    paths
}

fn modules(dev: &DevCluster, tag: &str) -> Vec<String> {
    paths(&dev.json(&["module", "list", "--tag", tag]), "name")
}

#[test]
fn tags_select_agents_and_modules_everywhere() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    for agent in ["web-1", "web-2", "test-1"] {
        report(&dev, agent, "Storage", 1);
    }
    dev.wait_until("the reports are stored", TIMEOUT, || modules(&dev, "storage").len() == 3);
    dev.run(&["agent", "set", "web-*", "--tags", "Env:Prod, old"]);
    dev.run(&["agent", "set", "tag:old", "--tags", "-old"]);
    dev.run(&["agent", "set", "web-2", "--tags", "+patching"]);
    dev.run(&["module", "set", "Load", "--agent", "test-1", "--tags", "cpu"]);

    lists_filter_by_tags(&dev);
    rules_and_downtimes_follow_tags(&dev);
    a_policy_follows_tags_and_assigns_others(&dev);
    widgets_and_reports_select_by_tags(&dev);
    tags_survive_an_export(&dev);
}

fn lists_filter_by_tags(dev: &DevCluster) {
    let agents = dev.json(&["agent", "list", "--tag", "env:*,!patching"]);
    assert_eq!((agents.as_array().unwrap().len(), &agents[0]["tags"]), (1, &json!(["env:prod"])), "{agents}");
    assert!(dev.run(&["agent", "list", "--tag", "patching"]).contains("env:prod, patching"));
    assert_eq!(modules(dev, "env:prod,storage"), ["web-1/Disk", "web-2/Disk"]);
    let own = dev.json(&["module", "list", "--agent", "test-1", "--tag", "cpu"]);
    assert_eq!((paths(&own, "name"), &own[0]["tags"]), (vec!["test-1/Load".to_owned()], &json!(["cpu"])));
    let (success, output) = dev.try_run(&["agent", "set", "web-1", "--tags", "env=prod"]);
    assert!(!success && output.contains("like env:prod"), "{output}");
    let (success, output) = dev.try_run(&["check", "add", "tcp 127.0.0.1:1", "--agent", "tag:env:prod"]);
    assert!(!success && output.contains("use a policy"), "{output}");
    let preview = dev.run(&[
        "downtime",
        "add",
        "--agent",
        "tag:env:prod, not tag:patching",
        "--for",
        "1h",
        "--dry-run",
    ]);
    assert!(preview.contains("tag:a and not tag:b"), "{preview}");
}

fn rules_and_downtimes_follow_tags(dev: &DevCluster) {
    let webhook = add_webhook_rule(dev, &["--agents", "tag:env:prod", "--modules", "tag:storage"]);
    let saved = dev.run(&["alert", "rule", "set", "Hook", "--text", "Tags: _moduletags_"]);
    assert!(saved.contains("2 modules on 2 agents"), "{saved}");
    dev.run(&["downtime", "add", "--agent", "tag:patching", "--for", "1h"]);
    let saved = dev.run(&["downtime", "add", "--module", "tag:storage", "--for", "1h"]);
    assert!(saved.contains("nothing matches \"tag:storage\""), "{saved}");
    let preview =
        dev.run(&["downtime", "add", "--module", "reported-tag:storage", "--for", "1h", "--dry-run"]);
    assert!(preview.contains("3 agents and 3 modules"), "{preview}");
    wait_for_rules_loaded(dev, 3);

    let wait_for = |expected: &[&str]| {
        dev.wait_until(&format!("{expected:?} are notified"), TIMEOUT, || {
            paths(&notified(&webhook), "module") == expected
        });
    };
    // Only a later report gives the module of web-3 its tag.
    dev.run(&["agent", "add", "web-3", "--tags", "env:prod"]);
    for (agent, tags) in [("test-1", "storage"), ("web-2", "storage"), ("web-3", ""), ("web-1", "storage")] {
        report(dev, agent, tags, 95);
    }
    dev.wait_until("all reports are evaluated", TIMEOUT, || {
        dev.json(&["problem", "list", "--tag", "env:prod"]).as_array().unwrap().len() == 6
    });
    wait_for(&["web-1/Disk"]);
    assert_eq!(notified(&webhook)[0]["tags"], json!(["env:prod", "storage"]));
    assert!(webhook.received()[0].contains("Tags: env:prod, storage"), "{:?}", webhook.received());
    let suppressed = dev.json(&["problem", "list", "--state", "suppressed", "--tag", "storage"]);
    assert_eq!(paths(&suppressed, "module"), ["web-2/Disk"]);

    report(dev, "web-3", "storage", 96);
    wait_for(&["web-1/Disk", "web-3/Disk"]);
    // These need no further report.
    dev.run(&["agent", "set", "test-1", "--tags", "env:prod"]);
    wait_for(&["test-1/Disk", "web-1/Disk", "web-3/Disk"]);
    dev.run(&["agent", "set", "web-2", "--tags", "-patching"]);
    wait_for(&["test-1/Disk", "web-1/Disk", "web-2/Disk", "web-3/Disk"]);
    dev.run(&["check", "add", "tcp 127.0.0.1:1", "--agent", "web-1", "--name", "Share", "--interval", "2"]);
    dev.run(&["module", "set", "Share", "--agent", "web-1", "--tags", "storage"]);
    dev.wait_for_json(
        "an assigned tag puts the check in a downtime",
        TIMEOUT,
        &["problem", "list", "--state", "suppressed"],
        |all| paths(all, "module") == ["web-1/Share"],
    );
    let downtimes = dev.json(&["downtime", "list"]);
    let downtime = downtimes.as_array().unwrap().iter().find(|one| one["module"] == "tag:storage").unwrap();
    dev.run(&["downtime", "end", &downtime["id"].to_string()]);
    dev.wait_until("the check is notified", TIMEOUT, || notified(&webhook).to_string().contains("Share"));
}

fn a_policy_follows_tags_and_assigns_others(dev: &DevCluster) {
    let file = dev.dir().join("template.yaml");
    std::fs::write(&file, "name: Billing\nmodules:\n  - name: Disk\n    tags: billed\n").unwrap();
    dev.run(&["template", "add", &file.display().to_string()]);
    dev.run(&["policy", "add", "Customers", "--template", "Billing", "--agent-pattern", "tag:customer:*"]);
    dev.run(&["agent", "set", "web-2", "--tags", "+customer:a"]);
    dev.wait_until("the policy has tagged the module", TIMEOUT, || modules(dev, "billed") == ["web-2/Disk"]);
    report(dev, "web-2", "ssd", 95);
    dev.wait_until("a report has changed only its own tags", TIMEOUT, || {
        modules(dev, "billed,ssd,!storage") == ["web-2/Disk"]
    });
}

fn widgets_and_reports_select_by_tags(dev: &DevCluster) {
    let sla = dev.run(&["report", "sla", "--agent", "tag:customer:a", "--module", "tag:billed", "--json"]);
    assert!(
        sla.contains("web-2") && sla.contains("Disk") && !sla.contains("Load") && !sla.contains("web-1"),
        "{sla}"
    );
    dev.run(&["report", "add", "Billing", "--group", "Unknown", "--period", "today"]);
    dev.run(&["report", "item", "add", "Billing", "top", "--module", "tag:billed"]);
    let csv = dev.run(&["report", "generate", "Billing", "--format", "csv"]);
    assert!(csv.contains("web-2") && !csv.contains("Load") && !csv.contains("web-1"), "{csv}");
}

fn tags_survive_an_export(dev: &DevCluster) {
    let file = dev.dir().join("exported.yaml");
    std::fs::write(&file, dev.run(&["config", "export"])).unwrap();
    dev.run(&["agent", "set", "web-1", "--tags", "other"]);
    dev.run(&["module", "set", "Load", "--agent", "test-1", "--tags", "other"]);
    dev.run(&["config", "apply", &file.display().to_string()]);
    assert_eq!((modules(dev, "other"), modules(dev, "cpu")), (Vec::new(), vec!["test-1/Load".to_owned()]));
    assert_eq!(dev.json(&["agent", "show", "web-1"])["tags"], json!(["env:prod"]));
}
