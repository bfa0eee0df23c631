//! Tests of browsing a device and of SNMPv3 checks, against Net-SNMP's agent.

use crate::alerts::sign_in_viewer;
use crate::downtimes::{call, input_value, ok};
use crate::snmpd::Snmpd;
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::WebClient;
use serde_json::{Value, json};

const CONFIG: &str = "sysName lab\ncreateUser kim SHA-256 hush-auth AES hush-priv\nrouser kim priv";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_offers_checks_and_adds_them_with_named_credentials() {
    let (world, agent) = (World::start().await, Snmpd::start(CONFIG));
    for (name, secret) in [("auth", "hush-auth"), ("priv", "hush-priv")] {
        let body = json!({ "name": name, "user": "kim", "secret": secret, "targets": "127.0.0.1" });
        ok(&world, "POST", "credentials", body).await;
    }
    let mut device = json!({
        "target": format!("127.0.0.1:{}", agent.port),
        "snmp_user": "${credential:auth:user}",
        "auth_protocol": "SHA-256",
        "auth_password": "${credential:auth}",
        "priv_protocol": "AES",
        "priv_password": "${credential:priv}",
    });
    let browsed = ok(&world, "POST", "snmp/browse", device.clone()).await;
    assert_eq!((&browsed["name"], &browsed["warnings"]), (&json!("lab"), &json!([])));
    let traffic =
        browsed["checks"].as_array().unwrap().iter().find(|check| check["name"] == "lo traffic in").unwrap();
    assert_eq!(
        [&traffic["oid"], &traffic["row"], &traffic["unit"]],
        ["1.3.6.1.2.1.31.1.1.1.6", "lo", "bit/s"]
    );

    let add = |names: Value| json!({ "device": device, "names": names, "agent": "lab", "interval_s": "2m" });
    let (status, response) = call(&world, "POST", "snmp/checks", add(json!(["Uptime", "none"]))).await;
    assert!(status == 400 && response.to_string().contains("offers no check"), "{response}");
    let added = ok(&world, "POST", "snmp/checks", add(json!(["lo traffic *", "Uptime"]))).await;
    assert_eq!(added["created"], json!(["Uptime", "lo traffic in", "lo traffic out"]));
    assert_eq!(ok(&world, "POST", "snmp/checks", add(json!(["Uptime"]))).await["unchanged"], 1);
    let checks = ok(&world, "GET", "checks", Value::Null).await;
    let check = checks.as_array().unwrap().iter().find(|check| check["name"] == "lo traffic in").unwrap();
    let settings = &ok(&world, "GET", &format!("modules/{}", check["id"]), Value::Null).await["settings"];
    assert_eq!(
        ["snmp_version", "oid", "row", "multiply_by", "priv_password"].map(|name| &settings[name]),
        ["3", "1.3.6.1.2.1.31.1.1.1.6", "lo", "8", "${credential:priv}"]
    );
    assert_eq!(check["interval"], 120);
    // A node of an earlier version finds no OID that it could request.
    let numeric = "SELECT COUNT(*) FROM tagent_module WHERE snmp_oid LIKE '1.%'";
    assert_eq!(world.db.rows(numeric).await.unwrap(), ["0"]);

    device["target"] = format!("127.0.0.2:{}", agent.port).into();
    let (status, response) = call(&world, "POST", "snmp/browse", device).await;
    assert!(status == 400 && response.to_string().contains("may not be sent"), "{response}");
    let audit = ok(&world, "GET", "audit", Value::Null).await.to_string();
    assert!(audit.contains("browsed the SNMP device 127.0.0.1") && !audit.contains("hush"), "{audit}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_adds_the_selected_checks_and_never_shows_a_password() {
    let (world, agent) = (World::start().await, Snmpd::start(CONFIG));
    let mut web = WebClient::signed_in(&world).await;
    let csrf = input_value(&web.get("/snmp/browse").await.text, "csrf");
    let form = |password: &str| {
        format!(
            "csrf={csrf}&agent=lab&target=127.0.0.1:{}&snmp_version=3&snmp_user=kim&auth_protocol=sha256&\
             auth_password={password}&priv_protocol=aes128&priv_password=hush-priv&community=hush-unused",
            agent.port
        )
    };
    for (password, reason) in [("hush", "at least 8"), ("hush-wrong", "rejected the SNMPv3 authentication")] {
        let page = web.post("/snmp/browse", &form(password)).await;
        assert!(
            page.status == 400 && page.text.contains(reason) && !page.text.contains("hush"),
            "{}",
            page.text
        );
    }
    let page = web.post("/snmp/browse", &form("hush-auth")).await.text;
    assert!(page.contains("Select lo") && !page.contains("hush"), "{page}");
    let key = input_value(&page, "device");
    for (fields, status) in [("device=other&c0=on".to_owned(), 409), (format!("device={key}"), 400)] {
        assert_eq!(
            web.post("/snmp/checks", &format!("csrf={csrf}&{fields}")).await.status,
            status,
            "{fields}"
        );
    }
    let added = web.post("/snmp/checks", &format!("csrf={csrf}&device={key}&agent=lab&c0=on")).await;
    assert!(added.header("location").starts_with("/agents/lab"), "{}", added.text);
    let checks = ok(&world, "GET", "checks", Value::Null).await;
    assert_eq!((checks.as_array().unwrap().len(), &checks[0]["name"]), (1, &json!("Uptime")));
    for (path, expected) in [
        (format!("/modules/{}/settings", checks[0]["id"]), "auth_protocol"),
        ("/api/v1/config".to_owned(), "AUTH_PASSWORD"),
        ("/api/v1/audit".to_owned(), "Uptime"),
    ] {
        let text = web.get(&path).await.text;
        assert!(text.contains(expected) && !text.contains("hush"), "{path}: {text}");
    }
    assert_eq!(sign_in_viewer(&world).await.get("/snmp/browse").await.status, 403);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn checks_can_be_selected_on_a_phone() {
    let driver = Driver::start("snmp-phone").await;
    let (world, agent) = (World::start().await, Snmpd::start("rocommunity public 127.0.0.1"));
    driver.set_viewport(390, 800).await;
    driver.goto(&format!("https://{}/snmp/browse", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("SNMP version").await;
    driver.fill("input[name=target]", &format!("127.0.0.1:{}", agent.port)).await;
    driver.click("form[action='/snmp/browse'] button.main").await;
    driver.wait_text("Add selected checks").await;
    driver.screenshot("offers").await;
    let faults = "document.querySelector('td.name').prepend('/mnt/volume'.repeat(10));
        return [
          [...document.querySelectorAll('td.mark input')].filter((box) => !box.checkVisibility()).length,
          [...document.querySelectorAll('.scroll')].filter((box) => box.scrollWidth > box.clientWidth).length,
        ]";
    assert_eq!(driver.run(faults).await, json!([0, 0]), "hidden checkboxes and clipped tables");
    driver.run("document.querySelector('input[name=c0]').scrollIntoView({ block: 'center' })").await;
    driver.click("input[name=c0]").await;
    assert_eq!(driver.run("return document.querySelector('input[name=c0]').checked").await, false);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_v3_check_can_be_tested_and_configured_by_file() {
    let (world, agent) = (World::start().await, Snmpd::start(CONFIG));
    let check = format!(
        "snmp-bool 127.0.0.1:{} 1.3.6.1.2.1.2.2.1.8 row lo user kim auth sha256 auth_password hush-auth \
         priv aes priv_password hush-priv",
        agent.port
    );
    assert_eq!(ok(&world, "POST", "checks/test", json!({ "check": check })).await["summary"], "up");
    let file = json!({ "version": 1, "agents": [{ "name": "lab", "checks": [check] }] });
    ok(&world, "POST", "config", file).await;
    // Adding it again finds an identical check.
    assert_eq!(ok(&world, "POST", "checks", json!({ "check": check, "agent": "lab" })).await["new"], false);
}
