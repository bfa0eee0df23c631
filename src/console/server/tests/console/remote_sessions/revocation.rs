//! Open sessions end when their authorization does.

use super::{assert_contains, assert_shell_responds, open_shell, start_with_telnet, wait_for_audit};
use crate::support::remote::{AGENT, GROUP};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_withdrawal_ends_only_the_affected_session() {
    let (site, _telnetd) = start_with_telnet().await;
    let mut admin = site.admin().await;
    let grant = json!({ "role": "administrator", "group": GROUP });
    for (name, method, path, body, reason) in [
        ("ann", "POST", "/users/ann/revoke", grant, "no longer has the permission"),
        ("bob", "DELETE", "/users/bob/sessions", Value::Null, "no longer signed in"),
        ("cat", "DELETE", "/users/cat", Value::Null, "disabled or deleted"),
        ("dan", "POST", "/remote/sessions/ID/end", Value::Null, "session was ended by"),
        (
            "eve",
            "PATCH",
            &format!("/agents/{AGENT}"),
            json!({ "group": "Web" }),
            "no longer has the permission",
        ),
    ] {
        let mut user = site.add_user(name, "administrator", GROUP).await;
        let (mut unaffected, _) = open_shell(&site, &mut admin).await;
        let (mut client, id) = open_shell(&site, &mut user).await;
        site.api(method, &path.replace("ID", &id.to_string()), body).await;
        assert_contains(&client.expect("closed").await, reason);
        wait_for_audit(&site, &format!("{name}|remote disconnect|0|"), reason).await;
        assert_shell_responds(&mut unaffected).await;
    }
    let (mut client, _) = open_shell(&site, &mut admin).await;
    site.api("PATCH", "/settings", json!({ "remote_access": false })).await;
    assert_contains(&client.expect("closed").await, "turned off");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_does_not_wait_for_a_stalled_browser() {
    let (site, _telnetd) = start_with_telnet().await;
    let (mut client, _) = open_shell(&site, &mut site.add_user("kim", "administrator", GROUP).await).await;
    // Blind acknowledgements keep the window open while the client reads nothing.
    client.send_data("yes 0123456789012345678901234567890123456789\r").await;
    for _ in 0..50 {
        client.send(json!({ "type": "ack", "bytes": 1 << 20 })).await;
        site.api("GET", "/remote/status", Value::Null).await;
    }
    site.api("POST", "/users/kim/revoke", json!({ "role": "administrator", "group": GROUP })).await;
    wait_for_audit(&site, "kim|remote disconnect|0|", "no longer has the permission").await;
    crate::support::console_process::wait_until("the gateway has no session", async || {
        site.world.db.rows("SELECT CONCAT(sessions, error) FROM tremote_gateway").await.unwrap() == ["0"]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_survive_a_failover_but_not_a_long_outage() {
    let (site, _telnetd) = start_with_telnet().await;
    let (mut client, _) = open_shell(&site, &mut site.admin().await).await;
    *site.world.lease.lock().unwrap() = false;
    site.world.simulate_database_failover();
    for _ in 0..3 {
        client.expect("heartbeat").await;
    }
    assert_shell_responds(&mut client).await;
    *site.world.clock_shift_ms.lock().unwrap() = 60_000;
    assert_contains(&client.expect("closed").await, "the database was unavailable");
    *site.world.lease.lock().unwrap() = true;
    wait_for_audit(&site, "admin|remote disconnect|0|", "the database was unavailable").await;
}
