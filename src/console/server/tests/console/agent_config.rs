//! Tests of remote configurations and collections: what users can do, and what agents then receive.

use crate::alerts::sign_in_viewer;
use crate::downtimes::{call, input_value, ok};
use crate::support::driver::Driver;
use crate::support::node::World;
use crate::support::web::{Response, WebClient};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use elpis_agent_protocol::messages::{CONFIG_PATH, ConfigOffer, ENROLL_PATH, Enrollment, FILES_PREFIX};
use elpis_agent_protocol::remote_config::{RemoteConfig, decrypt};
use elpis_agent_protocol::{DecryptionKey, PublicKey, SigningKey, request, sha256_hex};
use serde_json::{Value, json};

const MODULE: &str = "module_begin\nmodule_name Queue\nmodule_type generic_data\nmodule_exec queue --password hush\nmodule_end\n";
const STOCK: &str = "server_ip 127.0.0.1\nremote_config 1\nfile_collection mail\n";

struct Agent {
    key: SigningKey,
    decryption_key: DecryptionKey,
    authority: PublicKey,
}

async fn send(world: &World, key: &SigningKey, method: &str, path: &str, body: &str) -> Response {
    let header = request::authorization(key, method, path, body.as_bytes());
    WebClient::open(world).await.send(method, path, body, &[("authorization", &header)]).await
}

impl Agent {
    async fn enroll(world: &World, name: &str) -> Agent {
        let (key, decryption_key) = (SigningKey::generate().unwrap(), DecryptionKey::generate().unwrap());
        let token =
            ok(world, "POST", "enrollment/tokens", json!({ "server": "127.0.0.1:1", "group": "Servers" }))
                .await;
        let encryption_key = decryption_key.public_key().unwrap();
        let body =
            json!({ "token": token["token"], "name": name, "encryption_key": encryption_key, "info": {} });
        let response = send(world, &key, "POST", ENROLL_PATH, &body.to_string()).await;
        assert_eq!(response.status, 200, "{}", response.text);
        let authority = serde_json::from_str::<Enrollment>(&response.text).unwrap().authority_key;
        Agent { key, decryption_key, authority }
    }

    /// Reports a status, and returns the offered configuration with the hash of its encrypted form.
    async fn poll(&self, world: &World, status: Value) -> Option<(RemoteConfig, String)> {
        let response = send(world, &self.key, "POST", CONFIG_PATH, &status.to_string()).await;
        assert_eq!(response.status, 200, "{}", response.text);
        let ConfigOffer::Update { encrypted } = serde_json::from_str(&response.text).unwrap() else {
            return None;
        };
        Some((
            decrypt(&encrypted, &self.decryption_key, &self.authority).unwrap(),
            sha256_hex(encrypted.as_bytes()),
        ))
    }

    async fn offered(&self, world: &World) -> RemoteConfig {
        self.poll(world, json!({})).await.unwrap().0
    }

    async fn fetch(&self, world: &World, content: &str) -> u16 {
        let path = format!("{FILES_PREFIX}{}", sha256_hex(content.as_bytes()));
        let response = send(world, &self.key, "GET", &path, "").await;
        assert_eq!(response.status == 200, response.text == content, "{}", response.text);
        response.status
    }
}

async fn add_agent(world: &World, name: &str) {
    ok(world, "POST", "agents", json!({ "name": name, "settings": { "group": "Servers" } })).await;
}

async fn save(world: &World, agent: &str, text: &str) -> Value {
    ok(world, "PUT", &format!("agents/{agent}/config"), json!({ "text": text })).await
}

async fn show(world: &World, agent: &str) -> Value {
    ok(world, "GET", &format!("agents/{agent}/config"), Value::Null).await
}

async fn upload(world: &World, path: &str, content: &str) -> Value {
    ok(world, "PUT", &format!("collections/{path}"), json!({ "content": STANDARD.encode(content) })).await
}

async fn store_stock_upload(world: &World, agent: &str, text: &str) {
    let sql = format!(
        "REPLACE INTO tagent_upload (agent_name, sha256, size, source, utimestamp, content) \
         VALUES ('{agent}', SHA2('{text}', 256), LENGTH('{text}'), '192.0.2.7', {}, '{text}')",
        world.now()
    );
    world.db.execute(&sql).await.unwrap();
}

