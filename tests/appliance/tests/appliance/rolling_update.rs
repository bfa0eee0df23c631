//! Updates a cluster with one upload and one command, while checks run. A container has no system slots, so the test
//! swaps its root when it reboots.

use crate::support::api::{Api, NEW_PASSWORD};
use crate::support::checks;
use crate::support::cluster::Cluster;
use crate::support::command::run;
use crate::support::container::Container;
use crate::support::installation::Installation;
use crate::support::lan::Lan;
use crate::support::machine::{BOOT_TIMEOUT, Observe, RUNNING_REDUNDANTLY, TIMEOUT, poll_until};
use crate::support::paths::{NEXT_VERSION, image, script};
use crate::support::report::send_report;
use crate::support::root::extract_root;
use crate::support::sandbox::in_sandbox;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The previous release plans the update and runs beside this version. The emulated machine switches real slots.
#[test]
#[ignore = "20 minutes of emulation: make test-iso"]
fn from_the_previous_release() {
    in_sandbox(|| {
        let (lan, image) = (Lan::new(), image("elpis-before.iso"));
        let first = Installation::new(&image, lan.port(1));
        let cluster = Cluster::form(&lan, &first.guest, &updatable_root(&image));
        update(&cluster, &cluster.containers.each_ref());
    });
}

#[test]
#[ignore = "6 minutes: make test-iso"]
fn from_this_version() {
    in_sandbox(|| {
        let (lan, root) = (Lan::new(), updatable_root(&image("elpis-test.iso")));
        let first = Container::appliance(&root, lan.port(1), "");
        let cluster = Cluster::form(&lan, &first, &root);
        update(&cluster, &[&first, &cluster.containers[0], &cluster.containers[1]]);
    });
}

fn updatable_root(image: &Path) -> PathBuf {
    let root = extract_root(image);
    run(script("mock-slots").arg("install").arg(&root).arg(NEXT_VERSION));
    root
}

fn update(cluster: &Cluster<'_>, containers: &[&Container]) {
    let next_image = image("elpis-next.iso");
    let next_root = updatable_root(&next_image);
    let api = Api::first_sign_in(cluster.first, cluster.node(2));
    checks::add(&api);
    send_report(cluster.node(2), "1");
    let uploaded = api.put("/api/v1/update/image", &next_image);
    assert_eq!(uploaded["version"], NEXT_VERSION, "{uploaded}");
    cluster.first.wait_until("nothing prevents the update", TIMEOUT * 2, || {
        let obstacles = &api.get("/api/v1/update")["against"];
        cluster.log(&format!("obstacles to the update: {obstacles}"));
        *obstacles == json!([])
    });
    api.post("/api/v1/update/start", &json!({}));

    let done = format!("to {NEXT_VERSION} done, 3 nodes");
    let (mut updated, mut reports) = (0, 1);
    let has_finished = poll_until(BOOT_TIMEOUT * 6, || {
        containers.iter().for_each(|container| container.complete_reboot(&next_root));
        let screens = cluster.nodes().map(Observe::screen);
        let count = |text: &str| screens.iter().filter(|screen| screen.contains(text)).count();
        assert_eq!(count(" stopped, "), 0, "{}", screens.join("\n"));
        let now_updated = count(&format!("Elpis {NEXT_VERSION}"));
        if now_updated > updated && count(RUNNING_REDUNDANTLY) == 3 {
            updated += 1;
            assert_eq!(now_updated, updated, "the cluster must recover after each node");
            cluster.log(&format!("{updated} of 3 nodes run the new version"));
            // Every mix of versions must monitor. An updated node does not reboot again.
            let index = screens.iter().position(|screen| screen.contains(&format!("Elpis {NEXT_VERSION}")));
            let node = cluster.nodes()[index.unwrap()];
            reports += 1;
            send_report(node, &reports.to_string());
            checks::wait_for_new_results(&Api::sign_in(node, NEW_PASSWORD));
        }
        updated == 3 && count(&done) == 3
    });
    assert!(has_finished, "the update did not finish\n{}", cluster.first.diagnostics());
    let api = Api::sign_in(cluster.node(2), NEW_PASSWORD);
    cluster
        .node(2)
        .wait_until("every report is stored", TIMEOUT, || api.has_all_values_up_to("load", reports));
    checks::assert_none_ran_twice(&api);
}
