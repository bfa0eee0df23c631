//! `elpis import` on a cluster of real processes.

mod comparison;
pub(crate) mod failover;
mod stock_report;

use crate::support::dev::DevCluster;
use elpis_store::testdb::TestDb;
use tokio::net::{TcpListener, UnixStream};

const SOURCE: &str = "
    CREATE DATABASE pandora; USE pandora;
    CREATE USER reader@localhost IDENTIFIED BY 'source-secret';
    GRANT SELECT ON pandora.* TO reader@localhost;
    CREATE TABLE tconfig SELECT 1 AS id_config, 'timezone' AS token, 'UTC' AS value;
    CREATE TABLE tgrupo SELECT 20 AS id_grupo, 'Shop' AS nombre;
    CREATE TABLE tagente SELECT 1 AS id_agente, 'web-1' AS nombre, 20 AS id_grupo, 1 AS modo, 300 AS intervalo;
    CREATE TABLE tagente_modulo (id_agente_modulo INT, nombre TEXT, delete_pending INT DEFAULT 0, id_agente INT DEFAULT 1,
        id_tipo_modulo INT DEFAULT 1, id_modulo INT DEFAULT 1, history_data INT DEFAULT 1);
    INSERT INTO tagente_modulo (id_agente_modulo, nombre, id_modulo) VALUES (1, 'Load', 1), (2, 'Old', 8), (3, 'Older', 8);
    CREATE TABLE tagente_datos SELECT 1 AS id_agente_modulo, 0.5 AS datos, UNIX_TIMESTAMP() - 600 AS utimestamp";

/// Creates the source, and returns its URL.
async fn serve(db: &TestDb) -> String {
    db.execute(SOURCE).await.unwrap();
    let socket = db.rows("SELECT @@socket").await.unwrap().remove(0);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("mysql://reader@{}/pandora?ssl-mode=disabled", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = UnixStream::connect(&socket).await.unwrap();
            tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    url
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_previews_imports_and_reports() {
    let source = TestDb::mariadb().await.unwrap();
    let (url, dev) = (serve(&source).await, DevCluster::up(&["--nodes", "1"]));
    let expect = |arguments: &[&str], succeeds: bool, texts: &[&str]| {
        let (succeeded, output) = dev.try_run(&[&["import"][..], arguments].concat());
        assert!(
            succeeded == succeeds && texts.iter().all(|text| output.contains(text)),
            "{arguments:?}: {output}"
        );
    };
    let agents = || dev.count("SELECT COUNT(*) FROM tagent WHERE name='web-1'");
    let file = dev.dir().join("source-password");
    let preview = ["pandora", "--from", &url, "--password-file", file.to_str().unwrap(), "--dry-run"];

    expect(&["status"], true, &["no import yet"]);
    std::fs::write(&file, "wrong\n").unwrap();
    expect(&preview, false, &["the password is wrong"]);
    std::fs::write(&file, "source-secret\n").unwrap();
    source.execute("INSERT INTO pandora.tagente_datos VALUES (1, 0.1, 1000000000)").await.unwrap();
    expect(&preview, true, &["Warning: ", "retention", "Skipped:", "Old and 1 more", "Nothing was imported"]);
    assert_eq!(agents(), 0);

    source.execute("ALTER TABLE pandora.tagente_datos RENAME COLUMN datos TO damaged").await.unwrap();
    expect(&["pandora"], false, &["the import failed", "tagente_datos"]);
    expect(&["status", "--wait"], false, &["`elpis import pandora` completes it"]);
    source.execute("ALTER TABLE pandora.tagente_datos RENAME COLUMN damaged TO datos").await.unwrap();
    expect(&["pandora"], true, &["numeric sample", "Import finished"]);
    assert_eq!(agents(), 1);

    assert_eq!(
        dev.json(&["import", "report", "--kind", "module", "--outcome", "skipped"]).as_array().unwrap().len(),
        2
    );
    expect(&["report", "--search", "older"], true, &["skipped    module"]);
    expect(&["report", "--csv"], true, &["\"agent\",\"1\",\"web-1\""]);
    stock_report::assert_imported_settings_apply(&dev, &source).await;
    expect(&["cancel"], true, &["no import is running"]);
    expect(&["forget"], true, &["were deleted"]);
    expect(&["pandora", "--from", &url], false, &["none is stored"]);
}
