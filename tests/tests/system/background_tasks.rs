//! The background tasks of a real node: they rest while their features are unused, and report lasting failures.

use crate::support::dev::DevCluster;
use elpis_monitor::self_monitoring::AGENT_NAME;
use serde_json::Value;
use std::time::Duration;

const MODULE: &str = "Node n1: background tasks";
const TIMEOUT: Duration = Duration::from_secs(120);
/// The commands that an idle node may send in ten seconds, besides its tests of whether an external database is the primary.
/// It sends about 190.
const MAX_IDLE_COMMANDS: u32 = 220;

/// Returns how often a service has read a table since the general log was enabled.
fn count_reads(dev: &DevCluster, service: &str, table: &str) -> u32 {
    let count = format!(
        "SELECT COUNT(*) FROM mysql.general_log WHERE command_type='Execute' AND user_host LIKE '%-{service}[%' \
         AND argument REGEXP 'FROM {table}( |$)'"
    );
    dev.sql(&count)[0].parse().unwrap()
}

fn wait_for_module(dev: &DevCluster, name: &str, condition: impl Fn(&Value) -> bool) {
    dev.wait_for_json(name, TIMEOUT, &["module", "list", "--agent", AGENT_NAME], |modules| {
        modules.as_array().into_iter().flatten().any(|module| module["name"] == name && condition(module))
    });
}

#[test]
fn unused_features_are_not_polled_and_a_failing_task_is_a_problem() {
    let dev = DevCluster::up(&["--nodes", "1"]);
    wait_for_module(&dev, "Node n1", |module| module["status"] == "normal");

    dev.sql("SET GLOBAL log_output='TABLE', general_log=ON");
    // Each service has a task that needs one of these, and that nothing else depends on.
    dev.sql("USE elpis; RENAME TABLE tlink TO lost_1, treport_crash TO lost_2, tremote_session TO lost_3");
    dev.run(&["group", "add", "Shop"]);
    let errors = [
        "console cannot read the menu links",
        "data-server cannot share report crashes",
        "worker cannot close lost remote sessions",
    ];
    dev.wait_for_json("one problem names the tasks", TIMEOUT, &["problem", "list"], |problems| {
        errors.iter().chain([&MODULE]).all(|text| problems.to_string().contains(text))
    });
    let status = dev.json(&["cluster", "status"]);
    assert_eq!(status["nodes"][0]["unfit"], "", "the node must keep its work");

    // A task that still polled would read its table at least once for every four reads of the revision.
    for (service, table) in [
        ("console", "tplugin"),
        ("console", "tagent_authority"),
        ("worker", "tderived_revision"),
        ("worker", "tmessage q FORCE INDEX"),
    ] {
        let (reads, polls) = (count_reads(&dev, service, table), count_reads(&dev, service, "taudit"));
        assert!((1..polls / 8).contains(&reads), "{reads} reads of {table} during {polls} polls");
    }

    dev.sql("USE elpis; RENAME TABLE lost_1 TO tlink, lost_2 TO treport_crash, lost_3 TO tremote_session");
    wait_for_module(&dev, MODULE, |module| module["status"] == "normal");

    let recent = "SELECT COUNT(*) FROM mysql.general_log WHERE event_time > NOW(6) - INTERVAL 10 SECOND \
        AND command_type IN ('Execute', 'Query') AND argument NOT REGEXP 'general_log|@@read_only'";
    dev.wait_until("the node is quiet", TIMEOUT, || {
        dev.sql(recent)[0].parse::<u32>().unwrap() <= MAX_IDLE_COMMANDS
    });
}
