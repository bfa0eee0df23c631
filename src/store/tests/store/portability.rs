//! Keeps the SQL portable: these tests use MySQL even when the others run on MariaDB.

use crate::db_accounts::{account, connect};
use elpis_store::testdb::{TestDb, role};
use elpis_store::{Batch, CommitError, DbRole, Writer, migrate, provision_accounts};
use sqlx::migrate::Migrator;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Column, Executor, MySql, SqlSafeStr, Statement, Type};
use std::path::Path;
use std::sync::{Arc, Barrier};

/// Returns, for each result column, whether it can be decoded as `i64`, `u64`, `f64` and `String`.
async fn result_types(conn: &mut MySqlConnection, sql: &str) -> Result<Vec<[bool; 4]>, String> {
    let statement = conn.prepare(AssertSqlSafe(sql).into_sql_str()).await.map_err(|e| e.to_string())?;
    let checks = [
        <i64 as Type<MySql>>::compatible,
        <u64 as Type<MySql>>::compatible,
        <f64 as Type<MySql>>::compatible,
        <String as Type<MySql>>::compatible,
    ];
    Ok(statement.columns().iter().map(|column| checks.map(|check| check(column.type_info()))).collect())
}

#[tokio::test]
async fn a_half_migrated_database_is_repaired_and_every_statement_prepares_as_on_mariadb() {
    let db = TestDb::empty_on_mysql().await.unwrap();
    // Apply the files as they are, like a release that did not translate them.
    let endpoint = db.endpoint();
    let (path, socket) = endpoint.url.split_once("?socket=").unwrap();
    let create = format!("CREATE DATABASE {}", path.rsplit('/').next().unwrap());
    TestDb::existing("", socket.into(), "root").execute(&create).await.unwrap();
    let files = Migrator::new(Path::new("../../migrations/main")).await.unwrap();
    assert!(files.run(&mut db.connection().await.unwrap()).await.is_err());
    assert_eq!(db.rows("SELECT COUNT(*) FROM _sqlx_migrations WHERE success=0").await.unwrap(), ["1"]);

    let latest = migrate(&endpoint).await.unwrap().to;
    let defaults =
        "SELECT token FROM tconfig WHERE token IN ('format_level', 'secrets_encrypt_at') ORDER BY 1";
    assert_eq!(db.rows(defaults).await.unwrap(), ["format_level", "secrets_encrypt_at"]);
    // The translated migrations are idempotent.
    db.revert_to_rows().await.unwrap();
    db.execute("DELETE FROM _sqlx_migrations WHERE version>2").await.unwrap();
    assert_eq!(migrate(&endpoint).await.unwrap().to, latest);
    db.switch_to_blocks().await.unwrap();

    let reference = TestDb::mariadb().await.unwrap();
    for sql in [
        "SELECT CONCAT(version, ' ', success, ' ', HEX(checksum)) FROM _sqlx_migrations",
        "SELECT table_name, column_name, data_type, collation_name, is_nullable FROM information_schema.columns c \
         WHERE table_schema=DATABASE() AND table_name<>'_sqlx_migrations' AND table_name NOT IN \
         (SELECT table_name FROM information_schema.views WHERE table_schema=DATABASE())",
        "SELECT table_name, index_name, column_name FROM information_schema.statistics WHERE table_schema=DATABASE()",
    ] {
        let (actual, expected) = (db.rows(sql).await.unwrap(), reference.rows(sql).await.unwrap());
        let missing: Vec<_> = expected.iter().filter(|row| !actual.contains(row)).collect();
        assert!(missing.is_empty() && actual.len() == expected.len(), "MySQL lacks {missing:?} in: {sql}");
    }

    // Use each role's account, because the servers require different privileges for some statements.
    let (mut mariadb, mut differences) = (reference.connection().await.unwrap(), Vec::new());
    for db_role in DbRole::ALL {
        let account = account(&db, db_role);
        provision_accounts(&endpoint, std::slice::from_ref(&account), &[]).await.unwrap();
        let mut mysql = connect(&db, &account.user, account.password.expose()).await.unwrap();
        for sql in role(db_role).0 {
            let (actual, expected) =
                (result_types(&mut mysql, &sql).await, result_types(&mut mariadb, &sql).await);
            if actual != expected {
                differences.push(format!("{db_role:?}: MySQL {actual:?}, MariaDB {expected:?}\n{sql}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_that_freezes_before_its_commit_does_not_block_a_takeover() {
    let db = TestDb::mysql().await.unwrap();
    let writer = |name: &str| Writer { name: name.to_owned(), session: 1, incarnation: 1 };
    let batch = |name: &str, key: u8| Batch { reports: vec![[key; 32]], ..Batch::new(writer(name)) };
    let successor = db.store().await.unwrap();
    for name in ["n1/data-server", "n2/data-server"] {
        successor.register(&writer(name)).await.unwrap();
    }
    // The lease is checked immediately before COMMIT, while the transaction holds all its locks.
    let barrier = Arc::new(Barrier::new(2));
    let frozen_barrier = barrier.clone();
    let freeze = move || {
        tokio::task::block_in_place(|| [frozen_barrier.wait(), frozen_barrier.wait()]);
        Some(1)
    };
    let frozen = db.store_with(Arc::new(freeze)).await.unwrap();
    let idle = db.store().await.unwrap();
    idle.commit(&batch("n2/data-server", 2)).await.unwrap();
    let connections = "SELECT id FROM information_schema.processlist WHERE db=DATABASE() AND id<>CONNECTION_ID() \
        ORDER BY id DESC LIMIT 1";
    let idle_connection = db.rows(connections).await.unwrap().concat();

    let frozen_batch = batch("n1/data-server", 1);
    let commit = tokio::spawn(async move { frozen.commit(&frozen_batch).await });
    tokio::task::block_in_place(|| barrier.wait());
    let takeover = successor.raise(&[("n1/data-server".to_owned(), 2)]).await;
    tokio::task::block_in_place(|| barrier.wait());
    takeover.unwrap();
    let outcome = commit.await.unwrap();
    assert!(matches!(outcome, Err(CommitError::Unknown(_))), "{outcome:?}");
    assert_eq!(db.rows("SELECT HEX(LEFT(report_key, 1)) FROM treport_done").await.unwrap(), ["02"]);
    // Outside a transaction, a connection may be idle for longer.
    let is_open = format!("SELECT COUNT(*) FROM information_schema.processlist WHERE id={idle_connection}");
    assert_eq!(db.rows(&is_open).await.unwrap(), ["1"]);
}
