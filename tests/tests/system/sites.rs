//! Sites with real pollers, which reach the cluster through a proxy.

mod behind_nat;
mod faults;
mod network;
mod remote_sessions;
mod scale;
mod updates;

use crate::support::dev::DevCluster;
use crate::support::recorder::Recorder;
use network::{Link, Poller, Target};
use serde_json::Value;
use std::collections::BTreeSet;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(90);
const INTERVAL_S: &str = "3";
/// Enough for both pollers to get some.
const AGENT_COUNT: usize = 8;

fn add_site(dev: &DevCluster, name: &str) -> String {
    dev.json(&["site", "add", name])["token"].as_str().unwrap().to_owned()
}

/// Adds agents whose check is named after their site.
fn add_checks(dev: &DevCluster, site: &str, target: &Target, agents: usize) {
    for number in 1..=agents {
        let agent = format!("{site}-{number}");
        dev.run(&[
            "check",
            "add",
            &target.check(),
            "--site",
            site,
            "--agent",
            &agent,
            "--name",
            site,
            "--interval",
            INTERVAL_S,
        ]);
    }
}

/// Waits until the checks of a site meet a condition.
fn wait_for_checks(
    dev: &DevCluster,
    site: &str,
    what: &str,
    condition: impl Fn(&[&Value]) -> bool,
) -> Duration {
    dev.wait_for_json(what, TIMEOUT, &["module", "list"], |modules| {
        condition(&Vec::from_iter(modules.as_array().unwrap().iter().filter(|module| module["name"] == site)))
    })
}

/// Waits until a site's checks are normal, and exactly these pollers ran them last.
fn wait_for_runners(dev: &DevCluster, site: &str, pollers: &[&str]) -> Duration {
    let expected = BTreeSet::from_iter(pollers.iter().map(|name| format!("{name}@{site}")));
    wait_for_checks(dev, site, &format!("the checks run on {expected:?}"), |checks| {
        checks.iter().all(|check| check["status"] == "normal")
            && BTreeSet::from_iter(
                checks.iter().map(|check| check["running_by"].as_str().unwrap().to_owned()),
            ) == expected
    })
}

fn wait_for_saved_checks(dev: &DevCluster, poller: &Poller) {
    let is_saved = || {
        std::fs::read(poller.data.join("checks"))
            .is_ok_and(|file| file.windows(9).any(|text| text == b"127.0.0.1"))
    };
    dev.wait_until("the poller has saved its checks", TIMEOUT, is_saved);
}

#[test]
fn pollers_share_and_take_over_checks_and_are_confined_to_their_site() {
    let (dev, link, target) = (DevCluster::up(&["--nodes", "1"]), Link::start(), Target::start());
    let (token, other_token) = (add_site(&dev, "branch"), add_site(&dev, "other"));
    add_checks(&dev, "branch", &target, AGENT_COUNT);
    let (success, output) = dev.try_run(&["check", "test", &target.check(), "--site", "branch"]);
    assert!(!success && output.contains("no poller of the site branch is connected"), "{output}");

    let [mut first, second] = ["first", "second"].map(|name| Poller::start(&dev, &link, &token, name));
    wait_for_runners(&dev, "branch", &["first", "second"]);
    let test = dev.json(&["check", "test", &target.check(), "--agent", "branch-1"]);
    assert!(test["status"] == "normal" && test["node"].as_str().unwrap().ends_with("@branch"), "{test}");
    first.kill();
    println!("the second poller took over after {:?}", wait_for_runners(&dev, "branch", &["second"]));

    // A poller of another site gets the file with these checks, and so reports their results.
    let other_link = Link::start();
    let mut other = Poller::start(&dev, &other_link, &other_token, "intruder");
    dev.wait_for_json("it connects", TIMEOUT, &["site", "show", "other"], |site| {
        site["state"] == "connected"
    });
    assert_eq!(dev.json(&["site", "show", "other"])["pollers"][0]["checks"], 0);
    other_link.cut();
    other.kill();
    wait_for_saved_checks(&dev, &second);
    std::fs::copy(second.data.join("checks"), other.data.join("checks")).unwrap();
    drop(second);
    other.restart();
    target.serve(&dev, false, AGENT_COUNT);
    other_link.restore();
    let refusals = "SELECT COUNT(*) FROM taudit WHERE refused=1 AND operation='poller report' AND summary LIKE '%not those of its site%'";
    dev.wait_until("its results are refused", TIMEOUT, || dev.count(refusals) > 0);
    let failures = "SELECT COUNT(*) FROM tstatus_change c JOIN tagent_module m USING (id_agent_module) WHERE m.name='branch' AND c.status=1";
    assert_eq!(dev.count(failures), 0);

    dev.run(&["site", "revoke", "other", "intruder"]);
    for reason in ["its key is revoked", "so is the token"] {
        let process = std::cell::RefCell::new(&mut other.process);
        dev.wait_until(reason, TIMEOUT, || {
            process.borrow_mut().try_wait().unwrap().is_some_and(|status| !status.success())
        });
        assert!(!other.data.join("checks").exists());
        other.restart();
    }
    assert_eq!(dev.json(&["site", "show", "other"])["state"], "waiting");
}

