//! Every refusal is reported and audited.

use super::{assert_contains, open_shell, start_with_telnet, wait_for_audit};
use crate::support::remote::{AGENT, GROUP, ORIGIN};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tickets_need_the_permission_the_group_a_target_and_remote_access() {
    let (site, _telnetd) = start_with_telnet().await;
    let mut operator = site.add_user("olga", "operator", GROUP).await;
    assert_eq!(operator.request_ticket("telnet").await.status, 403);
    wait_for_audit(&site, "olga|remote open|1|", "open-remote-sessions").await;
    assert_eq!(site.connect(&operator.web.cookie, ORIGIN).await.err(), Some(403));
    wait_for_audit(&site, "olga|remote open|1|", "remote sessions need the permission").await;

    let mut outsider = site.add_user("otto", "administrator", "Web").await;
    assert_eq!(outsider.request_ticket("telnet").await.status, 404);
    wait_for_audit(&site, "otto|remote open|1|", "Telnet to device").await;
    site.api("POST", "/users/otto/grant", json!({ "role": "viewer" })).await;
    assert_eq!(outsider.request_ticket("telnet").await.status, 403);
    let refusals = "SELECT COUNT(*) FROM taudit WHERE id_user='otto' AND operation='remote open' AND refused";
    assert_eq!(site.world.db.rows(refusals).await.unwrap(), ["2"]);

    let mut admin = site.admin().await;
    assert_eq!(admin.request_ticket("rdp").await.status, 400);
    assert_eq!(admin.request_ticket("ssh").await.status, 404);
    wait_for_audit(&site, "admin|remote open|1|", "SSH target").await;
    site.api("PATCH", "/settings", json!({ "remote_access": false })).await;
    assert_eq!(admin.request_ticket("telnet").await.status, 409);
    wait_for_audit(&site, "admin|remote open|1|", "remote access is off").await;
    assert_eq!(site.world.db.rows("SELECT COUNT(*) FROM tremote_ticket").await.unwrap(), ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ticket_works_once_briefly_and_only_for_its_owner() {
    let (site, _telnetd) = start_with_telnet().await;
    let (mut admin, other) = (site.admin().await, site.add_user("kim", "administrator", GROUP).await);
    let (ticket, late) = (admin.ticket("telnet").await, admin.ticket("telnet").await);
    assert_contains(&site.present(&other, &ticket).await.expect("failed").await, "another user");
    wait_for_audit(&site, "kim|remote open|1|", "another user").await;
    site.present(&admin, &ticket).await.expect("connected").await;
    *site.world.clock_shift_ms.lock().unwrap() = 40_000;
    // The console has the new time once a new ticket expires later.
    crate::support::console_process::wait_until("the clock has advanced", async || {
        admin.ticket("telnet").await;
        site.world.db.rows("SELECT MAX(expires)-MIN(expires)>=40 FROM tremote_ticket").await.unwrap() == ["1"]
    })
    .await;
    for (ticket, why) in [(ticket.as_str(), "already been used"), (&late, "expired"), ("nonsense", "unknown")]
    {
        assert_contains(&site.present(&admin, ticket).await.expect("failed").await, why);
        wait_for_audit(&site, "admin|remote open|1|", why).await;
    }
    let mut client = site.connect(&admin.web.cookie, ORIGIN).await.unwrap();
    client.send_data("ls\r").await;
    assert_contains(&client.expect("failed").await, "no ticket");
    assert_eq!(site.world.db.rows("SELECT COUNT(*) FROM tremote_session").await.unwrap(), ["1"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn foreign_origins_and_anonymous_clients_are_refused() {
    let (site, _telnetd) = start_with_telnet().await;
    let mut admin = site.admin().await;
    assert_eq!(site.connect(&admin.web.cookie, "https://other.example").await.err(), Some(403));
    wait_for_audit(&site, "admin|remote open|1|", "other.example").await;
    let body = json!({ "agent": AGENT, "protocol": "telnet" }).to_string();
    let headers = [("origin", "https://other.example"), ("x-csrf-token", admin.csrf.as_str())];
    assert_eq!(admin.web.send("POST", "/api/v1/remote/tickets", &body, &headers).await.status, 403);
    wait_for_audit(&site, "admin|remote open|1|", "cross-site").await;

    // A signed-in administrator is no console.
    let headers = [("connection", "upgrade"), ("upgrade", "elpis-relay/1"), ("x-elpis-proof", "00")];
    assert_eq!(admin.web.send("GET", "/remote/relay", "", &headers).await.status, 403);
    wait_for_audit(&site, "|remote open|1|", "relay").await;
    for _ in 0..20 {
        assert_eq!(site.connect("a=b", ORIGIN).await.err(), Some(401));
    }
    let anonymous = "SELECT COUNT(*) FROM taudit WHERE id_user='' AND operation='remote open'";
    let count: u32 = site.world.db.rows(anonymous).await.unwrap()[0].parse().unwrap();
    assert!((10..20).contains(&count), "{count}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_apply_per_user_and_to_the_cluster() {
    let (site, _telnetd) = start_with_telnet().await;
    let (mut admin, mut kim) = (site.admin().await, site.add_user("kim", "administrator", GROUP).await);
    let mut lee = site.add_user("lee", "administrator", GROUP).await;
    site.api("PATCH", "/settings", json!({ "remote_max_sessions": 2, "remote_max_user_sessions": 1 })).await;
    let (mut first, _) = open_shell(&site, &mut admin).await;
    assert_eq!(site.open(&mut admin, "telnet").await.expect("failed").await["kind"], "busy");
    wait_for_audit(&site, "admin|remote open|1|", "per user (1)").await;
    let _second = open_shell(&site, &mut kim).await;
    assert_contains(&site.open(&mut lee, "telnet").await.expect("failed").await, "the cluster has reached");
    wait_for_audit(&site, "lee|remote open|1|", "limit").await;
    first.send_data("exit\r").await;
    first.expect("closed").await;
    wait_for_audit(&site, "admin|remote disconnect|0|", "").await;
    open_shell(&site, &mut lee).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_consoles_own_port_and_loopback_are_refused() {
    let (site, _telnetd) = start_with_telnet().await;
    let mut admin = site.admin().await;
    site.set_target("ssh", site.world.listen.port(), json!({})).await;
    let failed = site.open(&mut admin, "ssh").await.expect("failed").await;
    assert_eq!(json!([failed["kind"], failed["attempts"][0]["node"]]), json!(["forbidden", "n1"]));
    wait_for_audit(&site, "admin|remote connect|1|", "the cluster's own services").await;
    site.api("PATCH", "/settings", json!({ "remote_allow_local": false })).await;
    assert_contains(&site.open(&mut admin, "telnet").await.expect("failed").await, "--remote-allow-local");
    wait_for_audit(&site, "admin|remote connect|1|", "loopback").await;
}
