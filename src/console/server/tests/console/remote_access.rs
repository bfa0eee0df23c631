//! Tests of the Connect tab, remote targets, the session list and recording. `remote_sessions` tests the sessions.

use crate::downtimes::{call, input_value, ok, screenshots};
use crate::roles::{Client, PASSWORD, add_user, expect};
use crate::support::driver::Driver;
use crate::support::fixtures::fill;
use crate::support::node::World;
use crate::support::remote::Gateway;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

const TAB: &str = "/agents/id:1/connect";
const FINGERPRINT: &str = "SHA256:uNiVztksCsDhcc0u9e8BujQXVUpKZIDTMczCvj3tD2s";
const RECORDING: &str = "{\"version\": 2, \"width\": 80, \"height\": 24}\n[0.1, \"o\", \"$ \"]\n";

/// Sessions to agent 1: a recorded one that has ended, an open one, a failed one, and one whose console is lost.
const SESSIONS: &str = "SET @now=UNIX_TIMESTAMP();
    INSERT INTO tremote_session (id, request_key, id_user, login_session, client_address, id_agent, agent_name, id_group,
    id_target, target_revision, protocol, destination, console_node, gateway_node, started, connected, last_seen, ended,
    end_reason, bytes_sent, bytes_received, is_recorded)
    SELECT v.id, v.id, v.user, '', '198.51.100.7', 1, a.name, a.id_group, 0, 0, v.protocol, v.destination, 'n1', v.node,
    @now-v.age, IF(v.node='', 0, @now-v.age), @now+v.seen, IF(v.reason='', 0, @now+v.seen), v.reason, 1820, 482133, v.id=1
    FROM tagent a, (SELECT 1 id, 'sam' user, 'ssh' protocol, '192.0.2.10:22' destination, 'n1' node, 9000 age, -8200 seen,
    'the shell exited with status 0' reason
    UNION SELECT 2, 'admin', 'vnc', 'ID:1234 via repeater.site.example:5901', 'n2', 600, 3600, ''
    UNION SELECT 3, 'admin', 'telnet', '192.0.2.10:23', '', 500, -490, '192.0.2.10:23 refused the connection'
    UNION SELECT 4, 'sam', 'ssh', '192.0.2.10:22', 'n3', 400, -300, '') v WHERE a.id_agent=1";

async fn set_target(world: &World, agent: u32, protocol: &str, settings: Value) -> Value {
    ok(world, "PUT", &format!("agents/id:{agent}/remote-targets/{protocol}"), settings).await
}

async fn turn_on(world: &World) {
    ok(world, "PATCH", "settings", json!({ "remote_access": true, "remote_allow_local": true })).await;
}

async fn store_recording(world: &World, session: u64, data: &str) {
    let store = world.db.store().await.unwrap();
    let writer = elpis_store::Writer { name: format!("test/recorder-{session}"), session: 1, incarnation: 1 };
    store.register(&writer).await.unwrap();
    store.append_remote_recording(&writer, session, 0, data.as_bytes()).await.unwrap();
}

/// Turns remote access on, and gives agent 1 three targets, a pinned key and the [`SESSIONS`]. Nothing connects to them.
pub(crate) async fn add_targets_and_sessions(world: &World) {
    turn_on(world).await;
    set_target(world, 1, "ssh", json!({ "host": "192.0.2.10", "user": "ops" })).await;
    set_target(world, 1, "telnet", json!({ "host": "192.0.2.10" })).await;
    set_target(world, 1, "vnc", json!({ "repeater_host": "repeater.site.example", "repeater_id": 1234 }))
        .await;
    let pin = format!(
        "UPDATE tremote_target SET key_algorithm='ssh-ed25519', key_fingerprint='{FINGERPRINT}', \
         key_pinned=UNIX_TIMESTAMP()-9000 WHERE protocol='ssh'"
    );
    world.db.execute(&pin).await.unwrap();
    world.db.execute(SESSIONS).await.unwrap();
    // The console's clock differs from the database's.
    let lost =
        format!("UPDATE tremote_session SET started={0}-100, last_seen={0} WHERE id=4", world.now() - 300);
    world.db.execute(&lost).await.unwrap();
    store_recording(world, 1, RECORDING).await;
}

