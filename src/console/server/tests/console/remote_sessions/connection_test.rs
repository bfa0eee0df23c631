//! The connection test and the status of the gateway.

use super::{assert_contains, wait_for_audit};
use crate::support::console_process::wait_until;
use crate::support::remote::{AGENT, GROUP, RemoteSite};
use elpis_test_devices::Sshd;
use serde_json::{Value, json};

fn request(port: Option<u16>) -> Value {
    json!({ "agent": AGENT, "protocol": "ssh", "port": port })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shows_the_greeting_or_advice() {
    let (mut site, mut sshd) = (RemoteSite::start().await, Sshd::start());
    let result = site.api("POST", "/remote/test", request(Some(sshd.port()))).await;
    let summary = [&result["is_reachable"], &result["is_configured"], &result["suggested_method"]];
    assert_eq!(json!(summary), json!([true, false, "direct"]));
    assert_contains(&result["attempts"][0]["greeting"], "SSH-2.0-OpenSSH");
    wait_for_audit(&site, "", &format!("|remote test|0|tested SSH to 127.0.0.1:{}", sshd.port())).await;

    sshd.stop();
    let result = site.api("POST", "/remote/test", request(Some(sshd.port()))).await;
    assert_eq!(json!([result["is_reachable"], result["attempts"][0]["kind"]]), json!([false, "refused"]));
    assert_contains(&result["attempts"][0]["advice"], "SSH server is running");

    let status = "SELECT CONCAT(node, ':', error) FROM tremote_gateway";
    wait_until("the gateway is up", async || site.world.db.rows(status).await.unwrap() == ["n1:"]).await;
    site.gateway = None;
    wait_until("the gateway is down", async || {
        site.world.db.rows(status).await.unwrap().concat().contains("unavailable")
    })
    .await;
    let result = site.api("POST", "/remote/test", request(Some(sshd.port()))).await;
    assert_eq!(result["attempts"][0]["kind"], "gateway_unavailable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_managers_test_what_is_not_configured() {
    let (site, sshd) = (RemoteSite::start().await, Sshd::start());
    site.api("POST", "/roles", json!({ "name": "connector", "permissions": ["open-remote-sessions"] })).await;
    let mut kim = site.add_user("kim", "connector", GROUP).await;
    assert_eq!(kim.post("/remote/test", request(Some(sshd.port()))).await.status, 403);
    wait_for_audit(&site, "kim|remote test|1|", "manage-remote-access").await;
    site.set_target("ssh", sshd.port(), json!({})).await;
    let response = kim.post("/remote/test", request(None)).await;
    assert!(response.text.contains(r#""is_configured":true,"is_reachable":true"#), "{}", response.text);
    assert_eq!(kim.post("/remote/test", request(Some(site.world.listen.port()))).await.status, 403);

    let mut outsider = site.add_user("otto", "connector", "Web").await;
    assert_eq!(outsider.post("/remote/test", request(None)).await.status, 404);
    wait_for_audit(&site, "otto|remote test|1|", "not found").await;

    site.api("POST", "/agents", json!({ "name": "roaming" })).await;
    let response =
        site.admin().await.post("/remote/test", json!({ "agent": "roaming", "protocol": "vnc" })).await;
    assert!(response.status == 400 && response.text.contains("no usable address"), "{}", response.text);

    // From the nodes, the address of an agent in a site is that of another host.
    site.api("POST", "/sites", json!({ "name": "branch" })).await;
    site.api("PATCH", &format!("/agents/{AGENT}"), json!({ "site": "branch" })).await;
    let response = kim.post("/remote/test", request(None)).await;
    assert!(response.text.contains(r#""kind":"site_unavailable""#), "{}", response.text);
}
