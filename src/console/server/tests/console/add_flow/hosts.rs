//! Hosts that are known already, share an address, use SNMPv3 or have the default ports.

use super::{COMMUNITY, agents, settings, start_switch};
use crate::api_tokens::{create_token, with_token};
use crate::downtimes::{input_value, ok};
use crate::news_and_links::{assert_contains, assert_refused};
use crate::report_schedules::{start_jobs, wait_for_rows};
use crate::snmpd::Snmpd;
use crate::support::node::World;
use crate::support::web::WebClient;
use elpis_store::policies::POLICIES_JOB;
use serde_json::{Value, json};
use std::io::{ErrorKind, Write};
use std::net::{TcpListener, UdpSocket};
use std::process::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_switch_joins_its_groups_policy_and_is_recognized_by_address_and_port() {
    let (world, (_first, first), (second, address)) = (World::start().await, start_switch(), start_switch());
    let templates = json!([{ "name": "Ping" }, { "name": "Switch or router" }]);
    ok(
        &world,
        "POST",
        "policies",
        json!({ "name": "Switches", "templates": templates, "agent_groups": ["Network"] }),
    )
    .await;
    let body = json!({ "target": first, "community": COMMUNITY });
    ok(&world, "POST", "discovery/hosts", body.clone()).await;
    let _worker = start_jobs(&world, &[POLICIES_JOB]);
    wait_for_rows(&world, "SELECT COUNT(*) FROM tagent_module WHERE name LIKE 'Gi0/%'", "60").await;
    assert_eq!(settings(&world, "Gi0/1 status").await["community"], "${credential:snmp-core-sw-1}");
    assert_eq!(world.db.rows("SELECT name FROM tpolicy").await.unwrap(), ["Switches"]);

    // The second switch has the same address and sysName.
    let other = json!({ "target": address, "community": "${credential:snmp-core-sw-1}" });
    ok(&world, "POST", "discovery/hosts", other.clone()).await;
    let expected = [
        "core-sw-1 127.0.0.1 Network".to_owned(),
        format!("core-sw-1-127.0.0.1-{} 127.0.0.1 Network", second.port),
    ];
    assert_eq!(agents(&world).await, expected);
    for body in [body, other] {
        assert_eq!(ok(&world, "POST", "discovery/hosts", body).await["changed"], 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snmp_version_3_replaces_a_community() {
    let world = World::start().await;
    let device = Snmpd::start(
        "sysName lab\nrocommunity hush-7 127.0.0.1\ncreateUser kim SHA-256 hush-auth AES hush-priv\nrouser kim priv",
    );
    let target = format!("127.0.0.1:{}", device.port);
    for name in ["auth", "priv"] {
        let credential =
            json!({ "name": name, "user": "kim", "secret": format!("hush-{name}"), "targets": "127.0.0.1" });
        ok(&world, "POST", "credentials", credential).await;
    }
    ok(
        &world,
        "POST",
        "discovery/hosts",
        json!({ "target": target, "community": COMMUNITY, "agent": "bench" }),
    )
    .await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/add").await.text, "csrf");
    let form = format!(
        "csrf={csrf}&target={target}&snmp_credential=auth&priv_protocol=aes128&priv_credential=priv&auth_protocol="
    );
    assert_contains(&web.post("/add", &format!("{form}md5")).await.text, &["cannot be read by SNMP"]);
    let page = web.post("/add", &format!("{form}sha256")).await.text;
    assert!(input_value(&page, "agent") == "bench" && !page.contains("hush"), "{page}");
    let host = input_value(&page, "host");
    assert_eq!(web.post("/add/host", &format!("csrf={csrf}&host={host}&agent=bench")).await.status, 303);
    // Nothing uses the community any more.
    ok(&world, "DELETE", "credentials/snmp-bench", Value::Null).await;
    let _worker = start_jobs(&world, &[POLICIES_JOB]);
    wait_for_rows(&world, "SELECT COUNT(*) FROM tagent_module WHERE name='SNMP uptime'", "1").await;
    let check = settings(&world, "SNMP uptime").await;
    assert_eq!(
        [&check["snmp_user"], &check["auth_password"], &check["priv_password"]],
        ["${credential:auth:user}", "${credential:auth}", "${credential:priv}"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_probe_sends_no_credential_that_is_not_allowed() {
    let (world, device) = (World::start().await, UdpSocket::bind("127.0.0.1:0").unwrap());
    for (name, targets) in [("far", "far.example"), ("near", "127.0.0.1")] {
        let credential = json!({ "name": name, "secret": COMMUNITY, "targets": targets, "group": "Network" });
        ok(&world, "POST", "credentials", credential).await;
    }
    let body =
        |name: &str| json!({ "target": device.local_addr().unwrap().to_string(), "snmp_credential": name });
    assert_refused(&world, "POST discovery/probe", body("far"), 400, "may not be sent").await;
    let token = create_token(&world, json!({ "name": "web", "user": "admin", "groups": ["Web"] })).await;
    let mut web = WebClient::open(&world).await;
    let refused =
        with_token(&mut web, &token, "POST", "/api/v1/discovery/probe", &body("near").to_string()).await;
    assert_contains(&refused.text, &["there is no credential near"]);
    device.set_nonblocking(true).unwrap();
    assert_eq!(device.recv(&mut [0; 512]).unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_community_of_a_deleted_host_can_be_deleted_at_once() {
    let (world, (_switch, address)) = (World::start().await, start_switch());
    ok(&world, "POST", "discovery/hosts", json!({ "target": address, "community": COMMUNITY })).await;
    assert_refused(&world, "DELETE credentials/snmp-core-sw-1", Value::Null, 409, "is used by").await;
    ok(&world, "DELETE", "agents/core-sw-1", Value::Null).await;
    ok(&world, "DELETE", "credentials/snmp-core-sw-1", Value::Null).await;
}

/// No server runs the check.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_community_stays_in_the_check_if_no_credential_can_name_its_host() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/add").await.text, "csrf");
    let form =
        format!("csrf={csrf}&type=snmp&target=3com&oid=1.3.6&community={COMMUNITY}&group=Network&agent=hall");
    let preview = web.post("/checks/add", &format!("{form}&order=preview")).await.text;
    assert!(
        preview.contains("will be created") && !preview.contains("(entered)") && !preview.contains(COMMUNITY)
    );
    assert_eq!(web.post("/checks/add", &form).await.status, 303);
    assert_eq!(ok(&world, "GET", "credentials", Value::Null).await, json!([]));
}

/// Runs itself again in a new network namespace, in which every port is its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_ports_yield_templates_and_checks() {
    const OUTER: &str = "ELPIS_TEST_OUTER_NAMESPACE";
    let namespace = std::fs::read_link("/proc/self/ns/net").unwrap().into_os_string();
    let Some(outer) = std::env::var_os(OUTER) else {
        let output = Command::new("unshare")
            .args(["--net", "sh", "-ec", "PATH=$PATH:/usr/sbin; ip link set lo up; exec \"$@\"", "sh"])
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", "add_flow::hosts::the_default_ports_yield_templates_and_checks"])
            .env(OUTER, namespace)
            .output()
            .unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
        return;
    };
    assert_ne!(outer, namespace);
    let [ssh, _desktop, _unusual] =
        [22, 3389, 4000].map(|port: u16| TcpListener::bind(("127.0.0.1", port)).unwrap());
    std::thread::spawn(move || {
        for mut client in ssh.incoming().flatten() {
            // The scanner may have closed the connection already.
            client.write_all(b"SSH-2.0-test\r\n").ok();
        }
    });
    let world = World::start().await;
    ok(&world, "POST", "checks", json!({ "check": "tcp 127.0.0.1:22", "agent": "web-1", "name": "Login" }))
        .await;
    ok(&world, "POST", "discovery/hosts", json!({ "target": "127.0.0.1" })).await;
    assert_eq!(agents(&world).await, ["web-1 127.0.0.1 Unknown"]);
    let _worker = start_jobs(&world, &[POLICIES_JOB]);
    let sql = "SELECT name FROM tagent_module WHERE name LIKE 'Port %' OR name='SSH' ORDER BY name";
    wait_for_rows(&world, sql, "Port 3389 SSH").await;
    assert_contains(
        &ok(&world, "GET", "audit", Value::Null).await.to_string(),
        &["probed 127.0.0.1 (TCP ports: 22,23,"],
    );
}