async fn start() -> (World, Client) {
    let world = World::start().await;
    fill(&world, 2).await;
    let admin = Client::sign_in(&world, "admin", &world.password().await).await;
    (world, admin)
}

/// Adds a user who may view everything and has one further permission.
async fn sign_in_with(world: &World, name: &str, permission: &str) -> Client {
    ok(world, "POST", "roles", json!({ "name": name, "permissions": ["view", permission] })).await;
    add_user(world, name, name, None).await;
    Client::sign_in(world, name, PASSWORD).await
}

async fn page(client: &mut Client, path: &str) -> String {
    let response = client.web.get(path).await;
    assert_eq!(response.status, 200, "{path}: {}", response.text);
    response.text
}

#[track_caller]
fn assert_shows(page: &str, shown: &[&str], hidden: &[&str]) {
    shown.iter().for_each(|text| assert!(page.contains(text), "{text:?} is missing: {page}"));
    hidden.iter().for_each(|text| assert!(!page.contains(text), "{text:?} is shown: {page}"));
}

async fn audit_count(world: &World, operation: &str) -> String {
    let query = format!("SELECT COUNT(*) FROM taudit WHERE operation='{operation}' AND refused=0");
    world.db.rows(&query).await.unwrap().remove(0)
}

async fn session_ids(client: &mut Client, query: &str) -> Vec<u64> {
    let (status, sessions) = client.call("GET", &format!("remote/sessions?{query}"), Value::Null).await;
    assert_eq!(status, 200, "{sessions}");
    sessions.as_array().unwrap().iter().map(|session| session["id"].as_u64().unwrap()).collect()
}

/// Starts a server that greets like an SSH server, and returns its port.
async fn serve_greeting() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            client.write_all(b"SSH-2.0-<b>Lab</b>\r\n").await.ok();
        }
    });
    port
}

