//! Running beside Pandora FMS, from the import to the first notification.

use crate::alerts::{notified, send_report};
use crate::support::dev::{DevCluster, program};
use crate::support::recorder::Recorder;
use elpis_store::testdb::TestDb;
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A reported module and a TCP check. The former is critical from 90, and then alerts with a shell command.
const SOURCE: &str = "
    USE pandora;
    CREATE OR REPLACE TABLE tagente SELECT 1 AS id_agente, 'web-1' AS nombre, 20 AS id_grupo, 1 AS modo, 300 AS intervalo,
        0 AS disabled, '127.0.0.1' AS direccion;
    CREATE OR REPLACE TABLE tagente_modulo (id_agente_modulo INT, nombre TEXT, id_modulo INT, id_tipo_modulo INT,
        module_interval INT, tcp_port INT, min_critical INT, id_agente INT, disabled INT, delete_pending INT);
    INSERT INTO tagente_modulo VALUES (1, 'Load', 1, 1, 0, 0, 90, 1, 0, 0), (2, 'Port', 2, 9, 2, $PORT, 0, 1, 0, 0);
    CREATE TABLE tagente_estado (id_agente_modulo INT, datos TEXT, estado INT, utimestamp BIGINT, current_interval INT);
    INSERT INTO tagente_estado VALUES (1, '5', 0, UNIX_TIMESTAMP() - 9, 300), (2, '1', 0, UNIX_TIMESTAMP() - 9, 300);
    CREATE TABLE tevento (id_evento INT, id_agente INT, id_agentmodule INT, id_alert_am INT, event_type TEXT, utimestamp BIGINT);
    CREATE TABLE talert_commands SELECT 1 AS id, 'Horn' AS name;
    CREATE TABLE talert_actions SELECT 1 AS id, 'Pager' AS name, 1 AS id_alert_command;
    CREATE TABLE talert_templates SELECT 1 AS id, 'Overload' AS name, 'critical' AS type, 1 AS id_alert_action, 1 AS max_alerts,
        3600 AS time_threshold, 4 AS priority, 1 AS monday, 1 AS tuesday, 1 AS wednesday, 1 AS thursday, 1 AS friday,
        1 AS saturday, 1 AS sunday;
    CREATE TABLE talert_template_modules SELECT 1 AS id, 1 AS id_agent_module, 1 AS id_alert_template";

/// Waits until `elpis import compare` has an exit status and prints some texts.
fn wait_for_comparison(dev: &DevCluster, options: &[&str], status: i32, texts: &[&str]) {
    dev.wait_until(&format!("status {status} and {texts:?}"), TIMEOUT, || {
        let mut command = Command::new(program());
        let output =
            command.args(["import", "compare", "--dir"]).arg(dev.dir()).args(options).output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        println!("{printed}");
        output.status.code() == Some(status) && texts.iter().all(|text| printed.contains(text))
    });
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_runs_or_notifies_until_it_is_enabled() {
    let (source, target) = (TestDb::mariadb().await.unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    target.set_nonblocking(true).unwrap();
    let (url, dev) = (super::serve(&source).await, DevCluster::up(&["--nodes", "1"]));
    source.execute(&SOURCE.replace("$PORT", &target.local_addr().unwrap().port().to_string())).await.unwrap();
    let (file, webhook) = (dev.dir().join("source-password"), Recorder::webhook());
    std::fs::write(&file, "source-secret").unwrap();
    dev.run(&["import", "pandora", "--from", &url, "--password-file", file.to_str().unwrap()]);
    dev.run(&["alert", "channel", "set", "Hook", "--to", &format!("http://127.0.0.1:{}/", webhook.port)]);
    dev.run(&["alert", "rule", "set", "Overload", "--notify", "Hook", "--group-wait", "0"]);
    let gaps = [
        "Modules: 0 same",
        "Check is paused",
        "does not report to Elpis yet: 1 module of web-1",
        "Still on standby",
    ];
    wait_for_comparison(&dev, &[], 4, &gaps);

    let report = |value: u32| {
        send_report(
            &dev,
            "web-1",
            &format!("<module><name>Load</name><type>generic_data</type><data>{value}</data></module>"),
        );
    };
    report(5);
    wait_for_comparison(&dev, &[], 4, &["Modules: 1 same"]);
    assert!(target.accept().is_err(), "a paused check has run");
    assert!(dev.run(&["import", "enable", "checks"]).contains("Enabled 1 check."));
    wait_for_comparison(&dev, &[], 0, &["Modules: 2 same"]);
    assert!(target.accept().is_ok());

    report(95);
    wait_for_comparison(&dev, &[], 3, &["critical: 95", "Overload", "1 firing"]);
    wait_for_comparison(
        &dev,
        &["--csv", "--from", "-1h"],
        3,
        &[r#""alert","web-1","Load","Overload","only_elpis",0,1"#],
    );
    let catch_up = "UPDATE pandora.tagente_estado SET datos='95', estado=1 WHERE id_agente_modulo=1; \
        INSERT INTO pandora.tevento VALUES (1, 1, 1, 1, 'alert_fired', UNIX_TIMESTAMP())";
    source.execute(catch_up).await.unwrap();
    wait_for_comparison(&dev, &[], 0, &["Modules: 2 same", ": 1 same, 0 different"]);
    assert_eq!(dev.count("SELECT COUNT(*) FROM tmessage WHERE kind='fired'"), 0);

    assert_eq!(dev.run(&["import", "enable", "rules"]).trim(), "Enabled 1 rule.");
    dev.wait_until("the open alert is notified", TIMEOUT, || !webhook.received().is_empty());
    assert_eq!(notified(&webhook)[0]["module"], "Load");
}
