//! Tests for the per-node, per-role database accounts against a real MariaDB. Each role may run its own
//! statements and nothing else, and errors tell the administrator which privilege is missing.

use elpis_monitor::*;
use elpis_store::sign_in::NewSession;
use elpis_store::testdb::{TestDb, role};
use elpis_store::*;
use sqlx::mysql::{MySqlConnectOptions, MySqlConnection};
use sqlx::{AssertSqlSafe, ConnectOptions, Executor, SqlSafeStr};
use std::str::FromStr;
use std::sync::Arc;

const NOW: i64 = 1_795_000_000;
const DENIED: &str = "denied";

pub(crate) fn account(db: &TestDb, role: DbRole) -> DbAccount {
    let database = database_name(db);
    let role_name = format!("{role:?}").to_lowercase();
    // The tests in this file share one server, so the user name includes the database name.
    DbAccount {
        user: format!("elpis-{database}-2-{role_name}"),
        role,
        password: Secret::new(format!("secret-{role_name}")),
    }
}

fn database_name(db: &TestDb) -> String {
    let url = db.endpoint().url;
    url.split_once('?').unwrap().0.rsplit('/').next().unwrap().to_owned()
}

fn endpoint(db: &TestDb, account: &DbAccount) -> Endpoint {
    Endpoint { user: account.user.clone(), password: account.password.clone(), ..db.endpoint() }
}

pub(crate) async fn connect(db: &TestDb, user: &str, password: &str) -> Result<MySqlConnection, sqlx::Error> {
    MySqlConnectOptions::from_str(&db.endpoint().url)
        .unwrap()
        .username(user)
        .password(password)
        .connect()
        .await
}

async fn setup_account(role: DbRole) -> (TestDb, DbAccount) {
    let db = TestDb::fresh().await.unwrap();
    let account = account(&db, role);
    provision_accounts(&db.endpoint(), std::slice::from_ref(&account), &[]).await.unwrap();
    (db, account)
}

pub(crate) async fn store(db: &TestDb, account: &DbAccount) -> Store {
    Store::connect(&endpoint(db, account), 4, Arc::new(|| Some(1))).await.unwrap()
}

fn writer(database_name: &str) -> Writer {
    Writer { name: database_name.to_owned(), session: 1, incarnation: 1 }
}

/// Returns the statements that the server denies to the connection's account.
async fn denied_statements(conn: &mut MySqlConnection, statements: &[String]) -> Vec<String> {
    let mut denied_statements = Vec::new();
    for sql in statements {
        // Prepare each statement again every time, so that the server rechecks the privileges.
        if let Err(error) = conn.prepare(AssertSqlSafe(sql.clone()).into_sql_str()).await {
            denied_statements.push(format!("{sql}: {error}"));
        }
    }
    denied_statements
}

#[tokio::test]
async fn role_may_run_all_its_statements_and_has_no_unused_privileges() {
    for access_role in DbRole::ALL {
        let (db, account) = setup_account(access_role).await;
        let (statements, privileges) = role(access_role);
        let mut conn = connect(&db, &account.user, account.password.expose()).await.unwrap();
        assert_eq!(denied_statements(&mut conn, &statements).await, Vec::<String>::new(), "{access_role:?}");
        let mut unused = Vec::new();
        for (table, privilege) in privileges {
            let (database, user) = (database_name(&db), &account.user);
            let change = |verb: &str, to: &str| {
                format!("{verb} {privilege} ON `{database}`.`{table}` {to} '{user}'@'localhost'")
            };
            db.execute(&change("REVOKE", "FROM")).await.unwrap();
            let table_statements: Vec<_> =
                statements.iter().filter(|sql| sql.contains(table)).cloned().collect();
            let mut conn = connect(&db, user, account.password.expose()).await.unwrap();
            if denied_statements(&mut conn, &table_statements).await.is_empty() {
                unused.push((table, privilege));
            }
            drop(conn);
            db.execute(&change("GRANT", "TO")).await.unwrap();
        }
        // Partition changes are not among the prepared statements. `purge_runs_under_the_worker_account`
        // covers these privileges.
        let is_for_partitions = |(table, privilege): (&str, &str)| {
            ["tsample_row", "tsample_block"].contains(&table)
                && ["ALTER", "CREATE", "DROP"].contains(&privilege)
                || (access_role, table, privilege) == (DbRole::Worker, "tsample_row", "INSERT")
        };
        // Only the row layout uses `tagent_data`.
        unused.retain(|privilege| !is_for_partitions(*privilege) && privilege.0 != "tagent_data");
        assert_eq!(unused, [], "{access_role:?} has unused privileges");
    }
}

