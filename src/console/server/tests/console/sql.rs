//! SQL access through the API and its page. The system tests cover the views' content and the SQL port.

use crate::roles::{Client, expect};
use crate::support::fixtures::{add_alerts, fill};
use crate::support::node::{World, socket_request};
use elpis_store::{DbAccount, DbRole};
use serde_json::{Value, json};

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

    let manual = std::fs::read_to_string("../../../docs/how-to/sql.md").unwrap();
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
    let page = admin.submit("/settings/sql/query", "statement=SELECT+nothing").await;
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
