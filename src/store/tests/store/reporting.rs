//! The installation of the reporting schema, and its reference page.

use elpis_store::sql::{install, schema_name, views};
use elpis_store::testdb::TestDb;
use elpis_store::{DbAccount, DbRole, Endpoint, Secret, provision_accounts};

const DOC_PATH: &str = "../../docs/reference/sql-views.md";
const UPDATE: &str = "ELPIS_UPDATE_DOCS=1 scripts/nextest reporting::";

async fn render_reference(db: &TestDb, schema: &str) -> String {
    let columns = format!(
        "SELECT table_name, column_name FROM information_schema.columns WHERE table_schema='{schema}' ORDER BY ordinal_position"
    );
    let columns = db.rows(&columns).await.unwrap();
    let mut text = format!(
        "# SQL views\n\n<!-- Generated from src/store/src/admin/sql/views.sql. To update: {UPDATE} -->\n\n\
         The views of the schema `elpis_reporting`, for [SQL queries](../how-to/sql.md). `utimestamp` and other numeric times are\n\
         Unix seconds. Columns that come from a table of the same name are explained in the [database schema](schema.md). The\n\
         schema's only table, `template_item`, is internal.\n"
    );
    let mut sorted: Vec<_> = views().collect();
    sorted.sort_by_key(|view| (view.description.starts_with("Supporting"), view.name));
    for view in sorted {
        let names: Vec<&str> =
            columns.iter().filter_map(|row| row.strip_prefix(view.name)?.strip_prefix('|')).collect();
        text.push_str(&format!(
            "\n## {}\n\n{}\n\nColumns: `{}`\n",
            view.name,
            view.description,
            names.join("`, `")
        ));
    }
    text
}

