//! Compatibility with released versions: the current version must open their data and keep their API fields.

mod format_2;
#[path = "../../releases/held.rs"]
mod held;

use crate::support::dev::Dev;
use crate::support::root;
use elpis_monitor::self_monitoring::AGENT_NAME;
use elpis_node_api::Method;
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::Command;
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(30);

/// Table, columns, condition, and the row count and checksum in the data directory of release 0.1.0. The
/// conditions exclude rows that are added later.
const ROWS: [(&str, &str, &str, &str); 7] = [
    ("tagent", "id_agent, name, alias, address, id_group, `interval`, os_version", "1", "73 165907669007"),
    (
        "tagent_module",
        "id_agent_module, id_agent, id_type_module, name, description, module_interval, min_critical, max_critical, \
         str_critical, ip_target, tcp_port, snmp_oid",
        "1",
        "687 1512285078794",
    ),
    ("tagent_data", "id_agent_module, utimestamp, data", "utimestamp <= 1797646112", "1178 2549827733077"),
    ("tagent_data_string", "id_agent_module, utimestamp, data", "utimestamp <= 1797646112", "1 4174066930"),
    (
        "tevent",
        "id_event, id_agent, id_agent_module, utimestamp, event_type, severity, event, data",
        "id_event <= 94",
        "94 193278043538",
    ),
    ("tuser", "id_user, password, is_admin", "1", "1 2321940510"),
    ("tgroup", "id_group, name, parent", "1", "8 13305275767"),
];

/// API routes whose response fields clients depend on.
const ANSWERS: [&str; 7] = ["agents", "modules", "events", "checks", "ledger", "keep", "database"];

#[test]
fn a_released_folder_opens_whole_and_answers_have_their_fields() {
    let dev = Dev::of_release("bc04eba");
    dev.run(&["dev", "up", "--detach"]);
    // Disable retention, because the purge that starts a minute later would delete data that is old by now.
    dev.run(&["database", "keep", "--samples", "0", "--texts", "0", "--events", "0"]);
    for (table, columns, which, released) in ROWS {
        assert_eq!(asked(&dev, "gate", &summed("elpis", table, columns, which)), released, "{table}");
    }
    // An existing installation gets the built-in agent.
    dev.until("its 73 agents and the built-in one are listed", SOON, &["agent", "list"], |agents| {
        agents.as_array().unwrap().len() == 74 && agents.to_string().contains(AGENT_NAME)
    });

    // The existing service accounts must get the privileges that the current services need, including on new
    // tables. These are granted shortly after the start.
    let begin = Instant::now();
    for number in 1.. {
        let file = dev.dir().join(format!("odd.{number}.data"));
        let odd = "<min_critical>high</min_critical>";
        let module =
            format!("<module><name>m</name><type>generic_data</type><data>{number}</data>{odd}</module>");
        std::fs::write(&file, format!("<agent_data agent_name='odd'>{module}</agent_data>")).unwrap();
        dev.run(&["tentacle-client", "send", file.to_str().unwrap()]);
        let agents = dev.json(&["agent", "list"]);
        let known = agents.as_array().unwrap().iter().any(|one| one["name"] == "odd");
        if known && dev.json(&["agent", "show", "odd"])["not_understood"][0]["module"] == "m" {
            break;
        }
        assert!(begin.elapsed() < SOON, "the report's unrecognized fields were not stored");
        std::thread::sleep(Duration::from_millis(200));
    }

    // Some fields appear only once the node has measured something.
    let begin = Instant::now();
    loop {
        let gone = held::gone("releases/fields.txt", &answers(&dev));
        if gone.is_empty() {
            break;
        }
        assert!(begin.elapsed() < SOON, "released fields are missing:\n{}", gone.join("\n"));
        std::thread::sleep(Duration::from_millis(500));
    }

    // The worker was added in a later version and has its own account. It takes over the purge job from the
    // data server.
    let jobs = ["job", "list"];
    let purge = |jobs: &Value| jobs.as_array()?.iter().find(|job| job["name"] == "purge").cloned();
    dev.until("the worker has the purge job", SOON, &jobs, |jobs| purge(jobs).is_some());
    dev.run(&["job", "run", "purge"]);
    dev.until("the purge job has run", SOON, &jobs, |jobs| {
        purge(jobs).is_some_and(|job| job["state"] == "done")
    });
    let (done, said) = dev.command(&["job", "run", "cleaning"]);
    assert!(!done && said.contains("there is no job cleaning; jobs are "), "{said}");
    old_samples_move(&dev);
}

