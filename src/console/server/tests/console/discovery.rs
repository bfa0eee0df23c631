//! Discovery, from the form and the command line to agents with checks, with the real jobs. Scans cover only loopback addresses
//! and ports on which the test listens.

use crate::downtimes::ok;
use crate::news_and_links::{assert_contains, assert_refused};
use crate::report_schedules::{assign_job, start_jobs, wait_for_rows};
use crate::roles::{Client, PASSWORD, add_user, expect, start};
use crate::snmpd::Snmpd;
use crate::support::console_process::{ConsoleProcess, elpis, wait_until};
use crate::support::node::World;
use elpis_test_devices::{Recording, SnmpAgent};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, TcpListener, UdpSocket};

const TASK: &str = "discovery/tasks/lab";
const COMMUNITY: &str = "hush-community";

/// Gives the task with this name a new host and a gone one, without scanning.
pub(crate) async fn add_hosts(world: &World, task: &str) {
    for (number, is_gone) in [(1, 0), (2, 1)] {
        let (name, address) = (format!("{task}-host-{number}"), format!("192.0.2.{number}0"));
        let summary = json!({ "name": name, "addresses": [address], "device_type": "switch", "ports": [22, 443], "templates": ["Ping"] });
        let template = json!({
            "name": "Ping", "checks": [{ "name": "Ping", "value": "1" }], "excluded": [{ "name": "Latency", "reason": "no response" }],
        });
        let device = json!({ "address": address, "addresses": [address], "name": name, "ports": [22, 443], "templates": [template] });
        let insert = format!(
            "INSERT INTO tdiscovery_host (id_task, summary, device, proposal, id_agent, id_parent_agent, gone, first_scan, last_scan, \
             first_seen, last_seen) SELECT id_task, '{summary}', '{device}', '{{\"os\":11}}', 0, 0, {is_gone}, 1, 1, 100, 100 \
             FROM tdiscovery_task WHERE name='{task}'"
        );
        world.db.execute(&insert).await.unwrap();
    }
}

pub(crate) async fn add_task(world: &World) {
    ok(world, "POST", "discovery/tasks", json!({ "name": "office", "network": "192.0.2.0/24" })).await;
    add_hosts(world, "office").await;
}

/// Three hosts on consecutive loopback addresses, which listen on the same TCP and UDP port.
struct Network {
    addresses: [Ipv4Addr; 3],
    port: u16,
    tcp: Vec<TcpListener>,
    udp: Vec<UdpSocket>,
}

impl Network {
    fn bind() -> Network {
        let addresses =
            [1, 2, 3].map(|host| Ipv4Addr::new(127, 47, std::process::id().to_le_bytes()[0], host));
        let try_port = |_| {
            let port = TcpListener::bind((addresses[0], 0)).ok()?.local_addr().ok()?.port();
            let tcp = addresses
                .iter()
                .map(|address| TcpListener::bind((*address, port)).ok())
                .collect::<Option<_>>()?;
            let udp = addresses
                .iter()
                .map(|address| UdpSocket::bind((*address, port)).ok())
                .collect::<Option<_>>()?;
            Some(Network { addresses, port, tcp, udp })
        };
        (0..20).find_map(try_port).unwrap()
    }

    /// Serves SNMP on the first address that does not have it yet.
    fn serve_snmp(&mut self, name: &str, description: &str, further_records: &str) -> SnmpAgent {
        let records = format!(
            "1.3.6.1.2.1.1.1.0|4|{description}\n1.3.6.1.2.1.1.2.0|6|1.3.6.1.4.1.32473.1\n1.3.6.1.2.1.1.3.0|67|8640000\n\
             1.3.6.1.2.1.1.5.0|4|{name}\n{further_records}"
        );
        SnmpAgent::serve(self.udp.remove(0), COMMUNITY, Recording::parse(&records))
    }
}

async fn wait_for_status(world: &World, status: &str) -> Value {
    wait_until(&format!("the task is {status}"), async || {
        ok(world, "GET", TASK, Value::Null).await["status"] == status
    })
    .await;
    ok(world, "GET", TASK, Value::Null).await
}

async fn scan(world: &World) {
    ok(world, "POST", &format!("{TASK}/run"), Value::Null).await;
    wait_for_status(world, "completed").await;
}

