//! Applying, refusing and rolling back remote configurations.

use crate::{Site, module};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

const PROBE: &str = "file_collection tools\nmodule_begin\nmodule_name remote\nmodule_type generic_data_string\n\
                     module_exec probe\nmodule_end";

fn publish_probe(site: &Site, version: u32) {
    site.cluster.publish(version, Some(PROBE), Some(&format!("#!/bin/sh\necho probe-{version}\n")));
}

#[track_caller]
fn assert_status(site: &Site, version: Option<u32>, failure: Option<&str>) {
    let status = site.cluster.state().status.clone();
    assert_eq!(
        (status.running_version, status.failure.is_some()),
        (version, failure.is_some()),
        "{status:?}"
    );
    assert!(
        status.failure.as_deref().unwrap_or_default().contains(failure.unwrap_or_default()),
        "{status:?}"
    );
}

#[test]
fn applies_persists_and_switches_off() {
    let site = Site::enrolled();
    for version in [1, 2] {
        publish_probe(&site, version);
        site.expect_report(&["local-value", &format!("probe-{version}")]);
        assert_status(&site, Some(version), None);
    }
    assert_eq!(fs::read_dir(site.path("state/collections")).unwrap().count(), 1);
    site.expect("run --once --print", true, "probe-2");
    site.expect("check", true, "remote configuration: version 2");

    site.configure("remote_config 0");
    publish_probe(&site, 3);
    site.expect_report(&["local-value"]);
    assert!(
        !site.cluster.last_report().contains("probe-") && site.cluster.state().status.is_disabled_locally
    );
    site.configure("");
    site.expect_report(&["probe-3"]);

    site.cluster.publish(4, None, None);
    site.expect_report(&["local-value"]);
    assert!(!site.cluster.last_report().contains("probe-"));
    assert_status(&site, None, None);
}

#[test]
fn refuses_tampered_and_replayed_configurations() {
    let site = Site::enrolled();
    publish_probe(&site, 2);
    site.expect_report(&["probe-2"]);
    let genuine = site.cluster.state().encrypted.clone().unwrap();
    let tampered = genuine.replacen(' ', " A", 1);
    site.cluster.state().encrypted = Some(tampered);
    site.expect_report(&["probe-2", "failed verification"]);
    assert_status(&site, Some(2), Some("signature"));
    publish_probe(&site, 1);
    site.expect_report(&["probe-2", "refused version 1"]);
    site.cluster.state().encrypted = Some(genuine);
    site.expect_report(&["probe-2"]);
    assert_status(&site, Some(2), None);
}

#[test]
fn rolls_back_after_an_error_a_failure_or_a_crash() {
    let site = Site::enrolled();
    publish_probe(&site, 1);
    site.expect_report(&["probe-1"]);
    for (version, text, reason) in
        [(2, "interval never", "line 1"), (3, &module("a", "exit 3"), "all of its modules")]
    {
        site.cluster.publish(version, Some(text), None);
        site.expect_report(&["probe-1", &format!("rolled back version {version}")]);
        assert_status(&site, Some(1), Some(reason));
    }
    // The module ends this test's agent, whose process ID the test writes to a file.
    let command = "for i in $(seq 500); do [ -s pid ] && break; sleep 0.02; done; kill -9 $(cat pid)";
    site.cluster.publish(4, Some(&module("a", command)), None);
    let mut agent = site.agent("run --once").stderr(Stdio::null()).spawn().unwrap();
    fs::write(site.path("pid"), agent.id().to_string()).unwrap();
    assert_eq!(agent.wait().unwrap().code(), None);
    site.expect_report(&["probe-1"]);
    assert_status(&site, Some(1), Some("ended unexpectedly"));

    site.cluster.publish(5, Some(&(module("a", "exit 3") + &module("b", "echo works"))), None);
    site.expect_report(&["works"]);
    assert_status(&site, Some(5), None);
}

#[test]
fn arrives_by_tentacle_once_its_files_are_intact() {
    let site = Site::enrolled();
    site.configure(&format!("server_ip 127.0.0.1:{}", site.cluster.tentacle_port));
    site.cluster.state().error_status = Some(503);
    site.expect("run --once", true, "the client certificate has expired");
    publish_probe(&site, 1);
    let intact = site.cluster.state().files.clone();
    site.cluster.state().files.values_mut().for_each(|content| content[0] = b'x');
    site.expect_report(&["does not match the signed hash"]);
    site.cluster.state().files = intact;
    site.expect_report(&["probe-1"]);
    assert!(!site.cluster.last_report().contains("remote configuration"));
}

#[test]
fn root_neither_owns_the_keys_nor_runs_another_users_configuration() {
    assert!(nix::unistd::geteuid().is_root(), "this test switches users; run it as root");
    let site = Site::new();
    site.configure("pandora_user nobody");
    site.enroll(true, "Enrolled");
    let nobody = nix::unistd::User::from_name("nobody").unwrap().unwrap().uid.as_raw();
    assert_eq!(fs::metadata(site.path("state/enrollment.json")).unwrap().uid(), nobody);
    site.configure("");
    publish_probe(&site, 1);
    site.expect("run --once", true, "belongs to another user");
    assert!(!site.cluster.last_report().contains("probe-"));
}

struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

#[test]
fn a_running_agent_follows_changes() {
    let site = Site::enrolled();
    site.configure("interval 1");
    let agent = Process(site.agent("run").stderr(Stdio::null()).spawn().unwrap());
    let wait_for = |text: &str, version: u32| {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !(site.cluster.last_report().contains(text)
            && site.cluster.state().status.running_version == Some(version))
        {
            assert!(
                Instant::now() < deadline,
                "timed out waiting for {text}: {}",
                site.cluster.last_report()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    };
    publish_probe(&site, 1);
    wait_for("probe-1", 1);
    site.cluster.publish(2, Some("interval never"), None);
    wait_for("rolled back version 2", 1);
    publish_probe(&site, 3);
    wait_for("probe-3", 3);

    let (config, moved) = (site.path("agent.conf"), site.path("moved"));
    let reload = || kill(Pid::from_raw(agent.0.id().cast_signed()), Signal::SIGHUP).unwrap();
    fs::rename(&config, &moved).unwrap();
    reload();
    wait_for("Agent: reload failed", 3);
    fs::rename(&moved, &config).unwrap();
    reload();
    wait_for("<data>None</data>", 3);
}
