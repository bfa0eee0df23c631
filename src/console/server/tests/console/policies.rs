//! Templates and policies, from the forms to the modules, with the real `policies` job.

use crate::api_tokens::{create_token, with_token};
use crate::downtimes::{call, input_value, ok};
use crate::news_and_links::{assert_contains, assert_refused};
use crate::report_schedules::start_jobs;
use crate::support::console_process::wait_until;
use crate::support::node::World;
use crate::support::web::{Response, WebClient};
use elpis_api::url_encode;
use elpis_store::Writer;
use elpis_store::policies::{POLICIES_JOB, Reconciler};
use serde_json::{Value, json};

const TEMPLATE: &str = "name: Shop <b>
variables:
  - {name: port, type: number, description: Port of the shop}
checks:
  - {name: Shop port, check: 'tcp {{address}}:{{port}}', interval: 60, reason: Customers notice <i>}
  - {name: Shop ping, check: 'ping {{address}}'}
";
const TEMPLATE_URL: &str = "/templates/Shop%20%3Cb%3E";

/// Applies a policy named Shop to module 20, and overrides its setting.
pub(crate) async fn add_policy(world: &World) {
    let source = "name: Load\nmodules: [{name: CPU load, description: All cores, reason: An example}]";
    ok(world, "POST", "templates", json!({ "source": source })).await;
    let policy = json!({ "name": "Shop", "templates": [{ "name": "Load" }], "agent_patterns": "db-*" });
    ok(world, "POST", "policies", policy).await;
    let (store, writer) = (world.db.store().await.unwrap(), Writer::for_job(POLICIES_JOB, 1));
    store.register(&writer).await.unwrap();
    let mut reconciler = Reconciler::new(store, writer);
    while reconciler.step(world.now()).await.unwrap() {}
    ok(world, "PATCH", "modules/20", json!({ "description": "Local" })).await;
    while reconciler.step(world.now()).await.unwrap() {}
}

/// Submits the form of `page` with its hidden fields.
async fn submit(web: &mut WebClient, path: &str, page: &str, fields: &[(&str, &str)]) -> Response {
    let hidden = ["csrf", "was.version", "previewed"]
        .into_iter()
        .filter(|name| page.contains(&format!("name=\"{name}\"")));
    let hidden = hidden.map(|name| format!("{name}={}", input_value(page, name)));
    let entered = fields.iter().map(|(name, value)| format!("{}={}", url_encode(name), url_encode(value)));
    web.post(path, &hidden.chain(entered).collect::<Vec<_>>().join("&")).await
}

async fn wait_for_modules(world: &World, count: u64) -> Value {
    let read = async || ok(world, "GET", "policies/Web", Value::Null).await;
    wait_until(&format!("the policy manages {count} modules"), async || {
        let policy = read().await;
        policy["state"] == "applied" && policy["items"]["active"] == count
    })
    .await;
    read().await
}