#[tokio::test]
async fn denies_statements_outside_a_role() {
    let forbidden = [
        (DbRole::Data, "SELECT password FROM tuser"),
        (DbRole::Data, "DELETE FROM tagent"),
        (DbRole::Data, "DROP TABLE tevent"),
        (DbRole::Data, "DELETE FROM tevent"),
        (DbRole::Worker, "SELECT password FROM tuser"),
        (DbRole::Worker, "UPDATE tevent SET status=1"),
        (DbRole::Worker, "DELETE FROM tagent"),
        (DbRole::Console, "DELETE FROM tjob"),
        (DbRole::Network, "SELECT * FROM tgroup"),
        (DbRole::Network, "INSERT INTO tagent (name) VALUES ('x')"),
        (DbRole::Network, "DELETE FROM tagent_module"),
        (DbRole::Network, "DELETE FROM cluster_fence"),
        (DbRole::Console, "INSERT INTO tsample_row (id_agent_module, utimestamp, n, data) VALUES (1,1,0,1)"),
        (DbRole::Console, "DELETE FROM taudit"),
        (DbRole::Console, "DELETE FROM tuser"),
        (DbRole::Console, "SELECT User FROM mysql.user"),
        (DbRole::Data, "CREATE USER 'x'@'%'"),
    ];
    for access_role in DbRole::ALL {
        let (db, account) = setup_account(access_role).await;
        let mut conn = connect(&db, &account.user, account.password.expose()).await.unwrap();
        for (_, sql) in forbidden.iter().filter(|(role, _)| *role == access_role) {
            let error = conn.execute(*sql).await.expect_err(sql).to_string();
            assert!(error.contains(DENIED), "{access_role:?}: {sql}: {error}");
        }
    }
}

fn sample_batch(agent: AgentId, module: ModuleId, status: Status, number: u64, writer_name: &str) -> Batch {
    let mut batch = Batch::new(writer(writer_name));
    batch.flush = Some(Flush { number, executions: vec![(module, NOW)], now: NOW });
    for (n, value) in [Value::Number(1.0), Value::Text("x".into())].into_iter().enumerate() {
        batch.rows.push(Row { module, utimestamp: NOW, n: n as u16, value });
    }
    batch.states.set_base(module, 1.0, NOW);
    batch.states.save(agent, module, ModuleState { status, ..Default::default() });
    batch.counts.push((agent, StatusCounts::change(Status::NotInit, status)));
    batch.agents.push(AgentUpdate { agent, last_contact: NOW, ..Default::default() });
    batch.clear_forced.push(module);
    batch.events.push(Event {
        agent,
        module,
        group: GroupId(10),
        event_type: EventType::NewAgent,
        severity: Severity::Normal,
        text: "t".into(),
        utimestamp: NOW,
        validated: false,
        validates_earlier: true,
        data: String::new(),
        status,
    });
    batch
}

fn ping(target: &str) -> NewCheck {
    let icmp = ModuleType::from_name("remote_icmp_proc").unwrap();
    let check = Check { target: target.into(), ..Check::default() };
    NewCheck {
        agent: None,
        module: Module { check: Some(check), ..Module::with_defaults(AgentId(0), "ping", icmp) },
    }
}