async fn published_extensions(world: &World) -> Vec<String> {
    world
        .db
        .rows("SELECT CAST(SUBSTRING_INDEX(name, '.', -1) AS CHAR) FROM tagent_file ORDER BY 1")
        .await
        .unwrap()
}

/// Adds the agent "legacy" with two versions and an upload, and the collection "mail" with an active and a pending file.
pub(crate) async fn add_configuration(world: &World) {
    add_agent(world, "legacy").await;
    upload(world, "mail/files/queue.sh", "echo 1").await;
    ok(world, "PUT", "collections/approval", json!({ "required": true })).await;
    upload(world, "mail/files/queue.sh", "echo 2").await;
    save(world, "legacy", STOCK).await;
    save(world, "legacy", &format!("{STOCK}{MODULE}")).await;
    store_stock_upload(world, "legacy", &format!("{STOCK}interval 60\n")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_enrolled_agent_receives_each_change_and_reports_its_outcome() {
    let world = World::start().await;
    add_agent(&world, "Web").await;
    let agent = Agent::enroll(&world, "Web").await;
    assert_eq!(agent.poll(&world, json!({})).await, None);
    let (status, error) = call(&world, "PUT", "agents/Web/config", json!({ "text": "module_begin\n" })).await;
    assert!(status == 400 && error.to_string().contains("line 1"), "{error}");
    ok(&world, "PUT", "agents/Web/config", json!({ "text": MODULE, "dry_run": true })).await;
    assert_eq!(show(&world, "Web").await["state"], "none");

    assert_eq!(save(&world, "Web", MODULE).await["version"], 1);
    assert_eq!(save(&world, "Web", MODULE).await["changed"], false);
    assert_eq!(show(&world, "Web").await["state"], "pending");
    let (first, hash) = agent.poll(&world, json!({})).await.unwrap();
    assert_eq!((first.agent.as_str(), first.text.as_deref()), ("Web", Some(MODULE)));
    assert_eq!(agent.poll(&world, json!({ "running_version": 1, "received_sha256": hash })).await, None);
    assert_eq!(show(&world, "Web").await["state"], "running");

    save(&world, "Web", &MODULE.replace("Queue", "Mail")).await;
    let stale = json!({ "text": "interval 60\n", "base_version": 1 });
    assert_eq!(call(&world, "PUT", "agents/Web/config", stale).await.0, 409);
    let (second, hash) = agent.poll(&world, json!({})).await.unwrap();
    assert!(second.issued_ms > first.issued_ms);
    for _ in 0..2 {
        agent
            .poll(
                &world,
                json!({ "running_version": 1, "received_sha256": hash, "failure": "<b>all failed" }),
            )
            .await;
    }
    assert_eq!(show(&world, "Web").await["state"], "failed");
    assert_eq!(
        world.db.rows("SELECT event FROM tevent WHERE event LIKE '%all failed'").await.unwrap().len(),
        1
    );
    let unchanged = save(&world, "Web", &MODULE.replace("Queue", "Mail")).await;
    assert!(unchanged["offered_again"] == true && unchanged["version"] == 2, "{unchanged}");
    assert_ne!(agent.poll(&world, json!({})).await.unwrap().1, hash);
    let hash = agent.poll(&world, json!({})).await.unwrap().1;
    agent
        .poll(&world, json!({ "running_version": 1, "received_sha256": hash, "failure": "<b>all failed" }))
        .await;
    let mut viewer = sign_in_viewer(&world).await;
    let page = viewer.get("/agents/Web/config").await.text;
    assert!(page.contains("&lt;b&gt;all failed") && page.contains("runs version 1"), "{page}");
    let (current, version) = (
        viewer.get("/api/v1/agents/Web/config").await,
        viewer.get("/api/v1/agents/Web/config/versions/1").await,
    );
    let audit = world.db.rows("SELECT CONCAT(summary, detail) FROM taudit").await.unwrap().concat();
    assert!(
        audit.contains("remote configuration")
            && !format!("{page}{}{}{audit}", current.text, version.text).contains("hush")
    );
    assert_eq!(viewer.get("/agents/Web/config/versions/1").await.status, 403);

    let diff = ok(&world, "GET", "agents/Web/config/versions/2", Value::Null).await;
    assert!(diff["diff"].as_str().unwrap().contains("-module_name Queue\n+module_name Mail\n"), "{diff}");
    assert_eq!(ok(&world, "POST", "agents/Web/config/restore", json!({ "version": 1 })).await["version"], 3);
    ok(&world, "POST", "agents/Web/config/disable", Value::Null).await;
    assert_eq!(agent.offered(&world).await.text, None);
    ok(&world, "POST", "agents/Web/config/enable", Value::Null).await;
    assert_eq!(agent.offered(&world).await.text.as_deref(), Some(MODULE));
    assert_eq!(agent.poll(&world, json!({ "is_disabled_locally": true })).await, None);
    assert_eq!(show(&world, "Web").await["state"], "disabled_locally");

    ok(&world, "DELETE", "agents/Web", Value::Null).await;
    assert_eq!(agent.offered(&world).await.text, None);
    assert_eq!(world.db.rows("SELECT COUNT(*) FROM tagent_config_version").await.unwrap(), ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upload_needs_approval_and_clear_text_ends_with_enrollment() {
    let world = World::start().await;
    add_agent(&world, "old").await;
    assert_eq!(call(&world, "PUT", "agents/old/config", json!({ "text": MODULE })).await.0, 400);
    let foreign = json!({ "text": format!("{STOCK}agent_name other\n") });
    assert_eq!(call(&world, "PUT", "agents/old/config", foreign).await.0, 400);
    store_stock_upload(&world, "old", STOCK).await;
    let sha256 = show(&world, "old").await["upload"]["sha256"].clone();
    assert!(published_extensions(&world).await.is_empty());
    assert_eq!(call(&world, "POST", "agents/old/config/approve", json!({ "sha256": "0" })).await.0, 409);
    ok(&world, "POST", "agents/old/config/approve", json!({ "sha256": sha256 })).await;
    assert_eq!(show(&world, "old").await["upload"], Value::Null);
    assert_eq!(published_extensions(&world).await, ["conf", "md5"]);

    upload(&world, "mail/files/queue.sh", "echo 1").await;
    upload(&world, "mail/files/README", "text").await;
    let store = world.db.store().await.unwrap();
    let stem = world.db.rows("SELECT MD5('old')").await.unwrap().concat();
    for (stem, extension) in [("mail", "zip"), (stem.as_str(), "conf")] {
        let content = store.published_contents(&[&format!("{stem}.{extension}")]).await.unwrap().remove(0).1;
        let hex: String = content.iter().map(|byte| format!("{byte:02x}")).collect();
        let matching = format!(
            "SELECT COUNT(*) FROM tagent_file WHERE name='{stem}.md5' AND content=CAST(MD5(x'{hex}') AS BINARY)"
        );
        assert_eq!(world.db.rows(&matching).await.unwrap(), ["1"], "{extension}");
    }
    let archive = store.published_contents(&["mail.zip"]).await.unwrap().remove(0).1;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("mail.zip"), archive).unwrap();
    let mut extract = std::process::Command::new("python3");
    assert!(
        extract
            .args(["-m", "zipfile", "-e", "mail.zip", "."])
            .current_dir(&directory)
            .status()
            .unwrap()
            .success()
    );
    assert_eq!(std::fs::read_to_string(directory.path().join("queue.sh")).unwrap(), "echo 1");

    store_stock_upload(&world, "old", "server_ip 192.0.2.1\n").await;
    let shown = show(&world, "old").await;
    assert!(
        shown["text"] == STOCK && shown["upload"]["diff"].to_string().contains("+server_ip 192.0.2.1"),
        "{shown}"
    );

    let agent = Agent::enroll(&world, "old").await;
    assert_eq!(published_extensions(&world).await, ["econf", "efile", "efile"]);
    assert_eq!(agent.offered(&world).await.files.len(), 2);
    ok(&world, "POST", "enrollment/identities/old/revoke", Value::Null).await;
    assert_eq!(Agent::enroll(&world, "old").await.offered(&world).await.text.as_deref(), Some(STOCK));
    ok(&world, "DELETE", "enrollment/identities/old", Value::Null).await;
    assert_eq!(published_extensions(&world).await, ["efile", "efile"]);
    assert_eq!(show(&world, "old").await["state"], "withheld");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agents_get_only_approved_files_of_their_own_collections() {
    let world = World::start().await;
    add_agent(&world, "web").await;
    let agent = Agent::enroll(&world, "web").await;
    save(&world, "web", "file_collection mail\n").await;
    upload(&world, "mail/files/queue.sh", "echo 1").await;
    upload(&world, "other/files/queue.sh", "echo other").await;
    upload(&world, "other/files/large", &"x".repeat(8 << 20)).await;
    for path in
        ["a.b/files/x", "mail/files/..x", "mail/files/a%2F..%2Fb", "mail/files/Queue.sh", "Mail/files/x"]
    {
        assert_eq!(
            call(&world, "PUT", &format!("collections/{path}"), json!({ "content": "eA==" })).await.0,
            400,
            "{path}"
        );
    }
    assert_eq!([agent.fetch(&world, "echo 1").await, agent.fetch(&world, "echo other").await], [200, 404]);

    ok(&world, "PUT", "collections/approval", json!({ "required": true })).await;
    let pending = upload(&world, "mail/files/queue.sh", "echo 2").await;
    let (approve, sha256) = ("collections/mail/files/queue.sh/approve", pending["sha256"].as_str().unwrap());
    for _ in 0..2 {
        assert_eq!(
            ok(&world, "PUT", "collections/approval", json!({ "required": false })).await["required"],
            true
        );
    }
    assert_eq!(call(&world, "POST", approve, json!({ "sha256": sha256 })).await.0, 409);
    assert_eq!([agent.fetch(&world, "echo 1").await, agent.fetch(&world, "echo 2").await], [200, 404]);

    let mut web = WebClient::signed_in(&world).await;
    let mut viewer = sign_in_viewer(&world).await;
    assert!(
        !viewer
            .get("/api/v1/collections/mail/files/queue.sh")
            .await
            .text
            .contains(&STANDARD.encode("echo 1"))
    );
    assert_eq!(viewer.get("/collections/mail/files/queue.sh").await.status, 403);
    assert_eq!(viewer.get("/api/v1/collections/mail/files/queue.sh/diff").await.status, 403);
    let review = web.get("/collections/mail/files/queue.sh/review").await.text;
    assert!(review.contains("<del>echo 1</del>") && review.contains("<ins>echo 2</ins>"), "{review}");
    assert_eq!(input_value(&review, "sha256"), sha256);
    let csrf = input_value(&review, "csrf");
    assert_eq!(web.get("/collections/mail/files/queue.sh?pending=true").await.text, "echo 2");
    assert_eq!(web.post(&format!("/{approve}"), &format!("csrf={csrf}&sha256=0")).await.status, 409);
    assert_eq!(web.post(&format!("/{approve}"), &format!("csrf={csrf}&sha256={sha256}")).await.status, 303);
    assert_eq!(agent.offered(&world).await.files[0].sha256, sha256);
    assert_eq!([agent.fetch(&world, "echo 1").await, agent.fetch(&world, "echo 2").await], [404, 200]);
    assert_eq!(web.post("/collections/approval", &format!("csrf={csrf}&required=no")).await.status, 303);
    assert_eq!(ok(&world, "GET", "collections/approval", Value::Null).await["required"], false);

    let confirmation = web.get("/collections/mail/files/queue.sh/delete").await.text;
    assert!(confirmation.contains("used by 1 agent (web)."), "{confirmation}");
    let deleted = ok(&world, "DELETE", "collections/mail/files/queue.sh", Value::Null).await;
    assert_eq!(deleted["used_by"], json!({ "agents": 1, "agent_names": ["web"] }));
    assert_eq!(agent.offered(&world).await.files, []);
    assert_eq!(published_extensions(&world).await, ["econf", "efile", "efile"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_forms_keep_a_rejected_text_and_accept_files() {
    let world = World::start().await;
    add_configuration(&world).await;
    let mut web = WebClient::signed_in(&world).await;
    let page = web.get("/agents/legacy/config").await.text;
    assert!(page.contains("<ins>interval 60</ins>"), "{page}");
    let csrf = input_value(&page, "csrf");
    let form = |rest: &str| format!("csrf={csrf}&base_version=2&{rest}");
    let rejected = web.post("/agents/legacy/config", &form("text=interval+77")).await;
    assert!(rejected.status == 400 && rejected.text.contains("interval 77</textarea>"), "{}", rejected.text);
    let preview = web.post("/agents/legacy/config", &form("text=server_ip+a%0D%0A&dry_run=yes")).await.text;
    assert!(
        preview.contains("<ins>server_ip a</ins>") && preview.contains("no further version"),
        "{preview}"
    );
    let large = format!("text=server_ip+a%0D%0A{}", "%23+comment%0D%0A".repeat(20_000));
    assert_eq!(web.post("/agents/legacy/config", &form(&large)).await.status, 303);
    assert!(show(&world, "legacy").await["text"].as_str().unwrap().starts_with("server_ip a\n# comment\n"));
    let stale = web.post("/agents/legacy/config", &form("text=interval+77")).await.text;
    assert_eq!(input_value(&stale, "base_version"), "2");
    assert_eq!(web.post("/agents/legacy/config/restore", &form("version=1")).await.status, 303);
    assert_eq!(web.post("/agents/legacy/config/disable", &form("")).await.status, 303);
    assert_eq!(published_extensions(&world).await, ["efile"]);

    for (token, status) in [("wrong", 403), (csrf.as_str(), 303)] {
        let part = |disposition: &str, value: &str| {
            format!("--B\r\nContent-Disposition: form-data; {disposition}\r\n\r\n{value}\r\n")
        };
        let body = [
            part("name=\"csrf\"", token),
            part("name=\"collection\"", "web"),
            part("name=\"directory\"", "bin/"),
            part("name=\"file\"; filename=\"check.sh\"", "echo 3"),
        ];
        let headers = [("content-type", "multipart/form-data; boundary=B")];
        assert_eq!(
            web.send("POST", "/collections", &(body.concat() + "--B--\r\n"), &headers).await.status,
            status
        );
    }
    assert_eq!(web.get("/collections/web/files/bin%2Fcheck.sh?pending=true").await.text, "echo 3");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_usage_of_a_file_counts_all_agents_and_names_ten() {
    let world = World::start().await;
    upload(&world, "mail/files/queue.sh", "echo 1").await;
    let (mut web, confirmation) =
        (WebClient::signed_in(&world).await, "/collections/mail/files/queue.sh/delete");
    assert!(web.get(confirmation).await.text.contains("used by no agent."));
    for number in 10..22 {
        add_agent(&world, &format!("a{number}")).await;
        save(&world, &format!("a{number}"), STOCK).await;
    }
    let page = web.get(confirmation).await.text;
    assert!(page.contains("12 agents (a10, a11, ") && page.contains("a19 and 2 more)"), "{page}");
    assert_eq!(call(&world, "GET", "collections/mail/files/other.sh/usage", Value::Null).await.0, 404);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_confirmation_is_stale_while_the_agent_has_no_contact() {
    let world = World::start().await;
    add_agent(&world, "web").await;
    let agent = Agent::enroll(&world, "web").await;
    save(&world, "web", MODULE).await;
    let hash = agent.poll(&world, json!({})).await.unwrap().1;
    agent.poll(&world, json!({ "running_version": 1, "received_sha256": hash })).await;
    let mut web = WebClient::signed_in(&world).await;
    for (report_age, check_in_age, state, text) in [
        (0, 3000, "running", "runs version 1"),
        (1810, 3000, "stale", "its last contact was 30 min ago"),
        (0, 90_010, "stale", "it last reached a console 1 d 1 h ago"),
    ] {
        let now = world.now();
        for sql in [
            format!("UPDATE tagent_config SET status_utimestamp={}", now - 900_000),
            // The agent's network checks still get responses.
            format!("UPDATE tagent SET `interval`=300, last_contact={now}"),
            format!(
                "REPLACE INTO tagent_contact (id_agent, server_type, utimestamp, running_by, seen) \
                 SELECT id_agent, 1, {}, 'n1', '' FROM tagent",
                now - report_age
            ),
            format!("UPDATE tagent_identity SET last_check_in={}", now - check_in_age),
        ] {
            world.db.execute(&sql).await.unwrap();
        }
        assert_eq!(show(&world, "web").await["state"], state);
        let page = web.get("/agents/web/config").await.text;
        assert!(page.contains(text) && page.contains(">running<") == (state == "running"), "{page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tab_updates_its_status_without_touching_the_editor() {
    let driver = Driver::start("agent-config").await;
    let world = World::start().await;
    add_agent(&world, "web").await;
    let agent = Agent::enroll(&world, "web").await;
    save(&world, "web", MODULE).await;
    driver.goto(&format!("https://{}/agents/web/config", world.listen)).await;
    driver.sign_in(&world.password().await).await;
    driver.wait_in("#config-status", "not confirmed").await;
    let typed = format!("{}module_begin", "#\n".repeat(30));
    driver.fill("#config-text", &typed).await;
    let numbers = "const numbers = document.querySelector('.line-numbers'), text = document.getElementById('config-text'); \
        return [numbers.textContent.split('\\n').pop(), text.scrollTop > 0 && numbers.scrollTop === text.scrollTop]";
    let timeout = std::time::Duration::from_secs(20);
    driver
        .wait_until("the numbers follow the text", timeout, numbers, |shown| *shown == json!(["36", true]))
        .await;

    let hash = agent.poll(&world, json!({})).await.unwrap().1;
    agent.poll(&world, json!({ "running_version": 1, "received_sha256": hash })).await;
    driver.wait_in("#config-status", "runs version 1").await;
    let expected = format!("{MODULE}{typed}");
    assert_eq!(driver.run("return document.activeElement.value").await, expected);

    // A rejected text is the field's initial value, and must survive an update too.
    driver.click("button[name=dry_run]").await;
    driver.wait_text("Nothing was saved").await;
    save(&world, "web", "interval 60\n").await;
    driver.wait_in("#config-versions", "Version 2").await;
    let form = "return [...document.querySelectorAll('#config-text, [name=base_version]')].map(field => field.value)";
    assert_eq!(driver.run(form).await, json!(["1", expected]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn collections_have_directories_that_every_agent_can_create() {
    let world = World::start().await;
    add_agent(&world, "web").await;
    save(&world, "web", STOCK).await;
    upload(&world, "mail/files/lib%2FA.pm", "1;").await;
    upload(&world, "mail/files/lib%2Fempty", "").await;
    for name in ["lib", "lib/A.pm/b", "LIB/B.pm", "/a", "a/", "a//b", "../a", "a/./b", "a%5Cb", "c:/a"] {
        let path = format!("collections/mail/files/{}", name.replace('/', "%2F"));
        assert_eq!(call(&world, "PUT", &path, json!({ "content": "eA==" })).await.0, 400, "{name}");
    }
    let archives = "SELECT CAST(name AS CHAR) FROM tagent_file WHERE LOCATE('lib/A.pm1;', content)>0";
    assert_eq!(world.db.rows(archives).await.unwrap(), ["mail.zip"]);
    let files = Agent::enroll(&world, "web").await.offered(&world).await.files;
    assert_eq!(files.iter().map(|file| &*file.name).collect::<Vec<_>>(), ["lib/A.pm", "lib/empty"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn approval_converts_latin_1_only_in_comments() {
    let world = World::start().await;
    add_agent(&world, "web").await;
    for (line, status) in [("description caf", 400), ("# caf", 200)] {
        store_stock_upload(&world, "web", &format!("{STOCK}{line}")).await;
        let append = "UPDATE tagent_upload SET content=CONCAT(content, X'E90A'), sha256=SHA2(content, 256)";
        world.db.execute(append).await.unwrap();
        let request = json!({ "sha256": show(&world, "web").await["upload"]["sha256"] });
        let response = call(&world, "POST", "agents/web/config/approve", request).await;
        assert_eq!(response.0, status, "{}", response.1);
    }
    let shown = show(&world, "web").await;
    assert!(shown["upload"].is_null() && shown["text"].as_str().unwrap().ends_with("# café\n"), "{shown}");
}
