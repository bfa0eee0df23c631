//! Recordings of terminal sessions.

use super::{assert_contains, assert_shell_responds, open_shell, start_with_telnet, wait_for_audit};
use crate::support::remote::{AGENT, GROUP, RemoteSite};
use serde_json::{Value, json};

async fn record_group(site: &RemoteSite) {
    site.api("PUT", &format!("/groups/{GROUP}/remote-recording"), json!({ "enabled": true })).await;
}

/// Returns a session's recording, once the session has ended.
async fn stored_recording(site: &RemoteSite, id: u64) -> String {
    wait_for_audit(site, "admin|remote disconnect|0|", "").await;
    String::from_utf8(site.world.db.store().await.unwrap().remote_recording(id, 0).await.unwrap()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recording_has_all_output_and_resizes() {
    let (site, _telnetd) = start_with_telnet().await;
    record_group(&site).await;
    let mut client = site.open(&mut site.admin().await, "telnet").await;
    let connected = client.expect("connected").await;
    assert_eq!(connected["is_recorded"], true);
    client.wait_for_output(elpis_test_devices::Telnetd::PROMPT).await;
    client.send(json!({ "type": "resize", "columns": 90, "rows": 30 })).await;
    // The euro sign arrives in two parts, and the numbers need several batches.
    client.send_data("printf '\\342\\202'; sleep 0.3; printf '\\254'; seq 100000; exit\r").await;
    client.expect("closed").await;

    let recording = stored_recording(&site, connected["session"].as_u64().unwrap()).await;
    let lines: Vec<Value> = recording.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(json!([lines[0]["version"], lines[0]["width"], lines[0]["height"]]), json!([2, 80, 24]));
    let events = |code: &str| -> String {
        lines.iter().filter(|line| line[1] == code).map(|line| line[2].as_str().unwrap()).collect()
    };
    assert_eq!(events("r"), "90x30");
    assert!(events("o").contains("€1\r\n2\r\n") && events("o").contains("\n90000\r"));
    assert!(events("o").as_bytes() == client.output, "the recording differs from the output");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn size_limit_ends_the_session_after_a_warning() {
    let (site, _telnetd) = start_with_telnet().await;
    record_group(&site).await;
    site.api("PATCH", "/settings", json!({ "remote_recording_limit": "64 KiB" })).await;
    let mut admin = site.admin().await;
    let (mut client, id) = open_shell(&site, &mut admin).await;
    client.send_data("printf '%054000d\\n' 0\r").await;
    assert_contains(&client.expect("warning").await, "80% of its size limit of 64 KiB");
    assert_shell_responds(&mut client).await;
    client.output.clear();
    client.send_data("seq 50000\r").await;
    assert_contains(&client.expect("closed").await, "reached its size limit");
    wait_for_audit(&site, "admin|remote disconnect|0|", "reached its size limit").await;

    let recording = stored_recording(&site, id).await;
    assert!(recording.len() <= 64 * 1024 && recording.contains("The session ended here"), "{recording}");
    let events = recording.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let recorded: String = events.filter_map(|event| event[2].as_str().map(str::to_owned)).collect();
    assert!(recorded.contains(std::str::from_utf8(&client.output).unwrap()), "output was not recorded");
    assert_shell_responds(&mut open_shell(&site, &mut admin).await.0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failure_to_save_ends_the_session_and_prevents_new_ones() {
    let (site, _telnetd) = start_with_telnet().await;
    record_group(&site).await;
    let mut admin = site.admin().await;
    let (mut client, _) = open_shell(&site, &mut admin).await;
    site.world.db.execute("DROP TABLE tremote_recording").await.unwrap();
    assert_shell_responds(&mut client).await;
    assert_contains(&client.expect("closed").await, "could not be saved");
    wait_for_audit(&site, "admin|remote disconnect|0|", "the recording is incomplete").await;

    let mut client = site.open(&mut admin, "telnet").await;
    assert_contains(&client.expect("closed").await, "could not be saved");
    assert!(client.output.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downloads_and_connection_tests_are_refused_without_an_audit_record() {
    let (site, _telnetd) = start_with_telnet().await;
    record_group(&site).await;
    let mut admin = site.admin().await;
    let (client, id) = open_shell(&site, &mut admin).await;
    drop(client);
    let (recording, path) =
        (stored_recording(&site, id).await, format!("/api/v1/remote/sessions/{id}/recording"));

    let trigger = "CREATE TRIGGER reject BEFORE INSERT ON taudit FOR EACH ROW SIGNAL SQLSTATE '45000'";
    site.world.db.execute(trigger).await.unwrap();
    let test = json!({ "agent": AGENT, "protocol": "telnet" });
    for response in [admin.web.get(&path).await, admin.post("/remote/test", test).await] {
        assert!(response.status >= 500 && response.text.contains("audit log"), "{}", response.text);
    }
    site.world.db.execute("DROP TRIGGER reject").await.unwrap();
    assert_eq!(admin.web.get(&path).await.text, recording);
}