fn states(hosts: &Value) -> Vec<&str> {
    hosts.as_array().unwrap().iter().map(|host| host["state"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scanned_network_is_monitored_without_duplicates() {
    let (world, mut network) = (start().await, Network::bind());
    let ([router, switch, server], port) = (network.addresses, network.port);
    let _router = network.serve_snmp("edge", "Example router <b>", "");
    let _switch =
        network.serve_snmp("core", "Example switch", &format!("1.3.6.1.2.1.4.21.1.7.0.0.0.0|64|{router}"));
    let results = async || ok(&world, "GET", &format!("{TASK}/results"), Value::Null).await;
    let mut admin = Client::sign_in(&world, "admin", &world.password().await).await;
    assert_contains(&admin.web.get("/").await.text, &["/discovery/new"]);

    let refused = admin.submit("/discovery/new", &format!("network=10.0.0.0/8&community={COMMUNITY}")).await;
    assert!(
        refused.status == 400 && refused.text.contains("#f-network") && !refused.text.contains(COMMUNITY)
    );
    let form =
        format!("name=lab&network={router}-2&ports={port}&snmp_port={port}&resolve_names=no&group=Servers");
    assert_eq!(admin.submit("/discovery/new", &format!("{form}&community={COMMUNITY}")).await.status, 303);
    assert_refused(&world, "DELETE credentials/snmp-community-1", Value::Null, 409, "1 discovery task: lab")
        .await;
    assert_refused(&world, "DELETE groups/Servers", Value::Null, 409, "discovery task lab").await;
    assert_refused(
        &world,
        &format!("PATCH {TASK}"),
        json!({ "snmp_credentials": "nil" }),
        400,
        "no credential nil",
    )
    .await;

    // Without a worker, the request is shown as stalled.
    assert_contains(
        &admin.web.get("/discovery/tasks/lab").await.text,
        &["<progress", "http-equiv=\"refresh\""],
    );
    world.db.execute("UPDATE tdiscovery_task SET heartbeat=heartbeat-60").await.unwrap();
    assert_contains(&wait_for_status(&world, "stalled").await.to_string(), &["No worker"]);

    // The added address is outside the community's allowed targets. A takeover restarts the slow scan.
    ok(&world, "PATCH", TASK, json!({ "network": format!("{router}-3"), "rate": 1 })).await;
    let _worker = start_jobs(&world, &["discovery", "policies"]);
    let attempt = "SELECT state, attempts FROM tdiscovery_task";
    wait_for_rows(&world, attempt, "running|1").await;
    assign_job(&world, 2);
    wait_for_rows(&world, attempt, "running|2").await;
    ok(&world, "PATCH", TASK, json!({ "rate": 500 })).await;
    wait_for_status(&world, "completed").await;
    let hosts = results().await;
    assert_eq!(states(&hosts), ["new"; 3]);
    let switch_row =
        [&hosts[1]["address"], &hosts[1]["ports"], &hosts[1]["device_type"], &hosts[1]["parent"]];
    assert_eq!(json!(switch_row), json!([switch, [port], "switch", "edge"]));
    network.udp[0].set_nonblocking(true).unwrap();
    assert!(network.udp[0].recv(&mut [0; 1500]).is_err(), "the community was sent to {server}");

    // An agent that appears between the scan and the acceptance is recognized and left unchanged.
    let existing = json!({ "name": "vault", "settings": { "address": server, "group": "Databases" } });
    ok(&world, "POST", "agents", existing).await;
    ok(&world, "POST", &format!("{TASK}/accept"), json!({ "hosts": ["core"] })).await;
    assert_contains(
        &admin.web.get("/discovery/tasks/lab").await.text,
        &["2 new hosts", "Monitor all", "Switch or router", &format!("Port checks: {port}")],
    );
    for _ in 0..2 {
        assert_eq!(admin.submit("/discovery/accept", "task=lab&all=yes&state=new").await.status, 303);
    }
    let agents = "SELECT a.name, a.address, a.id_os, a.cascade_protection, COALESCE(p.name, '') FROM tagent a \
        LEFT JOIN tagent p ON p.id_agent=a.id_parent ORDER BY a.name";
    let expected = format!("core|{switch}|11|1|edge edge|{router}|11|0| vault|{server}|10|0|");
    assert_eq!(world.db.rows(agents).await.unwrap().join(" "), expected);
    let snmp_checks = "SELECT DISTINCT a.name FROM tcredential_use u JOIN tagent_module m USING (id_agent_module) \
        JOIN tagent a USING (id_agent) ORDER BY a.name";
    wait_for_rows(&world, snmp_checks, "core edge").await;
    assert_eq!(states(&results().await), ["accepted", "accepted", "monitored"]);
    let port_checks = "SELECT a.name, m.name FROM tagent_module m JOIN tagent a USING (id_agent) WHERE m.name LIKE 'Port %' \
        ORDER BY a.name";
    wait_for_rows(&world, port_checks, &format!("core|Port {port} edge|Port {port}")).await;

    // A user of the task's group can scan, but cannot choose the range or see the other group's host.
    add_user(&world, "kim", "administrator", Some("Servers")).await;
    let mut kim = Client::sign_in(&world, "kim", PASSWORD).await;
    assert_eq!(states(&kim.call("GET", &format!("{TASK}/results"), Value::Null).await.1), ["accepted"; 2]);
    expect(kim.call("PATCH", TASK, json!({ "network": server })).await, 403, "all groups");
    expect(kim.call("POST", &format!("{TASK}/run"), Value::Null).await, 200, "\"monitored\":0");
    wait_for_status(&world, "completed").await;
    ok(&world, "PATCH", "credentials/snmp-community-1", json!({ "group": "Databases" })).await;
    expect(kim.call("POST", &format!("{TASK}/run"), Value::Null).await, 403, "not yours");

    // Cancelled and failed scans mark nothing as gone, unlike a completed one.
    network.tcp.pop();
    ok(&world, "PATCH", TASK, json!({ "rate": 1 })).await;
    ok(&world, "POST", &format!("{TASK}/run"), Value::Null).await;
    wait_for_status(&world, "running").await;
    ok(&world, "POST", &format!("{TASK}/cancel"), Value::Null).await;
    ok(&world, "PATCH", TASK, json!({ "rate": 500 })).await;
    world.db.execute("UPDATE tcredential SET name='lost'").await.unwrap();
    ok(&world, "POST", &format!("{TASK}/run"), Value::Null).await;
    assert_contains(&wait_for_status(&world, "failed").await.to_string(), &["snmp-community-1 is missing"]);
    assert_eq!(states(&results().await)[2], "monitored");
    world.db.execute("UPDATE tcredential SET name='snmp-community-1'").await.unwrap();
    scan(&world).await;
    assert_eq!(states(&results().await), ["accepted", "accepted", "gone"]);
    assert_eq!(world.db.rows(agents).await.unwrap().join(" "), expected);
    let events = world
        .db
        .rows("SELECT event FROM tevent WHERE event LIKE 'Discovery%' ORDER BY id_event")
        .await
        .unwrap();
    assert_eq!(events.len(), 3, "{events:?}");
    assert_contains(&events.join("\n"), &["lab: 3 new, 0 gone", "the scan failed", "lab: 0 new, 1 gone"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_line_and_rules_accept_hosts() {
    let (world, network) = (start().await, Network::bind());
    let ([first, second, third], port) = (network.addresses, network.port);
    let console = ConsoleProcess::start(&world, &[]).await;
    let _worker = start_jobs(&world, &["discovery"]);
    let run = async |line: &str| {
        let mut command = elpis();
        command.arg("--dir").arg(console.dir.path()).arg("discovery").args(line.split(' '));
        let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
        String::from_utf8(if output.status.success() {
            output.stdout
        } else {
            [b"FAILED ", &*output.stderr].concat()
        })
        .unwrap()
    };
    let results = async || serde_json::from_str::<Value>(&run("results lab --json").await).unwrap();
    let add = format!("add lab --network {first} --network {second}-3 --ports {port} --resolve-names no");
    assert_contains(&run(&add).await, &["task added"]);
    assert_contains(&run("list").await, &["idle"]);
    assert_contains(&run("set lab --accept-types swittch").await, &["FAILED", "use router, switch"]);
    assert_contains(&run("run lab --wait").await, &["scan completed: 3 new"]);
    assert_eq!(json!([&results().await[0]["address"], &results().await[0]["ports"]]), json!([first, [port]]));

    // A scheduled scan accepts by rule, but neither an ignored host nor one whose agent was deleted.
    assert_contains(&run(&format!("ignore lab {third}")).await, &["1 host ignored"]);
    assert_contains(&run(&format!("accept lab {first}")).await, &["1 agent created"]);
    ok(&world, "DELETE", &format!("agents/{first}"), Value::Null).await;
    let task = json!({ "name": "lab", "acceptance": "matching", "accept_types": ["host"], "interval": "1h" });
    ok(&world, "POST", "config", json!({ "version": 1, "discovery": [task] })).await;
    world.db.execute("UPDATE tdiscovery_task SET next_scan=1").await.unwrap();
    wait_for_rows(&world, "SELECT scan, state, next_scan-finished FROM tdiscovery_task", "2|completed|3600")
        .await;
    assert_eq!(states(&results().await), ["new", "accepted", "ignored"]);
    let accepted_by_rule = "SELECT operation FROM taudit WHERE id_user='discovery task lab'";
    assert_eq!(world.db.rows(accepted_by_rule).await.unwrap(), ["discovery accept"]);
    assert_contains(&run("results lab --state new").await, &["its agent was deleted"]);
    assert_contains(&run("accept lab --all").await, &["1 agent created"]);
    let exported = ok(&world, "GET", "config", Value::Null).await["discovery"].clone();
    assert_eq!(exported[0]["accept_types"], "host");
    assert_eq!(
        ok(&world, "POST", "config", json!({ "version": 1, "discovery": exported })).await["objects"],
        json!([])
    );

    // A restored copy does not scan until it is resumed.
    world.db.execute("UPDATE tdiscovery_task SET cluster='original'").await.unwrap();
    assert_contains(&run("run lab --wait").await, &["FAILED", "elpis backup resume"]);
    assert_contains(&run("show lab").await, &["paused", "2 accepted"]);
    ok(&world, "POST", "restore/resume", json!({})).await;
    ok(&world, "PATCH", TASK, json!({ "rate": 1 })).await;
    assert_contains(&run("run lab --wait --timeout 0").await, &["FAILED", "has not ended"]);
    assert_contains(&run("delete lab").await, &["deleted"]);
    assert_eq!(
        world
            .db
            .rows("SELECT COUNT(*) FROM tdiscovery_host UNION ALL SELECT COUNT(*) FROM tagent")
            .await
            .unwrap(),
        ["0", "2"]
    );

    // Two addresses that an earlier scan found to be one device remain one host without SNMP.
    run(&format!("add lab --network {first}-2 --ports {port}")).await;
    scan(&world).await;
    let join = format!(
        "UPDATE tdiscovery_host SET device=JSON_ARRAY_APPEND(device, '$.addresses', '{second}') ORDER BY id_host LIMIT 1"
    );
    world.db.execute(&join).await.unwrap();
    scan(&world).await;
    assert_eq!(
        (states(&results().await).len(), &results().await[0]["addresses"]),
        (1, &json!([first, second]))
    );

    // SNMPv3 works in the scan and in the templates' checks, and a wrong protocol is reported.
    let snmpd =
        Snmpd::start("createUser mon SHA-256 auth-secret AES auth-secret\nrouser mon priv\nsysName secure");
    let credential = json!({ "name": "v3", "user": "mon", "secret": "auth-secret", "targets": "127.0.0.1" });
    ok(&world, "POST", "credentials", credential).await;
    run(&format!(
        "set lab --network 127.0.0.1 --ports none --snmp-port {} --snmp-credentials v3:md5",
        snmpd.port
    ))
    .await;
    scan(&world).await;
    assert_contains(&run("show lab").await, &["SNMP failed with v3:md5"]);
    run("set lab --snmp-credentials v3:sha256:aes128").await;
    scan(&world).await;
    let host = &results().await[0];
    assert_eq!(json!([host["name"], host["snmp_version"]]), json!(["secure", "3"]));
    assert_eq!(host["templates"][0]["checks"][0]["name"], "SNMP uptime", "{host}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_group_is_shown_as_ungrouped() {
    let world = start().await;
    add_task(&world).await;
    let mut admin = Client::sign_in(&world, "admin", &world.password().await).await;
    for path in ["/discovery", "/discovery/tasks/office", "/discovery/tasks/office/edit"] {
        let page = admin.web.get(path).await.text;
        let content = page.split_once("<h1").unwrap().1;
        assert!(content.contains("Ungrouped") && !content.contains("Unknown"), "{path}: {content}");
    }
    let saved = admin.submit("/discovery/tasks/office/edit", "name=office&network=192.0.2.0/24&group=").await;
    assert_eq!(saved.status, 303);
    assert_eq!(ok(&world, "GET", "discovery/tasks/office", Value::Null).await["group"], "Unknown");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_and_shipped_templates_are_translated_except_for_their_names() {
    let world = start().await;
    add_task(&world).await;
    ok(&world, "POST", "templates/Ping/copy", json!({ "name": "Mine" })).await;
    let mut admin = Client::sign_in(&world, "admin", &world.password().await).await;
    for (path, expected) in [
        ("/discovery/tasks/office", ["1 host nuevo", "(1 chequeo, 1 excluido)", "ya no responde"]),
        ("/templates/Ping", ["<h1>Ping</h1>", "Accesibilidad y latencia", "La latencia entre continentes"]),
        ("/templates/Mine", ["Personalizada", "<p class=\"lead\">Reachability", "<td>A round trip between"]),
    ] {
        assert_contains(&admin.web.send("GET", path, "", &[("accept-language", "es")]).await.text, &expected);
    }
}
