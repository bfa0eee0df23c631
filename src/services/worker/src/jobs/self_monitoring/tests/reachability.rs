use super::{Cluster, NONE};
use elpis_store::sites::{Poller, SiteRow};
use serde_json::{Value, json};

const MODULE: &str = "Node n2: reachability";
const PROBLEM: [&str; 1] = ["critical Node n2: reachability"];

fn findings() -> Value {
    json!({ "node": "n2", "checks": 200, "targets": ["a", "b"], "interval_s": 300 })
}

fn cut_off_cluster() -> Cluster {
    let mut cluster = Cluster::new(3);
    assert!(!cluster.modules.contains_key(MODULE), "earlier versions do not measure it");
    cluster.node(2)["checks"] = json!(10);
    assert_eq!(cluster.run_for(30), NONE);
    cluster.node(2)["unreachable"] = findings();
    assert_eq!(cluster.run_for(5), PROBLEM);
    cluster
}

fn assert_lasts(cluster: &mut Cluster, seconds: i64) {
    for _ in 0..seconds / 5 {
        assert_eq!(cluster.run_for(5), PROBLEM);
    }
}

#[test]
fn a_cut_off_node_is_one_problem_until_it_recovers() {
    let mut cluster = cut_off_cluster();
    assert!(cluster.state(MODULE).last_error.starts_with("n2 cannot reach a, b, so 200 checks"));
    cluster.node(2)["unreachable"] = Value::Null;
    assert_eq!(cluster.run_for(5), NONE);
    cluster.status["revision"] = json!(7);
    assert_eq!(cluster.run_for(30), NONE);
}

#[test]
fn forgotten_findings_are_no_recovery_until_the_checks_have_run_again() {
    let disturbances: [fn(&mut Cluster); 4] = [
        |cluster| cluster.status["revision"] = json!(7),
        |cluster| cluster.status["master"] = json!("n3"),
        |cluster| cluster.node(2)["service_health"]["data-server"]["uptime_s"] = json!(1),
        |cluster| cluster.node(3)["service_health"]["network-server"]["uptime_s"] = json!(1),
    ];
    for disturb in disturbances {
        let mut cluster = cut_off_cluster();
        disturb(&mut cluster);
        cluster.node(2)["unreachable"] = Value::Null;
        assert_lasts(&mut cluster, 1200);
        assert_eq!(cluster.run_for(60), NONE);
    }
}

#[test]
fn a_node_without_checks_cannot_show_that_it_has_recovered() {
    let mut cluster = cut_off_cluster();
    cluster.status["revision"] = json!(7);
    cluster.node(2)["unreachable"] = Value::Null;
    cluster.node(2)["checks"] = json!(0);
    assert_lasts(&mut cluster, 1500);
    cluster.node(2)["checks"] = json!(10);
    assert_lasts(&mut cluster, 300);
    cluster.node(2)["unreachable"] = findings();
    assert_lasts(&mut cluster, 5);
    cluster.node(2)["unreachable"] = Value::Null;
    assert_eq!(cluster.run_for(5), NONE);
}

#[test]
fn a_drain_ends_the_problem_no_sooner_than_a_restart() {
    let mut cluster = cut_off_cluster();
    cluster.node(2)["drained"] = json!(true);
    assert_lasts(&mut cluster, 30);
    // The route was repaired during the maintenance.
    cluster.status["revision"] = json!(7);
    cluster.node(2)["unreachable"] = Value::Null;
    cluster.node(2)["drained"] = json!(false);
    assert_lasts(&mut cluster, 1200);
    assert_eq!(cluster.run_for(60), NONE);
}

#[test]
fn a_poller_that_a_full_list_omits_has_not_recovered() {
    let mut cluster = Cluster::new(3);
    let mut row = SiteRow {
        pollers: vec![Poller { name: "p0".to_owned(), ..Poller::default() }],
        ..SiteRow::default()
    };
    row.site.name = "a".to_owned();
    cluster.sites.push(row);
    cluster.run_for(30);
    let mut list_for = |pollers: std::ops::Range<u32>, seconds| {
        let entries =
            pollers.map(|number| json!({ "node": format!("p{number}@a"), "checks": 1, "targets": ["x"] }));
        cluster.node(1)["service_health"]["data-server"]["metrics"]["unreachable"] = entries.collect();
        cluster.run_for(seconds);
        cluster.run_for(5).len()
    };
    assert_eq!(
        [list_for(1..17, 0), list_for(0..16, 0), list_for(1..17, 3_000), list_for(1..17, 600)],
        [0, 1, 1, 0]
    );
    assert_eq!([list_for(0..16, 0), list_for(1..16, 0)], [1, 0]);
}