async fn module(world: &World, agent: &str, name: &str) -> Value {
    let list = ok(world, "GET", &format!("modules?agent={agent}"), Value::Null).await;
    let id = &list.as_array().unwrap().iter().find(|module| module["name"] == name).unwrap()["id"];
    ok(world, "GET", &format!("modules/{id}"), Value::Null).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_is_previewed_applied_overridden_exported_and_deleted() {
    let world = World::start().await;
    let mut web = WebClient::signed_in(&world).await;
    let _worker = start_jobs(&world, &[POLICIES_JOB]);
    let add_agent = async |name: &str| {
        ok(&world, "POST", "agents", json!({ "name": name, "settings": { "address": "127.0.0.1" } })).await
    };
    add_agent("web-1").await;
    add_agent("db-1").await;

    // The editor keeps invalid input, and its example is valid.
    let editor = web.get("/add-template").await.text;
    let invalid =
        submit(&mut web, "/add-template", &editor, &[("source", &TEMPLATE.replace("'ping", "'pong"))]).await;
    assert_eq!(invalid.status, 400);
    assert_contains(&invalid.text, &["Not saved.", "'pong {{address}}'"]);
    let example = editor.split("data-line-numbers>").nth(1).unwrap().split("</textarea>").next().unwrap();
    ok(&world, "POST", "templates", json!({ "source": example, "dry_run": true })).await;
    let added =
        submit(&mut web, "/add-template", &editor, &[("source", &TEMPLATE.replace('\n', "\r\n"))]).await;
    assert_eq!(added.header("location"), format!("{TEMPLATE_URL}?done=saved"), "{}", added.text);
    assert_contains(
        &web.get(TEMPLATE_URL).await.text,
        &["Shop &lt;b&gt;", "Customers notice &lt;i&gt;", "required"],
    );
    assert_refused(&world, "PATCH templates/Ping", json!({ "group": "" }), 400, "copy it").await;

    // Apply saves only the values that were previewed.
    let policy = |pattern, port| {
        [
            ("name", "Web"),
            ("agent_patterns", pattern),
            ("template:shop%20%3Cb%3E", "yes"),
            ("template:shop%20%3Cb%3E:port", port),
            ("enabled", "yes"),
            ("order", "apply"),
        ]
    };
    let form = web.get("/add-policy").await.text;
    assert_eq!(submit(&mut web, "/add-policy", &form, &policy("*", "")).await.status, 400);
    let preview = submit(&mut web, "/add-policy", &form, &policy("*", "9")).await.text;
    assert_contains(&preview, &["will be added", "on db-1"]);
    let preview = submit(&mut web, "/add-policy", &preview, &policy("web-*", "9")).await.text;
    assert_contains(&preview, &["Preview for 1 agent", "2 modules will be added"]);
    assert_eq!(call(&world, "GET", "policies/Web", Value::Null).await.0, 404);
    assert_eq!(submit(&mut web, "/add-policy", &preview, &policy("web-*", "9")).await.status, 303);
    add_agent("web-2").await;
    let version = wait_for_modules(&world, 4).await["version"].clone();
    assert_contains(&web.get("/agents/web-2").await.text, &[r#"href="/policies/Web""#]);
    assert!(!web.get("/agents/db-1").await.text.contains("/policies/Web"));

    // An override survives a change to the template, until it is reset.
    let module_url = format!("/modules/{}", module(&world, "web-1", "Shop port").await["id"]);
    ok(&world, "PATCH", &module_url[1..], json!({ "interval": 30 })).await;
    let (edit_url, slower) = (format!("{TEMPLATE_URL}/edit"), TEMPLATE.replace("60", "120"));
    let (editor, change) = (web.get(&edit_url).await.text, [("source", slower.as_str()), ("order", "apply")]);
    let preview = submit(&mut web, &edit_url, &editor, &change).await.text;
    assert_contains(&preview, &["1 module will be changed", "on web-2"]);
    assert_eq!(submit(&mut web, &edit_url, &preview, &change).await.status, 303);
    assert_eq!(submit(&mut web, &edit_url, &editor, &[("source", TEMPLATE)]).await.status, 409);
    let interval = async |agent| module(&world, agent, "Shop port").await["settings"]["interval"].clone();
    wait_until("web-2 follows the template", async || interval("web-2").await == "120").await;
    assert_eq!(interval("web-1").await, "30");
    assert_contains(&web.wait_for("/policies/Web", "Changed locally: interval").await, &["port = 9"]);
    let page = web.get(&module_url).await.text;
    assert_contains(&page, &["Overridden", "Customers notice &lt;i&gt;"]);
    submit(&mut web, &format!("{module_url}/reset-overrides"), &page, &[("setting", "interval")]).await;
    wait_until("the override is reset", async || interval("web-1").await == "120").await;
    assert_eq!(module(&world, "web-1", "Shop port").await["origin"]["policy"], "Web");

    // A deleted check stays deleted until it is restored.
    ok(&world, "DELETE", &module_url[1..], Value::Null).await;
    let page = web.wait_for("/policies/Web", "1 deleted").await;
    submit(
        &mut web,
        "/policies/Web/restore",
        &page,
        &[("agent", &input_value(&page, "agent")), ("check", "Shop port")],
    )
    .await;
    wait_for_modules(&world, 4).await;

    // The export has the policy instead of its checks.
    let export = ok(&world, "GET", "config", Value::Null).await;
    assert_eq!(
        export["policies"][0]["templates"],
        json!([{ "name": "Shop <b>", "variables": { "port": "9" } }])
    );
    assert!(!export["agents"].to_string().contains("Shop port"), "{export}");
    assert_eq!(ok(&world, "POST", "config", export).await["changed"], 0);

    // A file overrides an existing check, and the checks of an agent that it creates.
    let overrides = json!([
        { "agent": "web-2", "check": "Shop port", "settings": { "interval": "45" } },
        { "agent": "web-3", "check": "Shop ping", "deleted": true },
        { "agent": "web-3", "check": "Shop port", "settings": { "interval": "50" } },
    ]);
    let file = json!({
        "version": 1,
        "agents": [{ "name": "web-3", "address": "127.0.0.1" }],
        "policies": [{ "name": "Web", "overrides": overrides }],
    });
    ok(&world, "POST", "config", file.clone()).await;
    wait_for_modules(&world, 5).await;
    assert_eq!([interval("web-2").await, interval("web-3").await], ["45", "50"]);
    let exported =
        async || ok(&world, "GET", "config", Value::Null).await["policies"][0]["overrides"].clone();
    wait_until("the overrides are exported", async || exported().await == overrides).await;
    assert_eq!(ok(&world, "POST", "config", file).await["changed"], 0);
    let secret = json!({ "agent": "web-3", "check": "Other", "settings": { "community": "hush" } });
    for (policy, reason) in [
        (json!({ "name": "Web", "overrides": [secret] }), "may contain a secret"),
        (json!({ "name": "Other", "templates": "Shop <b>", "agent_patterns": "*" }), "its variable port"),
    ] {
        assert_refused(&world, "POST config", json!({ "version": 1, "policies": [policy] }), 400, reason)
            .await;
    }

    // A token's limit applies to the rules of a template, although its owner may change them.
    ok(&world, "POST", "roles", json!({ "name": "checks", "permissions": ["edit-checks"] })).await;
    let token = create_token(&world, json!({ "name": "ci", "user": "admin", "role": "checks" })).await;
    let with_rule =
        json!({ "source": format!("{slower}rules: [{{name: Down, when: critical, notify: Hook}}]") });
    let mut client = WebClient::open(&world).await;
    let refused =
        with_token(&mut client, &token, "PATCH", &format!("/api/v1{TEMPLATE_URL}"), &with_rule.to_string())
            .await;
    assert_eq!((refused.status, refused.text.contains("edit-alerts")), (403, true), "{}", refused.text);

    ok(&world, "PATCH", "policies/Web", json!({ "description": "Newer", "version": version })).await;
    for (request, body, status, reason) in [
        ("PATCH policies/Web", json!({ "priority": 1, "version": version }), 409, "has changed"),
        ("PATCH policies/Web", json!({ "variables": { "prot": "1" } }), 400, "prot"),
        ("PATCH policies/Web", json!({ "templates": [{ "name": "Ping" }] }), 400, "keep or delete"),
        ("DELETE policies/Web", Value::Null, 400, "choose keep"),
    ] {
        assert_refused(&world, request, body, status, reason).await;
    }
    let dialog = web.get("/policies/Web/delete").await.text;
    assert_contains(&dialog, &["5 modules on 3 agents"]);
    assert_eq!(submit(&mut web, "/policies/Web/delete", &dialog, &[("modules", "keep")]).await.status, 303);
    let is_manual = async || module(&world, "web-2", "Shop port").await["origin"].is_null();
    wait_until("the check is a manual one", is_manual).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_examples_in_the_manual_can_be_applied() {
    let world = World::start().await;
    world.password().await;
    ok(&world, "POST", "agents", json!({ "name": "legacy-1" })).await;
    let manual = std::fs::read_to_string("../../../docs/reference/templates.md").unwrap();
    let examples: Vec<_> =
        manual.split("```yaml\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    ok(&world, "POST", "templates", json!({ "source": examples[0] })).await;
    let file = elpis_console::config_file::from_yaml(examples[1]).unwrap();
    assert_eq!(ok(&world, "POST", "config", file.clone()).await["changed"], 2);
    assert_eq!(ok(&world, "POST", "config", file).await["changed"], 0);
    let member = json!({ "name": "legacy-1", "variables": { "port": "8443" }, "excluded": ["Latency"] });
    assert_eq!(ok(&world, "GET", "policies/Web%20servers", Value::Null).await["agents"], json!([member]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_skips_the_agents_of_services_and_reports_an_empty_table() {
    let world = World::start().await;
    ok(&world, "POST", "checks", json!({ "check": "ping services-1" })).await;
    let service = json!({ "name": "Shop", "members": ["services-1"], "group": "Servers" });
    ok(&world, "POST", "services", service).await;
    let policy = json!({ "name": "Web", "templates": [{ "name": "Switch or router" }], "agent_patterns": "services-*" });
    ok(&world, "POST", "policies", policy).await;
    let (store, writer) = (world.db.store().await.unwrap(), Writer::for_job(POLICIES_JOB, 1));
    store.register(&writer).await.unwrap();
    let mut reconciler = Reconciler::new(store, writer);
    while reconciler.step(world.now()).await.unwrap() {}
    let walks = reconciler.start_walks(10, world.now()).await.unwrap();
    assert_eq!(Vec::from_iter(walks.iter().map(|walk| walk.check.target.as_str())), ["services-1"; 3]);
    let results = walks.iter().map(|walk| (walk.id, Ok(Vec::new()))).collect();
    reconciler.finish_walks(results, world.now()).await.unwrap();
    while reconciler.step(world.now()).await.unwrap() {}
    let policy = ok(&world, "GET", "policies/Web", Value::Null).await.to_string();
    for text in [policy, WebClient::signed_in(&world).await.get("/policies/Web").await.text] {
        assert!(text.contains("incomplete") && text.contains("SNMP view probably hides"), "{text}");
        assert!(!text.contains("Cisco processors"), "{text}");
    }
}
