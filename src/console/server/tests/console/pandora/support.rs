//! A source database for imports. It is on the test's own server, behind a TCP port and an account that can only read.

use crate::support::node::{World, socket_request};
use elpis_store::testdb::TestDb;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::net::{TcpListener, UnixStream};

pub(crate) const PASSWORD: &str = "source-secret-4711";

/// The columns that statements name, and the first column of each table, which orders its rows. Tests add the others.
const TABLES: &str = "SET autocommit=1 /*!80000 , sql_require_primary_key=OFF */;
    CREATE TABLE tconfig (id_config INT AUTO_INCREMENT PRIMARY KEY, token VARCHAR(100), value TEXT);
    CREATE TABLE tgrupo (id_grupo INT PRIMARY KEY, nombre TEXT);
    CREATE TABLE tagente (id_agente INT PRIMARY KEY, nombre TEXT, modo INT DEFAULT 1, intervalo INT DEFAULT 300,
        disabled INT DEFAULT 0);
    CREATE TABLE tagente_modulo (id_agente_modulo INT PRIMARY KEY, id_agente INT, nombre TEXT, id_tipo_modulo INT DEFAULT 1,
        id_modulo INT DEFAULT 1, history_data INT DEFAULT 1, delete_pending INT DEFAULT 0, disabled INT DEFAULT 0);
    CREATE TABLE tagente_estado (id_agente_estado INT AUTO_INCREMENT PRIMARY KEY, id_agente_modulo INT, datos TEXT, estado INT,
        utimestamp BIGINT);
    CREATE TABLE tagente_datos (id_agente_modulo INT, datos DOUBLE, utimestamp BIGINT, KEY (id_agente_modulo, utimestamp));
    CREATE TABLE tagente_datos_string (id_agente_modulo INT, datos TEXT, utimestamp BIGINT);
    CREATE TABLE tevento (id_evento BIGINT AUTO_INCREMENT PRIMARY KEY, id_agente INT DEFAULT 0, id_agentmodule INT DEFAULT 0,
        id_alert_am INT DEFAULT 0, event_type VARCHAR(40), utimestamp BIGINT);
    INSERT INTO tconfig (token, value) VALUES ('timezone', 'UTC');";

pub(crate) struct Pandora {
    /// The source database, as root.
    pub(crate) db: TestDb,
    pub(crate) port: u16,
    pub(crate) url: String,
}

impl Pandora {
    /// Creates a source without objects.
    pub(crate) async fn new(world: &World) -> Pandora {
        Pandora::named(world, "pandora").await
    }

    /// Creates a further source, or a history database.
    pub(crate) async fn named(world: &World, name: &str) -> Pandora {
        let source = Pandora::without_tables(world, name).await;
        source.db.execute(TABLES).await.unwrap();
        source
    }

    /// Loads `pandora-VERSION.sql.zst` from the [recorded cases](case_file).
    pub(crate) async fn dump(world: &World, version: &str) -> Pandora {
        let source = Pandora::without_tables(world, "pandora").await;
        let load =
            r#"zstd -dc "$1" | mariadb --no-defaults --default-character-set=utf8mb4 -uroot -S "$2" pandora"#;
        let mut shell = tokio::process::Command::new("bash");
        shell.args(["-o", "pipefail", "-c", load, "bash"]);
        shell.arg(case_file(&format!("pandora-{version}.sql.zst"))).arg(socket(world).await);
        assert!(shell.status().await.unwrap().success());
        source
    }