#[tokio::test]
async fn installs_and_repairs_the_views_once_the_admin_account_may() {
    let db = TestDb::fresh().await.unwrap();
    let (schema, main) =
        (schema_name(&db.endpoint()).unwrap(), db.rows("SELECT DATABASE()").await.unwrap().remove(0));
    let admin = Endpoint { user: "views-admin".into(), password: Secret::new("pass"), ..db.endpoint() };
    let grants = format!(
        "CREATE USER 'views-admin'@localhost IDENTIFIED BY 'pass'; GRANT CREATE USER ON *.* TO 'views-admin'@localhost; \
         GRANT ALL ON {main}.* TO 'views-admin'@localhost WITH GRANT OPTION; \
         INSERT INTO tconfig (token, value) VALUES ('sql_access', '{{\"enabled\": true}}')"
    );
    db.execute(&grants).await.unwrap();
    let consoles =
        [DbAccount { user: "views-1-console".into(), role: DbRole::Console, password: Secret::new("a") }];
    let store = db.store().await.unwrap();

    // The problem is shown with its remedy, and becomes one event.
    install(&admin, &consoles, &[]).await.unwrap_err();
    let problem = install(&admin, &consoles, &[]).await.unwrap_err();
    assert_eq!(store.sql_access().await.unwrap().schema_problem.as_ref(), Some(&problem));
    assert_eq!(db.rows("SELECT COUNT(*) FROM tevent WHERE event LIKE '%SQL reports%'").await.unwrap(), ["1"]);
    db.execute(problem.split_once("run: ").unwrap().1).await.unwrap();
    install(&admin, &[], &consoles).await.unwrap();
    assert_eq!(store.sql_access().await.unwrap().schema_problem, None);
    let accounts = "SELECT COUNT(*) FROM mysql.user WHERE user='views-1-report'";
    assert_eq!(db.rows(accounts).await.unwrap(), ["1"]);

    // The account of an earlier release gets the privilege that it lacks.
    let earlier = "UPDATE mysql.db SET Show_view_priv='N' WHERE user='views-1-report'; FLUSH PRIVILEGES; \
        UPDATE tconfig SET value=JSON_REMOVE(value, '$.privileges') WHERE token='reporting_schema'";
    db.execute(earlier).await.unwrap();
    install(&admin, &[], &consoles).await.unwrap();
    let granted = "SELECT COUNT(*) FROM mysql.db WHERE user='views-1-report' AND Show_view_priv='Y'";
    assert_eq!(db.rows(granted).await.unwrap(), ["1"]);

    // Only what is missing or outdated is replaced.
    let damage = format!(
        "DROP VIEW {schema}.tlink; ALTER VIEW {schema}.tnews AS SELECT 1 AS old; ALTER VIEW {schema}.tgraph AS SELECT 1 AS kept; \
         UPDATE tconfig SET value=JSON_SET(value, '$.objects.tnews', 'old') WHERE token='reporting_schema'; \
         INSERT INTO tpolicy_template (name, id_group, source, utimestamp) VALUES ('Own', 0, \
         'name: Own\\nchecks: [{{name: Up, check: snmp 192.0.2.1 1.3.6.1, warning: 5.., reason: Why}}]', 0)"
    );
    db.execute(&damage).await.unwrap();
    install(&admin, &[], &consoles).await.unwrap();
    assert_eq!(db.rows(&format!("SELECT kept FROM {schema}.tgraph")).await.unwrap(), ["1"]);
    let own = format!(
        "SELECT c.name, g.name, c.snmp_oid, c.warning FROM {schema}.tnetwork_profile p JOIN {schema}.tnetwork_profile_component \
         USING (id_np) JOIN {schema}.tnetwork_component c USING (id_nc) JOIN {schema}.tnetwork_component_group g ON g.id_sg=c.id_group \
         WHERE p.name='Own'"
    );
    assert_eq!(db.rows(&own).await.unwrap(), ["Up|snmp|1.3.6.1|5.."]);
    db.execute(&format!("DROP VIEW {schema}.tgraph")).await.unwrap();
    install(&admin, &[], &consoles).await.unwrap();

    db.execute("INSERT INTO tagent_data_string (id_agent_module, utimestamp, n, data) VALUES (1,1,0,''), (1,9,0,''), (2,9,0,'')")
        .await
        .unwrap();
    let explain = format!(
        "EXPLAIN FORMAT=TRADITIONAL SELECT data FROM {schema}.tagent_data_string WHERE id_agent_module=1 AND utimestamp>5"
    );
    let plan = db.rows(&explain).await.unwrap();
    assert!(plan.len() == 1 && plan[0].contains("|range|"), "{plan:?}");

    assert_eq!(views().filter(|view| !view.description.starts_with("Supporting")).count(), 54);
    let reference = render_reference(&db, &schema).await;
    if std::env::var_os("ELPIS_UPDATE_DOCS").is_some() {
        std::fs::write(DOC_PATH, &reference).unwrap();
    }
    assert!(std::fs::read_to_string(DOC_PATH).unwrap() == reference, "{DOC_PATH} is outdated; run {UPDATE}");

    provision_accounts(&admin, &[], &[consoles[0].user.clone()]).await.unwrap();
    assert_eq!(db.rows(accounts).await.unwrap(), ["0"]);

    // A rejected view affects neither the later ones nor the accounts.
    db.execute(&format!("DROP VIEW {schema}.tnews, {schema}.tgraph; RENAME TABLE tnews TO tnews_moved"))
        .await
        .unwrap();
    let problem = install(&admin, &consoles, &[]).await.unwrap_err();
    assert!(problem.starts_with("cannot create tnews"), "{problem}");
    db.rows(&format!("SELECT name FROM {schema}.tgraph")).await.unwrap();
    assert_eq!(db.rows(accounts).await.unwrap(), ["1"]);
    db.execute("RENAME TABLE tnews_moved TO tnews").await.unwrap();
    install(&admin, &[], &consoles).await.unwrap();
    provision_accounts(&admin, &[], &[consoles[0].user.clone()]).await.unwrap();
}

/// MariaDB 11.8 returns NULL for `FROM_UNIXTIME(0)`, which would drop the module from a report of outdated values.
#[tokio::test]
async fn a_module_without_samples_has_times_in_1970() {
    let db = TestDb::fresh().await.unwrap();
    install(&db.endpoint(), &[], &[]).await.unwrap();
    db.execute(
        "INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES (1, 1, 0, 'a'), (2, 1, 1, 'b'); \
         INSERT INTO tmodule_state (id_agent_module, id_agent, sample_utimestamp, last_try) VALUES (1, 1, 0, 0), (2, 1, 9, 7)",
    )
    .await
    .unwrap();
    let times = format!(
        "SET time_zone='+02:00'; SELECT CONCAT(timestamp, '|', last_try) FROM {}.tagent_status ORDER BY id_agent_module",
        schema_name(&db.endpoint()).unwrap()
    );
    assert_eq!(
        db.rows(&times).await.unwrap(),
        ["1970-01-01 02:00:00|1970-01-01 02:00:00", "1970-01-01 02:00:09|1970-01-01 02:00:07"]
    );
}