#[tokio::test]
async fn each_role_can_do_its_work_under_its_account() {
    let db = TestDb::fresh().await.unwrap();
    let all = DbRole::ALL.map(|role| account(&db, role));
    provision_accounts(&db.endpoint(), &all, &[]).await.unwrap();
    let [data, network, _, console] = &all;
    assert_eq!(count_agents(&db.endpoint()).await.unwrap(), 0);

    let (s, w) = (store(&db, console).await, writer("n1/console"));
    s.register(&w).await.unwrap();
    let user =
        User { name: "admin".into(), full_name: String::new(), password: Secret::new("p"), is_admin: true };
    // A viewer may be created before the console creates the administrator.
    let viewer = AddUser {
        actor: elpis_access::Access::of_preset(elpis_access::Preset::Administrator),
        name: "anna".into(),
        full_name: String::new(),
        password: user.password.clone(),
        grants: vec![elpis_store::access::NamedGrant::global(elpis_access::Preset::Viewer)],
    };
    s.run_command(&w, &viewer, NOW).await.unwrap();
    assert!(!s.has_admin().await.unwrap());
    s.create_first_user(&w, &user, NOW).await.unwrap();
    s.create_first_user(&w, &User { name: "second".into(), ..user.clone() }, NOW).await.unwrap();
    assert!(s.has_admin().await.unwrap() && s.user("second").await.unwrap().is_none());
    let session = NewSession { token: [7; 32], user: "admin".into(), created: NOW, ..NewSession::default() };
    s.open_session(&w, &session, Some(&Secret::new("p"))).await.unwrap();
    assert!(s.session(&[7; 32], NOW).await.unwrap().is_some());
    let other = NewSession { token: [8; 32], ..session };
    s.open_session(&w, &other, Some(&Secret::new("p"))).await.unwrap();
    let password =
        |user: &str, keep| SetPassword { user: user.into(), password: Secret::new("q"), keep_session: keep };
    s.run_command(&w, &password("admin", Some([7; 32])), NOW).await.unwrap();
    assert_eq!(s.user("admin").await.unwrap().unwrap().password.expose(), "q");
    let sessions = (s.session(&[7; 32], NOW).await.unwrap(), s.session(&[8; 32], NOW).await.unwrap());
    assert!(
        sessions.0.is_some() && sessions.1.is_none(),
        "all sessions but one should have ended: {sessions:?}"
    );
    let old =
        s.open_session(&w, &NewSession { token: [9; 32], ..other.clone() }, Some(&Secret::new("p"))).await;
    assert!(matches!(old, Err(CommitError::NotCommitted(StoreError::NotFound(_)))), "{old:?}");
    let unknown_user = s.run_command(&w, &password("nobody", None), NOW).await;
    assert!(
        matches!(unknown_user, Err(CommitError::NotCommitted(StoreError::NotFound(_)))),
        "{unknown_user:?}"
    );
    s.close_session(&w, &[7; 32]).await.unwrap();
    let checks: Vec<_> = ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(ping).into();
    let added = s.add_checks(&w, &checks, NOW).await.unwrap();
    s.force_run(&w, added[0].id).await.unwrap();

    let (n, nw) = (store(&db, network).await, writer("n1/network-server"));
    n.register(&nw).await.unwrap();
    n.raise(&[("n9/network-server".into(), 3)]).await.unwrap();
    n.settings().await.unwrap();
    n.changes_since(n.last_change().await.unwrap()).await.unwrap();
    for (number, module) in (1..).zip(&added) {
        let mut batch = sample_batch(module.agent, module.id, Status::Normal, number, &nw.name);
        batch.states.record_contact(module.agent, ServerKind::Network, NOW, &LastSamples::default());
        assert_eq!(n.commit(&batch).await.unwrap(), Committed::Done);
    }

    s.delete_module(&w, added[1].id, NOW).await.unwrap();
    s.delete_agent(&w, added[2].agent, NOW).await.unwrap();
    assert_eq!(s.check_run_history(NOW - 9, NOW + 9).await.unwrap().recorded_twice, 0);
    s.overview(NOW).await.unwrap();
    s.events(&EventFilter::default()).await.unwrap();
    s.operating_systems().await.unwrap();
    let keep = Retention { events: 9, ..s.retention().await.unwrap() };
    s.run_command(&w, &SetRetention(keep), NOW).await.unwrap();

    let (d, dw) = (store(&db, data).await, writer("n1/data-server"));
    d.register(&dw).await.unwrap();
    d.groups().await.unwrap();
    let data_type = ModuleType::from_name("generic_data").unwrap();
    let agent = Agent { name: "a".into(), alias: "a".into(), group: GroupId(10), ..Agent::default() };
    let module = Module::with_defaults(AgentId(0), "m", data_type);
    let loaded = d.create_agent(&dw, &agent, &[module]).await.unwrap();
    assert!(count_agents(&db.endpoint()).await.unwrap() > 0);
    let (id, module) = (loaded.agent.id, loaded.modules[0].0.id);
    let mut batch = sample_batch(id, module, Status::Normal, 1, &dw.name);
    batch.reports.push([1; 32]);
    batch.contact_minutes.add(id, ServerKind::Data, NOW);
    batch.agents[0].interval_s = Some(60);
    batch.modules.push(ModuleUpdate { module, description: Some("d".into()), ..Default::default() });
    assert_eq!(d.commit(&batch).await.unwrap(), Committed::Done);
    d.recorded_reports(&[[1; 32]]).await.unwrap();
    d.next_ordinals(&[(module, NOW)]).await.unwrap();
}

