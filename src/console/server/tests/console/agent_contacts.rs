//! An agent's contacts per hour in the API, on the pages and on the command line.

use crate::support::console_process::{ConsoleProcess, elpis};
use crate::support::node::{World, socket_request};
use crate::support::web::WebClient;
use serde_json::{Value, json};

const HOUR: i64 = 3600;
const ALL_MINUTES: u64 = (1 << 60) - 1;
const EVERY_FIFTH_MINUTE: u64 = ALL_MINUTES / 0b11111;

/// Gives agent 1 a normal hour, a dip, and an hour in which nothing was recorded. Returns the start of the first.
pub(crate) async fn add_contacts(world: &World) -> i64 {
    let first = (world.now() / HOUR - 4) * HOUR;
    let dip = first + HOUR;
    let sql = format!(
        "INSERT INTO tagent_access_hour VALUES ({first}, 0, {ALL_MINUTES}, 0), ({dip}, 0, {ALL_MINUTES}, 0), \
         ({first}, 1, {EVERY_FIFTH_MINUTE}, 0), ({dip}, 1, 33, {ALL_MINUTES})"
    );
    world.db.execute(&sql).await.unwrap();
    first
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shows_dips_until_the_agent_is_deleted() {
    let world = World::start().await;
    for sql in [
        "INSERT INTO tagent (id_agent, name, alias, shard, id_group, `interval`) VALUES (1, 'web-1', 'web-1', 0, 2, 300)",
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name, id_type_module, id_module) \
         VALUES (1, 1, 0, 'load', 1, 1)",
        "INSERT INTO tmodule_state (id_agent_module, id_agent) VALUES (1, 1)",
    ] {
        world.db.execute(sql).await.unwrap();
    }
    let first = add_contacts(&world).await;
    let socket = world.api_socket();
    let (status, text) = socket_request(&socket, "GET", "/api/v1/agents/web-1/contacts?period=7d", "").await;
    let contacts: Value = serde_json::from_str(&text).unwrap();
    let hours = contacts["hours"].as_array().unwrap();
    assert_eq!((status, hours.len(), &contacts["source"]), (200, 168, &json!("reports")));
    let hours: Vec<_> = hours.iter().skip_while(|hour| hour["timestamp"] != first).take(3).collect();
    assert_eq!(
        json!(hours),
        json!([
            { "timestamp": first, "contacts": 12, "expected": 12.0, "dip": false },
            { "timestamp": first + HOUR, "contacts": 2, "expected": 12.0, "dip": true },
            { "timestamp": first + 2 * HOUR, "contacts": 0, "expected": null, "dip": false },
        ])
    );
    let (status, text) = socket_request(&socket, "GET", "/api/v1/agents/web-1/contacts?period=8d", "").await;
    assert!(status == 400 && text.contains("too long"), "{text}");

    let mut web = WebClient::signed_in(&world).await;
    for path in ["/agents/web-1", "/agents/web-1/contacts"] {
        let page = web.get(path).await.text;
        assert!(
            page.contains("Dips in 1 of 2 monitored hours") && page.contains(": 2 of 12 expected"),
            "{page}"
        );
    }

    let console = ConsoleProcess::start(&world, &[]).await;
    let run = |line: &str| {
        let mut command = elpis();
        command.args(line.split_whitespace()).env("ELPIS_DEV_DIR", console.dir.path());
        let output = tokio::task::block_in_place(|| command.output()).unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    run("settings set --agentaccess no");
    let text = run("agent contacts web-1 --period 6h");
    assert!(text.contains(" 2 12 dip ") && text.contains("not being recorded"), "{text}");

    assert!(socket_request(&socket, "DELETE", "/api/v1/agents/web-1", "").await.0 < 300);
    assert_eq!(world.db.rows("SELECT DISTINCT id_agent FROM tagent_access_hour").await.unwrap(), ["0"]);
}
