//! SQL access through the API, its page and the port. The system tests cover all views, and signing in to the port.

use crate::downtimes::ok;
use crate::roles::{Client, expect};
use crate::support::console_process::{ConsoleProcess, elpis, wait_until};
use crate::support::fixtures::{add_alerts, fill};
use crate::support::node::{World, socket_request};
use elpis_store::{DbAccount, DbRole};
use elpis_test_devices::free_address;
use serde_json::{Value, json};
use std::process::Command;

/// Does what the master's node daemon does after a migration.
pub(crate) async fn install_views(world: &World) {
    let admin = world.db.endpoint();
    let login = world.db.endpoint_for(DbRole::Console);
    let console = DbAccount { user: login.user, role: DbRole::Console, password: login.password };
    elpis_store::sql::install(&admin, &[console], &[]).await.unwrap();
}

async fn call(world: &World, method: &str, path: &str, body: Value) -> (u16, Value) {
    let (status, text) =
        socket_request(&world.api_socket(), method, &format!("/api/v1/{path}"), &body.to_string()).await;
    (status, serde_json::from_str(&text).unwrap())
}

async fn query(world: &World, statement: &str) -> (u16, Value) {
    call(world, "POST", "sql/query", json!({ "statement": statement })).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_the_manuals_examples_within_limits_and_audits_them() {
    let world = World::start().await;
    fill(&world, 3).await;
    add_alerts(&world).await;
    expect(query(&world, "SELECT 1").await, 503, "have not been created yet");
    install_views(&world).await;

    let manual = std::fs::read_to_string("../../../docs/reference/sql.md").unwrap();
    let examples: Vec<&str> =
        manual.split("```sql\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    assert_eq!(examples.len(), 5);
    for example in examples {
        let (status, result) = query(&world, example).await;
        assert!(status == 200 && result["columns"].as_array().unwrap().len() >= 3, "{example}: {result}");
    }
    let (_, result) = query(&world, "SELECT COUNT(*) AS n, MIN(name), NULL FROM tagent").await;
    assert_eq!(result["rows"], json!([["3", "app-002.site.example", null]]));
    assert_eq!(result["columns"][0], json!({ "name": "n", "numeric": true }));

    let main = world.db.rows("SELECT DATABASE()").await.unwrap().remove(0);
    expect(query(&world, &format!("SELECT password FROM {main}.tuser")).await, 400, "denied");
    expect(query(&world, "DELETE FROM tagent WHERE name='a'").await, 400, "read-only");
    let rejected = "SELECT summary FROM taudit WHERE operation='database sql' AND refused=1";
    let rejected = world.db.rows(rejected).await.unwrap();
    assert!(
        matches!(&rejected[..], [one] if one.ends_with(": DELETE FROM tagent WHERE name='?'")),
        "{rejected:?}"
    );
    expect(
        query(&world, "SELECT REPEAT('x', 100000) FROM tagent_module, tgroup").await,
        400,
        "larger than 6 MiB",
    );
    let config = json!({ "version": 1, "sql_access": { "time_limit": "1 s" } });
    assert_eq!(call(&world, "POST", "config", config).await.0, 200);
    let endless = "SELECT SUM(LENGTH(SHA2(CONCAT(a.name, b.name, c.name, d.name, e.name), 256))) \
        FROM tagent_module a, tagent_module b, tagent_module c, tagent_module d, tagent_module e";
    expect(query(&world, endless).await, 400, "time limit of 1 s");
    assert_eq!(call(&world, "PATCH", "sql/access", json!({ "time_limit": 60 })).await.0, 200);

    let mut admin = Client::sign_in(&world, "admin", &world.password().await).await;
    let page = admin.submit("/settings/sql/query", "statement=SELECT+'<b>'+AS+tag").await;
    assert!(page.status == 200 && page.text.contains(">&lt;b&gt;</td>"), "{}", page.text);
    let current_tab = r#"<a href="/settings/sql" aria-current="page">"#;
    assert!(page.text.contains(current_tab), "{}", page.text);
    let page = admin.submit("/settings/sql/query", "statement=SELECT+nothing").await;
    assert!(page.text.contains(current_tab), "{}", page.text);
    assert!(page.status == 400 && page.text.contains("Unknown column"), "{}", page.text);
    assert!(page.text.contains("Query failed.") && page.text.contains(r#"rows="10""#), "{}", page.text);
    let page = admin.web.get("/settings/sql/query").await;
    assert!(page.status == 405 && page.text.contains("cannot be opened directly"), "{}", page.text);
    let page = admin.submit("/settings/sql/password", "").await.text;
    let password = page.split("id=\"sql-password\">").nth(1).unwrap().split('<').next().unwrap();
    assert!(password.len() >= 32 && world.db.columns_containing(password).await.unwrap().is_empty());
    let audited = "SELECT operation, summary FROM taudit WHERE id_user='admin' AND operation LIKE 'database sql%' ORDER BY id_audit";
    assert_eq!(
        world.db.rows(audited).await.unwrap(),
        [
            "database sql|SELECT '<b>' AS tag",
            "database sql|SELECT nothing",
            "database sql-access new-password|password of the SQL account changed"
        ]
    );
    assert_eq!(admin.submit("/settings/sql/password", "").await.status, 409, "the result was reloaded");
    let page = admin.web.get("/settings/sql").await.text;
    let created = page.split(r#"name="was.password" value=""#).nth(1).unwrap().split('"').next().unwrap();
    for (confirm, status) in [("no", 400), ("yes", 200)] {
        let form = format!("was.password={created}&confirm={confirm}");
        assert_eq!(admin.submit("/settings/sql/password", &form).await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn port_applies_a_drivers_limits_and_describes_columns() {
    let (world, port) = (World::start().await, free_address().port().to_string());
    fill(&world, 3).await;
    install_views(&world).await;
    let _console = ConsoleProcess::start(&world, &["--sql-port", &port]).await;
    let password = ok(&world, "POST", "sql/password", json!({})).await["password"].clone();
    ok(&world, "PATCH", "sql/access", json!({ "enabled": true, "time_limit": 20 })).await;
    let run = |option: &str, statements: &str| {
        let mut client = Command::new("mariadb");
        client.args(["--no-defaults", "--ssl", "--skip-ssl-verify-server-cert", "-h127.0.0.1", "-P", &port]);
        client.args(["-ureport", "--column-type-info", option, "-e", statements]);
        let output = client.env("MYSQL_PWD", password.as_str().unwrap()).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    wait_until("the port opens", async || run("-NB", "SELECT 1") == "1").await;
    let (ids, seconds) = ("SELECT id_agent FROM tagent ORDER BY 1", "SELECT ROUND(@@max_statement_time)");
    for (statements, expected) in [
        (format!("SET STATEMENT sql_select_limit=1 FOR {ids}; {ids}"), "1 1 2 3"),
        (format!("SET sql_select_limit=2; {ids}; SET sql_select_limit=DEFAULT; {ids}"), "1 2 1 2 3"),
        (format!("SET sql_select_limit=0; {ids}"), ""),
        (format!("SET STATEMENT max_statement_time=9 FOR {seconds}; {seconds}"), "9 20"),
        (format!("SET max_statement_time=0; {seconds}; SET max_statement_time=99; {seconds}"), "20 20"),
        ("SET time_zone='UTC'; SELECT FROM_UNIXTIME(1)".to_owned(), "1970-01-01 00:00:01"),
    ] {
        assert_eq!(run("-NB", &statements), expected, "{statements}");
    }
    let grouped =
        "SELECT m.name FROM tagent a JOIN tagent_module m USING (id_agent) GROUP BY m.name, a.alias";
    for (statement, expected) in [
        ("SHOW CREATE TABLE tagent", "SQL SECURITY DEFINER VIEW"),
        (grouped, "Table: `m`"),
        (grouped, "Collation: utf8mb4"),
        ("SELECT * FROM tgroup g", "Table: `g`"),
        ("SELECT UNHEX('ff')", "Collation: binary"),
        ("SHOW WARNINGS", "`Message`"),
    ] {
        let output = run("--table", statement);
        assert!(output.contains(expected), "{statement}: {output}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn csv_is_exact_and_warns_of_formulas_that_the_spreadsheet_format_escapes() {
    let world = World::start().await;
    install_views(&world).await;
    let console = ConsoleProcess::start(&world, &[]).await;
    for (format, statement, expected, warns) in [
        ("csv", "SELECT -1 AS a, '-2.5' AS b", "a,b\n-1,-2.5\n", false),
        ("csv", "SELECT -1 AS a, '=1+1'", "a,=1+1\n-1,=1+1\n", true),
        ("spreadsheet", "SELECT -1 AS a, '=1+1'", "\u{feff}a,'=1+1\n-1,'=1+1\n", false),
    ] {
        let arguments = ["database", "sql", "--format", format, statement, "--dir"];
        let output = elpis().args(arguments).arg(console.dir.path()).output().unwrap();
        let [out, error] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        assert_eq!((&*out, error.contains("--format spreadsheet")), (expected, warns), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_have_module_groups_and_the_effective_types_of_channels() {
    let world = World::start().await;
    fill(&world, 1).await;
    install_views(&world).await;
    let groups = "UPDATE tagent_module SET extended_info='a: module_group: b\nmodule_group: Größe\nc: d' WHERE id_agent_module=20";
    world.db.execute(groups).await.unwrap();
    let modules =
        "SELECT module_group, id_module_group>0 FROM tagent_module ORDER BY id_agent_module LIMIT 2";
    assert_eq!(query(&world, modules).await.1["rows"], json!([["Größe", "1"], ["", "0"]]));

    add_alerts(&world).await;
    let channel = "INSERT INTO talert_actions (name, target) VALUES ('Pager', 'command: page-me --key 1')";
    world.db.execute(channel).await.unwrap();
    let types = "SELECT DISTINCT t.name, t.command FROM talert_actions c JOIN talert_commands t ON t.id=c.id_alert_command \
        WHERE t.name IN ('auto', 'email', 'slack') OR c.name='Pager' ORDER BY 1";
    let rows = async || query(&world, types).await.1["rows"].clone();
    wait_until("the types are stored", async || rows().await[0][0] != "auto").await;
    assert_eq!(rows().await, json!([["command: page-me", "page-me"], ["email", null], ["slack", null]]));
}
