//! Traps that Net-SNMP's `snmptrapd` forwards.

use crate::snmptrap::net_snmp;
use crate::support::{World, datagram, device};
use elpis_monitor::trap::{TrapReceiverSettings, TrustedRelays};
use elpis_test_devices::{free_address, unpacked_tool};
use std::process::Stdio;
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn devices_behind_a_trusted_relay_are_sources_with_their_own_storm_limits() {
    let trusted_relays = TrustedRelays::try_from("127.0.0.1".to_owned()).unwrap();
    let world =
        World::started(TrapReceiverSettings { trusted_relays, storm_limit: 1, ..Default::default() }).await;
    let (directory, relay) = (world.directory.path(), free_address());
    let (file, log) = (directory.join("relay.conf"), directory.join("relay.log"));
    let server = world.config.listen;
    std::fs::write(
        &file,
        format!("disableAuthorization yes\naddForwarderInfo yes\nforward default udp:{server}\n"),
    )
    .unwrap();
    let libraries = unpacked_tool(&format!("snmptrapd/usr/lib/{}-linux-gnu", std::env::consts::ARCH));
    let _relay = Command::new(unpacked_tool("snmptrapd/usr/sbin/snmptrapd"))
        .env("LD_LIBRARY_PATH", libraries)
        .env("SNMP_PERSISTENT_DIR", directory)
        .args(["-f", "-n", "-X", "-m", "", "-C", "-c"])
        .arg(&file)
        .arg("-Lf")
        .arg(&log)
        .arg(format!("udp:{relay}"))
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let has_started = || std::fs::read_to_string(&log).is_ok_and(|text| text.contains("NET-SNMP version"));
    world.wait_until("the relay listens", |_| has_started()).await;

    for source in ["127.0.0.2", "127.0.0.2", "127.0.0.3"] {
        device(source, relay).send(&datagram(false, 1)).unwrap();
    }
    let arguments = format!("-v1 -c public --clientaddr=127.0.0.4 {relay} 1.3.9 127.0.0.4 6 1 42");
    assert!(
        Command::from(net_snmp("snmptrap", &arguments, directory)).output().await.unwrap().status.success()
    );
    // This trap is so large that its last variables are cut off.
    let large = format!("1.3.9 192.0.2.5 6 1 42{}", " 1.3.9.1 i 1".repeat(400));
    world.send("snmptrap", "-v1 -c public", &large).await.unwrap();
    world.send("snmptrap", "-v1 -c public --clientaddr=127.0.0.6", "1.3.9 192.0.2.7 6 1 42").await.unwrap();

    let mut traps = world.traps(5).await;
    traps.sort_by(|a, b| a.source.cmp(&b.source));
    let sources: Vec<&str> = traps.iter().map(|trap| trap.source.as_str()).collect();
    assert_eq!(sources, ["127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.6", "192.0.2.5"]);
    assert!(traps[0].line().ends_with(".1.3.6.1.6.3.18.1.3.1 = IpAddress: 127.0.0.1"), "{traps:?}");
}
