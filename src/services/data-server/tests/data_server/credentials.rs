//! Tests that checks send the secrets of named credentials, and that the secrets are not stored anywhere else.

use crate::fake_node::{FakeNodeDaemon, query_number, wait_until};
use crate::network::Servers;
use elpis_monitor::{AgentId, Check, Module, ModuleType, SettingValues};
use elpis_store::credentials::SaveCredential;
use elpis_store::testdb::TestDb;
use elpis_store::{NewCheck, SaveMode, SetAgents, SettingsUpdate, Store, Writer};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, UdpSocket};

/// The requests that a server has received.
type Requests = Arc<Mutex<Vec<String>>>;

fn operator() -> Writer {
    Writer { name: "n5/console".into(), session: 1, incarnation: 1 }
}

fn setting_values(list: &[(&str, &str)]) -> SettingValues {
    list.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

async fn save_credential(store: &Store, list: &[(&str, &str)]) {
    let command = SaveCredential::new("cache", setting_values(list), SaveMode::AddOrChange);
    store.run_command(&operator(), &command, 0).await.unwrap();
}

/// Adds a check that runs every second against the address of its agent.
async fn add_check(store: &Store, name: &str, module_type: &str, check: Check) -> Module {
    let module = Module::with_defaults(AgentId(0), name, ModuleType::from_name(module_type).unwrap());
    let module = Module { interval_s: 1, check: Some(Check { target: "auto".into(), ..check }), ..module };
    store.add_check(&operator(), &NewCheck { agent: Some("127.0.0.1".into()), module }, 0).await.unwrap()
}

/// Starts a server that returns the first line of each connection, and returns its port.
async fn start_echo_server(requests: Requests) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut line = String::new();
            BufReader::new(&mut client).read_line(&mut line).await.ok();
            requests.lock().unwrap().push(line.clone());
            client.write_all(line.trim_end().as_bytes()).await.ok();
        }
    });
    port
}

/// Starts a server that responds to SNMP requests and returns other datagrams, and returns its port.
async fn start_udp_server(requests: Requests) -> u16 {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let port = socket.local_addr().unwrap().port();
    tokio::spawn(async move {
        let mut buffer = [0; 1500];
        while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
            let request = &buffer[..length];
            requests.lock().unwrap().push(String::from_utf8_lossy(request).into_owned());
            let response = crate::fake_snmp_agent::respond(request).unwrap_or_else(|| request.to_vec());
            socket.send_to(&response, peer).await.unwrap();
        }
    });
    port
}

async fn wait_for_request(requests: &Requests, text: &str) {
    wait_until(text, async || requests.lock().unwrap().iter().any(|request| request.contains(text))).await;
}

async fn wait_for_state(db: &TestDb, module: &Module, condition: &str) {
    let query =
        format!("SELECT COUNT(*) FROM tmodule_state WHERE id_agent_module={} AND {condition}", module.id);
    wait_until(condition, async || query_number(db, &query).await == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_send_the_current_secret_only_to_allowed_targets() {
    let db = TestDb::fresh().await.unwrap();
    let store = db.store().await.unwrap();
    store.register(&operator()).await.unwrap();
    let (tcp_requests, udp_requests) = (Requests::default(), Requests::default());
    let tcp_port = start_echo_server(tcp_requests.clone()).await;
    let udp_port = start_udp_server(udp_requests.clone()).await;
    // The secret contains everything that has a meaning in a send text.
    save_credential(&store, &[("user", "kim"), ("secret", "hush|1^M\\"), ("targets", "127.0.0.1")]).await;
    let sending = |port, text: &str| Check { port, send: text.into(), ..Check::default() };
    let login = "AUTH ${credential:cache:user} ${credential:cache}^M";
    let tcp = add_check(&store, "tcp", "remote_tcp_string", sending(tcp_port, login)).await;
    let udp =
        add_check(&store, "udp", "remote_udp_string", sending(udp_port, "KEY ${credential:cache}")).await;
    let plain = add_check(&store, "plain", "remote_tcp_string", sending(tcp_port, "PING^M")).await;
    let (community, oid) = ("${credential:cache}".to_owned(), "1.3.6.1.2.1.1.3.0".to_owned());
    let snmp =
        add_check(&store, "snmp", "remote_snmp", Check { community, oid, ..sending(udp_port, "2c") }).await;
    let node = FakeNodeDaemon::start(&db);
    let servers = Servers::start(&node);

    wait_for_request(&tcp_requests, "AUTH kim hush|1^M\\\r\n").await;
    wait_for_request(&udp_requests, "KEY hush|1^M\\").await;
    // In an SNMP message, the community follows its tag and length.
    wait_for_request(&udp_requests, "\x04\x09hush|1^M\\").await;
    wait_for_state(&db, &tcp, "data='AUTH kim [redacted]'").await;
    wait_for_state(&db, &udp, "data='KEY [redacted]'").await;
    wait_for_state(&db, &snmp, "data=42").await;

    save_credential(&store, &[("secret", "hush-2")]).await;
    wait_for_request(&tcp_requests, "AUTH kim hush-2\r\n").await;

    // The agent's new name leads to the same servers, but is not an allowed target.
    let moved = SetAgents(vec![SettingsUpdate::new(tcp.agent, setting_values(&[("address", "localhost")]))]);
    store.run_command(&operator(), &moved, 0).await.unwrap();
    for module in [&tcp, &udp, &snmp] {
        wait_for_state(&db, module, "status=3 AND last_error LIKE '%may not be sent to \"localhost\"%'")
            .await;
    }
    tcp_requests.lock().unwrap().clear();
    udp_requests.lock().unwrap().clear();
    wait_until("two more runs", async || tcp_requests.lock().unwrap().len() >= 2).await;
    assert!(tcp_requests.lock().unwrap().iter().all(|request| request == "PING\r\n"));
    assert!(udp_requests.lock().unwrap().is_empty());
    wait_for_state(&db, &plain, "status=0 AND data='PING'").await;

    save_credential(&store, &[("secret", "hush-3"), ("targets", "localhost")]).await;
    wait_for_request(&tcp_requests, "AUTH kim hush-3\r\n").await;
    servers.stop().await;
    assert_eq!(store.module(tcp.id).await.unwrap().unwrap().module.check.unwrap().send, login);
    assert_eq!(db.columns_containing("hush").await.unwrap(), [""; 0]);
}
