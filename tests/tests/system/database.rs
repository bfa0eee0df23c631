//! Tests of the managed database: every fault once on a three-node cluster with writers and checks running,
//! and clusters of other sizes. `make faults-db` repeats the faults many times and measures them.

use crate::support::{dev, turn, writers};

mod backup;
mod binlogs;
mod disk;
mod eio;
mod faults;
mod hang;
mod lost;
mod quorum_loss;
mod replace;
mod world;

use faults::Fault;
use std::time::{Duration, Instant};
use world::{HEALED, World};
use writers::well;

/// Maximum write outage, in milliseconds: five times the target for a host failure.
const WRITTEN_MS: u128 = 17_500;

/// One fault of each type: the primary's node fails, and a diverged replica recovers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_primary_and_an_astray_copy_lose_no_row() {
    survive(&[Fault::Host, Fault::Errant]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "5 minutes: make test-faults"]
async fn no_fault_loses_a_row() {
    survive(&Fault::all()).await;
}

/// Injects the faults one after another into a three-node cluster.
async fn survive(faults: &[Fault]) {
    let _machine = turn();
    let mut world = World::up(&dev::program(), 3, None).unwrap();
    world.checks(60).await.unwrap();
    world.write(3).await.unwrap();
    let mut wrong = Vec::new();
    for &fault in faults {
        let begin = Instant::now();
        match faults::run(&world, fault).await {
            Ok(seen) => {
                let written = seen.written_ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms} ms"));
                println!(
                    "{:<14} writes resumed {written:>9}, healthy {:>6} ms",
                    fault.name(),
                    seen.healed_ms
                );
                if seen.written_ms.is_some_and(|ms| ms > WRITTEN_MS) {
                    wrong.push(format!("{fault:?}: writes resumed after {written}"));
                }
            }
            Err(error) => {
                println!("{:<14} {error:#}", fault.name());
                wrong.push(format!("{fault:?}, {} s: {error:#}", begin.elapsed().as_secs()));
                if world.healed().await.is_err() {
                    break;
                }
            }
        }
    }
    println!("{} rows acknowledged", world.writers.count());
    let ledger = world.json(&["ledger", "check", "--to", "0s"]).unwrap();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(ledger["recorded_twice"], 0, "{ledger}");
    assert!(ledger["recorded"].as_u64() > Some(0), "{ledger}");
}

/// With one node, commits wait for no replica. With two, every commit is on both, and if one dies the other
/// continues alone after a delay. With three, the normal rules apply.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn one_two_and_three_nodes() {
    let _machine = turn();
    let mut world = World::up(&dev::program(), 1, None).unwrap();
    world.write(1).await.unwrap();
    let status = world.status().await.unwrap();
    assert_eq!((&status["database"]["mode"], &status["can_lose"]), (&"single".into(), &0.into()), "{status}");
    world.written_again(Instant::now(), Duration::from_secs(10)).await.unwrap();

    let begin = Instant::now();
    world.signal("n1", "mariadbd", nix::sys::signal::Signal::SIGKILL).unwrap();
    let again = world.written_again(begin, Duration::from_secs(20)).await.unwrap();
    println!("only server killed: writes resumed after {again:?}");

    // The server hangs long enough to fail over to itself. A node that joins later gets a copy that includes
    // its replication position.
    let epoch = status["database"]["epoch"].as_u64();
    world.signal("n1", "mariadbd", nix::sys::signal::Signal::SIGSTOP).unwrap();
    tokio::time::sleep(Duration::from_secs(4)).await;
    let _ = world.signal("n1", "mariadbd", nix::sys::signal::Signal::SIGCONT);
    let moved = |status: &serde_json::Value| {
        status["database"]["epoch"].as_u64() > epoch && status["database"]["failing_over"] == false
    };
    world.until("it is the primary again, in a new epoch", HEALED, moved).await.unwrap();
    world.written_again(Instant::now(), HEALED).await.unwrap();

    world.run(&["dev", "up", "--detach", "--nodes", "2"]).unwrap();
    let status = world.status().await.unwrap();
    assert_eq!(status["database"]["mode"], "sync", "{status}");
    assert_eq!(status["database"]["ack_set"], serde_json::json!(["n2"]), "{status}");
    let begin = Instant::now();
    world.run(&["dev", "kill", "n2"]).unwrap();
    let again = world.written_again(begin, Duration::from_secs(25)).await.unwrap();
    println!("replica of a two-node cluster killed: writes resumed after {again:?}");
    world
        .until("the primary continues alone", HEALED, |status| status["database"]["mode"] == "single")
        .await
        .unwrap();
    let epoch = world.status().await.unwrap()["database"]["epoch"].clone();
    tokio::time::sleep(Duration::from_secs(4)).await;
    assert_eq!(
        world.status().await.unwrap()["database"]["epoch"],
        epoch,
        "a single healthy node must not fail over"
    );
    world.run(&["dev", "start", "n2"]).unwrap();
    world
        .until("the replica is replicating again", HEALED, |status| status["database"]["mode"] == "sync")
        .await
        .unwrap();

    world.run(&["dev", "up", "--detach", "--nodes", "3"]).unwrap();
    let status = world.until("one primary and two replicas", HEALED, well).await.unwrap();
    assert_eq!(status["can_lose"], 1, "{status}");
    let first = world.primary().await.unwrap();
    world.run(&["node", "drain", &first]).unwrap();
    let elsewhere = |status: &serde_json::Value| {
        status["database"]["primary"] != first.as_str() && status["database"]["failing_over"] == false
    };
    world.until("the drained node is no longer the primary", HEALED, elsewhere).await.unwrap();
    world.run(&["node", "undrain", &first]).unwrap();
    world.until("one primary and two replicas again", HEALED, well).await.unwrap();
    world.judge().await.unwrap();
}

/// With five nodes, two of the four replicas are semi-synchronous. The primary's node fails twice in a row.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "a minute: make test-faults"]
async fn five_nodes_lose_two() {
    let _machine = turn();
    let mut world = World::up(&dev::program(), 5, None).unwrap();
    world.write(5).await.unwrap();
    world.until("five database servers", HEALED, |status| well(status) && copies(status) == 5).await.unwrap();
    let first = world.primary().await.unwrap();
    world.run(&["dev", "kill", &first]).unwrap();
    let begin = Instant::now();
    let again = world.written_again(begin, Duration::from_secs(25)).await.unwrap();
    println!("primary's node of five killed: writes resumed after {again:?}");
    world
        .until("healthy with four servers", HEALED, |status| well(status) && copies(status) == 4)
        .await
        .unwrap();
    let second = world.primary().await.unwrap();
    assert_ne!(second, first);
    world.run(&["dev", "kill", &second]).unwrap();
    let begin = Instant::now();
    let again = world.written_again(begin, Duration::from_secs(25)).await.unwrap();
    println!("next primary's node killed: writes resumed after {again:?}");
    for node in [&first, &second] {
        world.run(&["dev", "start", node]).unwrap();
    }
    world
        .until("five database servers again", HEALED * 2, |status| well(status) && copies(status) == 5)
        .await
        .unwrap();
    world.judge().await.unwrap();
}

/// Returns the number of running primaries and replicas.
fn copies(status: &serde_json::Value) -> usize {
    let nodes = status["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    let works = |node: &&serde_json::Value| {
        node["state"] == "up" && matches!(node["database"]["main"].as_str(), Some("primary" | "replica"))
    };
    nodes.iter().filter(works).count()
}