async fn report_address(world: &World, address: &str) {
    let change = format!(
        "INSERT INTO tagent_address_change (id_agent, utimestamp, old_address, new_address) \
         SELECT 1, UNIX_TIMESTAMP(), address, '{address}' FROM tagent WHERE id_agent=1;
         UPDATE tagent SET address='{address}' WHERE id_agent=1"
    );
    world.db.execute(&change).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reported_address_is_used_only_after_saving_confirms_it() {
    let (world, mut admin) = start().await;
    let (form, link) = ("/agents/id:1/remote-targets/ssh", "href=\"/remote/connect/1/ssh\"");
    report_address(&world, "").await;
    assert_shows(
        &page(&mut admin, TAB).await,
        &["Remote access is off", "has no address", "Repeater", "Broker"],
        &[link],
    );
    report_address(&world, "192.0.2.10").await;
    let text = page(&mut admin, &format!("{form}?host=192.0.2.66")).await;
    assert_eq!(input_value(&text, "host"), "192.0.2.10");
    assert_shows(&text, &["saving confirms it"], &[]);
    assert_eq!(ok(&world, "GET", "remote/targets", Value::Null).await, json!([]));

    let invalid = admin.submit(form, "host=192.0.2.10&port=70000&user=%3Cops%3E").await;
    assert_eq!(invalid.status, 400);
    assert_shows(&invalid.text, &["id=\"e-port\"", "value=\"&lt;ops&gt;\""], &[]);
    assert_eq!(admin.submit(form, "host=192.0.2.10&port=22&user=ops&credential=&node=").await.status, 303);
    assert_shows(&page(&mut admin, TAB).await, &["192.0.2.10:22"], &[link, "Test connection"]);
    assert_shows(
        &page(&mut admin, TAB).await,
        &[&format!("name=\"back\" value=\"{TAB}\"><input type=\"hidden\" name=\"was.remote_access\"")],
        &[],
    );
    let turned_on = admin
        .submit("/settings/general", &format!("back={TAB}&was.remote_access=no&remote_access=yes"))
        .await;
    assert!(turned_on.header("location").starts_with(TAB), "{}", turned_on.text);
    turn_on(&world).await;
    assert_shows(&page(&mut admin, TAB).await, &[link], &["Remote access is off", "address has changed"]);

    report_address(&world, "192.0.2.11").await;
    assert_shows(&page(&mut admin, TAB).await, &["192.0.2.10:22", "address has changed"], &[]);
    assert_eq!(input_value(&page(&mut admin, form).await, "host"), "192.0.2.10");
    assert_eq!(
        input_value(&page(&mut admin, &format!("{form}?address=reported")).await, "host"),
        "192.0.2.11"
    );

    assert_shows(&page(&mut admin, &format!("{form}/delete")).await, &["192.0.2.10:22 will end"], &[]);
    assert_eq!(admin.submit(&format!("{form}/delete"), "").await.status, 303);
    assert_eq!(admin.web.get(&format!("{form}/delete")).await.status, 404);
    assert_eq!(audit_count(&world, "remote target set").await, "1");
    assert_eq!(audit_count(&world, "remote target delete").await, "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_vnc_form_ignores_the_fields_of_other_methods() {
    let (_world, mut admin) = start().await;
    let form = "/agents/id:1/remote-targets/vnc";
    let fields = "host=desk&port=5900&repeater_host=hub&repeater_port=5901";
    let missing_id = admin.submit(form, &format!("connection=repeater_id&{fields}&repeater_id=")).await;
    assert!(
        missing_id.status == 400 && missing_id.text.contains("id=\"e-repeater_id\""),
        "{}",
        missing_id.text
    );
    for (connection, destination) in [
        ("repeater_id", ">ID:7 via hub:5901<"),
        ("repeater_host", ">desk:5900 via hub:5901<"),
        ("direct", ">desk:5900<"),
    ] {
        let saved = admin.submit(form, &format!("connection={connection}&{fields}&repeater_id=ID:7")).await;
        assert_eq!(saved.status, 303, "{}", saved.text);
        assert_shows(&page(&mut admin, TAB).await, &[destination], &[]);
        assert_shows(&page(&mut admin, form).await, &[&format!("value=\"{connection}\" checked")], &[]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_permission_shows_its_own_controls_and_sessions() {
    let (world, mut admin) = start().await;
    add_targets_and_sessions(&world).await;
    let mut operator = sign_in_with(&world, "sam", "open-remote-sessions").await;
    let mut manager = sign_in_with(&world, "robin", "manage-remote-access").await;
    let mut viewer = sign_in_with(&world, "kim", "acknowledge").await;
    let (connect, edit, denied) = ("/remote/connect/1/ssh", "Edit target", "may not open remote sessions");
    let shown = [connect, FINGERPRINT, "Telnet is not encrypted", "SSH session 1 by sam"];
    assert_shows(&page(&mut operator, TAB).await, &shown, &[edit, denied, "by admin", "/play"]);
    assert_shows(&page(&mut manager, TAB).await, &[edit, denied, "by admin", "/play"], &[connect]);
    assert_shows(&page(&mut viewer, TAB).await, &[denied], &[connect, edit, "192.0.2.10", FINGERPRINT]);
    assert_eq!(viewer.call("GET", "remote/targets", Value::Null).await, (200, json!([])));
    assert_shows(
        &page(&mut viewer, "/remote/sessions").await,
        &["no permission for remote"],
        &["192.0.2.10"],
    );
    assert_shows(&page(&mut viewer, "/search?q=vnc").await, &[], &["/remote/sessions"]);
    assert_shows(&page(&mut operator, "/search?q=vnc").await, &["/remote/sessions"], &[]);

    assert_eq!(session_ids(&mut manager, "").await, [4, 2, 3, 1]);
    assert_eq!(session_ids(&mut operator, "").await, [4, 1]);
    assert!(session_ids(&mut operator, "user=admin").await.is_empty());
    assert_shows(
        &page(&mut operator, "/remote/sessions").await,
        &["Your sessions"],
        &["/end", "/play", "ID:1234"],
    );
    expect(
        operator.call("GET", "remote/sessions/1/recording", Value::Null).await,
        403,
        "manage-remote-access",
    );
    expect(operator.call("POST", "remote/sessions/2/end", Value::Null).await, 403, "manage-remote-access");

    let reset = "/agents/id:1/remote-targets/ssh/reset-key";
    assert_eq!(operator.submit(reset, "").await.status, 403);
    assert_shows(&page(&mut admin, reset).await, &[FINGERPRINT, "trust whichever server"], &[]);
    assert_eq!(
        ok(&world, "GET", "remote/targets?agent=id:1", Value::Null).await[0]["host_key_fingerprint"],
        FINGERPRINT
    );
    assert_eq!(admin.submit(reset, "").await.status, 303);
    assert_shows(&page(&mut admin, TAB).await, &["not pinned yet"], &[FINGERPRINT]);
    assert_eq!(audit_count(&world, "remote host-key reset").await, "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_problem_connects_directly_only_if_its_agent_has_one_target() {
    let (world, mut admin) = start().await;
    let critical = "UPDATE tmodule_state SET status=1, known_status=1 WHERE id_agent_module IN (20, 21)";
    world.db.execute(critical).await.unwrap();
    let (tab, session) = (&format!("href=\"{TAB}\""), "href=\"/remote/connect/1/ssh\"");
    assert_shows(&page(&mut admin, "/").await, &["/modules/21"], &[tab, session]);
    turn_on(&world).await;
    assert_shows(&page(&mut admin, "/").await, &[tab], &[session]);
    set_target(&world, 1, "ssh", json!({ "host": "192.0.2.10" })).await;
    assert_shows(&page(&mut admin, "/").await, &[session], &[tab]);
    let mut viewer = sign_in_with(&world, "kim", "acknowledge").await;
    assert_shows(&page(&mut viewer, "/").await, &["/modules/21"], &[tab, session]);
    set_target(&world, 1, "vnc", json!({ "host": "192.0.2.10" })).await;
    assert_shows(&page(&mut admin, "/").await, &[tab], &[session]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_are_filtered_paged_and_ended() {
    let (world, mut admin) = start().await;
    add_targets_and_sessions(&world).await;
    for (query, ids) in [
        ("open=true", &[4, 2][..]),
        ("protocol=SSH&user=sam", &[4, 1]),
        ("agent=id:2", &[]),
        ("limit=2&offset=1", &[2, 3]),
        ("limit=0", &[]),
    ] {
        assert_eq!(session_ids(&mut admin, query).await, ids, "{query}");
    }
    expect(
        admin.call("GET", "remote/sessions?protocol=rdp", Value::Null).await,
        400,
        "use ssh, telnet or vnc",
    );
    let list = page(&mut admin, "/remote/sessions").await;
    assert_shows(
        &list,
        &["/2/end", "/1/play", "/1/recording", ">lost<", "refused the connection"],
        &["/4/end", "/2/play"],
    );
    assert_shows(&page(&mut admin, "/remote/sessions?state=recorded").await, &["/1/play"], &["/2/end"]);
    assert_shows(&page(&mut admin, "/remote/sessions?q=repeater").await, &["/2/end"], &["/1/play"]);
    assert_eq!(page(&mut admin, "/remote/sessions?format=csv").await.lines().count(), 5);

    assert_shows(&page(&mut admin, "/remote/sessions/2/end").await, &["End the VNC session of admin?"], &[]);
    assert_eq!(admin.submit("/remote/sessions/2/end", "").await.status, 303);
    assert_eq!(ok(&world, "GET", "remote/sessions?protocol=vnc", Value::Null).await[0]["state"], "ending");
    assert_eq!(audit_count(&world, "remote session end").await, "1");
    expect(call(&world, "POST", "remote/sessions/99/end", Value::Null).await, 404, "remote session 99");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_recording_is_downloaded_completely_and_audited() {
    let (world, mut admin) = start().await;
    add_targets_and_sessions(&world).await;
    // The store returns at most 4 MiB at a time.
    let long: String = (0..250_000).map(|line| format!("[{line}, \"o\", \"é{line}\"]\n")).collect();
    assert!(long.len() > 5 << 20);
    store_recording(&world, 4, &long).await;
    let response = admin.web.get("/api/v1/remote/sessions/4/recording").await;
    assert!(response.status == 200 && response.text == long, "{} bytes", response.text.len());
    assert!(response.header("content-disposition").contains("remote-session-4.cast"));
    expect(admin.call("GET", "remote/sessions/2/recording", Value::Null).await, 404, "has no recording");
    assert_eq!(audit_count(&world, "remote recording play").await, "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recording_is_inherited_and_shown_on_the_connect_tab() {
    let (world, mut admin) = start().await;
    ok(&world, "POST", "groups", json!({ "name": "Site" })).await;
    ok(&world, "PATCH", "groups/Databases", json!({ "parent": "Site" })).await;
    assert_shows(&page(&mut admin, TAB).await, &[], &["sessions are recorded"]);
    assert_eq!(admin.submit("/remote/recording", "group=Site&enabled=yes").await.status, 303);
    assert_shows(&page(&mut admin, "/remote/recording").await, &["on, by a parent group", "Turn off"], &[]);
    assert_shows(&page(&mut admin, TAB).await, &["sessions are recorded"], &[]);
    assert_eq!(ok(&world, "GET", "remote/status", Value::Null).await["recorded_groups"], json!(["Site"]));
    assert_eq!(
        ok(&world, "PUT", "groups/Site/remote-recording", json!({ "enabled": false })).await["changed"],
        1
    );
    assert_shows(&page(&mut admin, TAB).await, &[], &["sessions are recorded"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_creates_targets_with_their_agent_and_reports_every_mistake() {
    let (world, _) = start().await;
    let file = json!({
        "version": 1,
        "groups": [{ "name": "Lab" }],
        "agents": [{ "name": "desk", "group": "Lab" }],
        "credentials": [{ "name": "lab", "user": "ops", "secret": "hush", "targets": "192.0.2.0/24" }],
        "remote_targets": [{ "agent": "desk", "protocol": "SSH", "host": "192.0.2.5:2222", "credential": "lab" }],
        "remote_recording": [{ "group": "Lab", "enabled": "yes" }],
    });
    ok(&world, "POST", "config", file).await;
    let export = ok(&world, "GET", "config?section=remote_targets,remote_recording", Value::Null).await;
    let target =
        json!({ "agent": "desk", "protocol": "ssh", "host": "192.0.2.5", "port": 2222, "credential": "lab" });
    assert_eq!(export["remote_targets"], json!([target]));
    assert_eq!(export["remote_recording"], json!([{ "group": "Lab", "enabled": true }]));
    assert_eq!(ok(&world, "POST", "config", export.clone()).await["changed"], 0);
    ok(&world, "DELETE", "agents/desk/remote-targets/ssh", Value::Null).await;
    ok(&world, "PUT", "groups/Lab/remote-recording", json!({ "enabled": false })).await;
    assert_eq!(ok(&world, "POST", "config", export).await["changed"], 2);

    let invalid = json!({
        "version": 1,
        "remote_targets": [target, target, { "agent": "desk" }, { "agent": "desk", "protocol": "rdp" }],
        "remote_recording": [{ "group": "Lab" }],
    });
    let (status, error) = call(&world, "POST", "config", invalid).await;
    assert_eq!(status, 400);
    assert_shows(
        &error.to_string(),
        &["appears twice", "target 3: the keys", "target 4: unknown protocol", "recording 1"],
        &[],
    );
    let elsewhere =
        json!({ "version": 1, "remote_targets": [{ "agent": "desk", "protocol": "ssh", "host": "other" }] });
    expect(call(&world, "POST", "config", elsewhere).await, 400, "SSH target of desk: credential");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_gateway_is_shown_as_up_only_while_it_responds() {
    let (world, mut admin) = start().await;
    assert_eq!(ok(&world, "GET", "remote/status", Value::Null).await["gateways"], json!([]));
    turn_on(&world).await;
    admin.web.wait_for("/remote/sessions", ">down<").await;
    let _gateway = Gateway::start(world.dir.path());
    admin.web.wait_for("/remote/sessions", ">up<").await;
    let status = ok(&world, "GET", "remote/status", Value::Null).await;
    assert_eq!(
        (&status["gateways"][0]["state"], &status["gateways"][0]["sessions"]),
        (&json!("up"), &json!(0))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_test_in_the_browser_leads_to_a_target_and_explains_a_failure() {
    let driver = Driver::start("remote-access").await;
    let (world, mut admin) = start().await;
    let (_gateway, port) = (Gateway::start(world.dir.path()), serve_greeting().await);
    report_address(&world, "127.0.0.1").await;
    let off = admin.submit(TAB, &format!("protocol=ssh&port={port}")).await;
    assert!(off.status == 409 && off.text.contains("Not tested."), "{}", off.text);
    turn_on(&world).await;
    let invalid = admin.submit(TAB, "protocol=ssh&port=ssh").await;
    assert!(invalid.status == 400 && invalid.text.contains("id=\"e-port\""), "{}", invalid.text);

    let base = format!("https://{}", world.listen);
    driver.goto(&base).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_text("Times are in").await;
    driver.goto(&format!("{base}{TAB}")).await;
    driver.fill("#f-port", &port.to_string()).await;
    driver.click("button[value=test]").await;
    driver.wait_in("#test-result", "SSH-2.0-<b>Lab</b>").await;
    driver.wait_in(".suggested", "Direct").await;
    screenshots(&driver, "reachable").await;
    driver.click("#test-result + .tools a").await;
    driver.wait_text("saving confirms it").await;
    screenshots(&driver, "form").await;
    driver.click(".remote-form button.main").await;
    driver.wait_in(".remote-target", &format!("127.0.0.1:{port}")).await;

    set_target(&world, 1, "vnc", json!({ "host": "127.0.0.1", "port": port })).await;
    driver.goto(&format!("{base}{TAB}")).await;
    driver.click(".remote-target button[value=vnc]").await;
    driver.wait_in(".remote-target #test-result", "Not reachable").await;
    driver.wait_in("#test-result", "belongs to the VNC service").await;
    screenshots(&driver, "unreachable").await;

    add_targets_and_sessions(&world).await;
    ok(&world, "PUT", "groups/Databases/remote-recording", json!({ "enabled": true })).await;
    world
        .db
        .execute("UPDATE tmodule_state SET status=1, known_status=1 WHERE id_agent_module=21")
        .await
        .unwrap();
    for (name, path) in [
        ("tab", TAB),
        ("vnc", "/agents/id:1/remote-targets/vnc"),
        ("problems", "/"),
        ("targets", "/remote/targets"),
        ("recording", "/remote/recording"),
        ("sessions", "/remote/sessions"),
    ] {
        driver.goto(&format!("{base}{path}")).await;
        screenshots(&driver, name).await;
    }
    driver.set_viewport(768, 1000).await;
    for path in ["/", "/remote/sessions"] {
        driver.goto(&format!("{base}{path}")).await;
        let overflow = "const page = document.documentElement; return page.scrollWidth - page.clientWidth";
        assert_eq!(driver.run(overflow).await, 0, "{path} on a tablet");
    }
    driver.click("a[href='/remote/sessions/2/end']").await;
    driver.wait_in("dialog", "End the VNC session of admin?").await;
    driver.click("dialog .danger").await;
    driver.wait_text("will end within a few seconds").await;
}