    pub(crate) async fn without_tables(world: &World, name: &str) -> Pandora {
        let setup = format!(
            "CREATE DATABASE {name} CHARACTER SET utf8mb4; CREATE USER IF NOT EXISTS reader@localhost IDENTIFIED BY '{PASSWORD}'; \
             GRANT SELECT ON {name}.* TO reader@localhost"
        );
        world.db.execute(&setup).await.unwrap();
        let (socket, listener) = (socket(world).await, TcpListener::bind("127.0.0.1:0").await.unwrap());
        let (db, port) =
            (TestDb::existing(name, socket.clone(), "root"), listener.local_addr().unwrap().port());
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                client.set_nodelay(true).unwrap();
                let mut server = UnixStream::connect(&socket).await.unwrap();
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
            }
        });
        // On a socket, MySQL accepts no RSA-encrypted password.
        let is_mysql = world.db.rows("SELECT 0 /*!80000 +1 */").await.unwrap() == ["1"];
        let options = if is_mysql { "" } else { "?ssl-mode=disabled" };
        Pandora { db, port, url: format!("mysql://reader@127.0.0.1:{port}/{name}{options}") }
    }

    /// Inserts a list of rows, and creates the table and columns that they need. A new table keeps the order of its rows.
    pub(crate) async fn insert(&self, table: &str, rows: Value) {
        let rows: Vec<_> = rows.as_array().unwrap().iter().map(|row| row.as_object().unwrap()).collect();
        let mut sql =
            format!("CREATE TABLE IF NOT EXISTS {table} (test_row INT AUTO_INCREMENT PRIMARY KEY);");
        let existing = self.db.rows(&format!("{sql} SHOW COLUMNS FROM {table}")).await.unwrap();
        // Numbers are doubles, which the server writes without a fraction if they have none.
        let mut is_text = BTreeMap::new();
        for (column, value) in rows.iter().copied().flatten() {
            *is_text.entry(column).or_default() |= !value.is_number() && !value.is_boolean();
        }
        let new = is_text
            .iter()
            .filter(|(column, _)| !existing.iter().any(|one| one.starts_with(&format!("{column}|"))));
        let new: Vec<_> = new
            .map(|(column, is_text): (_, &bool)| {
                format!("ADD `{column}` {}", if *is_text { "TEXT" } else { "DOUBLE DEFAULT 0" })
            })
            .collect();
        sql += &format!("ALTER TABLE {table} {};", new.join(", "));
        let literal = |value: Option<&Value>| match value {
            None => "DEFAULT".to_owned(),
            Some(Value::String(text)) => format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''")),
            Some(other) => other.to_string(),
        };
        let columns: Vec<_> = is_text.keys().map(|column| format!("`{column}`")).collect();
        let values = rows
            .iter()
            .map(|row| is_text.keys().map(|column| literal(row.get(*column))).collect::<Vec<_>>().join(","));
        sql += &format!(
            "INSERT INTO {table} ({}) VALUES ({})",
            columns.join(","),
            values.collect::<Vec<_>>().join("),(")
        );
        self.db.execute(&sql).await.unwrap();
    }

    pub(crate) async fn import(&self, world: &World) -> Report {
        self.import_with(world, json!({})).await
    }

    pub(crate) async fn dry_run(&self, world: &World) -> Report {
        self.import_with(world, json!({ "dry_run": true })).await
    }

    /// Runs an import with further options, which must succeed.
    pub(crate) async fn import_with(&self, world: &World, mut options: Value) -> Report {
        (options["from"], options["password"]) = (json!(self.url), json!(PASSWORD));
        api(world, "POST", "/import/pandora", options).await;
        let report = wait_for_report(world).await;
        assert_eq!(report.status["state"], "finished", "{}", report.status);
        report
    }
}

async fn socket(world: &World) -> PathBuf {
    world.db.rows("SELECT @@socket").await.unwrap().remove(0).into()
}

/// Returns the path of a recorded case. These files are not part of the repository.
pub(crate) fn case_file(name: &str) -> PathBuf {
    PathBuf::from(std::env::var_os("ELPIS_PANDORA_CASES").expect("run make test-pandora CASES=DIRECTORY"))
        .join(name)
}

/// Returns the counts and facts of the dump of version 776.
pub(crate) fn expected() -> Value {
    serde_json::from_slice(&std::fs::read(case_file("expected.json")).unwrap()).unwrap()
}

/// Sends a request as an administrator, which must succeed. `path` follows `/api/v1`, and a null body is not sent.
pub(crate) async fn api(world: &World, method: &str, path: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let (status, text) = socket_request(&world.api_socket(), method, &format!("/api/v1{path}"), &body).await;
    assert!((200..300).contains(&status), "{method} {path}: {status} {text}");
    serde_json::from_str(&text).unwrap()
}

/// Returns the exported configuration.
pub(crate) async fn config(world: &World) -> Value {
    api(world, "GET", "/config", Value::Null).await
}

/// Returns the item of a list that has this name.
#[track_caller]
pub(crate) fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    let found = list.as_array().into_iter().flatten().find(|item| item["name"] == name);
    found.unwrap_or_else(|| panic!("{name} is not in {list}"))
}

/// Waits until the current import has ended, however it does.
pub(crate) async fn wait_for_report(world: &World) -> Report {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let status = api(world, "GET", "/import", Value::Null).await;
        if status["state"] != "running" {
            let rows = api(world, "GET", "/import/report?limit=10000", Value::Null).await;
            return Report { status, rows: serde_json::from_value(rows).unwrap() };
        }
        assert!(Instant::now() < deadline, "the import did not end: {status}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[derive(Debug)]
pub(crate) struct Report {
    /// The response of `GET /import`.
    pub(crate) status: Value,
    pub(crate) rows: Vec<Value>,
}

impl Report {
    pub(crate) fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.rows.iter().filter(move |row| row["kind"] == kind)
    }

    #[track_caller]
    pub(crate) fn row<'a>(&'a self, kind: &'a str, id: impl std::fmt::Display) -> &'a Value {
        let id = id.to_string();
        let found = self.of_kind(kind).find(|row| row["source_id"] == id);
        found.unwrap_or_else(|| panic!("the report lacks {kind} {id}: {}", json!(self.rows)))
    }

    /// Asserts an object's outcome (`imported`, `different` or `skipped`), and that its notes contain a text.
    #[track_caller]
    pub(crate) fn assert(&self, kind: &str, id: impl std::fmt::Display, outcome: &str, note: &str) {
        let row = self.row(kind, id);
        let notes: Vec<&str> = row["notes"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
        assert!(
            row["outcome"] == outcome && notes.join(" ").contains(note),
            "expected {outcome} with {note:?}: {row}"
        );
    }
}
