//! Remote sessions through the console's WebSocket, with the real gateway and real servers on loopback.

mod connection_test;
mod recording;
mod refusals;
mod relay;
mod revocation;
mod vnc_failures;

use crate::support::console_process::wait_until;
use crate::support::node::socket_request;
use crate::support::remote::{AGENT, RemoteSite, RemoteUser, SessionClient};
use elpis_test_devices::{Sshd, Telnetd, TigerVnc, VNC_PASSWORD};
use serde_json::{Value, json};

/// Waits for an audit record whose `user|operation|refused|summary` starts with `start` and contains `text`.
async fn wait_for_audit(site: &RemoteSite, start: &str, text: &str) {
    let query = "SELECT CONCAT_WS('|', id_user, operation, refused, summary) FROM taudit";
    wait_until(&format!("the audit log has {start}…{text}"), async || {
        site.world
            .db
            .rows(query)
            .await
            .unwrap()
            .iter()
            .any(|row| row.starts_with(start) && row.contains(text))
    })
    .await;
}

async fn metrics(site: &RemoteSite) -> String {
    socket_request(&site.world.api_socket(), "GET", "/metrics", "").await.1
}

async fn start_with_telnet() -> (RemoteSite, Telnetd) {
    let (site, telnetd) = (RemoteSite::start().await, Telnetd::start());
    site.set_target("telnet", telnetd.port(), json!({})).await;
    (site, telnetd)
}

/// Opens a Telnet session and waits for the shell. Returns the session's ID too.
async fn open_shell(site: &RemoteSite, user: &mut RemoteUser) -> (SessionClient, u64) {
    let mut client = site.open(user, "telnet").await;
    let id = client.expect("connected").await["session"].as_u64().unwrap();
    client.wait_for_output(Telnetd::PROMPT).await;
    (client, id)
}

async fn assert_shell_responds(client: &mut SessionClient) {
    client.output.clear();
    client.send_data("echo sum-$((40+2))\r").await;
    client.wait_for_output("sum-42").await;
}

/// Configures a target that logs in with a stored credential.
async fn set_target_with_secret(site: &RemoteSite, protocol: &str, port: u16, secret: &str) {
    let credential =
        json!({ "name": protocol, "user": Sshd::USER, "secret": secret, "targets": "127.0.0.1" });
    site.api("POST", "/credentials", credential).await;
    site.set_target(protocol, port, json!({ "credential": protocol })).await;
}

