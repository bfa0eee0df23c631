//! The main scenario with the test build, which `make test` runs.

use crate::support::cluster::Cluster;
use crate::support::container::Container;
use crate::support::failover::assert_survives_losing_the_master;
use crate::support::lan::Lan;
use crate::support::paths::base_archive;
use crate::support::root::build_root;
use crate::support::sandbox::in_sandbox;

#[test]
fn three_nodes_keep_monitoring_and_notify_when_the_master_dies() {
    let base = base_archive();
    in_sandbox(|| {
        let (lan, root) = (Lan::new(), build_root(&base));
        let first = Container::appliance(&root, lan.port(1), "");
        assert_survives_losing_the_master(&Cluster::form(&lan, &first, &root));
    });
}
