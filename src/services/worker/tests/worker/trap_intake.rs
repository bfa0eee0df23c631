//! A real trap server that delivers to the worker.

use crate::fake::{query_number, wait_until};
use crate::snmptrap::net_snmp;
use crate::start_worker;
use elpis_store::traps::{PutTrapFilter, PutTrapUser, SetTrapReceiver};
use elpis_test_devices::free_address;
use elpis_trap_server::Config;
use elpis_trap_server::protocol::socket_path;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

fn settings(pairs: &[(&str, &str)]) -> elpis_monitor::SettingValues {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn commits_informs_once_applies_filters_and_records_storms() {
    let world = start_worker(Vec::new()).await;
    world.execute(&SetTrapReceiver(settings(&[("storm_limit", "5")]))).await.unwrap();
    let (name, pattern) = ("noise".to_owned(), settings(&[("pattern", "chatter")]));
    world.execute(&PutTrapFilter { name, values: pattern }).await.unwrap();
    let (name, login) =
        ("kim".to_owned(), settings(&[("auth_protocol", "sha256"), ("auth_password", "auth-secret")]));
    world.execute(&PutTrapUser { name, values: login }).await.unwrap();
    let (directory, stop) = (tempfile::tempdir().unwrap(), CancellationToken::new());
    let listen = free_address();
    let config = Config::new(listen, socket_path(&world.daemon.socket), directory.path());
    tokio::spawn(elpis_trap_server::run(config, stop.clone()));
    let _stop = stop.drop_guard();
    wait_until("the trap server reports", async || !world.store.trap_nodes().await.unwrap().is_empty()).await;
    let send = async |program: &str, options: &str, target, text: &str| {
        let arguments = format!("{options} {target} 42 1.3.6.1.6.3.1.1.5.3 1.3.9 s {text}");
        let mut command = tokio::process::Command::from(net_snmp(program, &arguments, directory.path()));
        command.output().await.unwrap().status.success()
    };
    let stored = async || query_number(&world.db, "SELECT COUNT(*) FROM ttrap").await;

    let login = "-v3 -r0 -t20 -u kim -l authNoPriv -a SHA-256 -A auth-secret";
    assert!(send("snmpinform", login, listen, "first").await);
    assert_eq!(stored().await, 1, "an acknowledged inform is committed");
    assert!(send("snmpinform", login, listen, "chatter").await);
    assert_eq!(stored().await, 1, "a filtered inform is acknowledged, but not stored");

    // Record an inform, and send it twice, as a device does that misses the response.
    let device = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    assert!(!send("snmpinform", "-v2c -c public -r0 -t0.1", device.local_addr().unwrap(), "second").await);
    let mut inform = Vec::with_capacity(1000);
    device.recv_buf(&mut inform).await.unwrap();
    for _ in 0..2 {
        device.send_to(&inform, listen).await.unwrap();
        tokio::time::timeout(Duration::from_secs(20), device.recv(&mut [0; 1000])).await.unwrap().unwrap();
    }
    assert_eq!(stored().await, 2);

    for _ in 0..3 {
        assert!(send("snmptrap", "-v2c -c public", listen, "third").await);
    }
    let storms = "SELECT COUNT(*) FROM tevent WHERE event LIKE 'Trap storm from 127.0.0.1%'";
    wait_until("the storm has an event", async || query_number(&world.db, storms).await == 1).await;
    let statistics = world.store.trap_nodes().await.unwrap().remove(0).statistics;
    assert_eq!((statistics.received, statistics.filtered, statistics.storm_dropped), (5, 1, 2));
    assert_eq!(stored().await, 3);
}