/// Archives old samples to a history database, and checks that the API returns them as before.
fn old_samples_move(dev: &Dev) {
    let (table, columns, which, released) = ROWS[2];
    let most = format!(
        "SELECT id_agent_module FROM elpis.{table} WHERE {which} GROUP BY 1 ORDER BY COUNT(*) DESC, 1 LIMIT 1"
    );
    let path = format!("/api/v1/modules/{}/history?limit=10000&to=1797646112", asked(dev, "gate", &most));
    let before = answer(dev, &path);
    assert!(before.as_array().is_some_and(|rows| rows.len() > 1), "{before}");
    dev.run(&["history", "set", "--here", "--days", "1"]);
    let moves = |what: &str, good: fn(&Value) -> bool| {
        dev.run(&["job", "run", "history"]);
        dev.until(what, SOON * 4, &["history", "status"], good);
    };
    moves("the samples are copied", |said| said["copied_until"] != 0);
    // Pretend that the copy was made long ago.
    let later =
        "UPDATE elpis.tjob_memory SET value=JSON_SET(value, '$.numbers.ended', 1) WHERE name='history'";
    asked(dev, "gate", later);
    moves("the samples are deleted from the main database", |said| said["deleted"] == said["rows"]);
    assert_eq!(asked(dev, "gate", &format!("SELECT COUNT(*) FROM elpis.{table} WHERE {which}")), "0");
    assert_eq!(asked(dev, "history/gate", &summed("history", table, columns, which)), released);
    // A console may use its cached settings for ten seconds. In normal operation no rows are deleted that
    // soon.
    let begin = Instant::now();
    while answer(dev, &path) != before {
        assert!(
            begin.elapsed() < SOON,
            "the API returns different samples than before: {}",
            answer(dev, &path)
        );
        std::thread::sleep(Duration::from_millis(200));
    }
}

fn summed(database: &str, table: &str, columns: &str, which: &str) -> String {
    format!(
        "SELECT CONCAT_WS(' ', COUNT(*), SUM(CRC32(CONCAT_WS('|', {columns})))) FROM {database}.{table} WHERE {which}"
    )
}

/// Runs SQL on a database server of the first node and returns the output.
fn asked(dev: &Dev, gate: &str, sql: &str) -> String {
    let mut client = Command::new("mariadb");
    client.args(["--no-defaults", "-N", "-B", "-e", sql, "-S"]);
    let done = client.arg(dev.dir().join("n1/database").join(gate).join("s")).output().unwrap();
    assert!(done.status.success(), "{sql}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).trim().to_owned()
}

fn answer(dev: &Dev, path: &str) -> Value {
    let socket = dev.dir().join("n1/run/api.sock");
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(elpis_node_api::request::<Value>(&socket, Method::GET, path, None::<&()>)).unwrap()
}

/// Returns the fields of the current responses.
fn answers(dev: &Dev) -> BTreeSet<String> {
    let mut now = BTreeSet::new();
    for name in ANSWERS {
        let path = format!("/api/v1/{name}");
        fields(&answer(dev, &path), &path, &mut now);
    }
    fields(&dev.json(&["cluster", "status"]), "elpis cluster status --json", &mut now);
    now
}

/// Collects one line per field, such as "/api/v1/agents [] name".
fn fields(value: &Value, path: &str, into: &mut BTreeSet<String>) {
    match value {
        Value::Array(all) => all.iter().for_each(|one| fields(one, &format!("{path} []"), into)),
        Value::Object(all) => {
            for (name, one) in all {
                let path = format!("{path} {name}");
                into.insert(path.clone());
                fields(one, &path, into);
            }
        }
        _ => {}
    }
}

impl Dev {
    /// Unpacks the cluster directory that a released version created, without starting anything.
    fn of_release(commit: &str) -> Dev {
        let dev = Dev::empty();
        let archive = root().join(format!("tests/releases/{commit}.tar.zst"));
        let mut tar = Command::new("tar");
        tar.args(["--zstd", "--strip-components=1", "-xf"]).arg(archive).arg("-C").arg(dev.dir());
        assert!(tar.status().unwrap().success());
        dev
    }
}