#[tokio::test]
async fn purge_runs_under_the_worker_account() {
    for db in [TestDb::fresh().await, TestDb::row_layout().await] {
        purge_and_downsample(&db.unwrap()).await;
    }
}

async fn purge_and_downsample(db: &TestDb) {
    let account = account(db, DbRole::Worker);
    provision_accounts(&db.endpoint(), std::slice::from_ref(&account), &[]).await.unwrap();
    db.execute("REPLACE INTO tconfig (token, value) VALUES ('days_purge', '45'), ('days_compact', '30')")
        .await
        .unwrap();
    let store = store(db, &account).await;
    let job = Writer::for_job("purge", 1);
    store.acquire_job(&job, "Deletes", "n1").await.unwrap();
    // One year later, the purge creates future partitions and drops all the current ones.
    store.purge(&job, NOW).await.unwrap();
    let purged = store.purge(&job, NOW + 365 * 86_400).await.unwrap();
    assert!(purged.months >= 3, "{purged:?}");
    let job = Writer::for_job(COMPACTION_JOB, 1);
    store.acquire_job(&job, "Thins out", "n1").await.unwrap();
    db.execute("INSERT INTO tagent_module (id_agent_module, id_agent, position, name) VALUES (7, 1, 0, 'n')")
        .await
        .unwrap();
    db.execute(&format!("INSERT INTO tsample_row SELECT 7, {NOW} - seq, 0, seq FROM seq_1_to_100"))
        .await
        .unwrap();
    let later = NOW + 40 * 86_400;
    assert!(store.compact(&job, later, std::time::Duration::from_secs(60)).await.unwrap().deleted > 80);
}

#[tokio::test]
async fn creating_and_dropping_accounts_is_idempotent() {
    let (db, account) = setup_account(DbRole::Console).await;
    let mut conn = connect(&db, &account.user, account.password.expose()).await.unwrap();
    let grants = format!("SHOW GRANTS FOR '{}'@'localhost'", account.user);
    let granted = async || {
        let mut rows = db.rows(&grants).await.unwrap();
        rows.sort_unstable(); // the server lists grants in no particular order
        rows
    };
    let before = granted().await;
    let accounts = [account.clone()];
    let admin = db.endpoint();
    let (one, two) =
        tokio::join!(provision_accounts(&admin, &accounts, &[]), provision_accounts(&admin, &accounts, &[]));
    one.unwrap();
    two.unwrap();
    assert_eq!(granted().await, before);
    conn.execute("SELECT COUNT(*) FROM tuser").await.unwrap();
    assert!(connect(&db, &account.user, "another").await.is_err());

    // After a password change, existing connections keep working and new ones need the new password.
    let other = DbAccount { password: Secret::new("another"), ..account.clone() };
    provision_accounts(&admin, &[other], &[]).await.unwrap();
    conn.execute("SELECT COUNT(*) FROM tuser").await.unwrap();
    connect(&db, &account.user, "another").await.unwrap();

    for _ in 0..2 {
        provision_accounts(&admin, &[], std::slice::from_ref(&account.user)).await.unwrap();
    }
    assert!(connect(&db, &account.user, "another").await.is_err());
}