fn assert_contains(value: &Value, text: &str) {
    assert!(value.to_string().contains(text), "{text:?} is not in {value}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ssh_session_with_a_typed_password_is_audited() {
    let (site, sshd) = (RemoteSite::start().await, Sshd::start());
    site.set_target("ssh", sshd.port(), json!({ "user": Sshd::USER })).await;
    let mut client = site.open(&mut site.admin().await, "ssh").await;
    assert_eq!(client.expect("host_key_pinned").await["fingerprint"], sshd.host_key_fingerprint());
    assert_eq!(client.expect("prompt").await["questions"][0]["is_secret"], true);
    client.send(json!({ "type": "resize", "columns": 101, "rows": 31 })).await;
    client.send(json!({ "type": "answer", "responses": [Sshd::PASSWORD] })).await;
    let connected = client.expect("connected").await;
    let flags = [&connected["node"], &connected["is_encrypted"], &connected["is_recorded"]];
    assert_eq!(json!(flags), json!(["n1", true, false]));
    client.wait_for_output(Sshd::PROMPT).await;
    client.send_data("stty size\r").await;
    client.wait_for_output("31 101").await;
    client.expect("heartbeat").await;
    assert!(metrics(&site).await.contains("elpis_console_remote_sessions 1\n"));
    client.send_data("exit\r").await;
    client.expect("closed").await;

    wait_for_audit(&site, "admin|remote open|0|", "SSH").await;
    wait_for_audit(&site, "admin|remote host-key pin|0|", &sshd.host_key_fingerprint()).await;
    wait_for_audit(&site, "admin|remote connect|0|", &format!("127.0.0.1:{} from the node n1", sshd.port()))
        .await;
    let traffic = format!("15 bytes sent, {} bytes received", client.output.len());
    wait_for_audit(&site, "admin|remote disconnect|0|", &traffic).await;
    wait_until("no session is open", async || {
        metrics(&site).await.contains("elpis_console_remote_sessions 0\n")
    })
    .await;
    let audit =
        site.world.db.rows("SELECT CONCAT_WS('|', summary, detail) FROM taudit").await.unwrap().concat();
    assert!(!audit.contains(Sshd::PASSWORD));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_key_fixes_the_user_and_a_changed_host_key_stops_the_login() {
    let (site, mut sshd) = (RemoteSite::start().await, Sshd::start());
    set_target_with_secret(&site, "ssh", sshd.port(), &sshd.private_key()).await;
    let mut admin = site.admin().await;
    let ticket = admin.ticket("ssh").await;
    let mut client = site.connect(&admin.web.cookie, crate::support::remote::ORIGIN).await.unwrap();
    client.send(json!({ "type": "open", "ticket": ticket, "user": "somebody-else" })).await;
    client.wait_for_output(Sshd::PROMPT).await;
    assert!(!sshd.log().contains("somebody-else"));
    drop(client);

    let pinned = sshd.host_key_fingerprint();
    sshd.restart_with_new_host_key();
    let logins = sshd.log().matches("Accepted").count();
    let failed = site.open(&mut admin, "ssh").await.expect("failed").await;
    let keys =
        [&failed["kind"], &failed["pinned_key"]["fingerprint"], &failed["presented_key"]["fingerprint"]];
    assert_eq!(json!(keys), json!(["host_key_changed", pinned, sshd.host_key_fingerprint()]));
    assert_eq!(sshd.log().matches("Accepted").count(), logins);
    wait_for_audit(&site, "admin|remote connect|1|", &sshd.host_key_fingerprint()).await;

    site.api("DELETE", &format!("/agents/{AGENT}/remote-targets/ssh/host-key"), Value::Null).await;
    site.open(&mut admin, "ssh").await.wait_for_output(Sshd::PROMPT).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_session_is_warned_and_ended_despite_output() {
    let (site, _telnetd) = start_with_telnet().await;
    let (mut client, _) = open_shell(&site, &mut site.admin().await).await;
    client.send_data("while sleep 0.2; do echo tick-$((1+1)); done\r").await;
    client.wait_for_output("tick-2").await;
    *site.world.clock_shift_ms.lock().unwrap() = 845_000;
    assert_contains(&client.expect("notice").await, "Without input");
    client.send_data(" ").await;
    client.expect("heartbeat").await;
    client.expect("heartbeat").await;
    // The input has restarted the timeout, so there is another warning instead of the end.
    *site.world.clock_shift_ms.lock().unwrap() = 1_690_000;
    client.expect("notice").await;
    *site.world.clock_shift_ms.lock().unwrap() = 1_800_000;
    assert_contains(&client.expect("closed").await, "no input for 15 min");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vnc_update_requests_do_not_prevent_the_idle_timeout() {
    let (site, server) = (RemoteSite::start().await, TigerVnc::start());
    set_target_with_secret(&site, "vnc", server.port(), VNC_PASSWORD).await;
    let mut client = site.open(&mut site.admin().await, "vnc").await;
    client.wait_for_output("RFB 003.008\n").await;
    client.send_data(b"RFB 003.008\n\x01\x01").await;
    client.wait_for_output(elpis_test_devices::Desktop::NAME).await;
    *site.world.clock_shift_ms.lock().unwrap() = 845_000;
    client.expect("notice").await;
    let received = client.output.len();
    client.send_data([3, 0, 0, 0, 0, 0, 0, 8, 0, 8]).await;
    client.receive_until("an update", |_, output| output.len() > received).await;
    *site.world.clock_shift_ms.lock().unwrap() = 905_000;
    assert_contains(&client.expect("closed").await, "no input");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn output_waits_for_acknowledgements_and_a_silent_browser_is_dropped() {
    const WINDOW: usize = 512 * 1024;
    let (site, _telnetd) = start_with_telnet().await;
    let mut admin = site.admin().await;
    let (mut stalled, _) = open_shell(&site, &mut admin).await;
    stalled.acknowledges = false;
    stalled.output.clear();
    stalled.send_data("yes 0123456789012345678901234567890123456789\r").await;
    stalled.receive_until("a full window", |_, output| output.len() >= WINDOW).await;
    assert_shell_responds(&mut open_shell(&site, &mut admin).await.0).await;
    stalled.expect("heartbeat").await;
    stalled.expect("heartbeat").await;
    assert!(
        stalled.output.len() <= WINDOW + elpis_remote_protocol::MAX_DATA_BYTES,
        "{}",
        stalled.output.len()
    );
    stalled.send(json!({ "type": "ack", "bytes": stalled.output.len() })).await;
    stalled.receive_until("a second window", |_, output| output.len() >= 2 * WINDOW).await;
    wait_for_audit(&site, "admin|remote disconnect|0|", "the browser stopped responding").await;
}
