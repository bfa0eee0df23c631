//! Tests of agent installation and enrollment: tokens, identities, the pages, and the agents' HTTPS API.

use crate::alerts::sign_in_viewer;
use crate::downtimes::{call, input_value, ok};
use crate::graph_layers::take_screenshots;
use crate::support::console_process::wait_until;
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::{Response, WebClient};
use elpis_agent_protocol::messages::{CHECK_IN_PATH, ENROLL_PATH, Enrollment, REPORTS_PREFIX, WITHDRAW_PATH};
use elpis_agent_protocol::sha256_hex;
use elpis_agent_protocol::{DecryptionKey, SigningKey, report, request};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The keys of an agent.
struct Agent(SigningKey, DecryptionKey);

impl Agent {
    fn new() -> Agent {
        Agent(SigningKey::generate().unwrap(), DecryptionKey::generate().unwrap())
    }

    async fn send(&self, world: &World, method: &str, path: &str, body: &str) -> Response {
        let header = request::authorization(&self.0, method, path, body.as_bytes());
        WebClient::open(world).await.send(method, path, body, &[("authorization", &header)]).await
    }

    async fn enroll(&self, world: &World, token: &Value, name: &str) -> Response {
        let (key, info) =
            (self.1.public_key().unwrap(), json!({ "version": "1.2", "platform": "linux-x86_64" }));
        let body = json!({ "token": token["token"], "name": name, "encryption_key": key, "info": info });
        self.send(world, "POST", ENROLL_PATH, &body.to_string()).await
    }

    async fn check_in(&self, world: &World) -> Response {
        self.send(world, "POST", CHECK_IN_PATH, r#"{"version": "1.3"}"#).await
    }
}

async fn create_token(world: &World, mut request: Value) -> Value {
    request["server"] = world.listen.to_string().into();
    ok(world, "POST", "enrollment/tokens", request).await
}

#[track_caller]
fn assert_response(response: &Response, status: u16, text: &str) {
    assert!(
        response.status == status && response.text.contains(text),
        "{} {}",
        response.status,
        response.text
    );
}

/// Returns whether a server with these authorities accepts the agent's certificate.
fn is_trusted(world: &World, authorities: &str, enrollment: &Enrollment) -> bool {
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(
        CertificateDer::pem_slice_iter(authorities.as_bytes()).map(Result::unwrap),
    );
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let certificate = CertificateDer::from_pem_slice(enrollment.certificate.as_bytes()).unwrap();
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(world.now().unsigned_abs()));
    verifier.verify_client_cert(&certificate, &[], now).is_ok()
}