/// Cuts the link of a site with two pollers, restarts one, lets the target fail for a while, and restores the link
/// after further `rounds` of checks.
fn lose_and_replay(dev: &DevCluster, rounds: usize, during_replay: impl FnOnce()) {
    let (webhook, link, target) = (Recorder::webhook(), Link::start(), Target::start());
    dev.run(&["alert", "setup", "--webhook", &format!("http://127.0.0.1:{}/", webhook.port)]);
    let token = add_site(dev, "branch");
    add_checks(dev, "branch", &target, AGENT_COUNT);
    let mut pollers = ["first", "second"].map(|name| Poller::start(dev, &link, &token, name));
    wait_for_runners(dev, "branch", &["first", "second"]);
    target.serve(dev, true, AGENT_COUNT);
    pollers.iter().for_each(|poller| wait_for_saved_checks(dev, poller));
    let began = dev.count("SELECT UNIX_TIMESTAMP()");

    link.cut();
    target.serve(dev, false, 4 * AGENT_COUNT);
    pollers[0].restart();
    target.serve(dev, true, rounds * AGENT_COUNT);
    wait_for_checks(dev, "branch", "the checks are unreachable", |checks| {
        checks.iter().all(|check| {
            check["status"] == "unknown" && check["remark"].as_str().unwrap().starts_with("Site unreachable")
        })
    });
    let notifications =
        || Vec::from_iter(webhook.received().into_iter().filter(|text| text.contains("branch")));
    dev.wait_until("the site is notified", TIMEOUT, || !notifications().is_empty());
    let problems = dev.json(&["problem", "list"]);
    let problems =
        Vec::from_iter(problems.as_array().unwrap().iter().filter(|one| one.to_string().contains("branch")));
    assert!(matches!(problems[..], [one] if one["module"] == "Site branch"), "{problems:?}");
    let agent = dev.json(&["agent", "show", "branch-1"]).to_string();
    assert!(agent.contains(r#""host_state":"unreachable""#), "{agent}");

    link.restore();
    during_replay();
    wait_for_runners(dev, "branch", &["first", "second"]);
    dev.wait_until("the recovery is notified", TIMEOUT, || notifications().len() >= 2);
    dev.wait_for_json("the buffers are empty", TIMEOUT, &["site", "show", "branch"], |site| {
        site["state"] == "connected"
    });
    target.serve(dev, true, 2 * AGENT_COUNT);
    let received = notifications();
    assert!(received.len() == 2 && received.iter().all(|text| text.contains("Site branch")), "{received:#?}");

    // Each check has the outage in its history, and no unknown time.
    let history = dev.sql(&format!(
        "USE elpis; SELECT CAST(GROUP_CONCAT(c.status ORDER BY c.utimestamp) AS CHAR) FROM tstatus_change c JOIN tagent_module m USING (id_agent_module) \
         WHERE m.name='branch' AND c.utimestamp>={began}-{INTERVAL_S} AND (c.status<>0 OR c.utimestamp>{began}) GROUP BY c.id_agent_module"
    ));
    assert_eq!(history, ["1,0"; AGENT_COUNT]);
    let runs = dev.json(&["run-history", "check", "--from", &began.to_string(), "--to", "0s"]);
    assert!(runs["missed"] == 0 && runs["recorded_twice"] == 0, "{runs}");
}

#[test]
fn a_lost_site_is_one_problem_and_its_replay_pages_nobody() {
    lose_and_replay(&DevCluster::up(&["--nodes", "1"]), 1, || {});
}
