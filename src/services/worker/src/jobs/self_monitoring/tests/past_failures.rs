use super::{Cluster, NONE, node};
use elpis_node_api::restart::NODE_DAEMON;
use serde_json::json;

const RESTARTS: &str = "warning Unplanned restarts";

impl Cluster {
    fn start_on_n1(&mut self, process: &str, unplanned: bool) {
        *self.node(1) = node(1);
        self.node(1)["starts"][process] = json!({ "id": self.now, "unplanned": unplanned });
    }

    fn replace_primary(&mut self, unplanned: bool) {
        let change =
            json!({ "at": self.now * 1000, "from": "n1", "reason": "it exited", "unplanned": unplanned });
        self.status["database"] = json!({ "primary": "n2", "moved": [change] });
    }
}

#[test]
fn repeated_crashes_are_one_problem_until_a_day_after_the_last() {
    let mut cluster = Cluster::new(1);
    for count in 1..=80 {
        cluster.start_on_n1("console", true);
        assert_eq!(cluster.run_for(10), [RESTARTS]);
        assert_eq!(cluster.state("Unplanned restarts").data, format!("{}.00000", count.min(50)));
    }
    assert!(cluster.state("Unplanned restarts").last_error.contains("of: console on n1 at 08:13 UTC; "));
    *cluster.node(1) = node(1);
    cluster.now += 86_000;
    assert_eq!(cluster.run_for(5), [RESTARTS]);
    cluster.now += 400;
    assert_eq!(cluster.run_for(5), NONE);
}

#[test]
fn a_failed_primary_remains_a_problem_during_later_maintenance() {
    let mut cluster = Cluster::new(3);
    cluster.replace_primary(true);
    assert_eq!(cluster.run_for(30), ["warning Database failovers"]);
    cluster.node(1)["drained"] = json!(true);
    cluster.run_for(1000);
    assert_eq!(cluster.problems(), ["warning Database failovers"]);
}

#[test]
fn planned_work_is_no_problem() {
    let cases: [fn(&mut Cluster); 5] = [
        |cluster| cluster.replace_primary(false),
        |cluster| cluster.start_on_n1(NODE_DAEMON, false),
        |cluster| cluster.start_on_n1("db-gate", false),
        |cluster| {
            cluster.start_on_n1("worker", true);
            cluster.node(1)["drained"] = json!(true);
        },
        |cluster| {
            cluster.start_on_n1("worker", true);
            cluster.status["update"] =
                json!({ "state": "going", "nodes": [{ "name": "n1", "step": "settles" }] });
        },
    ];
    for (index, work) in cases.into_iter().enumerate() {
        let mut cluster = Cluster::new(3);
        cluster.replace_primary(true);
        work(&mut cluster);
        assert_eq!(cluster.run_for(5), NONE, "{index}");
        cluster.node(1)["drained"] = json!(false);
        cluster.status["update"] = json!(null);
        assert_eq!(cluster.run_for(60), NONE, "{index}");
    }
}

#[test]
fn a_crashed_node_counts_only_if_it_returns_before_it_is_notified() {
    for (down_s, expected) in [(0, &[RESTARTS][..]), (10, &[RESTARTS]), (15, &[]), (600, &[])] {
        let mut cluster = Cluster::new(3);
        cluster.stop(1);
        cluster.replace_primary(true);
        assert!(cluster.run_for(down_s).iter().all(|problem| problem == "critical Node n1"));
        cluster.start_on_n1(NODE_DAEMON, true);
        assert_eq!(cluster.run_for(60), expected, "{down_s}");
    }
}