#[tokio::test]
async fn account_from_an_older_version_gets_missing_privileges() {
    let (db, account) = setup_account(DbRole::Data).await;
    let (database, user) = (database_name(&db), account.user.clone());
    db.execute(&format!("REVOKE ALL ON `{database}`.tagent_info FROM '{user}'@'localhost'")).await.unwrap();
    db.execute(&format!("REVOKE DELETE ON `{database}`.tagent_data_string FROM '{user}'@'localhost'"))
        .await
        .unwrap();
    let mut conn = connect(&db, &user, account.password.expose()).await.unwrap();
    conn.execute("SELECT COUNT(*) FROM tagent_info").await.unwrap_err();
    // Use an administration account that cannot see other users' privileges, like the one in the cluster's
    // built-in database.
    let admin = Endpoint { user: format!("a_{database}"), password: Secret::new("x"), ..db.endpoint() };
    db.execute(&format!("CREATE USER 'a_{database}'@'localhost' IDENTIFIED BY 'x'")).await.unwrap();
    db.execute(&format!("GRANT ALL ON `{database}`.* TO 'a_{database}'@'localhost' WITH GRANT OPTION"))
        .await
        .unwrap();
    db.execute(&format!("GRANT CREATE USER ON *.* TO 'a_{database}'@'localhost'")).await.unwrap();
    // The worker role was introduced by the newer version.
    let worker = self::account(&db, DbRole::Worker);
    let other_password = DbAccount { password: Secret::new("not-taken"), ..account.clone() };
    let accounts = [other_password, worker.clone()];
    upgrade_accounts(&admin, &accounts).await.unwrap();
    conn.execute("SELECT COUNT(*) FROM tagent_info").await.unwrap();
    connect(&db, &user, account.password.expose()).await.unwrap();
    let mut worker_conn = connect(&db, &worker.user, worker.password.expose()).await.unwrap();
    worker_conn.execute("SELECT COUNT(*) FROM tjob").await.unwrap();
    conn.execute("DELETE FROM tagent_data_string WHERE id_agent_module=1").await.unwrap();
    // Repeating the upgrade changes nothing, because the database records that it has been done.
    db.execute(&format!("REVOKE ALL ON `{database}`.tagent_info FROM '{user}'@'localhost'")).await.unwrap();
    upgrade_accounts(&admin, &accounts).await.unwrap();
    conn.execute("SELECT COUNT(*) FROM tagent_info").await.unwrap_err();
}

#[tokio::test]
async fn missing_table_is_reported_and_other_privileges_are_still_granted() {
    let db = TestDb::fresh().await.unwrap();
    db.execute("DROP TABLE tserver_state, talert_state").await.unwrap();
    let accounts = [account(&db, DbRole::Data), account(&db, DbRole::Worker)];
    let error = upgrade_accounts(&db.endpoint(), &accounts).await.unwrap_err().to_string();
    assert!(error.contains("elpis database migrate"), "{error}");
    let mut worker = connect(&db, &accounts[1].user, accounts[1].password.expose()).await.unwrap();
    worker.execute("SELECT COUNT(*) FROM tplanned_downtime").await.unwrap();
}

#[tokio::test]
async fn missing_admin_privileges_are_reported_with_the_fix() {
    let db = TestDb::fresh().await.unwrap();
    let database = database_name(&db);
    let user = format!("op_{database}");
    let admin = Endpoint { user: user.clone(), password: Secret::new("p'w"), ..db.endpoint() };
    let accounts = [account(&db, DbRole::Network)];
    let error_message = async || provision_accounts(&admin, &accounts, &[]).await.unwrap_err().to_string();
    let denied = error_message().await;
    assert!(denied.contains("rejected the admin account") && !denied.contains("p'w"), "{denied}");

    db.execute(&format!("CREATE USER '{user}'@'localhost' IDENTIFIED BY 'p''w'")).await.unwrap();
    let none = error_message().await;
    assert!(none.contains("GRANT ALL PRIVILEGES ON"), "{none}");
    db.execute(&format!("GRANT ALL ON `{database}`.* TO '{user}'@'localhost'")).await.unwrap();
    let create = error_message().await;
    let fix_sql = format!("GRANT CREATE USER ON *.* TO '{user}'@'localhost';");
    assert!(create.contains("lacks CREATE USER") && create.contains(&fix_sql), "{create}");

    db.execute(&fix_sql).await.unwrap();
    let grant = error_message().await;
    let (_, fix_sql) = grant.split_once("administrator: ").expect(&grant);
    assert!(fix_sql.ends_with("WITH GRANT OPTION;"), "{grant}");
    db.execute(fix_sql).await.unwrap();
    provision_accounts(&admin, &accounts, &[]).await.unwrap();

    let empty = TestDb::empty().await.unwrap();
    let error = provision_accounts(&empty.endpoint(), &accounts, &[]).await.unwrap_err().to_string();
    assert!(error.contains("elpis database migrate"), "{error}");
}

#[tokio::test]
async fn rejects_account_names_that_need_quoting() {
    let db = TestDb::empty().await.unwrap();
    migrate(&db.endpoint()).await.unwrap();
    for bad in ["", "a'b", "a b", &"x".repeat(33)] {
        assert!(provision_accounts(&db.endpoint(), &[], &[bad.to_owned()]).await.is_err(), "{bad:?}");
    }
}
