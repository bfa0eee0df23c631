//! Acknowledgements, outages and floods.

use crate::support::{World, datagram};
use elpis_monitor::trap::{Trap, TrapReceiverSettings};

fn uptimes(traps: &[Trap], source: &str) -> Vec<u32> {
    traps.iter().filter(|trap| trap.source == source).map(|trap| trap.uptime).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledges_an_inform_only_after_the_commit_and_keeps_its_key() {
    let world = World::started(TrapReceiverSettings::default()).await;
    world.worker().is_database_down = true;
    let device = world.device("127.0.0.1");
    device.send(&datagram(true, 1)).unwrap();
    world.wait_until("a commit has failed twice", |worker| worker.failed_commits >= 2).await;
    device.set_nonblocking(true).unwrap();
    assert!(device.recv(&mut [0; 1000]).is_err(), "acknowledged without a commit");
    device.set_nonblocking(false).unwrap();
    world.worker().is_database_down = false;
    world.traps(1).await;

    // Another node gives the retransmission the same key, but two equal traps are two events.
    let other_node = World::started(TrapReceiverSettings::default()).await;
    let device = other_node.device("127.0.0.1");
    for is_inform in [false, false, true] {
        device.send(&datagram(is_inform, 1)).unwrap();
    }
    device.recv(&mut [0; 1000]).unwrap();
    let keys: Vec<String> = other_node.worker().traps.iter().map(|trap| trap.key.clone()).collect();
    assert_eq!(keys[2], world.traps(1).await[0].key);
    assert!(keys[0] != keys[1] && keys.iter().all(|key| key.len() == 32), "{keys:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_spool_survives_a_restart_and_keeps_the_order() {
    let mut world = World::started(TrapReceiverSettings::default()).await;
    world.worker().is_database_down = true;
    let device = world.device("127.0.0.1");
    for number in 0..50 {
        device.send(&datagram(false, number)).unwrap();
    }
    world.wait_until("the traps are spooled", |worker| worker.statistics.spooled == 50).await;
    world.stop().await;
    for file in std::fs::read_dir(&world.config.spool).unwrap() {
        assert!(
            !std::fs::read_to_string(file.unwrap().path()).unwrap().contains("hush"),
            "the community is on disk"
        );
    }
    std::fs::write(world.config.spool.join("0000000000009999-3.json"), "[{").unwrap();

    // A trap that arrives before the settings waits for them.
    world.worker().withholds_settings = true;
    world.start().await;
    assert_eq!(world.worker().statistics.error, "cannot load the settings: no database");
    device.send(&datagram(false, 50)).unwrap();
    world.worker().is_database_down = false;
    world.worker().withholds_settings = false;
    assert_eq!(uptimes(&world.traps(51).await, "127.0.0.1"), (0..=50).collect::<Vec<_>>());
    world.wait_until("the damaged file is reported", |worker| worker.reported_losses == 3).await;
    assert_eq!(std::fs::read_dir(&world.config.spool).unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_during_an_outage_displaces_no_other_device_and_every_loss_is_counted() {
    let mut world = World::new("127.0.0.1", TrapReceiverSettings::default());
    (world.config.queue_bytes, world.config.spool_bytes) = (20_000, 1);
    world.start().await;
    world.worker().is_database_down = true;
    let (flooding, quiet) = (world.device("127.0.0.2"), world.device("127.0.0.3"));
    for number in 0..200 {
        flooding.send(&datagram(false, number)).unwrap();
    }
    for number in 0..5 {
        quiet.send(&datagram(false, number)).unwrap();
    }
    world.wait_until("all have arrived", |worker| worker.statistics.received == 205).await;
    let lost = world.worker().statistics.lost;
    assert!(lost >= 100 && world.worker().reported_losses > 0, "{lost}");
    world.worker().is_database_down = false;
    assert_eq!(uptimes(&world.traps(205 - lost as usize).await, "127.0.0.3"), [0, 1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_storm_is_limited_and_reported_once() {
    let world = World::started(TrapReceiverSettings { storm_limit: 10, ..Default::default() }).await;
    let flooding = world.device("127.0.0.2");
    for number in 0..100 {
        flooding.send(&datagram(false, number)).unwrap();
    }
    world.device("127.0.0.3").send(&datagram(false, 7)).unwrap();
    let traps = world.traps(11).await;
    assert_eq!((uptimes(&traps, "127.0.0.2").len(), uptimes(&traps, "127.0.0.3")), (10, vec![7]));
    world.wait_until("the storm is reported", |worker| !worker.storms.is_empty()).await;
    flooding.send(&datagram(false, 100)).unwrap();
    world.wait_until("the next report", |worker| worker.statistics.storm_dropped == 91).await;
    let storms: Vec<_> =
        world.worker().storms.iter().map(|storm| (storm.source.clone(), storm.dropped)).collect();
    assert_eq!(storms, [("127.0.0.2".to_owned(), 90)]);
}