/// Adds token 1, with the active identity "web-1" and the revoked identity "web-2".
pub(crate) async fn add_identities(world: &World) {
    let token =
        create_token(world, json!({ "uses": 5, "names": "web-*", "description": "Web servers" })).await;
    for name in ["web-1", "web-2"] {
        assert_response(&Agent::new().enroll(world, &token, name).await, 200, name);
    }
    ok(world, "POST", "enrollment/identities/web-2/revoke", Value::Null).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_adds_its_tags_to_new_and_existing_agents() {
    let world = World::start().await;
    let add = async |name| {
        ok(&world, "POST", "agents", json!({ "name": name, "settings": { "tags": "+db" } })).await
    };
    add("before").await;
    let token = create_token(&world, json!({ "uses": 2, "tags": "env:prod" })).await;
    assert_eq!(ok(&world, "GET", "enrollment/tokens", Value::Null).await[0]["tags"], json!(["env:prod"]));
    for name in ["before", "after"] {
        assert_response(&Agent::new().enroll(&world, &token, name).await, 200, name);
    }
    world.db.execute("DELETE FROM tenrollment_token").await.unwrap();
    add("after").await;
    assert_eq!(ok(&world, "GET", "agents?tag=db,env:prod", Value::Null).await.as_array().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_identity_lasts_until_it_is_revoked() {
    let world = World::start().await;
    let (token, other) =
        tokio::join!(create_token(&world, json!({})), create_token(&world, json!({ "uses": 9 })));
    assert_eq!(token["pin"], other["pin"]);
    let agent = Agent::new();
    assert_response(&agent.check_in(&world).await, 401, "not enrolled");
    let response = agent.enroll(&world, &token, "web-1").await;
    assert_response(&response, 200, "web-1");
    let enrollment: Enrollment = serde_json::from_str(&response.text).unwrap();

    let ca = world.db.rows("SELECT ca_certificate FROM tagent_authority").await.unwrap().remove(0);
    assert!(is_trusted(&world, &ca, &enrollment));
    let certificate = CertificateDer::from_pem_slice(enrollment.certificate.as_bytes()).unwrap();
    assert!(certificate.windows(32).any(|bytes| bytes == agent.0.public_key().0));

    assert_response(&agent.enroll(&world, &token, "web-1").await, 200, "web-1");
    assert_response(&agent.enroll(&world, &other, "web-9").await, 409, "new key");
    assert_response(&Agent::new().enroll(&world, &token, "web-2").await, 401, "maximum number");
    assert_response(&Agent::new().enroll(&world, &other, "web-1").await, 409, "already enrolled");

    let check_in = async || serde_json::from_str::<Enrollment>(&agent.check_in(&world).await.text).unwrap();
    assert_eq!(check_in().await.certificate, enrollment.certificate);
    world.db.execute("UPDATE tagent_identity SET enrolled_at=enrolled_at-100*86400").await.unwrap();
    let renewed = check_in().await;
    assert_ne!(renewed.certificate, enrollment.certificate);
    let listed = &ok(&world, "GET", "enrollment/identities?search=WEB", Value::Null).await[0];
    assert_eq!(
        json!([listed["version"], listed["certificate_expires"]]),
        json!(["1.3", renewed.certificate_expires])
    );

    ok(&world, "POST", "enrollment/identities/web-1/revoke", Value::Null).await;
    assert_response(&agent.check_in(&world).await, 401, "revoked");
    assert_response(&agent.enroll(&world, &other, "web-1").await, 409, "new key");
    let successor = Agent::new();
    assert_response(&successor.enroll(&world, &other, "web-1").await, 200, "web-1");
    assert_response(&agent.check_in(&world).await, 401, "not enrolled");
    ok(&world, "DELETE", "enrollment/identities/web-1", Value::Null).await;
    assert_response(&successor.check_in(&world).await, 401, "not enrolled");

    let audit = world.db.rows("SELECT CONCAT(id_user, summary, detail) FROM taudit").await.unwrap().concat();
    let tokens = ok(&world, "GET", "enrollment/tokens", Value::Null).await.to_string();
    assert!(audit.contains("agent identity web-1 added"), "{audit}");
    assert!(!format!("{audit}{tokens}").contains(token["token"].as_str().unwrap()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_request_signed_by_a_revoked_agent_raises_an_event_and_only_once() {
    let world = World::start().await;
    let (token, agents) = (create_token(&world, json!({ "uses": 2 })).await, [Agent::new(), Agent::new()]);
    for (agent, name) in agents.iter().zip(["web-1", "web-2"]) {
        assert_response(&agent.enroll(&world, &token, name).await, 200, name);
        ok(&world, "POST", &format!("enrollment/identities/{name}/revoke"), Value::Null).await;
    }
    let create = "INSERT INTO tagent (id_agent, name, id_group, shard) VALUES (7, 'web-1', 10, 0)";
    world.db.execute(create).await.unwrap();
    let sql =
        "SELECT id_agent, id_group, severity, event FROM tevent WHERE event_type='error' ORDER BY id_event";
    let events = async || world.db.rows(sql).await.unwrap();

    assert_response(&Agent::new().check_in(&world).await, 401, "not enrolled");
    let header = request::authorization(&agents[0].0, "POST", CHECK_IN_PATH, b"another body");
    let mut web = WebClient::open(&world).await;
    let response = web.send("POST", CHECK_IN_PATH, "{}", &[("authorization", &header)]).await;
    assert_response(&response, 401, "signature");
    assert_eq!(events().await, [""; 0]);

    for agent in &agents {
        let path = format!("{REPORTS_PREFIX}a.1.data");
        assert_response(&agent.send(&world, "PUT", &path, "").await, 401, "revoked");
        assert_response(&agent.check_in(&world).await, 401, "revoked");
    }
    let events = events().await;
    let starts: Vec<_> = events.iter().map(|event| event.split(" are rejected").next().unwrap()).collect();
    assert_eq!(
        starts,
        ["7|10|3|Requests of agent 'web-1' from 127.0.0.1", "0|0|3|Requests of agent 'web-2' from 127.0.0.1"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_enrolls_only_within_its_scope() {
    let world = World::start().await;
    for (field, value) in
        [("uses", json!(0)), ("expires", json!("400d")), ("group", json!("x")), ("server", json!("a'b"))]
    {
        let mut request = json!({ "server": "127.0.0.1:1" });
        request[field] = value;
        let (status, error) = call(&world, "POST", "enrollment/tokens", request).await;
        assert!(status == 400 && error["error"].as_str().unwrap().starts_with(field), "{error}");
    }
    let token = create_token(&world, json!({ "group": "servers", "names": "web-*", "uses": 2 })).await;
    world.db.execute("INSERT INTO tagent (name, id_group, shard) VALUES ('web-other', 10, 0)").await.unwrap();
    for (name, status, text) in [
        ("db-1", 409, "only names"),
        ("web-other", 409, "outside"),
        ("web-1 ", 400, "not a valid agent name"),
        (elpis_monitor::self_monitoring::AGENT_NAME, 400, "reserved"),
    ] {
        assert_response(&Agent::new().enroll(&world, &token, name).await, status, text);
    }
    let enroll = async |name| Agent::new().enroll(&world, &token, name).await.status;
    let mut statuses: [u16; 3] = tokio::join!(enroll("web-1"), enroll("web-2"), enroll("web-3")).into();
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 200, 401]);
    assert_eq!(ok(&world, "GET", "enrollment/identities", Value::Null).await[0]["group"], "Servers");

    let token = create_token(&world, json!({})).await;
    world.db.execute("UPDATE tenrollment_token SET expires_at=1").await.unwrap();
    assert_response(&Agent::new().enroll(&world, &token, "a").await, 401, "expired");
    ok(&world, "POST", &format!("enrollment/tokens/{}/revoke", token["id"]), Value::Null).await;
    assert_response(&Agent::new().enroll(&world, &token, "a").await, 401, "revoked");
    let unknown = json!({ "token": "wrong" });
    for _ in 0..10 {
        assert_response(&Agent::new().enroll(&world, &unknown, "a").await, 401, "not known");
    }
    assert_response(&Agent::new().enroll(&world, &unknown, "a").await, 429, "try again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_report_is_acknowledged_only_once_it_is_in_the_spool() {
    let (world, agent) = (World::start().await, Agent::new());
    agent.enroll(&world, &create_token(&world, json!({})).await, "web-1").await;
    let xml = "<agent_data agent_name='web-1'/>";
    let signed = String::from_utf8(report::sign(xml.as_bytes(), &agent.0)).unwrap();
    let path = format!("{REPORTS_PREFIX}web-1.1.data");
    assert_response(&agent.send(&world, "PUT", &path, &signed).await, 503, "Tentacle server is unavailable");
    assert_response(&agent.send(&world, "PUT", &path, xml).await, 400, "not signed");
    assert_response(
        &agent.send(&world, "PUT", &format!("{REPORTS_PREFIX}a.conf"), &signed).await,
        400,
        "file name",
    );
    assert_response(&Agent::new().send(&world, "PUT", &path, &signed).await, 401, "not enrolled");
    let foreign = String::from_utf8(report::sign(xml.replace("web-1", "db-1").as_bytes(), &agent.0)).unwrap();
    assert_response(&agent.send(&world, "PUT", &path, &foreign).await, 400, "is enrolled as");
    let malformed = report::sign(b"<agent_data agent_name='web-1'><module></agent_data>", &agent.0);
    let malformed = String::from_utf8(malformed).unwrap();
    assert_response(&agent.send(&world, "PUT", &path, &malformed).await, 400, "not well-formed");
    let header = request::authorization(&agent.0, "PUT", &path, b"another body");
    let mut web = WebClient::open(&world).await;
    assert_response(&web.send("PUT", &path, &signed, &[("authorization", &header)]).await, 401, "signature");

    let socket = elpis_tentacle::server::intake_socket_path(&world.dir.path().join("node.sock"));
    std::fs::create_dir_all(socket.parent().unwrap()).unwrap();
    let listener = tokio::net::UnixListener::bind(socket).unwrap();
    let spool = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut message = vec![0; stream.read_u32().await.unwrap() as usize];
        stream.read_exact(&mut message).await.unwrap();
        let message = String::from_utf8(message).unwrap();
        let (header, content) = message.split_once('\n').unwrap();
        assert_eq!(content, signed);
        let header: Value = serde_json::from_str(header).unwrap();
        assert_eq!(header["body"]["replication"], "BestEffort");
        let reply = format!("{}\n", json!({ "version": header["version"], "body": ["Stored"] }));
        stream.write_u32(u32::try_from(reply.len()).unwrap()).await.unwrap();
        stream.write_all(reply.as_bytes()).await.unwrap();
    };
    let spool = tokio::time::timeout(std::time::Duration::from_secs(20), spool);
    let (response, stored) = tokio::join!(agent.send(&world, "PUT", &path, &signed), spool);
    assert_response(&response, 204, "");
    stored.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_install_page_shows_the_command_and_waits_for_data() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/agents/install").await.text;
    assert!(page.contains("Missing on this node"), "{page}");
    let preset = web.get("/agents/install?take_over=All").await.text;
    assert_eq!([&page, &preset].map(|page| page.contains(r#"value="All" selected"#)), [false, true]);
    let form = format!("csrf={}&group=Unknown&uses=2&expires=1h&server=", input_value(&page, "csrf"));
    assert_response(&web.post("/agents/install", &form).await, 400, "host name or IP address");
    let created = web.post("/agents/install", &format!("{form}127.0.0.1:1")).await;
    let path = created.header("location");
    let page = web.get(path).await.text;
    assert!(page.contains("No machine has enrolled yet") && page.contains("/agent/install.ps1"), "{page}");
    let secret = page.split_once("Bearer ").unwrap().1.split_once('&').unwrap().0;
    let mut viewer = sign_in_viewer(&world).await;
    assert!(!viewer.get(path).await.text.contains(secret));
    assert_eq!(viewer.get("/agents/install").await.status, 403);

    assert_response(&Agent::new().enroll(&world, &json!({ "token": secret }), "<b>/1").await, 200, "");
    let page = web.get(path).await.text;
    assert!(page.contains("&lt;b&gt;/1 enrolled") && page.contains("Data should arrive"), "{page}");
    world.db.execute("INSERT INTO tagent (id_agent, name, shard) VALUES (1, '<b>/1', 0)").await.unwrap();
    let contact = format!(
        "INSERT INTO tagent_contact (id_agent, server_type, utimestamp, seen) VALUES (1, 1, {}, '')",
        world.now() + 5
    );
    world.db.execute(&contact).await.unwrap();
    assert_response(&web.get(path).await, 200, "sent data");
    assert_response(&web.get("/agents/identities").await, 200, ">reporting<");
    world.db.execute("UPDATE tagent_identity SET enrolled_at=enrolled_at-86400").await.unwrap();
    world.db.execute("UPDATE tagent_contact SET utimestamp=utimestamp-7230").await.unwrap();
    let page = web.get("/agents/identities").await.text;
    assert!(page.contains(">not reporting<") && page.contains(">2 h<"), "{page}");
    assert_eq!(ok(&world, "GET", "enrollment/identities", Value::Null).await[0]["reporting"], false);
    world.db.execute("UPDATE tagent SET `interval`=7200").await.unwrap();
    assert_eq!(ok(&world, "GET", "enrollment/identities", Value::Null).await[0]["reporting"], true);

    let revoke = "/agents/identities/%3Cb%3E%2F1/revoke";
    assert_response(&web.get("/agents/identities").await, 200, revoke);
    assert_response(&web.get(revoke).await, 200, "will be refused");
    assert_eq!(web.post(revoke, &form).await.status, 303);
    assert_response(&viewer.get("/agents/identities").await, 200, "revoked");
    assert_eq!(web.post(&format!("{path}/revoke"), &form).await.status, 303);
    assert!(!web.get(path).await.text.contains(secret));
    assert_response(&web.get("/agents/tokens").await, 200, "revoked");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_has_the_endpoint_certificate_before_the_first_token() {
    let world = World::start().await;
    let file = world.dir.path().join("certificate").join(elpis_tls::custom_cert::AGENT_ENDPOINT_FILE);
    let installed = async {
        while !file.exists() {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), installed).await.unwrap();
    let bundle = std::fs::read(&file).unwrap();
    create_token(&world, json!({})).await;
    assert_eq!(std::fs::read(&file).unwrap(), bundle);
}

/// Runs the install command with the real curl, but with a `sudo` that only prints the script.
pub(crate) async fn download_script(command: &str) -> String {
    let script = format!("export no_proxy='*'; sudo() {{ cat; }}; {command}");
    let output = tokio::process::Command::new("sh").args(["-c", &script]).output().await.unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_install_command_downloads_the_script_only_from_the_pinned_server() {
    let world = World::start().await;
    let token = create_token(&world, json!({})).await;
    let (command, pin) = (token["command"].as_str().unwrap(), token["pin"].as_str().unwrap());
    let script = download_script(command).await;
    assert!(script.contains(&format!("server='{}'\npin='{pin}'\n", world.listen)), "{script}");
    // Only a token from before the takeover existed installs beside a Pandora FMS agent.
    let migration = include_str!("../../../../../migrations/main/0072_earlier_settings.sql");
    for (offset, option) in [("+1", ""), ("-1", "--no-takeover")] {
        let created = format!(
            "UPDATE tenrollment_token SET \
             created_at=(SELECT UNIX_TIMESTAMP(installed_on){offset} FROM _sqlx_migrations WHERE version=65)"
        );
        world.db.execute(&created).await.unwrap();
        world.db.execute(migration).await.unwrap();
        assert!(download_script(command).await.contains(&format!("\nbeside='{option}'\n")), "{offset}");
    }
    // An option for a takeover replaces that one, with which it would conflict.
    let (functions, _) = script.split_once("\nmain() {").unwrap();
    for (arguments, expected) in [
        ("", false),
        ("--name force --wait 9", false),
        ("--name a --force", true),
        ("--user=root", true),
        ("--pandora-config f", true),
    ] {
        let test = format!("{functions}\nhas_takeover_option {arguments}");
        let status = tokio::process::Command::new("sh").args(["-c", &test]).status().await.unwrap();
        assert_eq!(status.success(), expected, "{arguments}");
    }
    let wrong_pin = command.replace(pin, &format!("sha256//{}=", "A".repeat(43)));
    assert!(download_script(&wrong_pin).await.starts_with("curl: (90)"));
    assert!(download_script(&command.replace("Bearer ", "Bearer x")).await.contains("is not known"));
    ok(&world, "POST", "enrollment/tokens/1/revoke", Value::Null).await;
    assert!(
        download_script(command)
            .await
            .starts_with("echo 'elpis-agent: the enrollment token has been revoked")
    );

    let mut web = WebClient::open(&world).await;
    assert_response(&web.get("/agent/packages/..%2Fconsole.key").await, 404, "no such package");
    let package = "/agent/packages/elpis-agent-arm64.rpm";
    assert_response(&web.get(package).await, 404, "cannot serve");
    std::fs::create_dir_all(world.dir.path().join("packages")).unwrap();
    std::fs::write(world.dir.path().join("packages/elpis-agent-arm64.rpm"), "a package").unwrap();
    assert_response(&web.get(package).await, 200, "a package");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_rotation_waits_for_every_active_agent() {
    const PAGE: &str = "/settings/agent-keys";
    let world = World::start().await;
    let (token, agent) = (create_token(&world, json!({ "uses": 2 })).await, Agent::new());
    let parse = |response: Response| serde_json::from_str::<Enrollment>(&response.text).unwrap();
    let before = parse(agent.enroll(&world, &token, "web-1").await);
    assert_response(&Agent::new().enroll(&world, &token, "web-2").await, 200, "web-2");
    ok(&world, "POST", "enrollment/identities/web-2/revoke", Value::Null).await;
    let other = rcgen::generate_simple_self_signed(["other".to_owned()]).unwrap().cert.pem();
    ok(&world, "PATCH", "settings", json!({ "agents_ca": other })).await;
    let file = world.dir.path().join("certificate/agents-ca.pem");
    let accepts =
        |enrollment| std::fs::read_to_string(&file).is_ok_and(|pem| is_trusted(&world, &pem, enrollment));
    let status = async || ok(&world, "GET", "enrollment/keys", Value::Null).await;
    assert_eq!(call(&world, "POST", "enrollment/keys/activate", json!({})).await.0, 409);

    let mut web = WebClient::signed_in(&world).await;
    let form = format!("csrf={}", input_value(&web.get(PAGE).await.text, "csrf"));
    assert_eq!(web.post(&format!("{PAGE}/rotate"), &form).await.status, 303);
    assert_eq!(call(&world, "POST", "enrollment/keys/rotate", Value::Null).await.0, 409);
    // An agent that knows nothing of rotations keeps its pin and signing key, and may use either certificate.
    let during = parse(agent.check_in(&world).await);
    assert_eq!((during.authority_key, &status().await["pin"]), (before.authority_key, &token["pin"]));
    wait_until("both authorities", async || accepts(&before) && accepts(&during)).await;
    assert_response(&web.get(PAGE).await, 200, "web-1");
    assert_response(&web.post(&format!("{PAGE}/activate"), &form).await, 409, "locked out");

    let [current, next] = during.trusted_keys[..] else { panic!("{during:?}") };
    for (request, unconfirmed) in [
        (json!({ "version": "2", "trusted_pin": current.pin }), 1),
        (json!({ "version": "2", "trusted_pin": next.pin }), 0),
        (json!({ "version": "2" }), 0),
        (json!({ "version": "1" }), 1),
    ] {
        assert_response(&agent.send(&world, "POST", CHECK_IN_PATH, &request.to_string()).await, 200, "web-1");
        assert_eq!(status().await["unconfirmed"], unconfirmed, "{request}");
    }

    assert_eq!(web.post(&format!("{PAGE}/activate"), &format!("{form}&force=yes")).await.status, 303);
    let after = parse(agent.check_in(&world).await);
    assert_eq!((after.authority_key, after.trusted_keys), (next.authority_key, vec![next]));
    wait_until("only the new authority", async || !accepts(&before) && accepts(&during)).await;
    let audit = world.db.rows("SELECT detail FROM taudit").await.unwrap();
    assert_eq!(audit.iter().filter(|detail| detail.contains(&next.pin.to_string())).count(), 2, "{audit:?}");
    assert!(audit.iter().any(|detail| detail.contains(r#""locked out","","web-1""#)), "{audit:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_takes_over_only_agents_within_its_scope() {
    let world = World::start().await;
    ok(&world, "POST", "groups", json!({ "name": "Shop", "parent": "Servers" })).await;
    for (name, group) in [("inside", "Shop"), ("outside", "Network")] {
        ok(&world, "POST", "agents", json!({ "name": name, "settings": { "group": group } })).await;
    }
    let plain = create_token(&world, json!({ "group": "Servers" })).await;
    assert_response(&Agent::new().enroll(&world, &plain, "inside").await, 409, "takes over");
    let token = create_token(&world, json!({ "uses": 9, "take_over": "Servers" })).await;
    assert_response(&Agent::new().enroll(&world, &token, "outside").await, 409, "outside this token's");
    assert_response(&Agent::new().enroll(&world, &token, "inside").await, 200, "");
    let all = create_token(&world, json!({ "uses": 9, "take_over": "all" })).await;
    assert_response(&Agent::new().enroll(&world, &all, "outside").await, 200, "");
    assert_response(&Agent::new().enroll(&world, &all, "inside").await, 409, "already enrolled");
    let groups = "SELECT g.name FROM tagent_identity i JOIN tgroup g USING (id_group) ORDER BY i.agent_name";
    assert_eq!(world.db.rows(groups).await.unwrap(), ["Shop", "Network"]);
    let tokens = ok(&world, "GET", "enrollment/tokens", Value::Null).await;
    assert_eq!([0, 1, 2].map(|index| tokens[index]["take_over"].as_str().unwrap()), ["All", "Servers", ""]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_withdrawal_restores_only_what_a_recent_enrollment_replaced() {
    let world = World::start().await;
    ok(&world, "POST", "agents", json!({ "name": "web" })).await;
    let token = create_token(&world, json!({ "uses": 9 })).await;
    let enroll = async || {
        let agent = Agent::new();
        assert_response(&agent.enroll(&world, &token, "web").await, 200, "");
        agent
    };
    let withdraw = async |agent: Agent| agent.send(&world, "POST", WITHDRAW_PATH, "{}").await.status;
    let state = async || ok(&world, "GET", "agents/web/config", Value::Null).await["state"].clone();
    ok(&world, "PUT", "agents/web/config", json!({ "text": "server_ip a\n" })).await;
    assert_eq!(withdraw(enroll().await).await, 200);
    assert_eq!(state().await, "served");

    let agent = enroll().await;
    ok(&world, "PUT", "agents/web/config", json!({ "text": "description secret\n" })).await;
    assert_eq!(withdraw(agent).await, 200);
    assert_eq!(state().await, "withheld");

    let agent = enroll().await;
    world.db.execute("UPDATE tagent_identity SET enrolled_at=enrolled_at-3601").await.unwrap();
    assert_eq!(withdraw(agent).await, 409);
    ok(&world, "POST", "enrollment/identities/web/revoke", Value::Null).await;
    assert_eq!(withdraw(enroll().await).await, 409);
    assert_eq!(ok(&world, "GET", "enrollment/tokens", Value::Null).await[0]["used"], 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pages_show_package_hashes_and_the_windows_command_in_the_browser() {
    let driver = Driver::start("agent-install").await;
    let world = World::start().await;
    crate::agent_config::add_configuration(&world).await;
    let (packages, base) = (world.dir.path().join("packages"), format!("https://{}", world.listen));
    std::fs::create_dir_all(&packages).unwrap();
    std::fs::write(packages.join("elpis-agent-amd64.deb"), "deb").unwrap();
    for content in ["old", "updated"] {
        std::fs::write(packages.join("elpis-agent-windows-amd64.zip"), content).unwrap();
        let (token, sha256) = (create_token(&world, json!({})).await, sha256_hex(content.as_bytes()));
        assert_eq!(token["packages"][1]["sha256"], sha256);
        let command = token["windows_command"].as_str().unwrap();
        assert!(
            command.contains(token["pin"].as_str().unwrap()) && !command.contains(['\n', '#']),
            "{command}"
        );
        let download = token["command"].as_str().unwrap().replace("install.sh", "install.ps1");
        assert!(download_script(&download).await.contains(&format!("$sha256 = '{sha256}'")));
        assert!(download_script(&download.replace("Bearer ", "Bearer x")).await.starts_with("throw '"));
    }
    driver.goto(&format!("{base}/agents/install")).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_in(".agent-packages", &sha256_hex(b"updated")).await;
    take_screenshots(&driver, "form").await;
    let submit = "const form = document.querySelector('main form'); form.take_over.value = 'All'; \
        form.server.value = '127.0.0.1:1'; form.requestSubmit()";
    driver.run(submit).await;
    driver.wait_text("takes over agents in all groups").await;
    driver.run("document.querySelector('#windows summary').click()").await;
    driver.wait_in("#windows", "install.ps1").await;
    take_screenshots(&driver, "command").await;
    driver.goto(&format!("{base}/agents")).await;
    driver.wait_in(".remote-config", "remote config").await;
    take_screenshots(&driver, "badge").await;
}
